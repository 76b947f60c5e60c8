//! The report as JSON: the field names are part of the command's interface.
//!
//! A report may list millions of messages, so these are plain structs. A tree of JSON values would need a hundred times
//! their size.

use nsquorum_storage::inspect::{FileCounts, Finding, Place};
use serde::Serialize;

use crate::report::{GroupReport, Outcome, Report};

impl Report {
    /// The report as one JSON object.
    pub fn to_json(&self) -> String {
        serde_json::to_string(&ReportJson::of(self)).expect("a report is plain data")
    }
}

#[derive(Serialize)]
struct ReportJson<'a> {
    directory: &'a str,
    outcome: &'static str,
    identity: Option<IdentityJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_key: Option<&'a str>,
    findings: Vec<FindingJson<'a>>,
    notes: Vec<FindingJson<'a>>,
    files: FileCounts,
    groups: &'a [GroupReport],
}

#[derive(Serialize)]
struct IdentityJson<'a> {
    cluster: &'a str,
    node: u64,
    incarnation: u64,
}

impl<'a> ReportJson<'a> {
    fn of(report: &'a Report) -> Self {
        Self {
            directory: &report.directory,
            outcome: match report.outcome() {
                Outcome::Clean if report.is_locked => "not_replayed",
                Outcome::Clean => "clean",
                Outcome::Damaged => "damaged",
            },
            identity: report.identity.as_ref().map(|identity| IdentityJson {
                cluster: &identity.cluster,
                node: identity.node.get(),
                incarnation: u64::from(identity.incarnation.start()),
            }),
            encryption_key: report.encryption_key.as_deref(),
            findings: report.findings.iter().map(FindingJson::of).collect(),
            notes: report.notes.iter().map(FindingJson::of).collect(),
            files: report.files,
            groups: &report.groups,
        }
    }
}

#[derive(Serialize)]
struct FindingJson<'a> {
    #[serde(flatten)]
    place: PlaceJson<'a>,
    what: &'a str,
}

#[derive(Serialize)]
#[serde(untagged)]
enum PlaceJson<'a> {
    File { file: &'a str, offset: u64 },
    Group { group: u64 },
    Entry { group: u64, index: u64 },
    Checkpoint { group: u64, checkpoint: String },
    Database {},
}

impl<'a> FindingJson<'a> {
    fn of(finding: &'a Finding) -> Self {
        let place = match &finding.place {
            Place::File { file, offset } => PlaceJson::File { file, offset: *offset },
            Place::Group(group) | Place::PurgedEntries(group) => PlaceJson::Group { group: group.get() },
            Place::Entry { group, index } => PlaceJson::Entry {
                group: group.get(),
                index: index.get(),
            },
            Place::Checkpoint { group, slot } => PlaceJson::Checkpoint {
                group: group.get(),
                checkpoint: slot.to_string(),
            },
            Place::Database => PlaceJson::Database {},
        };
        Self {
            place,
            what: &finding.what,
        }
    }
}
