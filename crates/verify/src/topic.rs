//! Replaying a topic's log, and checking the bodies of its messages.

use bytes::Bytes;
use nsquorum_consensus::{Impossible, Machine};
use nsquorum_ids::LogIndex;
use nsquorum_storage::inspect::{GroupFindings, StoredGroup};
use nsquorum_storage::{Entry, EntryKind};
use nsquorum_topic::{BatchView, Digest, MessageView, Seq, TopicState};

use crate::key_sums::KeySums;
use crate::reading::{BatchLine, Reading};
use crate::replay::Replay;
use crate::report::{ChannelReport, Deferred, MessageLine, Requeued, TopicReport, Unreleased};

/// A topic's state under replay, and a reader beside it.
#[derive(Debug)]
pub(crate) struct TopicReplay {
    state: TopicState,
    reading: Reading,
    accepted: u64,
    void: u64,
    /// The entry with the last messages that were accepted.
    last_published: Option<LogIndex>,
    pub(crate) key_sums: Option<KeySums>,
}

impl TopicReplay {
    pub(crate) fn new(seq_base: Seq, stored: &StoredGroup, with_messages: bool) -> Self {
        Self {
            state: TopicState::new(seq_base),
            reading: Reading::new(stored, with_messages),
            accepted: 0,
            void: 0,
            last_published: None,
            key_sums: None,
        }
    }

    pub(crate) const fn has_kept_log(&self) -> bool {
        self.state.queue.kept().is_some()
    }

    /// The report on the state after the last entry; checks index points and the readers' way on the way.
    /// `purged` is the last purged entry.
    pub(crate) fn into_report(
        self,
        purged: Option<LogIndex>,
        committed_digest: Option<Digest>,
        findings: &mut GroupFindings,
    ) -> TopicReport {
        let missing_count = purged.and_then(|purged| self.count_missing(purged));
        if let Some(count) = missing_count {
            findings.purged_entries(format!(
                "the topic still needs entries that are purged, so {count} unfinished messages cannot be read; this is \
                 normal only while a replica is being copied"
            ));
        }
        let state = &self.state;
        self.reading.check(state, purged, findings);
        let deferrals = &state.queue.deferrals;
        TopicReport {
            next_seq: state.next_seq(),
            written_at: state.clock().median_at(state.time()),
            message_count: state.message_count(),
            void_batches: state.void_batches(),
            replayed_accepted: self.accepted,
            replayed_void: self.void,
            is_deleted: state.is_deleted(),
            digest: state.digest(),
            committed_digest,
            purge_floor: state.queue.purge_floor(),
            index_points: state.points.iter().len() as u64,
            missing_count,
            unclaimed: state.queue.unclaimed.numbers().len(),
            paused_at: state.queue.paused_at(),
            deferred: deferrals.due().map(|(due, seq)| Deferred { seq, due }).collect(),
            unreleased: deferrals
                .unreleased()
                .map(|(seq, delay_ms)| Unreleased { seq, delay_ms })
                .collect(),
            channels: state
                .channels()
                .filter(|channel| channel.as_view().is_none())
                .map(|channel| ChannelReport {
                    incarnation: channel.incarnation(),
                    name: channel.name().as_str().to_owned(),
                    is_paused: channel.is_paused(),
                    unfinished: channel.unfinished_below(state.readable_end()),
                    floor: channel.floor(),
                    finished: ranges(channel.finished_above_floor()),
                    exceptions: channel
                        .exceptions()
                        .map(|(seq, exception)| Requeued {
                            seq,
                            attempts: exception.attempts,
                            not_before: exception.not_before,
                        })
                        .collect(),
                })
                .collect(),
            messages: self.reading.into_messages(state, purged),
        }
    }

    fn count_missing(&self, purged: LogIndex) -> Option<u64> {
        let ranges = self.state.unreadable_after_purge(purged).into_iter();
        let counts = ranges.map(|range| self.state.needed_within(range).len());
        counts.reduce(u64::saturating_add)
    }
}

impl Machine for TopicReplay {
    fn apply(&mut self, entry: &Entry) -> Result<(), Impossible> {
        let void_before = self.state.void_batches();
        let next_before = self.state.next_seq();
        self.state.apply(entry)?;
        if self.state.next_seq() > next_before {
            self.last_published = Some(entry.header().index);
        }
        if entry.header().kind == EntryKind::TopicBatch {
            if self.state.void_batches() == void_before {
                self.accepted += 1;
            } else {
                self.void += 1;
            }
        }
        Ok(())
    }

    fn encode(&self) -> Bytes {
        Machine::encode(&self.state)
    }

    fn restore(&mut self, state: &[u8], at: Option<LogIndex>) -> Result<(), Impossible> {
        self.state.restore(state, at)
    }

    fn needed_from(&self) -> LogIndex {
        self.state.needed_from()
    }
}

impl Replay for TopicReplay {
    fn see(&mut self, entry: &Entry, findings: &mut GroupFindings) {
        let header = entry.header();
        if header.kind != EntryKind::TopicBatch {
            return;
        }
        let batch = match BatchView::parse(entry.payload()) {
            Ok(batch) => batch,
            Err(error) => return findings.entry(header.index, format!("batch: {error}")),
        };
        if let Some(sums) = &mut self.key_sums
            && self.last_published == Some(header.index)
        {
            sums.add(&self.state, header.index, &batch);
        }
        let mut check = |message: MessageView| {
            if !message.is_intact() {
                let what = format!(
                    "body of message {} does not have the checksum it was published with",
                    message.seq
                );
                findings.entry(header.index, what);
            }
            MessageLine {
                seq: message.seq,
                length: u32::try_from(message.body.len()).expect("a body is part of an entry, whose length is a u32"),
                crc32c: message.crc32c,
                defer_ms: message.defer_ms,
            }
        };
        let retained = batch.retained().map(|message| check(message.into())).collect();
        let checked = batch.messages().map(check);
        let messages = if self.reading.lists_messages() {
            checked.collect()
        } else {
            checked.for_each(drop);
            Vec::new()
        };
        let line = BatchLine {
            index: header.index,
            term: header.term,
            header: batch.header(),
            messages,
            retained,
        };
        self.reading.read(line, &self.state);
    }

    fn digest(&self) -> Option<Digest> {
        Some(self.state.digest())
    }
}

fn ranges(numbers: impl Iterator<Item = Seq>) -> Vec<(Seq, Seq)> {
    let mut ranges: Vec<(Seq, Seq)> = Vec::new();
    for seq in numbers {
        match ranges.last_mut() {
            Some((_, last)) if last.next() == seq => *last = seq,
            _ => ranges.push((seq, seq)),
        }
    }
    ranges
}
