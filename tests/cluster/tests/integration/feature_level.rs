//! Below the previous release's feature level a node serves nobody.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use nsquorum_cluster_tests::Fleet;
use nsquorum_ids::FeatureLevel;
use nsquorum_node_tests::{Disk, ExitReason, START_DEADLINE, get, nsquorum_program, post, until};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

const PREVIOUS: u16 = FeatureLevel::PREVIOUS.get();

/// A new cluster begins at level 1, like the oldest data. The founder with the low hold never announces a level.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_wait_for_the_last_member_and_name_it() {
    let places = Fleet::local_places(3).unwrap();
    let mut fleet = Fleet::of_founders(&nsquorum_program().unwrap(), places, Disk::plain, &[]).unwrap();
    fleet.nodes[2].hold_feature_level(Some(PREVIOUS - 1));
    fleet.nodes[2].allow_exits();
    fleet.start_all().unwrap();
    let ended = until("the low hold is refused", START_DEADLINE, async || {
        Ok(fleet.nodes[2].ended()?.is_some())
    });
    ended.await.unwrap();
    assert_eq!(fleet.nodes[2].ended().unwrap(), Some(ExitReason::Code(2)));
    assert!(fleet.nodes[2].log().contains("serves only from feature level"));

    let reason = format!("waiting for {} (", fleet.nodes[2].place().peer());
    for node in &fleet.nodes[..2] {
        let http = node.place().http();
        let names_it = until("the node names the missing member", START_DEADLINE, async || {
            let ready = get(&http, "/ready?wait=false").await;
            Ok(ready.is_ok_and(|ready| {
                ready.status == 503 && ready.text.contains(&reason) && ready.text.contains("no topic yet")
            }))
        });
        names_it.await.unwrap();
        let logs_it = until("the log names it", START_DEADLINE, async || {
            Ok(node.log().contains(&reason))
        });
        logs_it.await.unwrap();
        assert_eq!(post(&http, "/pub?topic=t&wait=false", b"x").await.unwrap().status, 503);
        let mut client = TcpStream::connect(node.place().tcp()).await.unwrap();
        let closed = tokio::time::timeout(START_DEADLINE, client.read(&mut [0])).await;
        assert_eq!(closed.unwrap().unwrap(), 0);
    }

    fleet.nodes[2].kill().unwrap();
    fleet.nodes[2].hold_feature_level(Some(PREVIOUS));
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    let http = fleet.nodes[0].place().http();
    assert_eq!(post(&http, "/pub?topic=t", b"x").await.unwrap().text, "OK");
    assert_eq!(fleet.nodes[0].status().await.unwrap()["feature_level"], PREVIOUS);

    // The data have passed the low hold now, so it only keeps their level.
    fleet.nodes[2].kill().unwrap();
    fleet.nodes[2].hold_feature_level(Some(PREVIOUS - 1));
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    assert_eq!(fleet.nodes[2].status().await.unwrap()["feature_level"], PREVIOUS);
}
