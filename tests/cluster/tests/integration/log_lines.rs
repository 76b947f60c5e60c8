//! What nodes write into their logs: what an operator needs, by name, and no more.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking and says what it did")]

use std::time::Duration;

use nsquorum_cluster_tests::Cluster;
use nsquorum_node_tests::{post, until};

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);
/// Long enough for others to have a leader everywhere, and for what is tried again and again to show.
const FROZEN: Duration = Duration::from_secs(4);
const TOPICS: usize = 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_and_a_clean_stop_leave_few_lines_and_no_errors() {
    let mut cluster = Cluster::start(3).await.unwrap();
    let nodes = cluster.nodes().unwrap();
    for topic in 0..TOPICS {
        let answer = post(&nodes[topic % 3].http, &format!("/pub?topic=orders-{topic}"), b"x").await;
        assert_eq!(answer.unwrap().status, 200);
    }
    cluster.pause(2).unwrap();
    tokio::time::sleep(FROZEN).await;
    for topic in 0..TOPICS {
        until(
            "every topic takes publishes without the frozen node",
            DEADLINE,
            async || {
                let answer = post(&nodes[0].http, &format!("/pub?topic=orders-{topic}"), b"x").await;
                Ok(answer.is_ok_and(|answer| answer.status == 200))
            },
        )
        .await
        .unwrap();
    }
    cluster.go_on(2).unwrap();
    cluster.stop().await.unwrap();

    let mut elected = Vec::new();
    for node in 1..=3 {
        let log = std::fs::read_to_string(cluster.dir().join(format!("node-{node}.log"))).unwrap();
        let lines = log.lines().count();
        // Each topic may change its leader a few times on each node, which is two lines each time.
        assert!(lines < 15 * TOPICS, "{lines} lines at node {node}:\n{log}");
        let is_error = |line: &&str| line.contains(" ERROR ") || line.contains("openraft");
        let errors: Vec<&str> = log.lines().filter(is_error).collect();
        assert!(errors.is_empty(), "node {node}: {errors:#?}");
        elected.extend(
            log.lines()
                .filter(|line| line.contains("this node was elected"))
                .map(str::to_owned),
        );
    }
    for topic in 0..TOPICS {
        let name = format!("topic=orders-{topic}");
        assert!(
            elected.iter().any(|line| line.ends_with(&name)),
            "{name} is not named: {elected:#?}"
        );
    }
}
