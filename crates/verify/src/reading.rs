//! Reads a topic's log the way a reader does, and holds that against the state at the end.
//!
//! Apply decides which batches count while it folds them into the state. A reader decides it again, by the acceptance
//! rule from an index point on. Both ways must come to the same end; a difference would be a message delivered that
//! nobody was answered for, or one that was lost.
//!
//! Memory grows with the index points and the rewritten batches, and not with the entries.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::{LogIndex, Term};
use nsquorum_storage::inspect::{GroupFindings, StoredGroup};
use nsquorum_topic::{Acceptance, BatchHeader, BatchWalk, IndexPoint, Seq, SeqSet, TopicState};

use crate::report::MessageLine;

/// What a reader needs to know of one batch entry.
#[derive(Debug)]
pub(crate) struct BatchLine {
    pub(crate) index: LogIndex,
    pub(crate) term: Term,
    pub(crate) header: BatchHeader,
    /// Empty unless messages were asked for.
    pub(crate) messages: Vec<MessageLine>,
    /// Unfinished messages of earlier batches that this one has again.
    pub(crate) retained: Vec<MessageLine>,
}

/// The messages that a batch has again.
#[derive(Debug)]
struct Rewritten {
    numbers: SeqSet,
    /// Empty unless messages were asked for.
    messages: Vec<MessageLine>,
}

/// A reader from earlier in the log has reached an index point with another number than the point's.
#[derive(Clone, Copy, Debug)]
struct Mismatch {
    at: LogIndex,
    read_to: Seq,
}

#[derive(Debug)]
pub(crate) struct Reading {
    with_messages: bool,
    /// Where the checkpoints have index points. Behind damage the replayed state does not know of them.
    stored_points: BTreeSet<LogIndex>,
    /// The index points at which their batches were found.
    found_points: BTreeSet<IndexPoint>,
    rewritten: BTreeMap<LogIndex, Rewritten>,
    /// From the first index point on, and anew from each mismatch.
    walk: Option<BatchWalk>,
    last_mismatch: Option<Mismatch>,
    /// Of the accepted batches, if they were asked for.
    messages: Vec<MessageLine>,
}

impl Reading {
    pub(crate) fn new(stored: &StoredGroup, with_messages: bool) -> Self {
        let mut stored_points = BTreeSet::new();
        for (_, checkpoint) in &stored.checkpoints {
            if let Ok(state) = TopicState::decode(&checkpoint.state) {
                stored_points.extend(state.points.iter().map(|point| point.index));
            }
        }
        Self {
            with_messages,
            stored_points,
            found_points: BTreeSet::new(),
            rewritten: BTreeMap::new(),
            walk: None,
            last_mismatch: None,
            messages: Vec::new(),
        }
    }

    pub(crate) const fn lists_messages(&self) -> bool {
        self.with_messages
    }

    /// Takes the next batch. `state` has applied it, unless the state is not known.
    pub(crate) fn read(&mut self, line: BatchLine, state: &TopicState) {
        let is_new_point = state
            .points
            .iter()
            .next_back()
            .is_some_and(|last| last.index == line.index);
        let can_be_point = line.header.term == line.term && line.header.count > 0;
        if can_be_point && (is_new_point || self.stored_points.contains(&line.index)) {
            self.pass_point(IndexPoint {
                index: line.index,
                next_seq: line.header.first_seq,
                term: line.term,
            });
        }
        if let Some(walk) = &mut self.walk
            && walk.step(line.term, &line.header) == Acceptance::Accepted
        {
            self.messages.extend(line.messages);
        }
        if !line.retained.is_empty() {
            let mut numbers = SeqSet::default();
            for message in &line.retained {
                numbers.add(message.seq);
            }
            let messages = if self.with_messages { line.retained } else { Vec::new() };
            self.rewritten.insert(line.index, Rewritten { numbers, messages });
        }
    }

    fn pass_point(&mut self, point: IndexPoint) {
        self.found_points.insert(point);
        let from_here = BatchWalk::at_point(&point);
        if let Some(walk) = self.walk
            && walk != from_here
        {
            self.last_mismatch = Some(Mismatch {
                at: point.index,
                read_to: walk.next_seq(),
            });
        }
        self.walk = Some(from_here);
    }

    /// `state` is that after the last entry, and `purged` is the last purged entry.
    pub(crate) fn check(&self, state: &TopicState, purged: Option<LogIndex>, findings: &mut GroupFindings) {
        self.check_points(state, purged, findings);
        self.check_retained(state, purged, findings);
        let Some(point) = first_point(state, purged) else {
            return;
        };
        let read = match self.last_mismatch {
            Some(mismatch) if mismatch.at > point.index => mismatch.read_to,
            _ => self.walk.map_or(point.next_seq, |walk| walk.next_seq()),
        };
        let next = state.next_seq();
        if read != next {
            let from = point.next_seq;
            findings.group(format!(
                "reading on from message {from} comes to {read}, the state to {next}"
            ));
        }
    }

    fn check_points(&self, state: &TopicState, purged: Option<LogIndex>, findings: &mut GroupFindings) {
        let from = state.original_from();
        if from < state.next_seq() && state.points.at(from).is_none() {
            findings.group(format!(
                "no index point at or before message {from}, which is still needed"
            ));
        }
        for point in state.points.iter().filter(|point| Some(point.index) > purged) {
            if !self.found_points.contains(&point) {
                let what = format!("an index point says that message {} begins here", point.next_seq);
                findings.entry(point.index, format!("{what}; it does not"));
            }
        }
    }

    /// What was written into the log again must be where the state says.
    fn check_retained(&self, state: &TopicState, purged: Option<LogIndex>, findings: &mut GroupFindings) {
        for part in state.retained.iter().filter(|part| Some(part.index) > purged) {
            let found = self.rewritten.get(&part.index);
            for seq in state.needed_within(part.range).iter() {
                if !found.is_some_and(|found| found.numbers.contains(seq)) {
                    findings.entry(part.index, format!("message {seq}, which is still needed, is not here"));
                }
            }
        }
    }

    /// Those whose original batches are gone, and all from the first index point on. `None` unless they were asked for.
    pub(crate) fn into_messages(self, state: &TopicState, purged: Option<LogIndex>) -> Option<Vec<MessageLine>> {
        if !self.with_messages {
            return None;
        }
        let first = first_point(state, purged).map_or(state.next_seq(), |point| point.next_seq);
        let mut messages = Vec::new();
        for part in state.retained.iter() {
            if let Some(found) = self.rewritten.get(&part.index) {
                let is_here = |message: &&MessageLine| part.range.contains(message.seq) && message.seq < first;
                messages.extend(found.messages.iter().filter(is_here).copied());
            }
        }
        messages.extend(self.messages.into_iter().filter(|message| message.seq >= first));
        Some(messages)
    }
}

fn first_point(state: &TopicState, purged: Option<LogIndex>) -> Option<IndexPoint> {
    state.points.iter().find(|point| Some(point.index) > purged)
}
