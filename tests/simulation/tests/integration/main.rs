//! The simulation as a command: its runs with settings repeat, and come to the cases that their checks are about.

mod costs;
mod overload;

use std::collections::BTreeSet;
use std::process::Command;

fn simulate(seed: u64) -> String {
    simulate_with("--settings=true", seed)
}

fn simulate_with(settings: &str, seed: u64) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_nsquorum-simulation"));
    command.args([settings, "--seconds=4", "--faults=none", &format!("--seed={seed}")]);
    let output = command.output().expect("the simulation runs");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{printed}");
    printed
}

#[test]
fn a_run_with_settings_repeats() {
    assert_eq!(simulate(1), simulate(1));
}

#[test]
fn a_few_seeds_come_to_every_case() {
    comes_to_every_case("--settings=true", "with settings: ");
    comes_to_every_case("--settings=false", "with limits: ");
    comes_to_every_case("--moving", "moving in: ");
    comes_to_every_case("--resending", "restores: ");
}

#[test]
fn without_resending_the_checker_finds_the_loss() {
    let loses = |seed: u64| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_nsquorum-simulation"));
        command.args(["--resending", "--no-resend", "--seconds=4", &format!("--seed={seed}")]);
        String::from_utf8_lossy(&command.output().unwrap().stdout).contains("is lost")
    };
    assert!((1..=5).any(loses));
}

fn comes_to_every_case(settings: &str, heading: &str) {
    let (mut cases, mut reached) = (BTreeSet::new(), BTreeSet::new());
    for seed in 1..=20 {
        let printed = simulate_with(settings, seed);
        let tally = printed.lines().find_map(|line| line.strip_prefix(heading));
        for part in tally.expect("the run has settings").split(", ") {
            let (count, case) = part.split_once(' ').expect("a count and a word");
            cases.insert(case.to_owned());
            reached.extend((count != "0").then(|| case.to_owned()));
        }
        if reached == cases {
            break;
        }
    }
    assert_eq!(reached, cases);
}

#[test]
fn a_run_holds_answers_against_the_log() {
    let printed = simulate(2);
    let count = printed
        .lines()
        .find_map(|line| line.strip_prefix("answers held against the log: "));
    assert!(count.is_some_and(|count| count != "0"), "{printed}");
}

#[test]
fn a_cut_loses_no_order_and_files_frozen_without_the_hold_do() {
    let run = |cuts: &str, seed: u64| {
        let flags = format!("--cuts={cuts} --seed={seed} --nodes=6 --joining=1 --seconds=8 --faults=none");
        let output = Command::new(env!("CARGO_BIN_EXE_nsquorum-simulation"))
            .args(flags.split(' '))
            .output()
            .expect("the simulation runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let seed = (1..=20).find(|seed| run("unheld", *seed).contains("a cut loses the order"));
    let printed = run("held", seed.expect("the checker finds a loss"));
    assert!(
        printed.contains(" ok: ") && !printed.contains("FINs in cuts: 0"),
        "{printed}"
    );
}

#[test]
fn a_sick_node_does_not_stop_the_service() {
    for kind in [
        "hung-syncs",
        "hung-reads",
        "large-frames-lost",
        "narrow-links",
        "partial-partition",
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_nsquorum-simulation"))
            .args(["--sick", kind, "--nodes=3", "--seconds=1", "--faults=none"])
            .output()
            .expect("the simulation runs");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains(" ok: "), "{printed}");
    }
}

#[test]
fn a_new_leader_inherits_renewed_leases() {
    let run = |seed: u64| {
        let flags = format!("--leasing=present --seed={seed} --nodes=3 --seconds=8 --faults=kill");
        let output = Command::new(env!("CARGO_BIN_EXE_nsquorum-simulation"))
            .args(flags.split(' '))
            .output()
            .expect("the simulation runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let has_inherited = |seed| {
        let printed = run(seed);
        assert!(printed.contains(" ok: "), "{printed}");
        !printed.contains(" 0 inherited")
    };
    assert!((1..=20).any(has_inherited), "no leader has changed during a lease");
}
