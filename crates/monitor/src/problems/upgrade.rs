//! Advice while an upgrade or a rollout is under way.

use nsquorum_api::Severity::Warning;
use nsquorum_api::{Problem, ProblemCode};
use nsquorum_broker::{ClusterStatus, NodeStatus, StopStage};
use nsquorum_ids::FeatureLevel;

use super::cluster::Naming;
use super::{listed, problem};
use crate::table::{Now, Table};

pub(crate) fn held_level(status: &ClusterStatus, table: &Table, now: Now, name: Naming<'_>) -> Option<Problem> {
    let level = status.feature_level.get();
    let holders_of = |fits: &dyn Fn(u16) -> bool| {
        let holders = table
            .current_vitals(now)
            .filter(|(_, vitals)| vitals.held_level.is_some_and(fits));
        Vec::from_iter(holders.map(|(node, _)| name(node)))
    };
    let late = holders_of(&|held| held < level);
    // Below the highest level, a late hold still keeps the level where it is.
    if !late.is_empty() && status.feature_level >= FeatureLevel::CURRENT {
        let text = format!(
            "--hold-feature-level has no effect at {}: the data have level {level}",
            listed(&late)
        );
        let advice = "A release with a lower level cannot open them. Remove the setting.";
        return Some(problem(ProblemCode::LevelHeld, Warning, text, advice));
    }
    let holders = holders_of(&|held| held <= level);
    if holders.is_empty() {
        return held_by_missing_nodes(status, name);
    }
    let mut text = format!("feature level {level} is held by {}", listed(&holders));
    if !late.is_empty() {
        text += &format!(
            ". The lower hold at {} came too late: a release below level {level} cannot open the data",
            listed(&late)
        );
    }
    let mut advice = "The level cannot rise while it is held. To finish an upgrade, restart all nodes without \
                      --hold-feature-level; there is no way back once it rises."
        .to_owned();
    let ahead = status
        .nodes
        .iter()
        .filter(|node| node.feature_level > Some(status.feature_level));
    let ahead = Vec::from_iter(ahead.map(|node| name(node.node)));
    if !ahead.is_empty() {
        advice += &format!(
            " To keep the way back safe, give the setting to {} too.",
            listed(&ahead)
        );
    }
    Some(problem(ProblemCode::LevelHeld, Warning, text, advice))
}

/// The level rises as soon as the last node that holds it is removed, which `--replace-after` does by itself.
fn held_by_missing_nodes(status: &ClusterStatus, name: Naming<'_>) -> Option<Problem> {
    let is_behind = |node: &&NodeStatus| node.feature_level <= Some(status.feature_level);
    let behind: Vec<&NodeStatus> = status.nodes.iter().filter(is_behind).collect();
    if behind.is_empty() || behind.iter().any(|node| node.liveness.is_alive()) {
        return None;
    }
    let names = Vec::from_iter(behind.iter().map(|node| name(node.node)));
    let level = status.feature_level;
    let text = format!(
        "feature level {level} is held only by nodes that do not answer: {}",
        listed(&names)
    );
    let advice = "When they are removed, also by --replace-after, the level rises, and there is no way back. To keep \
                  it, restart another node with --hold-feature-level.";
    Some(problem(ProblemCode::LevelHeld, Warning, text, advice))
}

/// A rollout stops the healthy pods first, and they wait for the pod that it would cure.
pub(crate) fn add_rollout_advice(status: &ClusterStatus, problems: &mut [Problem]) {
    if status.nodes.iter().all(|node| node.health.stop != StopStage::Waiting) {
        return;
    }
    for found in problems.iter_mut().filter(|found| found.code == ProblemCode::NodeDown) {
        found.advice +=
            " Another node waits to stop. On Kubernetes, delete the broken pod if the rollout would cure it.";
    }
}
