//! Whether the cluster is fit for production: what each node has found on its machine, and what only shows
//! in the whole.

use std::collections::BTreeSet;

use nsquorum_api::ProblemCode;
use nsquorum_api::v1::{Finding, Level, Node};
use nsquorum_broker::GroupStatus;
use nsquorum_display::{bytes, counted, duration};
use nsquorum_ids::NodeId;

use crate::comparison::{Comparison, compare_flag};
use crate::problems::listed;
use crate::snapshot::{SOLE_SEED_ADVICE, Snapshot};
use crate::wire::{TOKENS_FLAG, Vitals};

const DAY_SECONDS: f64 = 86_400.0;
const SYNC_SECONDS_MAX: f64 = 0.02;
/// Each of a hundred thousand channels may have a problem.
const STATUS_CHECKS_MAX: usize = 1000;
const KEEP_FIX: &str = "Set --forward-keep 48h, so that the host resends what a restore loses.";

/// A check of no particular node. It has the level `bad` unless it `is_fine`, and is unknown without a verdict.
pub fn finding(check: &str, (is_fine, bad): (Option<bool>, Level), value: String, limit: &str, fix: &str) -> Finding {
    Finding {
        check: check.to_owned(),
        level: is_fine.map_or(Level::Unknown, |is_fine| if is_fine { Level::Ok } else { bad }),
        node: None,
        value,
        limit: limit.to_owned(),
        fix: fix.to_owned(),
        advisory: false,
    }
}

/// A check that warns, and changes no exit code.
pub fn advice(check: &str, is_fine: bool, value: String, limit: &str, fix: &str) -> Finding {
    Finding {
        advisory: true,
        ..finding(check, (Some(is_fine), Level::Warning), value, limit, fix)
    }
}

fn none_of(check: &str, bad: Level, names: &[impl AsRef<str>], limit: &str, fix: &str) -> Finding {
    let value = if names.is_empty() {
        "none".to_owned()
    } else {
        listed(names)
    };
    finding(check, (Some(names.is_empty()), bad), value, limit, fix)
}

fn failing_start(cause: String) -> Finding {
    let limit = "files with which the node can start";
    finding(
        "next_start",
        (Some(false), Level::Failure),
        cause,
        limit,
        "Fix the file before the node stops.",
    )
}

fn erase_within(seconds: u64) -> Finding {
    let fix = "Raise --erase-within: each node writes all of its data twice within that time.";
    advice(
        "erase_within",
        seconds >= 24 * 3600,
        duration(seconds as f64),
        "a day or more",
        fix,
    )
}

fn shown(figure: Option<f64>, otherwise: &str) -> String {
    figure.map_or_else(|| otherwise.to_owned(), duration)
}

impl Snapshot {
    /// All checks, the worst first.
    pub fn checks(&self) -> Vec<Finding> {
        // A forwarding node has neither peers nor backups.
        let mut findings = if self.settings().forwards() {
            self.host_checks()
        } else {
            self.cluster_checks()
        };
        findings.extend(self.hosts_without_copies());
        findings.extend(self.use_checks());
        findings.extend(self.status_checks());
        findings.push(self.tokens_check());
        findings
            .extend(crate::problems::shortest_erase_seconds(&self.sources.table, self.sources.now).map(erase_within));
        findings.extend(self.sole_seed().map(|node| {
            let value = format!("{} is the only seed", self.name_of(node).name);
            advice(
                "sole_seed",
                false,
                value,
                "no member that can found a cluster alone",
                SOLE_SEED_ADVICE,
            )
        }));
        for node in &self.nodes {
            let of_node = |finding| Finding {
                node: Some(node.node.clone()),
                ..finding
            };
            findings.extend(self.node_checks(node).into_iter().map(of_node));
        }
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
        findings
    }

    fn host_checks(&self) -> Vec<Finding> {
        let flag = |check, is_set, fix| {
            advice(
                check,
                is_set,
                if is_set { "set" } else { "not set" }.to_owned(),
                "set",
                fix,
            )
        };
        let drain_fix = "Set --forward-drain 15s, so that the exit code says whether the cluster has all messages.";
        vec![
            flag("forward_keep", self.settings().keeps_copies, KEEP_FIX),
            flag("forward_drain", self.settings().drains, drain_fix),
        ]
    }

    fn hosts_without_copies(&self) -> Option<Finding> {
        let without = self.sources.hosts.iter().filter(|host| host.row.keeps == Some(false));
        let names = Vec::from_iter(without.map(|host| nsquorum_display::visible(&host.row.name)));
        let value = format!("not set at {}", listed(&names));
        (!names.is_empty()).then(|| advice("forward_keep", false, value, "set", KEEP_FIX))
    }

    /// The problems and the advice of the status, except for those that have a check of their own.
    fn status_checks(&self) -> impl Iterator<Item = Finding> {
        let findings = self.problems.iter().chain(&self.advice).filter_map(|found| {
            let limit = match found.code {
                ProblemCode::NoConsumer
                | ProblemCode::NoChannel
                | ProblemCode::NextStartFails
                | ProblemCode::SoleSeed => return None,
                ProblemCode::NodeSick => "disks and links that get work done",
                ProblemCode::SlowDisk => "reads and writes within a second",
                ProblemCode::FewCopies => "as many replicas as configured",
                ProblemCode::ZoneMajority => "a majority outside each zone",
                _ => "no such line in `nsquorum status`",
            };
            Some(advice(
                &found.code.to_string(),
                false,
                found.text.clone(),
                limit,
                &found.advice,
            ))
        });
        findings.take(STATUS_CHECKS_MAX)
    }

    /// What each member has last said of itself, however long ago.
    fn member_vitals(&self) -> impl Iterator<Item = (NodeId, &Vitals)> {
        let members = self.status().nodes.iter();
        members.filter_map(|member| Some((member.node, self.vitals(member.node)?)))
    }

    fn tokens_check(&self) -> Finding {
        let is_same = compare_flag(TOKENS_FLAG, self.member_vitals()).is_same();
        let digests = self
            .member_vitals()
            .filter_map(|(node, vitals)| Some(format!("{} {}", self.name_of(node).name, vitals.tokens.as_ref()?)));
        let value = digests.collect::<Vec<_>>().join(", ");
        advice(
            "tokens",
            is_same,
            value,
            "the same on all nodes",
            "Give all nodes the same --admin-tokens-file.",
        )
    }

    fn node_checks(&self, node: &Node) -> Vec<Finding> {
        let id = node.node.id.parse().ok().map(NodeId::new);
        let entry = id.and_then(|id| self.sources.table.nodes.get(&id));
        let has_history = id.is_some_and(|id| self.sources.disk_use.contains_key(&id));
        let Some(entry) = entry.filter(|_| node.current) else {
            let fix = "Start the node, or upgrade it.";
            return vec![finding(
                "report",
                (Some(false), Level::Warning),
                "none lately".into(),
                "one every 2 s",
                fix,
            )];
        };
        let unheard: Vec<String> = entry
            .unheard
            .iter()
            .map(|id| self.name_of(NodeId::new(*id)).name)
            .collect();
        let kept = self.topics.iter().filter(|topic| topic.nodes.contains(&node.node.id));
        let kept: u64 = kept.filter_map(|topic| topic.bytes).sum();
        let free = node
            .disk_free_bytes
            .map(|free| free.saturating_sub(entry.vitals.disk_reserve_bytes));
        let (sync, full, clock) = (
            node.sync_p99_seconds,
            node.disk_full_in_seconds,
            node.clock_error_seconds.map(f64::abs),
        );
        let mut findings = vec![
            none_of(
                "missing_links",
                Level::Failure,
                &unheard,
                "none",
                "Start those nodes, or open the peer port between them.",
            ),
            finding(
                "sync_time",
                (sync.map(|time| time <= SYNC_SECONDS_MAX), Level::Warning),
                shown(sync, "no writes in the last minute"),
                "p99 at most 20 ms",
                "Give the node a faster disk, or one of its own.",
            ),
            finding(
                "disk_room",
                (free.map(|free| free > kept), Level::Warning),
                format!(
                    "{} usable, {} kept",
                    free.map_or_else(|| "unknown".to_owned(), bytes),
                    bytes(kept)
                ),
                "room for a second copy",
                "Enlarge the disk, or lower `keep`.",
            ),
            finding(
                "disk_forecast",
                (
                    has_history.then(|| full.is_none_or(|time| time > 7.0 * DAY_SECONDS)),
                    Level::Warning,
                ),
                shown(
                    full,
                    if has_history {
                        "it does not fill"
                    } else {
                        "too little history"
                    },
                ),
                "not full within a week",
                "`nsquorum topic list --sort bytes` shows what takes the space.",
            ),
            finding(
                "clock",
                (Some(clock.is_none_or(|error| error <= 1.0)), Level::Warning),
                shown(clock, "nothing to compare with"),
                "off by at most 1 s",
                "Run NTP.",
            ),
        ];
        findings.extend(entry.vitals.start_failure.clone().map(failing_start));
        findings.extend(entry.vitals.findings.iter().cloned());
        findings
    }

    fn cluster_checks(&self) -> Vec<Finding> {
        let (status, count) = (self.status(), self.nodes.len() as u64);
        let same = |check: &str, comparison: Comparison<'_>, fix: &str| {
            finding(
                check,
                (Some(comparison.is_same()), Level::Warning),
                comparison.values().join("; "),
                "the same on all nodes",
                fix,
            )
        };
        let versions = self
            .nodes
            .iter()
            .filter_map(|node| Some((NodeId::new(node.node.id.parse().ok()?), node.version.as_deref()?)));
        let limits = self
            .member_vitals()
            .map(|(node, vitals)| (node, vitals.limits.as_str()));
        let topics = |is_bad: &dyn Fn(&GroupStatus) -> bool| -> Vec<&str> {
            status
                .topics
                .iter()
                .filter(|(_, group)| is_bad(group))
                .map(|(name, _)| name.as_str())
                .collect()
        };
        let zone = |id: NodeId| {
            let description = status.nodes.iter().find(|node| node.node == id)?.description.as_ref()?;
            Some(description.topology_zone.as_str()).filter(|zone| !zone.is_empty())
        };
        let is_in_one_zone = |group: &GroupStatus| {
            let zones: Option<BTreeSet<&str>> = group.replicas.iter().map(|replica| zone(replica.node)).collect();
            group.replicas.len() > 1 && zones.is_some_and(|zones| zones.len() == 1)
        };
        let described = status.nodes.iter().filter_map(|node| node.description.as_ref());
        let hosts: Vec<&str> = described.map(|node| node.broadcast_address.as_str()).collect();
        let distinct = BTreeSet::from_iter(&hosts).len();
        let backup = self.last_backup().map(|time| self.sources.now.age_of(time));
        vec![
            finding(
                "nodes",
                (Some(count >= 3 && count % 2 == 1), Level::Warning),
                counted(count, "node"),
                "an odd number, at least 3",
                "Add a node with `serve --join`.",
            ),
            advice(
                "hosts",
                distinct == hosts.len(),
                counted(distinct as u64, "host"),
                "another broadcast address for each node",
                "Give each node a machine and a disk of its own.",
            ),
            same("versions", versions.collect(), "Finish the upgrade."),
            same("limits", limits.collect(), "Give all nodes the same flags."),
            none_of(
                "single_replica",
                Level::Warning,
                &topics(&|group| group.replicas.len() == 1),
                "no topic with one replica",
                "Add nodes, and run `nsquorum topic replicas TOPIC 3`.",
            ),
            none_of(
                "one_zone",
                Level::Warning,
                &topics(&is_in_one_zone),
                "no topic with all replicas in one zone",
                "Put nodes into other zones, and run `nsquorum topic move`.",
            ),
            finding(
                "backup",
                (Some(backup.is_some_and(|age| age < 2.0 * DAY_SECONDS)), Level::Warning),
                shown(backup, "none is known"),
                "younger than two days",
                "Run `nsquorum backup` every day.",
            ),
        ]
    }

    fn use_checks(&self) -> Vec<Finding> {
        let unread = self
            .problems
            .iter()
            .filter(|problem| matches!(problem.code, ProblemCode::NoConsumer | ProblemCode::NoChannel));
        let unread: Vec<String> = unread
            .map(|problem| {
                problem
                    .subject
                    .topic
                    .iter()
                    .chain(&problem.subject.channel)
                    .cloned()
                    .collect::<Vec<_>>()
                    .join("/")
            })
            .collect();
        let state = (Some(self.state() == nsquorum_api::State::Ok), Level::Failure);
        vec![
            finding(
                "state",
                state,
                self.state().to_string(),
                "ok",
                "`nsquorum status` says what is missing.",
            ),
            none_of(
                "unread",
                Level::Warning,
                &unread,
                "no backlog without a consumer",
                "Start consumers, or delete what nobody reads.",
            ),
        ]
    }
}
