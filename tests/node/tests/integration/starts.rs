//! All of NSQ 1, rows 7.2 and 10.49: it listens within 300 ms, also where SIGKILL has left something to recover, and
//! answers once that is done.
//!
//! Whether 300 ms are met is told, and judged nowhere: how busy the machine is decides that, too.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::time::{Duration, Instant};

use nsquorum_node_tests::{Named, count, get, post, until};
use rustix::process::Signal;
use tempfile::TempDir;

const TARGET: Duration = Duration::from_millis(300);
const TOPICS: usize = 20;
const MESSAGES: usize = 1_000;

fn median_and_max(mut times: Vec<Duration>) -> (Duration, Duration) {
    times.sort_unstable();
    (times[times.len() / 2], times[times.len() - 1])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_listens_at_once_after_each_kill_and_answers_when_it_has_recovered() {
    let starts = count("NSQUORUM_STARTS", 3);
    let folder = TempDir::new().unwrap();
    let anywhere = ["-tcp-address=127.0.0.1:0", "-http-address=127.0.0.1:0"];
    let (mut listens, mut answers) = (Vec::new(), Vec::new());
    for start in 0..starts {
        let started = Instant::now();
        let mut node = Named::start("nsqd", folder.path(), &anywhere).unwrap();
        node.listening("TCP").await.unwrap();
        listens.push(started.elapsed());
        let http = node.listening("HTTP").await.unwrap();
        let ready = until("/ping says OK", Duration::from_secs(60), async || {
            Ok(get(&http, "/ping").await?.text == "OK")
        });
        ready.await.unwrap();
        answers.push(started.elapsed());
        for topic in 0..TOPICS {
            let bodies = vec!["x"; MESSAGES].join("\n");
            let path = format!("/mpub?topic=orders{topic}");
            assert_eq!(post(&http, &path, bodies.as_bytes()).await.unwrap().status, 200);
            let stats = get(&http, &format!("/stats?format=json&topic=orders{topic}"))
                .await
                .unwrap();
            let depth = format!(r#""depth":{}"#, MESSAGES * (start as usize + 1));
            assert!(stats.text.contains(&depth), "{depth}: {}", stats.text);
        }
        node.end_by(Signal::KILL).await.unwrap();
    }
    let ((listens, listens_max), (answers, answers_max)) = (median_and_max(listens), median_and_max(answers));
    let verdict = if listens <= TARGET { "met" } else { "MISSED" };
    println!(
        "figure: {starts} starts, {TOPICS} topics: listens after {listens:.0?} (at most {listens_max:.0?}), answers after {answers:.0?} (at \
         most {answers_max:.0?}); median to listen within {TARGET:?}: target {verdict}"
    );
}
