//! The problem of publishes that keep timing out although their topics have leaders.

use std::collections::BTreeMap;

use nsquorum_api::{Problem, ProblemCode, Severity};
use nsquorum_broker::ClusterStatus;
use nsquorum_display::number;

use super::{listed, problem};
use crate::table::{Now, Table};

/// The timeouts at all nodes, by topic. Only the topics of `status` count, because a team sees no others.
pub(crate) fn timeouts_by_topic<'a>(status: &'a ClusterStatus, table: &Table, now: Now) -> BTreeMap<&'a str, u64> {
    let mut counts = BTreeMap::new();
    let reports = table.nodes.keys().filter_map(|node| table.current_node(*node, now));
    for timed_out in reports.flat_map(|report| &report.timed_out) {
        let known = status.topics.iter().find(|(name, _)| name.as_str() == timed_out.topic);
        if let Some((name, group)) = known
            && group.leader.is_some()
        {
            *counts.entry(name.as_str()).or_default() += timed_out.count;
        }
    }
    counts
}

pub(crate) fn of_timeouts(counts: &BTreeMap<&str, u64>) -> Option<Problem> {
    if counts.is_empty() {
        return None;
    }
    let names: Vec<&str> = counts.keys().copied().collect();
    let text = format!(
        "publishes keep timing out ({} so far): {}",
        number(counts.values().sum()),
        listed(&names)
    );
    let advice = "The disks or links are too slow for the load. Check them, or publish less.";
    Some(problem(ProblemCode::RefusesPublishes, Severity::Degraded, text, advice))
}
