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
            let is_shorter = node.end_of(group).zip(best).is_some_and(|(end, best)| end <= best.last);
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
