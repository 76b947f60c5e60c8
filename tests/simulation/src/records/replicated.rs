//! The committed log of a topic, as all replicas must have it.

use std::collections::BTreeMap;

use bytes::Bytes;
use nsquorum_ids::{GroupId, LogIndex, NodeId, Term};
use nsquorum_storage::{Entry, EntryKind, GroupLog as _, LogId, MemoryStore, NodeStore as _};
use nsquorum_topic::{
    Applied, BatchView, ChannelIncarnation, Effect, EntryPosition, Event, LeaderStart, Seq, SeqRange, TopicState,
};

use super::journal::Journal;
use super::outcomes::Outcomes;
use crate::dice::Dice;
use crate::trace;

pub(crate) struct ReplicatedLog {
    group: GroupId,
    /// The topic's numbers begin above it.
    pub(crate) seq_base: Seq,
    /// The bytes of each committed entry, from whichever replica had it first.
    entries: BTreeMap<LogIndex, Entry>,
    state: TopicState,
    /// How far each replica was compared.
    followed: BTreeMap<NodeId, LogId>,
    pub(crate) messages: BTreeMap<Seq, Bytes>,
    /// Old unfinished messages that were written into the log again.
    pub(crate) retained: usize,
    /// In which term a channel's consumers finished a message.
    pub(crate) finished: BTreeMap<(ChannelIncarnation, Seq), Term>,

    pub(crate) journal: Journal,
    /// Empty unless it was made [`with_steps`](Self::with_steps).
    pub(crate) steps: Vec<Step>,
    outcomes: Option<Outcomes>,
}

/// The state after a batch, and the administrators' requests in that batch.
pub(crate) struct Step {
    pub(crate) index: LogIndex,
    pub(crate) state: TopicState,
    pub(crate) requests: Vec<u64>,
}

impl ReplicatedLog {
    pub(crate) fn new(group: GroupId, seq_base: Seq) -> Self {
        Self {
            group,
            entries: BTreeMap::new(),
            seq_base,
            state: TopicState::new(seq_base),
            followed: BTreeMap::new(),
            messages: BTreeMap::new(),
            retained: 0,
            finished: BTreeMap::new(),
            journal: Journal::default(),
            steps: Vec::new(),
            outcomes: None,
        }
    }

    /// A log whose beginning no replica has. `state` is the state before its first entry.
    pub(crate) fn after(group: GroupId, state: TopicState) -> Self {
        let empty = Self::new(group, state.seq_base());
        Self { state, ..empty }
    }

    /// Keeps every state.
    pub(crate) fn with_steps(mut self) -> Self {
        self.steps.push(Step {
            index: LogIndex::new(0),
            state: self.state.clone(),
            requests: Vec::new(),
        });
        self
    }

    /// Records what becomes of each message.
    pub(crate) fn with_outcomes(self) -> Self {
        Self {
            outcomes: Some(Outcomes::new(self.state.clone())),
            ..self
        }
    }

    /// Holds all histories against that record. Returns how many were complete.
    pub(crate) fn check_outcomes(&self, dice: &Dice) -> usize {
        let Some(outcomes) = &self.outcomes else { return 0 };
        outcomes
            .check(&self.state, &self.entries, dice)
            .unwrap_or_else(|error| {
                trace::fail(format_args!("group {}: {error}", self.group));
                0
            })
    }

    pub(crate) const fn group(&self) -> GroupId {
        self.group
    }

    pub(crate) const fn state(&self) -> &TopicState {
        &self.state
    }

    /// A node begins anew, maybe with less: it is compared from the beginning.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.followed.remove(&node);
    }

    /// The beginning of this log that a store has, or has purged. `None` if it has no log of the group.
    pub(crate) fn kept_by(&self, node: NodeId, store: &MemoryStore) -> Option<Self> {
        store.groups().ok()?.contains(&self.group).then_some(())?;
        let log = store.open_group(self.group).ok()?;
        let (purged, last) = (
            log.state().last_purged.map(|purged| purged.index),
            log.state().last?.index,
        );
        let is_kept = |(index, entry): &(&LogIndex, &Entry)| {
            Some(**index) <= purged
                || log
                    .read(**index, index.next(), usize::MAX)
                    .is_ok_and(|read| read[0].log_id() == entry.log_id())
        };
        let mut kept = Self::new(self.group, self.seq_base);
        for (_, entry) in self.entries.range(..=last).take_while(is_kept) {
            kept.compare(node, entry.clone());
        }
        Some(kept)
    }

    /// Whether the replica has all that is known to be committed.
    pub(crate) fn is_complete_at(&self, node: NodeId) -> bool {
        let last = self.entries.last_key_value().map(|(index, _)| *index);
        self.followed.get(&node).map(|log_id| log_id.index) >= last
    }

    /// Compares what a replica has committed since the last time, and applies what is new.
    pub(crate) fn follow(&mut self, node: NodeId, store: &MemoryStore) {
        // Opening a log that is not there would make one.
        if !store.groups().is_ok_and(|groups| groups.contains(&self.group)) {
            return self.forget(node);
        }
        let Ok(log) = store.open_group(self.group) else { return };
        // A snapshot brings more than the replica itself has seen committed.
        let Some(committed) = log.committed().max(log.state().last_purged) else {
            return;
        };
        let followed = self.followed.get(&node).copied();
        if Some(committed) <= followed {
            // A copy that is under way has no commit yet, and may be ahead of this record.
            if let Some(purged) = log.state().last_purged
                && log.committed() >= Some(purged)
            {
                self.check_purge(node, purged.index);
            }
            return;
        }
        let purged = log
            .state()
            .last_purged
            .map_or(LogIndex::new(0), |purged| purged.index.next());
        let from = followed
            .map_or(LogIndex::new(0), |followed| followed.index.next())
            .max(purged);
        // A damaged one may be replaced.
        let Ok(entries) = log.read(from, committed.index.next(), usize::MAX) else {
            return;
        };
        for entry in entries {
            self.compare(node, entry);
        }
        self.followed.insert(node, committed);
    }

    fn check_purge(&self, node: NodeId, purged: LogIndex) {
        if let Some(needed) = self.state.unreadable_after_purge(purged).first() {
            let group = self.group;
            trace::fail(format_args!(
                "group {group}: node {node} has purged {needed:?}, up to entry {purged}"
            ));
        }
    }

    fn compare(&mut self, node: NodeId, entry: Entry) {
        let index = entry.header().index;
        if let Some(known) = self.entries.get(&index) {
            if known.bytes() != entry.bytes() {
                let (group, known, found) = (self.group, known.header(), entry.header());
                trace::fail(format_args!(
                    "group {group}: node {node} has {found:?}, others have {known:?}"
                ));
            }
            return;
        }
        let expected = self.state.applied().map_or(LogIndex::new(0), |(last, _)| last.next());
        if index != expected {
            trace::fail(format_args!(
                "nobody has entry {expected} of group {}; node {node} has {index}",
                self.group
            ));
        }
        if let Err(error) = self.apply(&entry) {
            trace::fail(format_args!("entry {index} of group {}: {error}", self.group));
        }
        self.entries.insert(index, entry);
    }

    fn apply(&mut self, entry: &Entry) -> anyhow::Result<()> {
        let header = entry.header();
        let at = EntryPosition {
            index: header.index,
            term: header.term,
            encoded_bytes: u32::try_from(entry.encoded_len())?,
        };
        match header.kind {
            EntryKind::LeaderStart => self
                .state
                .apply_leader_start(at, &LeaderStart::decode(&entry.payload())?)?,
            EntryKind::TopicBatch => {
                let batch = BatchView::parse(entry.payload())?;
                let before = self.state.time();
                if let Applied::Accepted(accepted) = self.state.apply_batch(at, &batch)? {
                    anyhow::ensure!(accepted.contradictions == 0, "contradicts the topic's state");
                    let messages = batch.messages().map(|message| (message.seq, message.body));
                    self.messages.extend(messages);
                    for message in batch.retained() {
                        self.retained += 1;
                        if let Some(stored) = self.journal.stored.get(&message.seq) {
                            anyhow::ensure!(stored.headers == message.keys.headers, "changes a message's headers");
                        }
                    }
                    // The journal needs a log from its beginning, which a restored topic lacks.
                    match &mut self.outcomes {
                        Some(outcomes) => outcomes.note(&batch)?,
                        None => self.journal.note(at, before, &batch, &accepted),
                    }
                    if !self.steps.is_empty() {
                        let id_of = |event| match event {
                            Event::Request(mark) => Some(mark.id),
                            _ => None,
                        };
                        self.steps.push(Step {
                            index: at.index,
                            state: self.state.clone(),
                            requests: batch.events().filter_map(id_of).collect(),
                        });
                    }
                    self.finish(header.term, accepted.effects);
                }
            }
            _ => self.state.apply_other(at)?,
        }
        Ok(())
    }

    fn finish(&mut self, term: Term, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Finished { channel, ranges, .. } = effect {
                for seq in ranges.into_iter().flat_map(numbers) {
                    self.finished.entry((channel, seq)).or_insert(term);
                }
            }
        }
    }
}

fn numbers(range: SeqRange) -> impl Iterator<Item = Seq> {
    (range.first().get()..=range.last().get()).map(Seq::new)
}
