//! The whole check of a directory, from files to messages.

use std::collections::BTreeMap;
use std::path::Path;

use nsquorum_consensus::{OfflineMetadata, TopicRecord};
use nsquorum_ids::{FeatureLevel, GroupId};
use nsquorum_protocol::TopicName;
use nsquorum_storage::inspect::{Database, GroupFindings, Place, StoppedNode, StoredGroup};
use nsquorum_storage::{EncryptionKeys, StorageError};
use nsquorum_topic::{Seq, TopicState};

use crate::key_index;
use crate::key_sums::KeySums;
use crate::replay::{self, Replay, Replayed};
use crate::report::{GroupReport, NodeReport, Report};
use crate::topic::TopicReplay;

/// A command that fills a new directory, and empties it when it is run again.
pub const RECOVER_INTO: &str = "nsquorum recover --into";
/// The other one.
pub const RESTORE_INTO: &str = "nsquorum restore --encryption-key-file";

/// How each topic's index of dedup keys is compared with its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyCheck {
    /// Not at all.
    #[default]
    Skip,
    /// Only for [`GroupReport::has_exact_key_index`]. A recovery makes any other index anew.
    Sum,
    /// If the sums differ, each key is looked up too. A missing or wrong row is a finding.
    Report,
}

/// What `verify` is to do beyond its checks.
#[derive(Clone, Debug, Default)]
pub struct VerifyOptions {
    /// List every accepted message that the log still holds.
    pub with_messages: bool,
    /// What to do about dedup keys.
    pub key_check: KeyCheck,
    /// Without them, the topics of an encrypted directory are not replayed.
    pub encryption: EncryptionKeys,
}

/// Checks the directory of a stopped node. Writes nothing, and needs as much memory as the write-ahead logs are long.
///
/// # Errors
/// If the directory is in use (trying again later may help), is not one of nsquorum's, is of a later release, or
/// cannot be read. Damage is no error: it is in the report.
pub fn verify(directory: &Path, options: VerifyOptions) -> Result<Report, StorageError> {
    let node = StoppedNode::hold(directory)?;
    let mut report = Report {
        directory: directory.display().to_string(),
        ..Report::default()
    };
    match node.identity() {
        Ok(identity) => {
            // Its topics would look intact, and be empty or short.
            if let Some(command @ (RECOVER_INTO | RESTORE_INTO)) = identity.unfinished.as_deref() {
                return Err(StorageError::Unfinished {
                    path: directory.into(),
                    command: command.into(),
                });
            }
            report.identity = Some(NodeReport::of(&identity));
            report.encryption_key = identity.data_key.map(|key| key.fingerprint);
        }
        Err(finding) => report.findings.push(finding),
    }
    let files = node.check_files(&options.encryption)?;
    let database = files.open_database();
    report.files = files.counts;
    report.findings.extend(files.findings);
    report.notes.extend(files.notes);
    match database {
        Some(Ok(database)) => check_groups(&database, &options, &mut report)?,
        Some(Err(what)) => report.find(Place::Database, format!("cannot be opened: {what}")),
        None => {}
    }
    Ok(report)
}

/// Topics by their groups, as the metadata group has them.
type NamedTopics = BTreeMap<GroupId, (TopicName, TopicRecord)>;

fn check_groups(database: &Database, options: &VerifyOptions, report: &mut Report) -> Result<(), StorageError> {
    report.is_locked = database.is_locked();
    // Unknown until the metadata group has been replayed. It has the lowest number, so it comes first.
    let mut topics: Option<NamedTopics> = None;
    for group in database.groups(&mut report.findings) {
        if let Some(metadata) = &report.metadata
            && metadata.groups.is_reserved(group)
        {
            report.note(
                Place::Group(group),
                "the unfinished upload of a topic, which is not checked",
            );
            continue;
        }
        let mut findings = GroupFindings::new(group);
        let stored = database.group(group, &mut findings);
        if group == GroupId::METADATA {
            let mut metadata = OfflineMetadata::default();
            let replayed = run(database, &stored, &mut metadata, &mut findings);
            if replayed.has_state {
                let state = metadata.state();
                check_level(state.feature_level())?;
                topics = Some(
                    state
                        .topics()
                        .map(|(name, topic)| (topic.group, (name, topic)))
                        .collect(),
                );
                report.metadata = Some(state);
            }
            let named = topics.iter().flatten();
            report.topics = named.map(|(group, (name, _))| (*group, name.to_string())).collect();
            report.groups.push(GroupReport::new(&stored, &replayed));
        } else {
            let named = topics.as_ref().and_then(|topics| topics.get(&group));
            if topics.is_some() && named.is_none() {
                let what = "no topic of the metadata has this group: it was deleted, or its creation was cut off";
                report.note(Place::Group(group), what);
            }
            let topic = check_topic(database, &stored, named, options, &mut findings);
            report.groups.push(topic);
        }
        report.findings.extend(findings.into_list());
    }
    Ok(())
}

/// The topics of a later release would look damaged, and somebody might give them up.
fn check_level(level: FeatureLevel) -> Result<(), StorageError> {
    if level <= FeatureLevel::CURRENT {
        return Ok(());
    }
    let (level, known) = (level.get(), FeatureLevel::CURRENT.get());
    let what = format!("the feature level is {level}, and this release knows {known}");
    Err(StorageError::Unsupported {
        group: None,
        index: None,
        what: what.into(),
    })
}

fn check_topic(
    database: &Database,
    stored: &StoredGroup,
    named: Option<&(TopicName, TopicRecord)>,
    options: &VerifyOptions,
    findings: &mut GroupFindings,
) -> GroupReport {
    let seq_base = named.map(|(_, topic)| topic.seq_base).or_else(|| seq_base_of(stored));
    let mut topic = TopicReplay::new(seq_base.unwrap_or_default(), stored, options.with_messages);
    if options.key_check != KeyCheck::Skip && !database.is_locked() {
        topic.key_sums = KeySums::of_index(database, stored);
    }
    let replayed = if database.is_locked() {
        replay::without_key(database, stored, findings)
    } else {
        run(database, stored, &mut topic, findings)
    };
    let mut report = GroupReport::new(stored, &replayed);
    report.name = named.map(|(name, _)| name.to_string());
    if replayed.has_state {
        let purged = stored.purged.map(|purged| purged.index);
        report.has_exact_key_index = topic.key_sums.as_ref().is_some_and(KeySums::are_equal);
        if options.key_check == KeyCheck::Report && topic.has_kept_log() && !report.has_exact_key_index {
            key_index::check(database, stored, seq_base.unwrap_or_default(), findings);
        }
        report.topic = Some(topic.into_report(purged, replayed.committed_digest, findings));
    }
    report
}

fn run(database: &Database, stored: &StoredGroup, machine: &mut dyn Replay, findings: &mut GroupFindings) -> Replayed {
    replay::run(stored, machine, findings, database.rows(stored), |visit| {
        database.entries(stored, visit)
    })
}

/// The number below a topic's first message, as a checkpoint has it.
fn seq_base_of(stored: &StoredGroup) -> Option<Seq> {
    let mut checkpoints = stored.checkpoints.iter();
    checkpoints.find_map(|(_, checkpoint)| Some(TopicState::decode(&checkpoint.state).ok()?.seq_base()))
}
