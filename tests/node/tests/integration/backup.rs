//! A node is backed up under load, and its copy goes on as a new cluster.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nsquorum_client::{Connection, Consumer, Event, IdentifyOptions};
use nsquorum_faults::damage::{Damage, files_below};
use nsquorum_node_tests::{Node, NodeFlags, nsquorum_program, post, until, verify};
use tokio::net::{TcpListener, TcpStream};

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);
/// Ids of messages that come after a restore begin above it: earlier ones count from 1.
const OLD_IDS_MAX: u64 = 1 << 40;

fn run(arguments: &[&str], path: (&str, &Path)) -> Output {
    let mut command = Command::new(nsquorum_program().unwrap());
    command.args(arguments).arg(path.0).arg(path.1).output().unwrap()
}

async fn succeeds(arguments: Vec<String>, flag: &'static str, path: PathBuf) -> String {
    let output = tokio::task::spawn_blocking(move || {
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        run(&arguments, (flag, &path))
    });
    let output = output.await.unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(
        output.status.success(),
        "{said}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    said
}

async fn back_up(node: &Node, to: &Path) -> PathBuf {
    let address = node.http().to_owned();
    let arguments = ["backup", "--http-address", &address].map(str::to_owned);
    let said = succeeds(arguments.to_vec(), "--to", to.to_owned()).await;
    let (path, _) = said.lines().last().unwrap().split_once(": ").unwrap();
    path.into()
}

async fn consumer(node: &Node) -> Consumer {
    let connection = Connection::connect(node.tcp(), IdentifyOptions::default())
        .await
        .unwrap();
    let (topic, channel) = ("orders".parse().unwrap(), "ledger".parse().unwrap());
    connection.subscribe(&topic, &channel, 10).await.unwrap()
}

async fn take(consumer: &mut Consumer) -> (u64, String) {
    loop {
        let event = tokio::time::timeout(DEADLINE, consumer.next()).await;
        if let Some(Event::Message(message)) = event.expect("a message comes").unwrap() {
            consumer.fin(message.id).unwrap();
            let body = String::from_utf8(message.body[..message.body.len().min(20)].to_vec()).unwrap();
            return (message.id.to_number().unwrap(), body.trim_end_matches('.').to_owned());
        }
    }
}

/// Publishes numbers, one after the other, until it is told to stop.
async fn publish(address: String, count: Arc<AtomicU64>, stop: Arc<AtomicBool>) {
    while !stop.load(Ordering::Relaxed) {
        let number = count.load(Ordering::Relaxed) + 1;
        let body = format!("{number:.<8000}");
        let answer = post(&address, "/pub?topic=orders", body.as_bytes()).await.unwrap();
        assert_eq!(answer.status, 200, "a backup disturbs nobody");
        count.store(number, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_load_is_a_whole_node_whose_consumers_go_on() {
    let (data, backups) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = Node::start(data.path(), &NodeFlags::default()).await.unwrap();
    node.create("orders", &["ledger"]).await.unwrap();
    let (count, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let load = tokio::spawn(publish(node.http().to_owned(), Arc::clone(&count), Arc::clone(&stop)));
    let reached = async |wanted: u64| {
        let reached = async || Ok(count.load(Ordering::Relaxed) >= wanted);
        until("messages are stored", DEADLINE, reached).await.unwrap();
    };
    reached(200).await;
    let mut consuming = consumer(&node).await;
    for number in 1..=50 {
        assert_eq!(take(&mut consuming).await, (number, number.to_string()));
    }
    consuming.close().await.unwrap();
    let first = back_up(&node, backups.path()).await;
    // What was finished is in the log before these are.
    reached(count.load(Ordering::Relaxed) + 100).await;
    let before = count.load(Ordering::Relaxed);
    let second = back_up(&node, backups.path()).await;
    stop.store(true, Ordering::Relaxed);
    load.await.unwrap();
    assert_ne!(first, second);
    for backup in [&first, &second] {
        let folders = std::fs::read_dir(backup).unwrap().map(|item| item.unwrap().path());
        let folder = folders.into_iter().find(|path| path.is_dir()).unwrap();
        let report = verify(&folder).unwrap();
        assert!(report.is_clean(), "{:?}", report.findings);
    }

    let new = tempfile::tempdir().unwrap();
    let from = ["restore", "--from", backups.path().to_str().unwrap()].map(str::to_owned);
    let said = succeeds(from.to_vec(), "--data-path", new.path().to_owned()).await;
    assert!(said.contains("1 topic in"), "{said}");
    let again = run(
        &["restore", "--from", second.to_str().unwrap()],
        ("--data-path", new.path()),
    );
    assert_eq!(
        again.status.code(),
        Some(1),
        "the directory is in use by its cluster now"
    );

    let restored = Node::start(new.path(), &NodeFlags::default()).await.unwrap();
    let next_seq = verify_copy(&second);
    assert!(next_seq > before, "everything from before the backup is in it");
    let mut consuming = consumer(&restored).await;
    // What the consumer held when it went may come later.
    let mut missing: BTreeSet<u64> = (51..next_seq).collect();
    while !missing.is_empty() {
        let (id, body) = take(&mut consuming).await;
        assert!(missing.remove(&id) && body == id.to_string(), "{id}: {body}");
    }
    let answer = post(restored.http(), "/pub?topic=orders", b"new").await.unwrap();
    assert_eq!(answer.status, 200);
    let (id, body) = take(&mut consuming).await;
    assert!(id > OLD_IDS_MAX && body == "new", "{id}: {body}");
    drop(consuming);
    restored.stop_cleanly().await.unwrap();
    node.stop_cleanly().await.unwrap();
    assert!(verify(new.path()).unwrap().is_clean());
}

/// The next message's number in a backup.
fn verify_copy(backup: &Path) -> u64 {
    let folders = std::fs::read_dir(backup).unwrap().map(|item| item.unwrap().path());
    let folder = folders.into_iter().find(|path| path.is_dir()).unwrap();
    verify(&folder).unwrap().topic("orders").unwrap().unwrap().next_seq
}

/// The first file in a folder, or below it, whose name ends so.
fn file_below(folder: &Path, ending: &str) -> (PathBuf, u64) {
    let mut files = files_below(folder).unwrap().into_iter();
    files
        .find(|(path, _)| path.to_str().unwrap().ends_with(ending))
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_is_found_when_a_backup_is_made_and_later() {
    let (data, backups) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = Node::start(data.path(), &NodeFlags::default()).await.unwrap();
    node.create("orders", &["ledger"]).await.unwrap();
    let answer = post(node.http(), "/pub?topic=orders", &[b'x'; 80_000]).await.unwrap();
    assert_eq!(answer.status, 200);
    let backup = back_up(&node, backups.path()).await;
    let verified = || run(&[], ("verify", backups.path())).status.code();
    assert_eq!(verified(), Some(0));

    let (identity, _) = file_below(&backup, "nsquorum.json");
    let started = run(&["serve"], ("--data-path", identity.parent().unwrap()));
    assert_eq!((started.status.code(), verified()), (Some(74), Some(0)));
    std::fs::remove_file(file_below(&backup, ".log").0).unwrap();
    assert_eq!(verified(), Some(72));

    let (blob, length) = file_below(&data.path().join("db"), ".blob");
    let _damage = Damage::flip_bit(&blob, length - 1000, 0).unwrap();
    let made = run(&["backup", "--http-address", node.http()], ("--to", backups.path()));
    assert_eq!(made.status.code(), Some(72), "{made:?}");
    let said = String::from_utf8(run(&[], ("verify", backups.path())).stderr).unwrap();
    assert!(
        said.contains("passed over"),
        "the damaged one counts as complete: {said}"
    );
}

/// A load balancer that leads to the two nodes in turn.
async fn balance(listener: TcpListener, nodes: [String; 2]) {
    for node in nodes.iter().cycle() {
        let (mut near, _) = listener.accept().await.unwrap();
        let mut far = TcpStream::connect(node).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_get_past_a_load_balancer_and_lost_found_and_keep_deletes_the_older() {
    let [one, other, backups] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let one = Node::start(one.path(), &NodeFlags::default()).await.unwrap();
    let other = Node::start(other.path(), &NodeFlags::default()).await.unwrap();
    // Cannot be read as a manifest, even by root.
    std::fs::create_dir_all(backups.path().join("lost+found/backup.json")).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let balancer = listener.local_addr().unwrap().to_string();
    tokio::spawn(balance(listener, [other.http().to_owned(), one.http().to_owned()]));
    let arguments = ["backup", "--http-address", &balancer].map(str::to_owned);
    succeeds(arguments.to_vec(), "--to", backups.path().to_owned()).await;

    let older = back_up(&one, backups.path()).await;
    let arguments = ["backup", "--keep", "1", "--http-address", one.http()].map(str::to_owned);
    succeeds(arguments.to_vec(), "--to", backups.path().to_owned()).await;
    assert!(!older.exists());
    assert_eq!(std::fs::read_dir(backups.path()).unwrap().count(), 2);
    succeeds(Vec::new(), "verify", backups.path().to_owned()).await;
}
