//! Settings, keys and dead letters with real processes: through the commands and over HTTP, and after everything that
//! an operator does to a cluster.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;
use std::time::Duration;

use nsquorum_client::{Connection, Consumer, Event, IdentifyOptions, Message};
use nsquorum_cluster_tests::{Cluster, Fleet, Replica, TOPIC_GROUP};
use nsquorum_node_tests::{Disk, HttpAnswer, Node, NodeFlags, get, nsquorum_program, post, post_with, until};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);

/// The exit code, and all that was printed.
fn run(arguments: &[&str]) -> (i32, String) {
    let output = Command::new(nsquorum_program().unwrap())
        .args(arguments)
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

pub(crate) fn ask(http: &str, words: &str) -> (i32, String) {
    run(&words.split(' ').chain(["--http-address", http]).collect::<Vec<_>>())
}

/// What a command prints that must succeed.
pub(crate) fn must(http: &str, words: &str) -> String {
    let (code, text) = ask(http, words);
    assert_eq!(code, 0, "{words}: {text}");
    text
}

fn refused(http: &str, words: &str, why: &str) {
    let (code, text) = ask(http, words);
    assert!(code == 1 && text.contains(why), "{words}: {code}, {text}");
}

fn lines(http: &str, words: &str) -> Vec<Value> {
    let text = must(http, &format!("{words} --json"));
    // Standard error names the nodes that are down.
    let objects = text.lines().filter(|line| !line.starts_with("nsquorum: "));
    objects.map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn invoice(number: u32, customer: &str) -> Vec<u8> {
    json!({"seller": "s", "number": number, "customer": customer})
        .to_string()
        .into_bytes()
}

async fn publish(http: &str, body: &[u8]) -> HttpAnswer {
    post(http, "/pub?topic=invoices", body).await.unwrap()
}

fn receipt(answer: &HttpAnswer) -> (u16, Option<&str>, Option<&str>) {
    (
        answer.status,
        answer.header("X-NSQ-Message-Id"),
        answer.header("X-NSQ-Duplicate"),
    )
}

fn code(answer: &HttpAnswer) -> (u16, String) {
    let error: Value = serde_json::from_str(&answer.text).unwrap();
    (answer.status, error["message"].as_str().unwrap().to_owned())
}

pub(crate) async fn subscribe(tcp: &str, topic: &str, channel: &str, ready: u32) -> Consumer {
    let options = IdentifyOptions {
        client_id: "clerk".to_owned(),
        ..IdentifyOptions::default()
    };
    let connection = Connection::connect(tcp, options).await.unwrap();
    connection
        .subscribe(&topic.parse().unwrap(), &channel.parse().unwrap(), ready)
        .await
        .unwrap()
}

pub(crate) async fn next(consumer: &mut Consumer) -> Message {
    match tokio::time::timeout(DEADLINE, consumer.next())
        .await
        .expect("a message comes")
        .unwrap()
    {
        Some(Event::Message(message)) => message,
        other => panic!("{other:?}"),
    }
}

fn number(message: &Message) -> u64 {
    serde_json::from_slice::<Value>(&message.body).unwrap()["number"]
        .as_u64()
        .unwrap()
}

/// Invoice 1 of customer a is a dead letter, 2 waits behind it, and 3 of customer b is finished.
pub(crate) async fn set_up(tcp: &str, http: &str) {
    must(
        http,
        "topic set invoices dedup_key=json:/seller,json:/number order_key=json:/customer keep=720h",
    );
    must(http, "channel set invoices billing order=on max_attempts=7");
    for (number, customer) in [(1, "a"), (2, "a"), (3, "b")] {
        assert_eq!(
            publish(http, &invoice(number, customer))
                .await
                .header("X-NSQ-Duplicate"),
            Some("false")
        );
    }
    let (mut consumer, mut attempts) = (subscribe(tcp, "invoices", "billing", 10).await, Vec::new());
    for _ in 0..8 {
        let message = next(&mut consumer).await;
        if number(&message) == 3 {
            consumer.fin(message.id).unwrap();
        } else {
            assert_eq!(number(&message), 1);
            attempts.push(message.attempts);
            consumer.req(message.id, 0).unwrap();
        }
    }
    assert_eq!(attempts, [1, 2, 2, 2, 2, 2, 2]);
    let is_so = until("the first is dead, and the third finished", DEADLINE, async || {
        let states = lines(http, "peek invoices billing")
            .into_iter()
            .map(|line| line["state"].clone());
        Ok(states.eq(["dead", "waiting"]))
    });
    is_so.await.unwrap();
    consumer.close().await.unwrap();
}

/// All that [`set_up`] made is there.
pub(crate) async fn has_everything(http: &str) {
    let leads = until("the topic has a leader", DEADLINE, async || {
        Ok(ask(http, "topic show invoices").0 == 0)
    });
    leads.await.unwrap();
    let settings = &lines(http, "topic show invoices")[0];
    assert_eq!(settings["settings"]["keep"], "720h");
    assert_eq!(
        ["max_attempts", "order"].map(|name| &settings["channels"]["billing"][name]),
        ["7", "on"]
    );
    let again = publish(http, &invoice(3, "b")).await;
    let third = lines(http, "peek invoices --from begin -n 3").remove(2);
    assert_eq!(receipt(&again), (200, third["id"].as_str(), Some("true")));
    let [dead] = &lines(http, "dead list invoices billing")[..] else {
        panic!("one dead letter")
    };
    let death = (&dead["attempts"], &dead["death"]["cause"], &dead["death"]["consumer"]);
    assert_eq!(death, (&json!(7), &json!("requeue"), &json!("clerk")));
}

/// A redrive completes the customer, in order.
async fn completes(tcp: &str, http: &str) {
    assert_eq!(must(http, "dead redrive invoices billing"), "1 dead letter redriven\n");
    let mut consumer = subscribe(tcp, "invoices", "billing", 10).await;
    for expected in [1, 2] {
        let message = next(&mut consumer).await;
        assert_eq!((number(&message), message.attempts), (expected, 1));
        consumer.fin(message.id).unwrap();
    }
}

async fn lone_node() -> (tempfile::TempDir, Node) {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), &NodeFlags::new(&[])).await.unwrap();
    node.until_ping(200).await.unwrap();
    (data, node)
}

/// The first answer to a command with a body, as text.
async fn tcp_answer(tcp: &str, line: &str, body: &[u8]) -> String {
    let mut stream = tokio::net::TcpStream::connect(tcp).await.unwrap();
    let length = u32::try_from(body.len()).unwrap().to_be_bytes();
    stream
        .write_all(&[b"  V2", line.as_bytes(), b"\n", &length, body].concat())
        .await
        .unwrap();
    let mut frame = vec![0; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut frame).await.unwrap();
    String::from_utf8(frame.split_off(4)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn given_keys_count_over_tcp_and_http_and_nowhere_else() {
    let (_data, node) = lone_node().await;
    let (tcp, http) = (node.tcp(), node.http());
    must(http, "topic set documents dedup_key=given");
    let keyed = "PUB documents?dedup_key=A%26B-17";
    assert_eq!(tcp_answer(tcp, keyed, b"pdf").await, "OK");
    assert_eq!(tcp_answer(tcp, keyed, b"pdf").await, "OK");
    let reused = "E_BAD_MESSAGE PUB key reused, first stored as 0000000000000001";
    assert_eq!(tcp_answer(tcp, keyed, b"PDF").await, reused);
    assert!(
        tcp_answer(tcp, "PUB documents", b"pdf")
            .await
            .starts_with("E_BAD_MESSAGE PUB key missing")
    );

    let (path, header) = ("/pub?topic=documents", ("Idempotency-Key", "\"A&B-17\""));
    let again = post_with(http, path, header, b"pdf").await.unwrap();
    assert_eq!(receipt(&again), (200, Some("0000000000000001"), Some("true")));
    let other = post_with(http, path, header, b"PDF").await.unwrap();
    assert_eq!(
        (receipt(&other), code(&other).1.as_str()),
        ((422, Some("0000000000000001"), None), "KEY_REUSED")
    );
    assert_eq!(must(http, "peek documents --dedup-key A&B-17 --raw"), "pdf");
    assert_eq!(lines(http, "peek documents").len(), 1);

    must(http, "topic set parts dedup_key=json:/a,json:/b");
    let body = r#"{"a":"x\ny","b":"z"}"#;
    post(http, "/pub?topic=parts", body.as_bytes()).await.unwrap();
    assert_eq!(must(http, "peek parts --dedup-key x\ny --dedup-key z --raw"), body);

    let plain = post_with(http, "/pub?topic=plain", header, b"x").await.unwrap();
    assert_eq!(receipt(&plain), (200, None, None));
    for (path, refusal) in [
        ("/pub?topic=plain&dedup_key=1", (400, "KEY_NOT_EXPECTED")),
        ("/pub?topic=documents&dedup_key=", (400, "INVALID_KEY")),
        ("/mpub?topic=documents&dedup_key=1", (400, "INVALID_KEY")),
        ("/topic/configure?topic=typo&dedupkey=body", (400, "INVALID_SETTING")),
        ("/topic/configure?topic=t%23ephemeral&keep=1h", (400, "EPHEMERAL")),
        ("/topic/configure?topic=documents&dedup_key=body", (409, "KEYS_IN_USE")),
    ] {
        let (status, code) = code(&post(http, path, b"x").await.unwrap());
        assert_eq!((status, code.as_str()), refusal, "{path}");
    }
    refused(http, "topic show typo", "TOPIC_NOT_FOUND");

    must(http, "topic set lines dedup_key=body");
    let many = post(http, "/mpub?topic=lines", b"a\nb\na").await.unwrap();
    assert_eq!(many.header("X-NSQ-Duplicates"), Some("1"));
    let stats: Value = serde_json::from_str(&get(http, "/stats?format=json&topic=lines").await.unwrap().text).unwrap();
    let stats = &stats["topics"][0];
    assert_eq!(
        (&stats["message_count"], &stats["duplicate_count"]),
        (&json!(2), &json!(1))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_looks_replays_and_protects() {
    let (_data, node) = lone_node().await;
    let (tcp, http) = (node.tcp(), node.http());
    set_up(tcp, http).await;
    let warns = until("the leader has reported the dead letter", DEADLINE, async || {
        Ok(must(http, "status").contains("channel billing of topic invoices has dead letters (1)"))
    });
    warns.await.unwrap();

    let second = lines(http, "peek invoices --id 0000000000000002").remove(0);
    let time = second["timestamp"].as_str().unwrap();
    let sought = must(http, &format!("channel seek invoices archive --to {time}"));
    assert!(sought.starts_with("archive begins at 0000000000000002\n"), "{sought}");
    assert!(must(http, "channel set invoices biling order=on").contains("no channel biling; it was created"));
    assert!(!must(http, "channel set invoices biling order=off").contains("created"));
    post(http, "/channel/delete?topic=invoices&channel=biling", b"")
        .await
        .unwrap();
    let mut archive = subscribe(tcp, "invoices", "archive", 1).await;
    assert_eq!(number(&next(&mut archive).await), 2);
    refused(
        http,
        "channel finish invoices archive --id 0000000000000002",
        "IN_FLIGHT",
    );
    refused(http, "channel seek invoices archive --to end", "--drop");
    must(http, "channel finish invoices archive --id 0000000000000003");
    refused(
        http,
        "channel finish invoices archive --id 0000000000000003",
        "MESSAGE_NOT_FOUND",
    );

    must(http, "topic set invoices protect=on");
    must(http, "topic set invoices protect=on");
    for words in [
        "topic set invoices keep=1h protect=off",
        "dead discard invoices billing --all",
        "channel seek invoices archive --to begin",
    ] {
        refused(http, words, "PROTECTED");
    }
    for path in [
        "topic/delete?force=true",
        "topic/empty?",
        "channel/delete?channel=billing",
        "channel/empty?channel=billing.dead",
    ] {
        let answer = post(http, &format!("/{path}&topic=invoices"), b"").await.unwrap();
        assert_eq!(code(&answer), (409, "PROTECTED".to_owned()), "{path}");
    }
    must(http, "topic set invoices protect=off");
    assert_eq!(
        must(http, "dead discard invoices billing --all --yes"),
        "1 dead letter discarded\n"
    );
    assert_eq!(
        number(&next(&mut subscribe(tcp, "invoices", "billing", 1).await).await),
        2
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tail_peeks_at_a_backlog_and_leaves_it_to_the_first_channel() {
    let (_data, node) = lone_node().await;
    post(node.http(), "/mpub?topic=new", b"one\n\x1b[2Jtwo").await.unwrap();
    let tail = ["tail", "new", "-n", "1", "--nsqd-tcp-address", node.tcp()];
    let (code, text) = run(&tail);
    assert!(code == 1 && text.contains("--http-address"), "{text}");
    assert!(must(node.http(), &tail.join(" ")).starts_with("one\n"));
    assert!(must(node.http(), "peek new").ends_with("\\u{1b}[2Jtwo\n"));
    assert_eq!(
        next(&mut subscribe(node.tcp(), "new", "real", 1).await).await.body,
        "one"
    );

    must(node.http(), "topic set keyed dedup_key=body");
    let (code, text) = run(&["tail", "keyed", "-n", "1", "--nsqd-tcp-address", node.tcp()]);
    assert!(code == 1 && text.contains("--http-address"), "{text}");
}

async fn until_whole(node: &Replica) {
    let is_whole = until("every replica is there again", DEADLINE, async || {
        let is_ready = get(&node.place().http(), "/ready")
            .await
            .is_ok_and(|answer| answer.status == 200);
        Ok(is_ready && node.status().await?["state"] == "ok")
    });
    is_whole.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_replica_and_a_recovery_keep_settings_keys_and_dead_letters() {
    let mut fleet = Fleet::begin_alone(
        Fleet::local_places(2).unwrap(),
        Disk::plain,
        &["--replication-factor=1"],
    )
    .await
    .unwrap();
    let [first, second] = [0, 1].map(|node| fleet.nodes[node].place().clone());
    set_up(&first.tcp(), &first.http()).await;
    fleet.start_all().unwrap();
    until_whole(&fleet.nodes[1]).await;
    has_everything(&second.http()).await;

    let id = async |node: usize| fleet.nodes[node].status().await.unwrap()["asked"]["node"].to_string();
    must(
        &first.http(),
        &format!("topic move invoices --from {} --to {}", id(0).await, id(1).await),
    );
    has_everything(&second.http()).await;

    fleet.kill_all().unwrap();
    let [first_data, second_data] = [0, 1].map(|node| fleet.nodes[node].disk().data().display().to_string());
    let (code, text) = run(&[
        "recover",
        "--yes",
        "--data-path",
        &first_data,
        "--data-path",
        &second_data,
    ]);
    assert_eq!(code, 0, "{text}");
    assert!(fleet.nodes[0].verify().unwrap().is_clean());
    fleet.nodes[0].start().unwrap();
    fleet.nodes[0].until_serving().await.unwrap();
    has_everything(&first.http()).await;
    completes(&first.tcp(), &first.http()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_and_a_restored_backup_keep_them_too() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    let first = fleet.nodes[0].place().clone();
    set_up(&first.tcp(), &first.http()).await;
    let leader = fleet.leader(TOPIC_GROUP);
    fleet.nodes[leader].kill().unwrap();
    let http = fleet.nodes[(leader + 1) % 3].place().http();
    has_everything(&http).await;

    fleet.start_all().unwrap();
    until_whole(&fleet.nodes[leader]).await;
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [backups, restored] = folders.each_ref().map(|folder| folder.path().to_str().unwrap());
    must(&http, &format!("backup --to {backups}"));
    let later = invoice(4, "c");
    assert_eq!(publish(&http, &later).await.status, 200);
    fleet.kill_all().unwrap();
    fleet.verify().unwrap();

    let (code, text) = run(&["restore", "--from", backups, "--data-path", restored]);
    assert_eq!(code, 0, "{text}");
    let node = Node::start(folders[1].path(), &NodeFlags::new(&[])).await.unwrap();
    has_everything(node.http()).await;
    completes(node.tcp(), node.http()).await;
    let again = publish(node.http(), &later).await;
    assert_eq!(again.header("X-NSQ-Duplicate"), Some("false"), "its key went with it");
    let id = again.header("X-NSQ-Message-Id").unwrap();
    assert_eq!(
        must(node.http(), &format!("peek invoices --id {id} --raw")).as_bytes(),
        later
    );
    refused(node.http(), "peek invoices --id 0000000000000004", "MESSAGE_NOT_FOUND");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_hands_out_prefetched_messages_after_a_pause() {
    let cluster = Cluster::start(3).await.unwrap();
    let nodes = cluster.nodes().unwrap();
    for node in &nodes {
        must(&node.http, "status --wait");
        let ask = async |path, body: &[u8]| assert_eq!(post(&node.http, path, body).await.unwrap().status, 200);
        ask("/mpub?topic=t", &b"x\n".repeat(1000)).await;
        let mut consumer = subscribe(&node.tcp, "t", "c", 1).await;
        let mut held = next(&mut consumer).await.id;
        for _ in 0..300 {
            consumer.fin(held).unwrap();
            held = next(&mut consumer).await.id;
        }
        ask("/channel/pause?topic=t&channel=c", b"").await;
        // The second FIN is refused after a question to the leader, so a prefetched message would come first.
        consumer.fin(held).and(consumer.fin(held)).unwrap();
        let event = consumer.next().await;
        assert!(matches!(event, Ok(Some(Event::Refused(_)))), "{event:?}");
        consumer.close().await.unwrap();
        ask("/channel/unpause?topic=t&channel=c", b"").await;
    }
}
