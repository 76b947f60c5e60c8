//! Replicas that survive less than the operator expects: too few copies, or too many in one zone.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_api::Severity::Warning;
use nsquorum_api::v1::Topic;
use nsquorum_api::{Problem, ProblemCode};
use nsquorum_broker::{ClusterStatus, FewCopies, GroupStatus};
use nsquorum_ids::NodeId;

use super::cluster::{TO_KEEP_ONE, named_groups, topics};
use super::{listed, problem};

/// Whether drains that can be taken back have left one copy of three or more.
fn is_drained_to_one(status: &ClusterStatus, few: &FewCopies) -> bool {
    let has_drains = status.nodes.iter().any(|node| node.is_draining && !node.is_leaving);
    has_drains && !few.is_chosen && few.copies == 1 && few.configured >= 3
}

fn few_copies(status: &ClusterStatus, is_meant: impl Fn(&FewCopies) -> bool, advice: &str) -> Vec<Problem> {
    let mut by_count: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let replicas = BTreeMap::from_iter(named_groups(status).map(|(name, group)| (name, group.replicas.len())));
    // Such a topic still has more copies than it is to keep, and is reported as moving.
    let is_moving = |few: &FewCopies| replicas.get(few.topic.as_str()).is_some_and(|now| *now > few.copies);
    for few in status.few_copies.iter().filter(|few| is_meant(few) && !is_moving(few)) {
        let count = format!("{} of {} copies", few.copies, few.configured);
        by_count.entry(count).or_default().push(few.topic.as_str());
    }
    let texts = by_count
        .iter()
        .map(|(count, names)| format!("{} with only {count}: {}", topics(names), listed(names)));
    texts
        .map(|text| problem(ProblemCode::FewCopies, Warning, text, advice))
        .collect()
}

/// The warnings for topics that one lost disk would take along: after drains, or before the other nodes have joined.
pub(crate) fn of_single_copies(status: &ClusterStatus) -> Vec<Problem> {
    let advice = "One lost disk loses them. Run `nsquorum node drain NODE --undo` for the drained nodes.";
    let mut problems = few_copies(status, |few| is_drained_to_one(status, few), advice);
    // The problem `restoring` says the same, and more.
    let is_awaiting = |few: &FewCopies| !few.is_chosen && few.awaits_nodes && status.restoring.is_empty();
    let advice = format!("One lost disk loses them. Start the other nodes with empty directories. {TO_KEEP_ONE}");
    problems.extend(few_copies(status, is_awaiting, &advice));
    problems
}

/// Advice on copies and zones. Few replicas that an operator has chosen are mentioned only for protected topics.
pub(crate) fn placement_advice(status: &ClusterStatus, rows: &[Topic]) -> Vec<Problem> {
    let lacks_nodes = |few: &FewCopies| !few.is_chosen && !few.awaits_nodes && !is_drained_to_one(status, few);
    let mut advice = few_copies(
        status,
        lacks_nodes,
        "Undo drains, add nodes, or lower --replication-factor.",
    );
    let protected: BTreeSet<&str> = rows
        .iter()
        .filter(|row| row.protected)
        .map(|row| row.topic.as_str())
        .collect();
    let is_protected = |few: &FewCopies| few.is_chosen && protected.contains(few.topic.as_str());
    advice.extend(few_copies(
        status,
        is_protected,
        "A protected topic should have them all: see `nsquorum topic replicas`.",
    ));
    advice.extend(zone_majority(status));
    advice
}

fn zone_majority(status: &ClusterStatus) -> Option<Problem> {
    let mut zones: BTreeMap<NodeId, &str> = BTreeMap::new();
    for node in &status.nodes {
        if let Some(description) = &node.description
            && !description.topology_zone.is_empty()
        {
            zones.insert(node.node, &description.topology_zone);
        }
    }
    let zone_names: BTreeSet<&str> = zones.values().copied().collect();
    if zone_names.len() < 2 {
        return None;
    }
    let needs_zone = |group: &GroupStatus, zone: &str| {
        let there = group
            .replicas
            .iter()
            .filter(|replica| zones.get(&replica.node) == Some(&zone));
        group.replicas.len() >= 3 && there.count() * 2 >= group.replicas.len()
    };
    let crowded = named_groups(status).filter(|(_, group)| zone_names.iter().any(|zone| needs_zone(group, zone)));
    let names: Vec<&str> = crowded.map(|(name, _)| name).collect();
    if names.is_empty() {
        return None;
    }
    let text = format!(
        "{} with no majority outside one zone: {}",
        topics(&names),
        listed(&names)
    );
    let advice = "They stop if that zone is lost. With healthy nodes in three zones, replicas spread by themselves, \
                  unless they were moved by hand. The metadata may need one more node.";
    Some(problem(ProblemCode::ZoneMajority, Warning, text, advice))
}
