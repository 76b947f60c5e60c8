//! Whether a backup is good: its files are intact, and so is the longest log of each topic and of the metadata.
//!
//! It picks the logs that a restore picks. What is wrong with other replicas loses nothing, and is only noted.

use std::collections::BTreeMap;

use nsquorum_ids::GroupId;
use nsquorum_verify::Report;

use crate::logs::{NodeLogs, findings_of_files, furthest_logs};

/// What the directories of a backup are worth together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The directories with damaged files, and the topics or the metadata whose longest log is damaged.
    pub damaged: Vec<String>,
    /// The topics whose best log was still being copied to its node, and lacks messages.
    pub partly_copied: Vec<String>,
    /// Sentences about findings that lose nothing.
    pub notes: Vec<String>,
}

/// Judges the directories of one backup. Without their key, only the files are judged.
pub fn judge(reports: &[Report]) -> Verdict {
    let mut verdict = Verdict::default();
    for report in reports {
        let is_only_files = report.is_locked && !report.findings.is_empty();
        if is_only_files || findings_of_files(report).next().is_some() {
            verdict.damaged.push(report.directory.clone());
        }
    }
    let replayed = reports.iter().filter(|report| !report.is_locked);
    let nodes: Vec<NodeLogs<'_>> = replayed
        .map(|report| NodeLogs {
            report,
            is_unfinished: false,
        })
        .collect();
    let best = furthest_logs(nodes.iter().copied());
    let mut names = BTreeMap::from([(GroupId::METADATA, "the metadata".to_owned())]);
    // The logs of deleted topics are on their way out.
    if let Some(metadata) = best.get(&GroupId::METADATA) {
        names.extend(nodes[metadata.survivor].report.topics.clone());
    }
    for (group, name) in names {
        let best = best.get(&group);
        let mut faulty = nodes
            .iter()
            .filter(|node| node.findings_of(group).next().is_some())
            .peekable();
        if faulty.peek().is_none() {
            continue;
        }
        let has_more = |node: &NodeLogs<'_>| {
            let is_being_copied = node
                .group(group)
                .is_some_and(|log| node.end_if_partly_copied(log).is_some());
            // A log whose end is unknown may be the longest.
            let end = node.end_of(group).or_else(|| node.end_if_only_checkpoint(group));
            let is_shorter = end.zip(best).is_some_and(|(end, best)| end <= best.last);
            !is_being_copied && !is_shorter
        };
        if faulty.any(has_more) {
            verdict.damaged.push(name);
        } else if best.is_some_and(|best| !best.is_intact) {
            verdict.partly_copied.push(name);
        } else {
            verdict.notes.push(format!(
                "one copy of {name} is damaged or was still being copied; another has all of it"
            ));
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::{LogIndex, Term};
    use nsquorum_storage::inspect::{Finding, Place};
    use nsquorum_storage::{CheckpointSlot, LogId};
    use nsquorum_verify::GroupReport;

    use super::*;

    const GROUP: GroupId = GroupId::METADATA;

    fn at(index: u64) -> LogId {
        LogId {
            term: Term::new(1),
            index: LogIndex::new(index),
        }
    }

    fn node(last: Option<LogId>) -> Report {
        let log = GroupReport {
            group: GROUP,
            name: None,
            vote: None,
            purged: None,
            last,
            last_before_recovery: None,
            committed: None,
            term_starts: Vec::new(),
            entries: 0,
            entry_bytes: 0,
            checkpoints: Vec::new(),
            topic: None,
            has_exact_key_index: false,
        };
        Report {
            groups: vec![log],
            ..Report::default()
        }
    }

    fn with_only_a_checkpoint(index: u64) -> Report {
        let slot = CheckpointSlot::Purge;
        let mut report = node(None);
        report.groups[0].checkpoints.push(nsquorum_verify::CheckpointReport {
            slot,
            applied: Some(at(index)),
            digest: None,
        });
        report.findings.push(Finding {
            place: Place::Checkpoint { group: GROUP, slot },
            what: "the log ends at nothing".to_owned(),
        });
        report
    }

    #[test]
    fn a_replica_whose_copy_has_just_begun_is_no_damage_unless_it_is_ahead() {
        let damaged = |checkpoint| judge(&[with_only_a_checkpoint(checkpoint), node(Some(at(31)))]).damaged;
        assert!(damaged(15).is_empty());
        assert_eq!(damaged(32), ["the metadata"]);
    }
}
