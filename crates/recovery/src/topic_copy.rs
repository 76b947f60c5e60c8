//! One topic's log in a backup, as the upload that a running node takes.

use std::collections::BTreeMap;
use std::num::NonZeroU8;
use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use nsquorum_consensus::{RECORD_HEADER_BYTES, push_record};
use nsquorum_ids::{FeatureLevel, GroupId};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_storage::inspect::{Database, GroupFindings, StoredGroup};
use nsquorum_storage::{CheckpointSlot, ENTRY_HEADER_BYTES, EncryptionKeys, Entry, EntryKind, StorageError};
use nsquorum_topic::{BatchBuilder, ChannelIncarnation, Event, LogTime, MessageIds, Seq, TopicState};
use nsquorum_verify::KeyCheck;

use crate::error::RecoveryError;
use crate::survey::{Survey, TopicRemains};

/// The longest intact log of a topic in the directories of a backup.
pub struct TopicCopy {
    /// The number below its first message.
    pub seq_base: Seq,
    /// The ids of its messages.
    pub ids: MessageIds,
    /// The number of replicas, if an operator had set one for this topic.
    pub replicas: Option<NonZeroU8>,
    /// The number of unfinished messages, by the name of their channel.
    pub unfinished: BTreeMap<String, u64>,
    /// The number of messages that only ephemeral channels have got, and that wait for a lasting one.
    pub unclaimed: u64,
    /// The backup's feature level, which the cluster must have reached.
    pub feature_level: FeatureLevel,
    /// The length of the upload.
    pub bytes: u64,
    /// Whether the topic itself is paused in the backup.
    pub was_paused: bool,
    /// What the copy lacks that the backup knows of.
    pub warnings: Vec<String>,
    database: Database,
    stored: StoredGroup,
    /// The topic's state before the first entry of `stored`.
    first_state: Bytes,
    /// The channels that are not paused in the backup. Ephemeral ones end with the restore.
    running: BTreeMap<String, ChannelIncarnation>,
    /// The number after its last message.
    next_seq: Seq,
    /// An entry that follows those of `stored`.
    pausing: Option<Entry>,
    /// Keeps nodes from starting in the directories.
    _survey: Survey,
}

fn is_ephemeral(channel: &str) -> bool {
    channel.parse().is_ok_and(|name: ChannelName| name.is_ephemeral())
}

impl TopicCopy {
    /// Checks the directories, and finds the topic. Damage in the logs of other topics does not matter.
    ///
    /// # Errors
    /// See [`RecoveryError`].
    ///
    /// # Panics
    /// Without a directory.
    pub fn of(directories: &[PathBuf], topic: &TopicName, keys: EncryptionKeys) -> Result<Self, RecoveryError> {
        let missing = || RecoveryError::TopicMissing(topic.to_string());
        let incomplete = || RecoveryError::TopicIncomplete(topic.to_string());
        let survey = match Survey::of_topics(directories, |name| name == topic.as_str(), &[], keys, KeyCheck::Skip) {
            Err(RecoveryError::DamagedTopics(_)) => return Err(incomplete()),
            survey => survey?,
        };
        let with_metadata = &survey.survivors[survey.logs[&GroupId::METADATA].survivor];
        let metadata = with_metadata.report.metadata.as_ref().ok_or_else(missing)?;
        let record = metadata.topic(topic).ok_or_else(missing)?;
        let log = survey.logs.get(&record.group).filter(|log| log.is_intact);
        let survivor = &survey.survivors[log.ok_or_else(incomplete)?.survivor];
        let report = survivor.logs().group(record.group);
        let state = report.and_then(|report| report.topic.as_ref());
        if state.is_some_and(|state| state.is_deleted) {
            return Err(missing());
        }
        let channels = state.into_iter().flat_map(|state| &state.channels);
        let running = channels
            .clone()
            .filter(|channel| !channel.is_paused && !is_ephemeral(&channel.name));
        let running = running.map(|channel| (channel.name.clone(), channel.incarnation));
        let unfinished = channels.map(|channel| (channel.name.clone(), channel.unfinished));

        let database = survivor.open_database(&survey.keys)?;
        let mut stored = database.group(record.group, &mut GroupFindings::new(record.group));
        let mut checkpoints = std::mem::take(&mut stored.checkpoints).into_iter();
        let first_state = match checkpoints.find(|(slot, _)| *slot == CheckpointSlot::Purge) {
            Some((_, checkpoint)) => {
                // The node may not have purged that far yet.
                stored.purged = checkpoint.log_id;
                checkpoint.state
            }
            None if stored.purged.is_some() => return Err(incomplete()),
            None => TopicState::new(record.seq_base).encode().into(),
        };
        let mut copy = Self {
            seq_base: record.seq_base,
            ids: metadata.ids.message_ids(topic),
            replicas: metadata.replicas.replicas_set_for(record.group),
            unfinished: unfinished.collect(),
            unclaimed: state.map_or(0, |state| state.unclaimed),
            feature_level: metadata.feature_level(),
            bytes: 0,
            warnings: survey.topics().iter().flat_map(TopicRemains::warnings).collect(),
            database,
            stored,
            first_state,
            was_paused: state.is_some_and(|state| state.paused_at.is_some()),
            running: running.collect(),
            next_seq: state.map_or(record.seq_base.next(), |state| state.next_seq),
            pausing: None,
            _survey: survey,
        };
        let mut bytes = 0;
        copy.each_record(|content| bytes += (RECORD_HEADER_BYTES + content.len()) as u64)?;
        copy.bytes = bytes;
        Ok(copy)
    }

    /// Whether the topic has a channel that is not ephemeral.
    pub fn has_lasting_channels(&self) -> bool {
        self.unfinished.keys().any(|name| !is_ephemeral(name))
    }

    /// Ends the log with a pause of every channel, or of the topic if it has none, so that no leader of the restored
    /// topic ever sees them running. Returns the channels that were running. Call it once.
    pub fn pause(&mut self) -> Vec<String> {
        let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
        for channel in self.running.values() {
            batch.push_event(&Event::PauseChannel { channel: *channel });
        }
        if !self.has_lasting_channels() {
            batch.push_event(&Event::PauseTopic);
        }
        // A node refuses an upload without any entry.
        if let Some(last) = self.stored.runs.last().max(self.stored.purged) {
            // The log's clock does not go back, so it stays where it is.
            let batch = batch.finish(last.term, self.next_seq, LogTime::default(), FeatureLevel::PREVIOUS);
            let group = self.stored.group;
            let entry = Entry::seal(batch, EntryKind::TopicBatch, group, last.term, last.index.next());
            self.bytes += (RECORD_HEADER_BYTES + entry.encoded_len()) as u64;
            self.pausing = Some(entry);
        }
        self.running.keys().cloned().collect()
    }

    /// Reads the upload, and calls `send` with each part. All parts but the last have `part_bytes`.
    ///
    /// # Errors
    /// If an entry cannot be read any more. The parts end before it.
    pub fn read(&self, part_bytes: usize, mut send: impl FnMut(Bytes)) -> Result<(), RecoveryError> {
        let mut unsent = BytesMut::new();
        self.each_record(|content| {
            push_record(content, &mut unsent);
            while unsent.len() >= part_bytes {
                send(unsent.split_to(part_bytes).freeze());
            }
        })?;
        if !unsent.is_empty() {
            send(unsent.freeze());
        }
        Ok(())
    }

    fn each_record(&self, mut visit: impl FnMut(&[u8])) -> Result<(), StorageError> {
        visit(&self.first_state);
        let mut result = Ok(());
        self.database.entries(&self.stored, &mut |index, entry| match entry {
            _ if result.is_err() => {}
            Ok(entry) => visit(&entry),
            Err(what) => {
                result = Err(StorageError::Corrupt {
                    group: Some(self.stored.group),
                    index: Some(index),
                    what: what.into(),
                });
            }
        });
        result?;
        if let Some(entry) = &self.pausing {
            visit(entry.bytes());
        }
        Ok(())
    }
}
