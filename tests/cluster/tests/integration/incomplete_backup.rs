//! A backup that lacks messages says so to whoever checks or restores it later.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;
use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, TOPIC};
use nsquorum_node_tests::{Disk, nsquorum_program, post, until};

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);

/// The exit code, and whether the command named the topic as incomplete.
fn run(arguments: &[&str]) -> (Option<i32>, bool) {
    let output = Command::new(nsquorum_program().unwrap())
        .args(arguments)
        .output()
        .unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    (output.status.code(), said.contains(&format!("may be missing: {TOPIC}")))
}

/// Reduces the topic to one replica. Returns which node has it.
pub(crate) async fn keep_one_replica(fleet: &Fleet) -> usize {
    let path = format!("/cluster/topic/replicas?topic={TOPIC}&replicas=1");
    let accepted = until("the change is accepted", DEADLINE, async || {
        Ok(post(&fleet.nodes[0].place().http(), &path, b"").await?.status == 200)
    });
    accepted.await.unwrap();
    let mut holder = None;
    let reached = until("one replica is left", DEADLINE, async || {
        for (at, node) in fleet.nodes.iter().enumerate() {
            let status = node.status().await.unwrap();
            let topic = &status["topics"][0];
            if topic["replicas"].as_array().unwrap().len() == 1 && topic["leader"] == status["asked"]["node"] {
                holder = Some(at);
            }
        }
        Ok(holder.is_some())
    });
    reached.await.unwrap();
    holder.unwrap()
}

#[tokio::test]
async fn verify_and_restore_name_the_topics_that_a_backup_lacks() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    let holder = keep_one_replica(&fleet).await;
    fleet.nodes[holder].kill().unwrap();
    let asked = &fleet.nodes[(holder + 1) % 3];
    let noticed = until("the topic has no leader", DEADLINE, async || {
        Ok(asked.status().await.unwrap()["topics"][0]["leader"].is_null())
    });
    noticed.await.unwrap();

    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [backups, restored] = folders.each_ref().map(|folder| folder.path().to_str().unwrap());
    let address = asked.place().http();
    assert_eq!(
        run(&["backup", "--http-address", &address, "--to", backups]),
        (Some(3), true)
    );
    assert_eq!(run(&["verify", backups]), (Some(3), true));
    assert_eq!(run(&["restore", "--from", backups, "--data-path", restored]).0, Some(1));
    let mut entries = std::fs::read_dir(backups).unwrap().map(|entry| entry.unwrap().path());
    let named = entries.find(|path| path.is_dir()).unwrap();
    assert_eq!(
        run(&["restore", "--from", named.to_str().unwrap(), "--data-path", restored]),
        (Some(3), true)
    );
}
