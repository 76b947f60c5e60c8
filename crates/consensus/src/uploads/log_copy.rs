//! Turns an upload into the log of a new group, whose only replica is on this node.
//!
//! Every entry is applied before it is stored, so the group can only begin with a log that adds up. The index of dedup
//! keys is made on the way. Nothing here waits: the caller flushes the store.
//!
//! Every membership is replaced by one of this node alone. A new term then adds a blank entry, that membership, and a
//! batch with `ForgetSessions`.

use std::sync::Arc;

use bytes::Bytes;
use nsquorum_ids::{FeatureLevel, LogIndex, NodeId, Term};
use nsquorum_storage::{
    Checkpoint, CheckpointSlot, Completion, ENTRY_HEADER_BYTES, Entry, EntryKind, GroupLog, LogId, Vote,
};
use nsquorum_topic::{BatchBuilder, BatchView, Event, Seq, TopicState};

use super::records::RecordReader;
use crate::group::apply_for_key_rows;
use crate::metadata::beginning_anew::only_replica;
use crate::raft::{encode_only_replica, is_possible_term};

/// The limit for an uploaded index, message number or id. Real logs stay far below it, and it leaves room to count on.
pub(super) const NUMBER_MAX: u64 = u64::MAX / 2;

/// The end of a log that is complete.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CopiedLog {
    pub(super) last_led_term: Term,
    pub(super) next_seq: Seq,
    /// The term of the entries that this node has added.
    pub(super) first_term: Term,
}

/// Errors say what is wrong with the upload. After one, the copy must be discarded.
pub(super) struct LogCopy {
    log: Arc<dyn GroupLog>,
    node: NodeId,
    /// The cluster's.
    level: FeatureLevel,
    records: RecordReader,
    has_first_state: bool,
    /// After the last entry that was taken.
    state: TopicState,
}

/// A failed write stops the node, and the caller's flush hears of it.
fn ignore_completion() -> Completion {
    Box::new(|_| {})
}

fn last_entry(state: &TopicState) -> Option<LogId> {
    state.applied().map(|(index, term)| LogId { term, index })
}

impl LogCopy {
    /// `log` is empty.
    pub(super) fn new(log: Arc<dyn GroupLog>, node: NodeId, seq_base: Seq, level: FeatureLevel) -> Self {
        Self {
            log,
            node,
            level,
            records: RecordReader::default(),
            has_first_state: false,
            state: TopicState::new(seq_base),
        }
    }

    /// Takes the next bytes of the upload.
    pub(super) fn take(&mut self, part: &[u8]) -> Result<(), String> {
        self.records.add(part);
        let mut entries = Vec::new();
        while let Some(record) = self.records.next()? {
            if self.has_first_state {
                entries.push(self.entry_of(record)?);
            } else {
                self.begin_at(record)?;
            }
        }
        self.append(entries)
    }

    fn begin_at(&mut self, encoded: Bytes) -> Result<(), String> {
        let state = TopicState::decode(&encoded).map_err(|error| format!("the topic's state: {error}"))?;
        self.has_first_state = true;
        let Some(purged) = last_entry(&state) else {
            if state != self.state {
                return Err("the topic's state is not that of an empty log".to_owned());
            }
            return Ok(());
        };
        let is_countable = purged.index.get() < NUMBER_MAX && state.next_seq().get() < NUMBER_MAX;
        if !is_countable || state.seq_base() != self.state.seq_base() {
            return Err("the topic's state does not have the numbers that were announced".to_owned());
        }
        let checkpoint = Checkpoint {
            log_id: Some(purged),
            membership: encode_only_replica(self.node, purged),
            state: encoded,
        };
        self.log
            .put_checkpoint(&[CheckpointSlot::Purge], checkpoint, ignore_completion());
        self.log.purge(purged, ignore_completion());
        self.state = state;
        Ok(())
    }

    /// A node of the previous release could not apply a batch of this release's level.
    fn check_level(&self, entry: &Entry) -> Result<(), String> {
        if self.level >= FeatureLevel::CURRENT || entry.header().kind != EntryKind::TopicBatch {
            return Ok(());
        }
        let batch = BatchView::parse(entry.payload()).map_err(|error| format!("an entry: {error}"))?;
        if batch.header().feature_level <= self.level {
            return Ok(());
        }
        Err(format!(
            "the backup needs a feature level above the cluster's {}: upgrade all nodes, and restart them without \
             --hold-feature-level",
            self.level
        ))
    }

    fn entry_of(&self, record: Bytes) -> Result<Entry, String> {
        let entry = Entry::parse(record).map_err(|error| format!("an entry: {error}"))?;
        let at = entry.log_id();
        // A new replica goes by the memberships that it copies. It must not find its own number in one of another
        // group, or it could elect itself.
        if entry.header().kind == EntryKind::Membership {
            return Ok(only_replica(self.log.group(), at, self.node));
        }
        Ok(entry.reposition(self.log.group(), at.term, at.index))
    }

    fn append(&mut self, entries: Vec<Entry>) -> Result<(), String> {
        let mut rows = Vec::new();
        for entry in &entries {
            let index = entry.header().index;
            if self.state.applied().is_none() && index != LogIndex::new(0) {
                return Err(format!("the entries before entry {index} are missing"));
            }
            self.check_level(entry)?;
            let applied = apply_for_key_rows(&mut self.state, entry);
            rows.extend(applied.map_err(|error| format!("entry {index}: {error}"))?);
        }
        self.log.append(entries, ignore_completion());
        self.log.put_keys(rows);
        Ok(())
    }

    /// Ends the log with a term of this node, in which all of it is committed.
    pub(super) fn finish(&mut self) -> Result<CopiedLog, String> {
        let last = self.check_end()?;
        let group = self.log.group();
        let term = Term::new(last.term.get() + 1);
        let vote = Vote {
            term,
            node: self.node,
            committed: true,
        };
        self.log.save_vote(vote, ignore_completion());
        // A term that begins with a membership would look like that of an interrupted `recover`.
        let blank = Entry::copy_of(&[], EntryKind::Blank, group, term, last.index.next());
        let alone = LogId {
            term,
            index: blank.header().index.next(),
        };
        let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
        batch.push_event(&Event::ForgetSessions);
        let batch = batch.finish(term, self.state.next_seq(), self.state.time(), FeatureLevel::PREVIOUS);
        let batch = Entry::seal(batch, EntryKind::TopicBatch, group, term, alone.index.next());
        let end = batch.log_id();
        self.append(vec![blank, only_replica(group, alone, self.node), batch])?;
        let checkpoint = Checkpoint {
            log_id: Some(end),
            membership: encode_only_replica(self.node, alone),
            state: self.state.encode().into(),
        };
        // As a candidate it lets the uploaded log be purged once its messages are finished.
        let slots = [CheckpointSlot::Newest, CheckpointSlot::Candidate];
        self.log.put_checkpoint(&slots, checkpoint, ignore_completion());
        self.log.save_committed(end);
        Ok(CopiedLog {
            last_led_term: self.state.last_led_term(),
            next_seq: self.state.next_seq(),
            first_term: term,
        })
    }

    /// The last entry, if a topic can go on from there.
    fn check_end(&self) -> Result<LogId, String> {
        if !self.records.is_empty() {
            return Err("it ends in the middle of a record".to_owned());
        }
        let last = last_entry(&self.state).ok_or("it has no entry")?;
        if !is_possible_term(last.term, Term::new(0)) {
            return Err(format!("no log comes to the term {}", last.term));
        }
        if self.state.is_deleted() {
            return Err("the topic was deleted already".to_owned());
        }
        if let Some(purged) = self.log.state().last_purged
            && !self.state.unreadable_after_purge(purged.index).is_empty()
        {
            return Err("the log lacks messages that the topic needs".to_owned());
        }
        Ok(last)
    }
}

#[cfg(test)]
mod tests;
