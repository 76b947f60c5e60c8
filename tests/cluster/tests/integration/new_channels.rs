//! A channel can be looked at as soon as it has been created.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use nsquorum_cluster_tests::Fleet;
use nsquorum_node_tests::{Disk, get, post};
use tokio::task::JoinSet;

/// Together they last for several of the nodes' reports, which describe some topics without their channel.
const OPERATORS: usize = 12;
const TOPICS_OF_EACH: usize = 80;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_from_before_its_creation_does_not_hide_a_channel() {
    let fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    let mut operators = JoinSet::new();
    for operator in 0..OPERATORS {
        let address = fleet.nodes[0].place().http();
        operators.spawn(async move {
            for number in 0..TOPICS_OF_EACH {
                let query = format!("topic=t{operator}-{number}&channel=c");
                for route in ["/topic/create", "/channel/create"] {
                    let created = post(&address, &format!("{route}?{query}"), b"").await.unwrap();
                    assert_eq!(created.status, 200, "{created:?}");
                }
                let shown = get(&address, &format!("/api/v1/channel?{query}")).await.unwrap();
                assert_ne!(shown.status, 404, "{shown:?}");
            }
        });
    }
    operators.join_all().await;
}
