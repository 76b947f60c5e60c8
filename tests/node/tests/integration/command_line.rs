//! The client commands against a real node: TLS, tokens, AUTH, and what they show and change.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;

use nsquorum_client::{Connection, Event, IdentifyOptions};
use nsquorum_node_tests::{get, nsquorum_program, post};
use serde_json::{Value, json};

use crate::shell::Shell;

const TLS: &str = "--https-address=127.0.0.1:0 --tls-cert=DIR/node.pem --tls-key=DIR/node.key --tls-required=true";
const BENCH: &str = "bench --case drain --drain-messages 100 --raw-seconds 0.01";

#[tokio::test]
async fn commands_follow_a_node_to_tls_and_have_the_role_of_their_token() {
    let mut shell = Shell::new();
    shell.certificate("node");
    shell.certificate("other");
    shell.write(
        "tokens",
        &(shell.token("ops", "operator") + &shell.token("wall", "viewer")),
    );
    let flags = "--admin-tokens-file=DIR/tokens --admin-networks=192.0.2.1 --audit-topic=audit";
    let node = shell.start(&format!("{TLS} {flags}")).await;
    shell.must("status --wait --tls-ca node.pem");
    shell.refused("status", "--tls-ca");
    assert!(
        !shell.run("status").err.contains("--admin-networks"),
        "that would not help"
    );
    shell.refused("status --tls-ca other.pem", "certificate");

    let refusal: Value = serde_json::from_str(&get(node.http(), "/info").await.unwrap().text).unwrap();
    shell.server = format!("https://127.0.0.1:{}", refusal["https_port"]);
    let create = "topic create orders --tls-ca node.pem";
    shell.refused(create, "--token-file");
    shell.refused(&format!("{create} --token-file wall"), "ROLE_TOO_LOW");
    let ops = "--tls-ca node.pem --token-file ops";
    shell.must(&format!("topic create orders {ops}"));
    shell.must(&format!("topic replicas orders 1 --reason a&b=c {ops}"));
    let record = &shell.lines(&format!("audit orders -n 1 {ops}"))[0];
    assert_eq!([&record["identity"], &record["reason"]], ["ops", "a&b=c"]);

    shell.must(&format!("pub orders hello {ops}"));
    assert_eq!(
        shell.must(&format!("tail orders --channel c -n 1 --consume {ops}")),
        "hello\n"
    );
    let backup = &shell.lines(&format!("backup --to backups {ops}"))[0];
    shell.must(&format!("verify {}", backup["path"].as_str().unwrap()));
    assert!(shell.lines(&format!("top {ops}"))[0]["overview"]["last_backup"].is_string());
    let of_other_topic = shell.lines(&format!("audit --topic other {ops}"));
    let is_of_backup = |record: &Value| record["path"].as_str().unwrap().starts_with("/cluster/backup");
    assert!(of_other_topic.iter().all(is_of_backup), "{of_other_topic:?}");

    shell.refused(BENCH, "--tls-ca");
    shell.must(&format!("{BENCH} {ops} --json bench.json"));
    let report: Value = serde_json::from_slice(&std::fs::read(shell.dir.path().join("bench.json")).unwrap()).unwrap();
    assert_eq!(report["nsqd_tcp_address"], node.tcp());
    assert!(report["cases"][0]["runs"][0]["fsyncs_per_1000_messages"].is_number());
    assert!(!shell.must(&format!("topic ls {ops}")).contains("bench-"));
}

#[tokio::test]
async fn commands_show_a_certificate_over_http_and_tcp() {
    let mut shell = Shell::new();
    shell.certificate("node");
    shell.certificate("me");
    let _node = shell.start(&format!("{TLS} --tls-client-auth-policy=require")).await;
    let me = "--tls-ca node.pem --tls-cert me.pem --tls-key me.key";
    shell.must(&format!("status --wait {me}"));
    shell.refused("status --tls-ca node.pem", "--tls-cert");
    shell.must(&format!("pub orders hello {me}"));
    shell.must(&format!("{BENCH} --server {} {me}", shell.server));
}

#[tokio::test]
async fn pub_sends_its_token_with_auth() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let flags = format!("--auth-http-address={}", listener.local_addr().unwrap());
    let auth_server = std::thread::spawn(move || {
        let (mut stream, mut request, mut byte) = (listener.accept().unwrap().0, Vec::new(), [0]);
        while !request.ends_with(b"\r\n\r\n") {
            stream.read_exact(&mut byte).unwrap();
            request.extend(byte);
        }
        let grant = json!({"topic": ".*", "channels": [".*"], "permissions": ["publish"]});
        let body = json!({"ttl": 3600, "identity": "me", "authorizations": [grant]}).to_string();
        write!(
            stream,
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
        String::from_utf8(request).unwrap()
    });
    let mut shell = Shell::new();
    shell.write("secret", "sesame\n");
    let node = shell.start(&flags).await;
    node.until_ping(200).await.unwrap();
    let publish = format!("pub orders hello --nsqd-tcp-address {}", node.tcp());
    shell.refused(&publish, "--token-file");
    shell.must(&format!("{publish} --token-file secret"));
    assert!(auth_server.join().unwrap().contains("secret=sesame"));
}

#[tokio::test]
async fn a_channel_is_emptied_only_when_that_is_meant() {
    let mut shell = Shell::new();
    let _node = shell.start("").await;
    shell.must("status --wait");
    shell.must("topic create orders");
    shell.must("channel create orders ledger");
    assert_eq!(shell.run_with("pub orders --lines", "a\r\n\nb\nc").code, 0);
    assert_eq!(shell.must("peek orders --raw"), "a\nb\nc");
    let channel = || shell.lines("channel show orders ledger")[0]["channel"].clone();
    shell.must("channel pause orders ledger");
    assert_eq!(channel()["paused"], true);
    shell.must("channel unpause orders ledger");
    shell.until_shown("channel ls --json", r#""waiting":3"#).await;
    shell
        .until_shown("topic ls --sort waiting --json", r#""waiting":3"#)
        .await;

    shell.refused("channel empty orders ledger", "--yes");
    assert_eq!(shell.lines("channel empty orders ledger --dry-run")[0]["count"], 3);
    assert_eq!(channel()["waiting"], 3);
    shell.must("channel empty orders ledger --yes");
    assert_eq!(channel()["waiting"], 0);

    shell.must("topic set orders keep=1h --dry-run");
    assert_ne!(shell.lines("topic show orders")[0]["settings"]["keep"], "1h");
    shell.refused("topic delete orders", "--yes");
    shell.must("topic delete orders --yes");
    shell.refused("topic show orders", "TOPIC_NOT_FOUND");
}

#[tokio::test]
async fn a_copied_command_keeps_to_its_preview_and_the_trail_has_its_effect() {
    let mut shell = Shell::new();
    let _node = shell.start("--audit-topic=audit").await;
    shell.must("status --wait");
    shell.must("channel set orders ledger max_attempts=3");
    shell.run_with("pub orders --lines", "a\nb");
    let preview = &shell.lines("channel empty orders ledger --dry-run")[0];
    shell.must("pub orders later");
    let copied = preview["command"].as_str().unwrap().trim_start_matches("nsquorum ");
    shell.must(&format!("{} --yes", copied.replace("--yes", "")));
    assert_eq!(shell.must("peek orders ledger --raw"), "later");
    shell.until_shown("audit", "count=2 first_id=").await;
    shell.until_shown("audit", r#"values={"max_attempts":"3"}"#).await;
    let ids = Vec::from_iter((1..=1000).map(|id| format!("--id={id:016x}"))).join(" ");
    shell.must(&format!("dead redrive orders ledger {ids} --yes"));
    shell.until_shown("audit --json", &ids).await;
}

#[tokio::test]
async fn an_action_that_is_sent_again_with_its_request_takes_no_later_messages() {
    let mut shell = Shell::new();
    let node = shell.start("").await;
    shell.must("status --wait");
    shell.must("topic set orders protect=off");
    let client = async |request: &str| {
        let body = json!({"kind": "empty_topic", "topic": "orders"}).to_string();
        let answer = post(
            node.http(),
            &format!("/api/v1/actions?request={request}"),
            body.as_bytes(),
        )
        .await
        .unwrap();
        serde_json::from_str::<Value>(&answer.text).unwrap()["count"]
            .as_u64()
            .ok_or(answer.text)
    };
    shell.run_with("pub orders --lines", "a\nb");
    assert!(
        client("one&dry_run=true")
            .await
            .unwrap_err()
            .contains("belongs in the body")
    );
    assert_eq!(client("one").await, Ok(2));
    shell.must("pub orders later");
    assert_eq!([client("one").await, client("two").await], [Ok(2), Ok(1)]);
}

#[tokio::test]
async fn tail_uses_up_no_attempt_of_a_message_that_it_does_not_print() {
    let mut shell = Shell::new();
    let _node = shell.start("").await;
    shell.must("status --wait");
    shell.must("channel set orders ledger max_attempts=1");
    shell.run_with("pub orders --lines", &"m\n".repeat(600));
    for (count, left) in [(1, 599), (3, 596), (300, 296)] {
        assert_eq!(
            shell.must(&format!("tail orders --channel ledger -n {count} --consume")),
            "m\n".repeat(count)
        );
        assert_eq!(shell.lines("channel empty orders ledger --dry-run")[0]["count"], left);
    }
    let mut tail = Command::new(nsquorum_program().unwrap());
    tail.args([
        "tail",
        "orders",
        "--channel",
        "ledger",
        "--consume",
        "--server",
        &shell.server,
    ]);
    assert!(
        !tail
            .stdout(std::fs::File::create("/dev/full").unwrap())
            .status()
            .unwrap()
            .success()
    );
    assert_eq!(shell.lines("channel empty orders ledger --dry-run")[0]["count"], 295);
}

#[tokio::test]
async fn a_dead_letter_is_found_and_whatever_clients_wrote_stays_text() {
    const HOSTILE: &str = "\u{1b}[2J\u{202e}";
    let mut shell = Shell::new();
    let node = shell.start("").await;
    shell.must("status --wait");
    shell.must("topic set invoices dedup_key=given");
    shell.must("channel set invoices billing max_attempts=1");
    for _ in 0..2 {
        shell.must(&format!("pub invoices 88213{HOSTILE} --key RE/17{HOSTILE}"));
    }
    let options = IdentifyOptions {
        client_id: format!("worker{HOSTILE}"),
        ..IdentifyOptions::default()
    };
    let (topic, channel) = ("invoices".parse().unwrap(), "billing".parse().unwrap());
    let connection = Connection::connect(node.tcp(), options).await.unwrap();
    let mut consumer = connection.subscribe(&topic, &channel, 1).await.unwrap();
    let Some(Event::Message(message)) = consumer.next().await.unwrap() else {
        panic!("no message")
    };
    let held = shell.must("channel show invoices billing");
    assert!(
        held.ends_with(&format!(" is {}\n", message.id)) && !held.contains('\u{1b}'),
        "{held}"
    );
    assert!(shell.must("find 88213").contains("in_flight"));
    consumer.req(message.id, 0).unwrap();
    shell.until_shown("dead ls invoices billing", "88213").await;

    let by_key = format!("find invoices --key RE/17{HOSTILE}");
    let pages = [
        "dead show invoices billing",
        "find 88213",
        &by_key,
        "client ls",
        "channel show invoices billing",
    ];
    for words in pages {
        let out = shell.must(words);
        assert!(out.contains("<U+001B>[2J<U+202E>"), "{words}: {out}");
        assert!(!out.contains(['\u{1b}', '\u{202e}']), "{words}: {out:?}");
    }
    assert_eq!(shell.lines("find invoices 88213").len(), 1);
    assert_eq!(shell.run("find invoices 99999").code, 1);
    assert_eq!(
        shell.lines("dead discard invoices billing --all --dry-run")[0]["count"],
        1
    );
    shell.until_shown("status", "dead letter").await;
    assert_eq!([shell.run("status").code, shell.run("status --strict").code], [0, 3]);
}

#[tokio::test]
async fn a_lone_node_must_stay_and_the_doctor_tells_its_worst_finding() {
    let mut shell = Shell::new();
    let _node = shell.start("--node-name=ip-10-0-100-200.example.org").await;
    shell.must("status --wait");
    shell.must("pub orders confidential");
    assert_eq!(shell.lines("node ls")[0]["name"], "ip-10-0-100-200");
    assert!(
        shell
            .must("node show ip-10-0-100-200.example.org")
            .contains("disk free")
    );
    assert_eq!(shell.run("node check ip-10-0-100-200").code, 3);
    assert!(shell.must("topic ls --sort bytes").contains("no forecast"));
    assert!(shell.must("top").contains("ip-10-0-100-200"));

    let code = shell.run("doctor --bundle bundle.json").code;
    let text = std::fs::read_to_string(shell.dir.path().join("bundle.json")).unwrap();
    let bundle: Value = serde_json::from_str(&text).unwrap();
    let findings = bundle["findings"].as_array().unwrap();
    let has = |level: &str| findings.iter().any(|finding| finding["level"] == level);
    assert!(has("warning") || has("failure"), "a topic has one replica");
    assert_eq!(code, if has("failure") { 4 } else { 3 });
    let address = findings.iter().find(|finding| finding["check"] == "address_answers");
    assert_eq!(address.unwrap()["level"], "ok");
    let forecast = |finding: &&Value| finding["check"] == "disk_forecast";
    assert!(
        findings
            .iter()
            .filter(forecast)
            .all(|finding| finding["level"] == "unknown"),
        "it has no history"
    );
    assert!(!text.contains("confidential"));
}

#[tokio::test]
async fn pub_and_tail_say_when_they_create_a_topic() {
    let mut shell = Shell::new();
    let _node = shell.start("").await;
    shell.must("status --wait");
    for (words, topic) in [
        ("pub orders hello", "orders"),
        ("tail bills --channel c -n 0 --consume", "bills"),
    ] {
        let (first, second) = (shell.run(words), shell.run(words));
        assert!(first.err.contains(&format!("no topic {topic} yet")), "{}", first.err);
        assert_eq!((first.code, &*first.out, second.code, &*second.err), (0, "", 0, ""));
    }
    assert_eq!(shell.lines("topic empty orders --yes")[0]["count"], 2);
}

#[tokio::test]
async fn restore_repair_and_recover_print_only_json_when_asked() {
    let mut shell = Shell::new();
    let node = shell.start("").await;
    shell.must("status --wait");
    shell.must("pub orders hello");
    shell.must("backup --to backups");
    node.stop_cleanly().await.unwrap();
    assert_eq!(shell.lines("repair data"), [json!({"cut": null})]);

    let unconfirmed = shell.run("recover --data-path data --json");
    assert_eq!((unconfirmed.code, &*unconfirmed.out), (1, ""));
    assert!(unconfirmed.err.contains("orders") && unconfirmed.err.contains("--yes"));
    for (words, path) in [("restore --from backups", "restored"), ("recover --yes", "data")] {
        let [new] = <[Value; 1]>::try_from(shell.lines(&format!("{words} --data-path {path}"))).unwrap();
        assert_eq!([&new["topics"], &new["warnings"]], [&json!(["orders"]), &json!([])]);
        assert!(new["data_path"].as_str().unwrap().ends_with(path), "{new}");
        assert!(
            shell
                .must(&format!("verify {path}"))
                .contains(new["cluster"].as_str().unwrap())
        );
    }
}

#[tokio::test]
async fn pub_names_a_duplicate_and_tail_lets_a_message_fail() {
    let mut shell = Shell::new();
    let _node = shell.start("").await;
    shell.must("status --wait");
    shell.must("topic set orders dedup_key=body");
    shell.must("channel set orders ledger max_attempts=2");
    shell.refused("pub orders late --defer 2h", "3600000");
    assert_eq!(
        shell
            .run(&format!(
                "pub orders elsewhere --nsqd-tcp-address no-port --server {}",
                shell.server
            ))
            .code,
        1
    );
    let (first, second) = (shell.run("pub orders one"), shell.run("pub orders one"));
    assert_eq!((first.code, &*first.err, second.code, &*second.out), (0, "", 0, ""));
    let id = &shell.lines("peek orders ledger")[0]["id"];
    assert!(
        second.err.contains(&format!("duplicate of {}", id.as_str().unwrap())),
        "{}",
        second.err
    );
    assert_eq!(shell.must("tail orders --channel ledger -n 2 --requeue"), "one\none\n");
    for absent in ["legder", "look#ephemeral"] {
        let refused = shell.run(&format!("tail orders {absent} -n 1 --requeue"));
        assert!(refused.err.contains("only --consume creates one"));
    }
    shell.until_shown("dead list orders ledger", id.as_str().unwrap()).await;
}

#[test]
fn a_command_prints_every_refusal_of_its_environment_and_does_nothing() {
    let version = |refusals: &[(&str, &str)]| {
        let mut command = Command::new(nsquorum_program().unwrap());
        command.arg("--version").envs(refusals.iter().copied());
        command.output().unwrap()
    };
    assert!(version(&[("NSQUORUM_REFUSAL", "")]).status.success());
    let refused = version(&[("NSQUORUM_REFUSAL", "replaced"), ("NSQUORUM_REFUSAL_NEW", "used")]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(refused.stdout.is_empty());
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(said.contains("replaced") && said.contains("used"), "{said}");
}
