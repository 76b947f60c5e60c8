//! Slow disks, and callers that retry.

use std::process::Command;

fn overload(arguments: &str) -> Result<(), String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_nsquorum-simulation"));
    let output = command.arg("overload").args(arguments.split(' ')).output();
    let output = output.expect("the simulation runs");
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{arguments}: {output:?}"))
}

#[test]
fn the_backlog_of_a_stall_goes_away() {
    for arguments in ["--stall=15", "--dedup", "--topics=30", "--topics=30 --producers=1000"] {
        overload(arguments).unwrap();
    }
}

#[test]
fn without_shedding_the_backlog_of_a_stall_stays() {
    let failure = overload("--no-shedding").unwrap_err();
    assert!(
        failure.contains("the disks work for callers that have left"),
        "{failure}"
    );
}

#[test]
fn under_twice_the_peak_load_most_of_the_disks_work_ends_in_an_ok() {
    overload("--stall=0 --load=2 --seconds=60").unwrap();
}
