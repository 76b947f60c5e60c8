//! The logs that one directory has, and which of several directories has the best one.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::GroupId;
use nsquorum_storage::LogId;
use nsquorum_storage::inspect::{Finding, Place};
use nsquorum_verify::{GroupReport, Report};

/// The damage of a directory that lies in its files, and so in no one group.
pub(crate) fn findings_of_files(report: &Report) -> impl Iterator<Item = &Finding> {
    let findings = report.findings.iter();
    findings.filter(|finding| matches!(finding.place, Place::File { .. } | Place::Database))
}

/// What `verify` has found in one directory.
#[derive(Clone, Copy)]
pub(crate) struct NodeLogs<'a> {
    pub(crate) report: &'a Report,
    /// Whether a recovery was cut off in it.
    pub(crate) is_unfinished: bool,
}

/// The log of a group that goes furthest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FurthestLog {
    /// Which directory has it.
    pub(crate) survivor: usize,
    pub(crate) last: LogId,
    /// Otherwise it was only partly copied, and lacks entries that its state needs.
    pub(crate) is_intact: bool,
}

impl<'a> NodeLogs<'a> {
    pub(crate) fn findings_of(self, group: GroupId) -> impl Iterator<Item = &'a Finding> {
        self.report.findings.iter().filter(move |finding| match finding.place {
            Place::Group(of)
            | Place::PurgedEntries(of)
            | Place::Entry { group: of, .. }
            | Place::Checkpoint { group: of, .. } => of == group,
            Place::File { .. } | Place::Database => false,
        })
    }

    pub(crate) fn group(self, group: GroupId) -> Option<&'a GroupReport> {
        self.report.groups.iter().find(|found| found.group == group)
    }

    /// The last entry of a group's log, whoever wrote it.
    pub(crate) fn last_entry(self, group: GroupId) -> Option<LogId> {
        self.group(group)?.last
    }

    /// How far a group's log goes, damaged or not. The terms of a recovery that was cut off hold no message, and would
    /// outrank every log of the old cluster.
    pub(crate) fn end_of(self, group: GroupId) -> Option<LogId> {
        let report = self.group(group)?;
        if self.is_unfinished {
            report.last_before_recovery
        } else {
            report.last
        }
    }

    /// The end of a group's log, if all of it can be read.
    pub(crate) fn intact_end(self, report: &GroupReport) -> Option<LogId> {
        let has_state = report.group == GroupId::METADATA || report.topic.is_some();
        let is_intact = has_state && self.findings_of(report.group).next().is_none();
        if is_intact { self.end_of(report.group) } else { None }
    }

    /// The end of a topic's log whose only fault is that it was still being copied.
    pub(crate) fn end_if_partly_copied(self, report: &GroupReport) -> Option<LogId> {
        report.topic.as_ref()?.missing_count?;
        let mut findings = self.findings_of(report.group);
        let is_only_fault = findings.all(|finding| matches!(finding.place, Place::PurgedEntries(_)));
        if is_only_fault { self.end_of(report.group) } else { None }
    }

    /// How far a replica has come that has a checkpoint and no log yet, as in the first moment of its copy.
    pub(crate) fn end_if_only_checkpoint(self, group: GroupId) -> Option<LogId> {
        let report = self.group(group)?;
        let mut findings = self.findings_of(group);
        if report.last.is_some() || !findings.all(|finding| matches!(finding.place, Place::Checkpoint { .. })) {
            return None;
        }
        let checkpoints = report.checkpoints.iter().filter_map(|checkpoint| checkpoint.applied);
        checkpoints.chain(report.committed).max()
    }

    /// The groups whose logs can be read completely, and to which no recovery has added.
    pub(crate) fn intact_groups(self) -> BTreeSet<GroupId> {
        let intact = self
            .report
            .groups
            .iter()
            .filter(|report| self.intact_end(report).is_some_and(|end| report.last == Some(end)));
        intact.map(|report| report.group).collect()
    }
}

/// Picks each group's intact log that goes furthest; of equal ones the first. A partly copied log is the last resort:
/// even a shorter intact one may have the messages that it lacks.
pub(crate) fn furthest_logs<'a>(survivors: impl Iterator<Item = NodeLogs<'a>>) -> BTreeMap<GroupId, FurthestLog> {
    let mut logs: BTreeMap<GroupId, FurthestLog> = BTreeMap::new();
    for (at, survivor) in survivors.enumerate() {
        for report in &survivor.report.groups {
            let intact = survivor.intact_end(report);
            let Some(last) = intact.or_else(|| survivor.end_if_partly_copied(report)) else {
                continue;
            };
            let is_intact = intact.is_some();
            let is_worse = |known: &FurthestLog| (known.is_intact, known.last) < (is_intact, last);
            if logs.get(&report.group).is_none_or(is_worse) {
                let log = FurthestLog {
                    survivor: at,
                    last,
                    is_intact,
                };
                logs.insert(report.group, log);
            }
        }
    }
    logs
}
