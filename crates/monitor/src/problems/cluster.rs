//! Problems of nodes and replicas.

use std::collections::BTreeMap;

use nsquorum_api::Severity::{Degraded, Unavailable, Warning};
use nsquorum_api::{Problem, ProblemCode as Code, Subject, Timestamp};
use nsquorum_broker::{ClockError, ClusterStatus, GroupStatus, Health, Liveness, NodeStatus, ReplicaFault, Verdict};
use nsquorum_display::counted;
use nsquorum_ids::NodeId;
use nsquorum_links::Rejection;
use nsquorum_protocol::{TopicName, join_host_port};

use super::{listed, problem};

pub(super) const TO_KEEP_ONE: &str = "To keep one replica instead, give every node --replication-factor 1, and run \
                                      `nsquorum topic replicas NAME 1` where a topic has its own number.";

/// What a sentence calls a node.
pub(super) type Naming<'a> = &'a dyn Fn(NodeId) -> String;

/// `down` says when nodes last answered.
pub(crate) fn of_cluster(
    status: &ClusterStatus,
    health: &Health,
    down: &BTreeMap<NodeId, Timestamp>,
    name: Naming<'_>,
) -> Vec<Problem> {
    let mut problems = without_leader(status, name);
    if let Health::NotOk(cause) = health {
        let text = format!("the node that was asked fails /ping: {cause}");
        problems.push(about(
            status.asked.node,
            problem(Code::RefusesPublishes, Degraded, text, ""),
        ));
    }
    for node in &status.nodes {
        problems.extend(of_node(node, down.get(&node.node).copied(), &name(node.node)));
    }
    problems.extend(restoring(status));
    if status.incomplete > 0 {
        let are = if status.incomplete == 1 { "is" } else { "are" };
        let text = format!(
            "{} {are} not on the wanted nodes yet",
            counted(status.incomplete as u64, "topic")
        );
        problems.push(problem(
            Code::Moving,
            Degraded,
            text,
            "`nsquorum topic list` shows the copies.",
        ));
    }
    if status.metadata.leader.is_some() && !status.pending_voters.is_empty() {
        let voters = counted(status.pending_voters.len() as u64, "new voter");
        let text = format!("the metadata group waits for {voters}");
        problems.push(problem(Code::Moving, Degraded, text, "Stop no node until then."));
    }
    let has_topic_on = |nodes: usize| status.topics.iter().any(|(_, group)| group.replicas.len() == nodes);
    let needs_both = status.nodes.len() == 2 && (status.usual_replicas == 2 || has_topic_on(2));
    if status.metadata.replicas.len() == 2 || needs_both {
        let text = "the cluster works only while both of its nodes do".to_owned();
        problems.push(problem(Code::TwoNodes, Warning, text, "Add a third one."));
    }
    if status.nodes.len() == 2 && status.usual_replicas == 1 && (has_topic_on(1) || !has_topic_on(2)) {
        let text = "two nodes keep topics in one copy, which is lost with its disk".to_owned();
        problems.push(problem(Code::TwoNodes, Warning, text, "Add a third node."));
    }
    problems.extend(damage(status, name));
    problems.extend(short_of_replicas(status));
    problems
}

pub(crate) fn of_replacement(node: NodeId, since: Timestamp, name: Naming<'_>) -> Problem {
    let text = format!(
        "{} has joined as a new node, because its data were damaged or outdated",
        name(node)
    );
    let advice = "Its log says what was wrong. Check its disk. This warning ends after an hour.";
    about(
        node,
        Problem {
            since: Some(since),
            ..problem(Code::Damaged, Warning, text, advice)
        },
    )
}

pub(super) fn about(node: NodeId, problem: Problem) -> Problem {
    let subject = Subject {
        node: Some(node.to_string()),
        ..Subject::default()
    };
    Problem { subject, ..problem }
}

/// The metadata and the topics, with their names.
pub(super) fn named_groups(status: &ClusterStatus) -> impl Iterator<Item = (&str, &GroupStatus)> {
    let topics = status.topics.iter().map(|(name, group)| (name.as_str(), group));
    std::iter::once(("(metadata)", &status.metadata)).chain(topics)
}

pub(super) fn topics(names: &[&str]) -> String {
    counted(names.len() as u64, "topic")
}

fn without_leader(status: &ClusterStatus, name: Naming<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    if status.metadata.leader.is_none() {
        let advice = "Topics cannot be created or deleted. Start the missing nodes.";
        problems.push(problem(
            Code::NoMetadataLeader,
            Unavailable,
            "no node leads the metadata".to_owned(),
            advice,
        ));
    }
    let leaderless = status.topics.iter().filter(|(_, group)| group.leader.is_none());
    let names: Vec<&str> = leaderless.map(|(name, _)| name.as_str()).collect();
    if !names.is_empty() {
        let text = format!(
            "{} without a leader, publishes fail: {}",
            topics(&names),
            listed(&names)
        );
        problems.push(problem(
            Code::NoLeader,
            Unavailable,
            text,
            "Start the nodes that have the replicas. If their disks are lost, see `nsquorum recover --help`.",
        ));
    }
    if status.is_partial {
        for problem in &mut problems {
            problem.advice =
                "The node that was asked does not reach all running nodes, so ask another one too.".to_owned();
        }
    }
    problems.extend(lost_commits(status, name));
    problems
}

fn lost_commits(status: &ClusterStatus, name: Naming<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (node, groups) in &status.lost_commits {
        let affected = named_groups(status).filter(|(_, group)| groups.contains(&group.group));
        let names: Vec<&str> = affected.map(|(name, _)| name).collect();
        // A team sees only its own topics.
        if names.is_empty() {
            continue;
        }
        let own = name(*node);
        let text = format!(
            "{own} has acknowledged messages of {} that the leader lacks: {}",
            topics(&names),
            listed(&names)
        );
        let advice = format!(
            "Other nodes run on older copies of their data. Stop all nodes, copy their directories, and run \
             `nsquorum recover` on that of {own}. Stopping and removing {own} gives those messages up."
        );
        problems.push(about(*node, problem(Code::LostCommits, Unavailable, text, advice)));
    }
    problems
}

fn restoring(status: &ClusterStatus) -> Option<Problem> {
    if status.restoring.is_empty() {
        return None;
    }
    let names: Vec<&str> = status.restoring.iter().map(TopicName::as_str).collect();
    let text = format!(
        "{} from a restore or recovery and not on enough nodes yet, publishes fail: {}",
        topics(&names),
        listed(&names)
    );
    let advice = format!(
        "Start the other nodes or undo drains, and wait for the copies in `nsquorum jobs`. If a node is lost for good \
         and every topic has a leader, remove that node first. {TO_KEEP_ONE} Only if the one copy is lost, \
         POST /topic/delete?topic=NAME&force=true, and restore again."
    );
    Some(problem(Code::Restoring, Unavailable, text, &advice))
}

fn of_node(node: &NodeStatus, since: Option<Timestamp>, name: &str) -> impl Iterator<Item = Problem> {
    let absence = match &node.liveness {
        Liveness::Here | Liveness::Up => None,
        // It runs, and another problem names its sickness.
        _ if node.health.verdict.is_withdrawn() || matches!(node.health.verdict, Verdict::Sick(_)) => None,
        Liveness::Down(cause) => Some(format!("is down: {cause}")),
        Liveness::Silent => Some("does not answer, though it is connected".to_owned()),
        Liveness::NotReached => Some("was not reached yet".to_owned()),
    };
    let absence = absence.map(|what| {
        let address = node
            .description
            .as_ref()
            .map(|node| join_host_port(&node.broadcast_address, node.http_port));
        let address = address.map(|address| format!(" ({address})")).unwrap_or_default();
        let advice = match &node.liveness {
            Liveness::Down(cause) if cause.contains(&Rejection::OtherCluster.to_string()) => {
                "Start it with an empty directory. Keep the present one if it has taken messages."
            }
            _ => "Start it again, or fix its network; it catches up by itself.",
        };
        Problem {
            since,
            ..problem(Code::NodeDown, Degraded, format!("{name}{address} {what}"), advice)
        }
    });
    let clock = node.clock_error.map(|error| {
        let how = match error {
            ClockError::Ahead(by) => format!("{} s ahead of", by.as_secs()),
            ClockError::Behind(by) => format!("{} s behind", by.as_secs()),
        };
        problem(
            Code::ClockWrong,
            Degraded,
            format!("the clock of {name} is {how} most others'"),
            "Set it right.",
        )
    });
    let disk = node.is_short_of_space.then(|| {
        let advice = "Other nodes lead its topics, as long as a majority has space. Free some, or enlarge the disk.";
        problem(
            Code::DiskFull,
            Degraded,
            format!("the disk of {name} is full, or almost"),
            advice,
        )
    });
    let database = node.is_damaged.then(|| {
        let advice = "The node exits when its topics have a majority elsewhere, and joins as a new node at its next \
                      start; if this message stays, run `nsquorum node drain` before you stop it.";
        problem(
            Code::Damaged,
            Degraded,
            format!("the database of {name} is damaged"),
            advice,
        )
    });
    let id = node.node;
    [absence, clock, disk, database]
        .into_iter()
        .flatten()
        .map(move |problem| about(id, problem))
}

/// The groups that have a leader and lack a replica in sync; those with the fewest left first.
fn short_of_replicas(status: &ClusterStatus) -> impl Iterator<Item = Problem> {
    let mut short: BTreeMap<(usize, usize), Vec<&str>> = BTreeMap::new();
    for (name, group) in named_groups(status) {
        if group.leader.is_some() && group.is_under_replicated() {
            short
                .entry((group.in_sync(), group.replicas.len()))
                .or_default()
                .push(name);
        }
    }
    short.into_iter().map(|((in_sync, replicas), names)| {
        let (risk, advice) = match in_sync.saturating_sub(replicas / 2 + 1) {
            0 => ("none to spare".to_owned(), "Do not restart another node."),
            spare => (format!("{spare} to spare"), ""),
        };
        let text = format!(
            "{} with {in_sync} of {replicas} replicas in sync, {risk}: {}",
            topics(&names),
            listed(&names)
        );
        problem(Code::UnderReplicated, Degraded, text, advice)
    })
}

fn damage(status: &ClusterStatus, name: Naming<'_>) -> impl Iterator<Item = Problem> {
    let mut damaged: BTreeMap<(NodeId, ReplicaFault, bool), Vec<&str>> = BTreeMap::new();
    for (topic, group) in &status.topics {
        for (node, fault) in group
            .replicas
            .iter()
            .filter_map(|replica| Some((replica.node, replica.fault?)))
        {
            damaged
                .entry((node, fault, group.replicas.len() == 1))
                .or_default()
                .push(topic.as_str());
        }
    }
    damaged.into_iter().map(move |((node, fault, is_only_one), names)| {
        let (severity, follows) = match (is_only_one, fault) {
            (false, _) => (Degraded, "the other nodes serve it"),
            (true, ReplicaFault::Unreadable) => (Unavailable, "some messages cannot be delivered"),
            (true, ReplicaFault::Stopped) => (Unavailable, "nothing of it can be served"),
        };
        let text = format!(
            "the data of {} are damaged on {}, {follows}: {}",
            topics(&names),
            name(node),
            listed(&names)
        );
        about(
            node,
            problem(
                Code::Damaged,
                severity,
                text,
                "If that stays, run `nsquorum verify` there.",
            ),
        )
    })
}
