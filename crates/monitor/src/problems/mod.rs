//! The one list of problems, for the console, `status` and the metrics.

mod cluster;
mod erasing;
mod forwarding;
mod health;
mod pins;
mod placement;
mod queues;
mod restores;
mod set_up;
mod shared_limits;
mod slips;
mod timeouts;
mod upgrade;

pub(crate) use cluster::{of_cluster, of_replacement};
pub(crate) use erasing::{of_erasing, shortest_erase_seconds};
pub(crate) use forwarding::{of_hosts, of_rival, of_this_host, was_forwarding};
pub(crate) use health::{blocked_topics, groups_that_need_full_nodes, of_health, slow_disks};
pub(crate) use pins::{unpinning_nodes, weaker_nodes};
pub(crate) use placement::{of_single_copies, placement_advice};
pub(crate) use queues::{of_refusals, of_topic};
pub(crate) use restores::{drill, lost_topics};
pub(crate) use set_up::{access_advice, of_set_up};
pub(crate) use shared_limits::near_limits;
pub(crate) use slips::{
    deleted_files, joined_key_rule, refused_accounts, refused_clients, second_cluster, short_retries,
};
pub(crate) use timeouts::{of_timeouts, timeouts_by_topic};
pub(crate) use upgrade::{add_rollout_advice, held_level};

use nsquorum_api::{Problem, ProblemCode, Severity, Subject};

/// Names that a problem lists; the rest is counted.
const NAMED_MAX: usize = 5;

/// About the cluster, and since an unknown time.
pub(crate) fn problem(code: ProblemCode, severity: Severity, text: String, advice: impl Into<String>) -> Problem {
    Problem {
        code,
        severity,
        subject: Subject::default(),
        since: None,
        text,
        advice: advice.into(),
    }
}

/// The first names.
pub(crate) fn listed(names: &[impl AsRef<str>]) -> String {
    let first: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    first.join(", ") + if names.len() > NAMED_MAX { ", …" } else { "" }
}

/// A problem as one line of `/cluster/status`.
pub(crate) fn line(problem: &Problem) -> String {
    let kind = if problem.severity == Severity::Warning {
        "warning: "
    } else {
        ""
    };
    let mut advice = problem.advice.trim_end_matches('.').chars();
    let first = advice.next().map(|first| format!(": {}", first.to_lowercase()));
    format!("{kind}{}{}{}", problem.text, first.unwrap_or_default(), advice.as_str())
}
