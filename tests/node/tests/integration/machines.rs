//! Nodes on machines as they are: configured by files, started by systemd, cloned, moved, short of threads.
//!
//! Where a start is refused, the test follows the advice of the message to a node that serves.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;
use std::time::Duration;

use nsquorum_node_tests::{ExitReason, Named, get, nsquorum_program, post, until};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::net::UnixDatagram;

const DEADLINE: Duration = Duration::from_secs(60);

/// An address of this machine that no other test process uses. Each test has numbers of its own.
fn host(number: u8) -> String {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{}.{high}.{low}", 100 + number)
}

fn http(number: u8) -> String {
    format!("{}:9151", host(number))
}

fn peers(numbers: &[u8]) -> String {
    numbers
        .iter()
        .map(|number| format!("{}:9170, ", host(*number)))
        .collect()
}

struct Machines(TempDir);

impl Machines {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn start(&self, number: u8, flags: &[&str]) -> Named {
        self.start_with(number, flags, &[])
    }

    fn start_with(&self, number: u8, flags: &[&str], variables: &[(&str, &str)]) -> Named {
        let (host, file) = (host(number), format!("{number}.toml"));
        let settings = format!(
            "data_path = 'data-{number}'\ntcp_address = '{host}:0'\nhttp_address = '{host}:9151'\n\
             https_address = '{host}:0'\nlookup_tcp_address = ''\nlookup_http_address = ''\nworker_threads = 1\n\
             peer_address = '{host}:9170'\nbroadcast_address = '{host}'\n"
        );
        std::fs::write(self.0.path().join(&file), settings).unwrap();
        let line = [&["serve", "--config", &file], flags].concat();
        Named::start_with("nsquorum", self.0.path(), &line, variables).unwrap()
    }

    async fn refusal(&self, number: u8, flags: &[&str]) -> String {
        let mut node = self.start(number, flags);
        assert_eq!(node.until_ended().await.unwrap(), ExitReason::Code(2), "{}", node.log());
        node.log().lines().last().unwrap().to_owned()
    }

    async fn is_ready(&self, number: u8) -> bool {
        let ready = Named::run("nsquorum", self.0.path(), &["ready", "--http-address", &http(number)]).await;
        ready.unwrap().exit == ExitReason::Code(0)
    }
}

async fn until_among(number: u8, nodes: usize) {
    let healthy = until(&format!("node {number} is one of {nodes}"), DEADLINE, async || {
        let Ok(answer) = get(&http(number), "/cluster/status").await else {
            return Ok(false);
        };
        let status: serde_json::Value = serde_json::from_str(&answer.text)?;
        Ok(status["state"] == "ok" && status["nodes"].as_array().unwrap().len() == nodes)
    })
    .await;
    healthy.unwrap();
}

fn word_after<'a>(text: &'a str, before: &str) -> &'a str {
    text.split_once(before).expect(text).1.split(' ').next().unwrap()
}

#[tokio::test]
async fn a_further_node_joins_the_seeds_and_a_moved_founder_is_led_back() {
    let (machines, seeds) = (Machines::new(), peers(&[1, 2, 3]));
    let flags = ["--cluster-seeds", &seeds];
    let mut nodes = [1, 2, 3].map(|number| machines.start(number, &flags));
    assert!(
        machines
            .refusal(4, &flags)
            .await
            .contains("name it with --peer-broadcast-address")
    );
    let own = format!("--peer-broadcast-address={}:9170", host(4));
    let _fourth = machines.start(4, &["--cluster-seeds", &seeds, &own]);
    until_among(4, 4).await;

    nodes[2].end_by(Signal::TERM).await.unwrap();
    let advice = machines.refusal(3, &["--peer-address="]).await;
    nodes[2] = machines.start(
        3,
        &["--peer-address", word_after(&advice, "start it with --peer-address ")],
    );
    until_among(3, 4).await;

    nodes[2].end_by(Signal::TERM).await.unwrap();
    let advice = machines
        .refusal(5, &["--data-path=data-3", "--cluster-seeds", &peers(&[1, 2, 5])])
        .await;
    assert_eq!(machines.refusal(5, &["--data-path=data-3"]).await, advice);
    let _moved = machines.start(
        5,
        &[
            "--data-path=data-3",
            "--join",
            word_after(&advice, "start it with --join "),
        ],
    );
    until_among(5, 4).await;
}

#[tokio::test]
async fn a_directory_that_ran_alone_does_not_serve_beside_the_cluster_that_it_is_to_join() {
    let (machines, first) = (Machines::new(), peers(&[11]));
    let mut nodes = [11, 12].map(|number| machines.start(number, &[]));
    until_among(12, 1).await;
    nodes[1].end_by(Signal::TERM).await.unwrap();
    for flags in [["--join", &first], ["--cluster-seeds", &peers(&[11, 12])]] {
        assert!(
            machines
                .refusal(12, &flags)
                .await
                .contains("give it an empty directory")
        );
    }
    nodes[1] = machines.start(12, &["--join", &first, "--data-path=empty"]);
    until_among(12, 2).await;
}

#[tokio::test]
async fn the_only_seed_rejoins_after_it_has_lost_its_disk() {
    let (machines, seed, others) = (Machines::new(), peers(&[21]), peers(&[22, 23]));
    let flags = ["--cluster-seeds", &seed, "--join", &others];
    let first = machines.start(21, &flags);
    let _others = [22, 23].map(|number| machines.start(number, &["--join", &seed]));
    until_among(22, 3).await;
    assert_eq!(post(&http(22), "/pub?topic=orders", b"x").await.unwrap().text, "OK");
    for number in [22, 23] {
        until("it is ready", DEADLINE, async || Ok(machines.is_ready(number).await))
            .await
            .unwrap();
    }
    until_among(22, 3).await;
    drop(first);
    let _again = machines.start_with(21, &flags, &[("NSQUORUM_DATA_PATH", "new-disk")]);
    until_among(21, 3).await;
    assert!(get(&http(21), "/cluster/status").await.unwrap().text.contains("orders"));
}

#[tokio::test]
async fn a_seed_that_has_founded_a_second_cluster_ends_when_its_old_one_finds_it() {
    let (machines, seed) = (Machines::new(), peers(&[25]));
    let nodes = [
        machines.start(25, &["--cluster-seeds", &seed]),
        machines.start(26, &["--join", &seed]),
    ];
    until_among(26, 2).await;
    drop(nodes);
    let mut second = machines.start(25, &["--cluster-seeds", &seed, "--data-path=new-disk"]);
    until_among(25, 1).await;
    let _old = machines.start(26, &["--join", &seed]);
    assert_eq!(
        second.until_ended().await.unwrap(),
        ExitReason::Code(75),
        "{}",
        second.log()
    );
}

#[tokio::test]
async fn systemd_hears_for_which_node_this_one_waits_and_when_it_serves_and_stops() {
    let (machines, seeds) = (Machines::new(), peers(&[31, 32]));
    let path = machines.0.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    let hear = async |words: &str| {
        let mut bytes = [0; 1024];
        loop {
            let length = tokio::time::timeout(DEADLINE, systemd.recv(&mut bytes))
                .await
                .expect(words)
                .unwrap();
            if String::from_utf8_lossy(&bytes[..length]).contains(words) {
                return;
            }
        }
    };
    let flags = ["--cluster-seeds", &seeds];
    let start = || machines.start_with(32, &flags, &[("NOTIFY_SOCKET", path.to_str().unwrap())]);
    let mut node = start();
    hear(&format!("READY=1\nSTATUS=waiting for {}:9170", host(31))).await;
    assert!(!machines.is_ready(32).await);
    let other = machines.start(31, &flags);
    hear("READY=1\nSTATUS=serving").await;
    assert_eq!(node.end_by(Signal::TERM).await.unwrap(), ExitReason::Code(0));
    hear("STOPPING=1").await;
    drop(other);
    let _alone = start();
    hear(&format!("no link to {}:9170", host(31))).await;
}

#[tokio::test]
async fn a_probe_needs_no_certificate() {
    let machines = Machines::new();
    let pair = rcgen::generate_simple_self_signed([host(41)]).unwrap();
    std::fs::write(machines.0.path().join("cert"), pair.cert.pem()).unwrap();
    std::fs::write(machines.0.path().join("key"), pair.signing_key.serialize_pem()).unwrap();
    let _node = machines.start(
        41,
        &["--tls-cert=cert", "--tls-key=key", "--tls-client-auth-policy=require"],
    );
    until("it is ready", DEADLINE, async || Ok(machines.is_ready(41).await))
        .await
        .unwrap();
    assert_eq!(get(&http(41), "/stats").await.unwrap().status, 403);
}

#[tokio::test]
async fn a_node_that_gets_no_threads_says_so_and_calls_nothing_damaged() {
    let machines = Machines::new();
    // No address space has room for such a stack. Unlike `ulimit -u`, this also holds for root.
    let mut node = machines.start_with(51, &[], &[("RUST_MIN_STACK", &(1_u64 << 60).to_string())]);
    assert_eq!(node.until_ended().await.unwrap(), ExitReason::Code(1), "{}", node.log());
    assert!(node.log().contains("raise TasksMax"), "{}", node.log());
}

#[tokio::test]
async fn as_nsqd_it_takes_our_settings_and_leaves_a_projects_files_alone() {
    let folder = TempDir::new().unwrap();
    let file = "max_topics = 1\nmemory_budget = '64MiB'\ntcp_address = '127.0.0.1:0'\nhttp_address = '127.0.0.1:0'";
    for name in ["nsqd.cfg", "db", "LOCK"] {
        std::fs::write(folder.path().join(name), file).unwrap();
    }
    let variables = [("NSQUORUM_MAX_TOPICS", "2"), ("NSQUORUM_LATE_AFTER", "2s")];
    let mut node = Named::start_with(
        "nsqd",
        folder.path(),
        &["-config=nsqd.cfg", "-late-after=3ms"],
        &variables,
    )
    .unwrap();
    let http = node.listening("HTTP").await.unwrap();
    until("it serves", DEADLINE, async || {
        Ok(get(&http, "/ping").await?.text == "OK")
    })
    .await
    .unwrap();
    for (name, value) in [
        ("max_topics", "2"),
        ("memory_budget", "67108864"),
        ("late_after", "3000000"),
    ] {
        assert_eq!(get(&http, &format!("/config/{name}")).await.unwrap().text, value);
    }
    assert_eq!(std::fs::read_to_string(folder.path().join("LOCK")).unwrap(), file);
}

#[tokio::test]
async fn config_check_ends_with_2_for_a_mistake() {
    let folder = TempDir::new().unwrap();
    for (file, code, said) in [
        ("msg_timeout = '1s'", 0, "no mistakes"),
        ("\nmsg_timout = '1s'", 2, "x.toml:2: "),
    ] {
        std::fs::write(folder.path().join("x.toml"), file).unwrap();
        let ended = Named::run("nsquorum", folder.path(), &["config", "check", "x.toml"])
            .await
            .unwrap();
        assert_eq!(ended.exit, ExitReason::Code(code));
        assert!((ended.out + &ended.log).contains(said));
    }
}

#[tokio::test]
async fn a_restored_node_starts_with_its_usual_join_and_others_join_it() {
    let machines = Machines::new();
    let empty = ["NSQUORUM_JOIN", "NSQUORUM_TOKEN_FILE", "NSQUORUM_TIMEOUT"].map(|name| (name, ""));
    let first = machines.start_with(61, &["--join", ""], &empty);
    until_among(61, 1).await;
    for line in [
        ["backup", "--to=backups", "--server", &http(61)],
        ["restore", "--from=backups", "--data-path", "data-62"],
    ] {
        let mut command = Named::start_with("nsquorum", machines.0.path(), &line, &empty).unwrap();
        assert_eq!(
            command.until_ended().await.unwrap(),
            ExitReason::Code(0),
            "{}",
            command.log()
        );
    }
    drop(first);
    let _nodes = [62, 63].map(|number| machines.start(number, &["--join", &peers(&[61, 62, 63])]));
    until_among(63, 2).await;
}

#[tokio::test]
async fn a_script_on_a_terminal_removes_a_node_which_the_check_then_refuses() {
    let (machines, first) = (Machines::new(), peers(&[64]));
    let _first = machines.start(64, &[]);
    let mut second = machines.start(65, &["--join", &first, "--node-name=second"]);
    until_among(65, 2).await;
    assert_eq!(post(&http(64), "/pub?topic=orders", b"x").await.unwrap().text, "OK");
    let check = async || machines.start(65, &["--check"]).until_ended().await.unwrap();
    assert_eq!(check().await, ExitReason::Code(0));
    assert!(
        machines
            .refusal(65, &["--check", "--tls-cert=lost", "--tls-key=lost"])
            .await
            .contains("lost")
    );

    for words in [
        "topic replicas orders 1 --yes",
        "node drain second --yes",
        "node remove second --yes",
    ] {
        // `script` gives the command a terminal, on which a question would read the end of input and fail.
        let mut script = Command::new("script");
        script.args([
            "-qec",
            &format!("\"$PROGRAM\" {words} --server {}", http(64)),
            "/dev/null",
        ]);
        let output = script.env("PROGRAM", nsquorum_program().unwrap()).output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
    }
    assert_eq!(second.until_ended().await.unwrap(), ExitReason::Code(75));
    assert!(machines.refusal(65, &["--check"]).await.contains("was removed"));
    std::fs::remove_file(machines.0.path().join("data-65/nsquorum.json")).unwrap();
    let refusal = machines.refusal(65, &["--check"]).await;
    assert!(!refusal.contains("was removed"), "the note is about one identity");
    std::fs::remove_dir_all(machines.0.path().join("data-65")).unwrap();
    assert_eq!(check().await, ExitReason::Code(0));
}

#[tokio::test]
async fn seeds_that_wait_register_with_nsqlookupd_and_say_how_their_lists_differ() {
    let machines = Machines::new();
    let lookupd = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let flag = format!("--lookupd-tcp-address={}", lookupd.local_addr().unwrap());
    let _first = machines.start(66, &["--cluster-seeds", &peers(&[66, 67, 68]), &flag]);
    let second = machines.start(67, &["--cluster-seeds", &peers(&[66, 67])]);
    tokio::time::timeout(DEADLINE, lookupd.accept()).await.unwrap().unwrap();
    let said = format!(r#"only there ["{}:9170"]"#, host(68));
    until(&said, DEADLINE, async || Ok(second.log().contains(&said)))
        .await
        .unwrap();
}
