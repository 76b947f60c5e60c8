//! A whole cluster in one thread and virtual time.
//!
//! Three to five nodes with everything above the disk and the network run from a seed: the same seed gives the same
//! run, line by line. Clients publish and consume through any node while processes are killed, links cut, disks stall
//! and clocks jump. Then the faults end, and a checker compares what clients saw with what they were answered.
//! Half of the runs also have a topic with [settings](invoicing). Unless nodes join, one more topic gets random
//! [`changes`], and the other half of the runs have one with [retries and limits](paying).
//!
//! The command [`costs`] has no faults, and counts what messages, topics and nodes cost. The command [`overload`]
//! has slow disks, and callers that retry.

mod changes;
mod clients;
mod costs;
mod dice;
mod disk;
mod entropy;
mod faults;
mod growth;
mod held_messages;
mod history;
mod invoicing;
mod journal;
mod links;
mod lost_majority;
mod moving;
mod node;
mod outcomes;
mod overload;
mod paying;
mod racing;
mod relaying;
mod replicated;
mod restoring;
mod run;
mod seeds;
mod sickness;
mod steady_cluster;
mod trace;
mod traffic;
mod tuning;
mod unseen_starts;
mod world;

use std::panic::UnwindSafe;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand};

use crate::faults::Fault;
use crate::run::Plan;

/// Runs a cluster in virtual time, with faults that a seed chooses.
#[derive(Clone, Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// The run; with --seeds the first of them.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print what happens. RUST_LOG chooses the nodes' log lines.
    #[arg(long)]
    trace: bool,
    /// Run so many seeds, a process for each, and print those that fail.
    #[arg(long, value_name = "COUNT")]
    seeds: Option<u64>,
    /// With --seeds: end after so many failures.
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    failures: u64,
    /// Run each seed twice and compare the traces.
    #[arg(long)]
    check_repeat: bool,
    /// Processes at the same time.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// How many nodes; else the seed chooses three or five.
    #[arg(long)]
    nodes: Option<u64>,
    /// So many nodes more join the cluster while it serves, and replicas move between all of them. In a quarter of
    /// these runs the majority is lost once, and one node is recovered. Each ends with one action of an operator.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    joining: u64,
    /// Whether one topic has settings: keys, order, dead letters, a kept log, protection. Else the seed chooses.
    #[arg(long, value_name = "true|false")]
    settings: Option<bool>,
    /// Workers pass orders between three more topics, and the cluster is backed up again and again.
    #[arg(long, ignore_case = true)]
    cuts: Option<relaying::Freezing>,
    /// Hosts forward invoices to one more topic, which is set up and gets its keys meanwhile.
    #[arg(long, conflicts_with = "joining")]
    moving: bool,
    /// Only changes that exclude each other, and consumers whose retries wait for an hour.
    #[arg(long, conflicts_with_all = ["joining", "moving"])]
    racing: bool,
    /// One topic is backed up and restored into the running cluster, again and again.
    #[arg(long, conflicts_with_all = ["joining", "moving", "racing"])]
    restoring: bool,
    /// After the random faults one node stays sick, and the others must serve. Without a value the seed chooses how.
    #[arg(long, value_name = "KIND", conflicts_with_all = ["joining", "moving", "racing", "restoring"])]
    sick: Option<Option<sickness::Kind>>,
    /// Nodes announce the feature level before verdicts, at which most runs with --sick must fail.
    #[arg(long, requires = "sick")]
    without_verdicts: bool,
    /// Hosts keep copies, while their cluster and its topic are restored and recovered again and again.
    #[arg(long, conflicts_with_all = ["joining", "moving", "racing", "restoring", "sick"])]
    resending: bool,
    /// Restores of the cluster record no gap, so that most runs with --resending must fail.
    #[arg(long, requires = "resending")]
    no_resend: bool,
    /// Virtual seconds with faults.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Only these faults, separated by commas; "none" for none. Else the seed chooses.
    #[arg(long, value_delimiter = ',', value_parser = parse_fault)]
    faults: Option<Vec<Option<Fault>>>,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Counts what a cluster costs: idle, at 1,000 messages a second, and when leaders change.
    Costs(costs::Arguments),
    /// Checks that slow disks work for callers that still wait, after a stall or under too much load.
    Overload(overload::Arguments),
}

fn parse_fault(name: &str) -> Result<Option<Fault>, String> {
    let names = || Fault::ALL.map(|fault| format!("{fault:?}")).join(", ");
    let found = Fault::ALL
        .into_iter()
        .find(|fault| format!("{fault:?}").eq_ignore_ascii_case(name));
    if found.is_none() && name != "none" {
        return Err(format!("none of: {}", names()));
    }
    Ok(found)
}

impl Arguments {
    /// The command line that runs one of the seeds in the same way.
    fn of_seed(&self, seed: u64) -> Vec<String> {
        let mut line = vec![format!("--seed={seed}"), format!("--seconds={}", self.seconds)];
        if self.moving {
            line.push("--moving".to_owned());
        } else if self.resending {
            line.push("--resending".to_owned());
            line.extend(self.no_resend.then(|| "--no-resend".to_owned()));
        } else if self.racing {
            line.push("--racing".to_owned());
        } else if self.restoring {
            line.push("--restoring".to_owned());
        } else if let Some(kind) = self.sick {
            line.push(kind.map_or_else(|| "--sick".to_owned(), |kind| format!("--sick={kind}")));
            line.extend(self.without_verdicts.then(|| "--without-verdicts".to_owned()));
        } else {
            line.push(format!("--joining={}", self.joining));
        }
        line.extend(self.nodes.map(|nodes| format!("--nodes={nodes}")));
        line.extend(self.cuts.map(|cuts| format!("--cuts={cuts:?}")));
        line.extend(self.settings.map(|settings| format!("--settings={settings}")));
        line.extend(self.faults.as_ref().map(|faults| {
            let names = faults
                .iter()
                .map(|fault| fault.map_or_else(|| "none".into(), |fault| format!("{fault:?}")));
            format!("--faults={}", names.collect::<Vec<_>>().join(","))
        }));
        line
    }
}

fn run_command(seed: u64, command: impl FnOnce() -> anyhow::Result<()> + UnwindSafe) -> ExitCode {
    entropy::seed(seed);
    trace::begin(false);
    // A panic is in the trace already.
    if let Ok(Err(error)) = std::panic::catch_unwind(command) {
        trace::fail(format_args!("{error:#}"));
    }
    let Some(failure) = trace::summary().failures.into_iter().next() else {
        return ExitCode::SUCCESS;
    };
    println!("FAILED {failure}");
    ExitCode::FAILURE
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match &arguments.command {
        Some(Command::Costs(arguments)) => return run_command(arguments.seed, || costs::count(arguments)),
        Some(Command::Overload(arguments)) => return run_command(arguments.seed, || overload::check(arguments)),
        None => {}
    }
    if arguments.seeds.is_some() || arguments.check_repeat {
        return seeds::run_all(&arguments);
    }
    entropy::seed(arguments.seed);
    trace::begin(arguments.trace);
    let begin = Instant::now();
    let plan = Plan {
        nodes: arguments.nodes.or(arguments.restoring.then_some(3)),
        // Only a cluster that can grow moves replicas.
        joining: arguments.joining.max(arguments.restoring.into()),
        restoring: arguments.restoring,
        settings: arguments.settings,
        cuts: arguments.cuts,
        moving: arguments.moving,
        resending: arguments.resending,
        no_resend: arguments.no_resend,
        racing: arguments.racing,
        sick: arguments
            .sick
            .map(|kind| kind.unwrap_or_else(|| sickness::Kind::of_seed(arguments.seed))),
        without_verdicts: arguments.without_verdicts,
        length: Duration::from_secs(arguments.seconds),
        faults: arguments.faults.map(|faults| faults.into_iter().flatten().collect()),
    };
    // The panic is in the trace.
    let outcome = std::panic::catch_unwind(|| run::run(arguments.seed, plan)).unwrap_or_default();
    let trace = trace::summary();
    // What follows the first ones follows from them.
    for failure in trace.failures.iter().take(3) {
        println!("  {failure}");
    }
    if let Some(tally) = outcome.tally {
        println!("with settings: {tally}");
    }
    if let Some(tally) = outcome.paying {
        println!("with limits: {tally}");
    }
    if let Some(tally) = outcome.moving {
        println!("moving in: {tally}");
    }
    if let Some(tally) = outcome.racing {
        println!("races: {tally}");
    }
    if let Some(tally) = outcome.restoring {
        println!("restores: {tally}");
    }
    if let Some(finishes) = outcome.finishes_in_cuts {
        println!("FINs in cuts: {finishes}");
    }
    println!("answers held against the log: {}", outcome.answers);
    let verdict = if trace.failures.is_empty() { "ok" } else { "FAILED" };
    println!(
        "seed {} {verdict}: {} publishes, {} messages written again, {} lines, trace {:016x}",
        arguments.seed, outcome.acknowledged, outcome.retained, trace.lines, trace.hash
    );
    let (real, simulated) = (begin.elapsed().as_secs_f64(), outcome.virtual_time.as_secs_f64());
    eprintln!(
        "{simulated:.1} virtual seconds in {real:.2} s: {:.0} a second",
        simulated / real
    );
    if trace.failures.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
