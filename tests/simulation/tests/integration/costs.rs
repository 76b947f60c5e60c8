//! Bounds on what messages cost.
//!
//! After a change that is meant to move a count, take the new one from `nsquorum-simulation costs --topics N`.

use std::process::Command;

const COUNTS: [&str; 4] = ["syncs", "entries", "frames", "allocations"];
const OF_ONE_TOPIC: [u32; 4] = [2_775, 925, 7_167, 177_000];
const OF_A_HUNDRED_TOPICS: [u32; 4] = [2_770, 1_000, 7_213, 218_000];

fn costs(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_nsquorum-simulation"));
    // Log lines allocate.
    command.env_remove("RUST_LOG").arg("costs").args(arguments);
    let output = command.output().expect("the simulation runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn count(printed: &str, name: &str) -> f64 {
    let value = printed
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.expect(name).parse().expect("a number")
}

/// The counts that are more than 10 % above the expected ones, or so far below that their bounds guard nothing.
fn out_of_bounds(printed: &str, expected: [u32; 4]) -> Vec<&'static str> {
    let counts = COUNTS.into_iter().zip(expected).filter(|(name, expected)| {
        let ratio = count(printed, &format!("per 1000 messages: {name}")) / f64::from(*expected);
        !(0.5..=1.1).contains(&ratio)
    });
    counts.map(|(name, _)| name).collect()
}

#[test]
fn messages_of_one_topic_stay_within_their_bounds_and_the_counts_repeat() {
    let printed = costs(&["--topics=1"]);
    assert_eq!(out_of_bounds(&printed, OF_ONE_TOPIC), [""; 0], "{printed}");
    let drained = count(&printed, "per 1000 drained messages: entries");
    assert!(drained <= 1.0, "{printed}");
    assert_eq!(costs(&["--topics=1"]), printed);
}

#[test]
fn messages_of_a_hundred_topics_stay_within_their_bounds() {
    let printed = costs(&["--topics=100"]);
    assert_eq!(out_of_bounds(&printed, OF_A_HUNDRED_TOPICS), [""; 0], "{printed}");
}

#[test]
fn a_light_billing_load_takes_about_one_compressed_entry_a_message() {
    let printed = costs(&["--topics=20", "--billing"]);
    assert!(count(&printed, "per 1000 messages: entries") <= 1200.0, "{printed}");
    assert!(count(&printed, "per 1000 messages: raft bytes") <= 1e6, "{printed}");
}

#[test]
fn messages_share_entries_when_processor_time_is_short() {
    let printed = costs(&["--topics=30", "--overworked"]);
    assert!(count(&printed, "per 1000 messages: entries") <= 650.0, "{printed}");
}

#[test]
fn between_distant_nodes_the_pipeline_fills_and_a_lease_is_kept_for_a_while() {
    let printed = costs(&["--distant"]);
    let [quiet, short] =
        ["quiet second", "short pause"].map(|after| count(&printed, &format!("after a {after}: ms to a delivery")));
    assert!(
        quiet < short + 5.0 && count(&printed, "per 1000 messages: entries") > 250.0,
        "{printed}"
    );
    assert!(!printed.contains("per idle second: raft"), "{printed}");
}

#[test]
fn idle_topics_take_turns_after_new_links_and_sleep_through_a_scrape() {
    let printed = costs(&["--topics=600"]);
    for kind in ["raft", "broker"] {
        let all = count(&printed, &format!("after new links: {kind} frames"));
        let at_once = count(&printed, &format!("after new links: {kind} frames in one millisecond"));
        assert!(all >= 700.0 && at_once <= 300.0, "{kind}: {printed}");
    }
    let rows = count(&printed, "per topic after a scrape: monitor bytes");
    assert!(rows <= 100.0, "{printed}");
    let waking = count(&printed, "while idle: nodes whose scrape wakes a topic");
    assert!(waking < 1.0, "{printed}");
}
