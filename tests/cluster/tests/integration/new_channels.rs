//! A channel can be looked at as soon as it has been created.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use nsquorum_cluster_tests::Fleet;
use nsquorum_node_tests::{Disk, get, post, until};
use tokio::task::JoinSet;

/// Together they last for several of the nodes' reports, which describe some topics without their channel.
const OPERATORS: usize = 12;
const TOPICS_OF_EACH: usize = 80;
const DEADLINE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_from_before_its_creation_does_not_hide_a_channel() {
    let fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    let mut operators = JoinSet::new();
    for operator in 0..OPERATORS {
        let address = fleet.nodes[operator % fleet.nodes.len()].place().http();
        operators.spawn(async move {
            for number in 0..TOPICS_OF_EACH {
                let query = format!("topic=t{operator}-{number}&channel=c");
                for route in ["/topic/create", "/channel/create"] {
                    let created = post(&address, &format!("{route}?{query}"), b"").await.unwrap();
                    assert_eq!(created.status, 200, "{created:?}");
                }
                let (address, path) = (address.clone(), format!("/api/v1/channel?{query}"));
                until("the channel is shown", DEADLINE, async move || {
                    let shown = get(&address, &path).await?;
                    // A busy leader's reply can come too late, which the node says with 503.
                    assert!(matches!(shown.status, 200 | 503), "{shown:?}");
                    Ok(shown.status == 200)
                })
                .await
                .unwrap();
            }
        });
    }
    operators.join_all().await;
}
