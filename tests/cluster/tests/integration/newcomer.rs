//! The first minutes with `nsquorum up`: what its page says is done as it stands there.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs::File;
use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use nsquorum_cluster_tests::Cluster;
use nsquorum_node_tests::{Named, get, until};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::guarantees::{ask, must};

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(120);

/// The commands of the page, except that of curl, which need not be here.
fn commands(page: &str) -> Vec<&str> {
    let lines = page.lines().skip_while(|line| !line.starts_with("Try ")).skip(2);
    let commands = lines.take_while(|line| line.starts_with("  ")).map(str::trim);
    let is_here = |command: &&str| !command.starts_with("curl ");
    commands.filter(is_here).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_the_page_do_what_it_says() {
    let mut cluster = Cluster::start(3).await.unwrap();
    let log = cluster.dir().join("up.log");
    let mut page = String::new();
    let printed = until("the page is printed", DEADLINE, async || {
        page = std::fs::read_to_string(&log)?;
        Ok(page.contains("Ctrl-C stops all nodes"))
    });
    printed.await.unwrap();
    let commands = commands(&page);
    // The page sets PATH only for a shell that does not find the program.
    let steps = commands.iter().filter(|command| !command.starts_with("PATH="));
    assert!(steps.count() >= 5, "{page}");

    let seen = cluster.dir().join("terminal");
    let terminal = File::create(&seen).unwrap();
    // The tail stays in the background until the group is ended.
    let script = format!("{}\nwait", commands.join("\n"));
    // A person sees the first message before typing on. A script may kill the node before `tail` has reached it.
    let pause = format!("\nuntil grep -qx hello {}; do sleep 0.05; done\nkill ", seen.display());
    let script = script.replace("\nkill ", &pause);
    let mut shell = Command::new("sh")
        .args(["-c", &script])
        .stdin(Stdio::null())
        .stdout(terminal.try_clone().unwrap())
        .stderr(terminal)
        .process_group(0)
        .spawn()
        .unwrap();
    let mut text = String::new();
    let wanted = [
        "hello\n",
        "lost 127.0.0.1:",
        "going on at 127.0.0.1:",
        "still here\n",
        "\nnode-1 ",
        "chat ",
    ];
    let all_seen = until("the commands have shown everything", DEADLINE, async || {
        text = std::fs::read_to_string(&seen)?;
        Ok(wanted.iter().all(|part| text.contains(part)))
    });
    let all_seen = all_seen.await;
    kill_process_group(Pid::from_child(&shell), Signal::TERM).unwrap();
    shell.wait().unwrap();
    all_seen.unwrap_or_else(|error| panic!("{error}: of {wanted:?}\n{script}\n{text}\n{}", cluster.logs()));

    let back = until("node-1 serves again", DEADLINE, async || {
        Ok(std::fs::read_to_string(&log)?.contains("node-1 serves again"))
    });
    back.await.unwrap();
    cluster.stop().await.unwrap();
    let log = std::fs::read_to_string(&log).unwrap();
    for part in [
        "node-1 ended with signal: 9",
        "stopping the nodes",
        "stopped; the next start goes on",
    ] {
        assert!(log.contains(part), "{part} is not in\n{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_demo_has_a_billing_day_that_outlives_a_node_and_enters_no_other_cluster() {
    let mut cluster = Cluster::start_with(3, &["--demo"]).await.unwrap();
    let http = cluster.nodes().unwrap().remove(1).http;
    let shows = async |channel: &str, field: &str, count: RangeInclusive<u64>| {
        let what = format!("{channel} has {count:?} {field}");
        let shown =
            until(&what, DEADLINE, async || {
                let list: Value = serde_json::from_str(&get(&http, "/api/v1/channels").await?.text)?;
                let mut rows = list["items"].as_array().into_iter().flatten();
                Ok(rows.any(|row| {
                    row["channel"] == channel && row[field].as_u64().is_some_and(|has| count.contains(&has))
                }))
            });
        shown.await.unwrap();
    };
    let is_mended = async || Ok(ask(&http, "find RE-99").1.contains("ledger: consumed"));
    until("RE-99 is paid", DEADLINE, is_mended).await.unwrap();
    let history = must(&http, "find RE-99");
    for part in [
        "billing: consumed",
        "the tax service",
        "redriven",
        "archive: not finished",
    ] {
        assert!(history.contains(part), "{part} is not in\n{history}");
    }
    shows("billing", "dead", 3..=3).await;
    shows("billing", "parked", 6..=99).await;
    shows("mail", "deferred", 12..=12).await;
    shows("ledger", "deferred", 2..=2).await;
    assert!(must(&http, "dead list invoices billing").contains("the card has expired"));
    assert!(must(&http, "audit").contains("setting up the demo"));
    assert!(must(&http, "find RE-117").contains("invoices"));
    assert!(ask(&http, "doctor").1.contains("a disk of its own"));
    let killed = cluster.nodes().unwrap()[0].pid;
    cluster.kill(0).unwrap();
    cluster.until_back(0, killed).await.unwrap();
    must(&http, "status --wait");
    must(&http, "dead redrive invoices billing");
    shows("billing", "parked", 0..=0).await;
    shows("billing", "dead", 0..=0).await;

    cluster.stop().await.unwrap();
    std::fs::remove_file(cluster.dir().join("demo")).unwrap();
    let refused = Named::run("nsquorum", cluster.dir(), &["up", "--demo", "--dir=."])
        .await
        .unwrap();
    assert!(refused.log.contains("is no demo"), "{}", refused.log);
}
