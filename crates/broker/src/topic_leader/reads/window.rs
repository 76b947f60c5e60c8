//! The newest accepted entries of a topic, in memory.
//!
//! Consumers that keep up are served from here: the very bytes that were written, shared. It holds nothing that every
//! channel has read, and at most a bound of bytes for channels that lag; beyond it they read the log.

use std::collections::VecDeque;

use nsquorum_topic::{BatchView, MessageView, Seq};

#[derive(Debug)]
struct WindowEntry {
    first: Seq,
    end: Seq,
    bytes: usize,
    batch: BatchView,
}

/// Accepted entries with messages, without gaps.
#[derive(Debug, Default)]
pub(in crate::topic_leader) struct Window {
    entries: VecDeque<WindowEntry>,
    bytes: usize,
}

impl Window {
    /// Adds the next entry. If there is a gap, drops what is older.
    pub(in crate::topic_leader) fn push(&mut self, batch: BatchView, bytes: usize) {
        let header = batch.header();
        if header.count == 0 {
            return;
        }
        let (first, end) = (header.first_seq, header.end_seq());
        if self.end().is_some_and(|window_end| window_end != first) {
            self.clear();
        }
        self.bytes += bytes;
        self.entries.push_back(WindowEntry {
            first,
            end,
            bytes,
            batch,
        });
    }

    /// The first number held.
    pub(in crate::topic_leader) fn first(&self) -> Option<Seq> {
        self.entries.front().map(|entry| entry.first)
    }

    fn end(&self) -> Option<Seq> {
        self.entries.back().map(|entry| entry.end)
    }

    /// A message, if it is held.
    pub(in crate::topic_leader) fn message(&self, seq: Seq) -> Option<MessageView> {
        let place = self.entries.partition_point(|entry| entry.end <= seq);
        let entry = self.entries.get(place).filter(|entry| entry.first <= seq)?;
        let offset = u32::try_from(seq.get() - entry.first.get()).expect("a batch counts its messages in a u32");
        entry.batch.message(offset)
    }

    /// Drops the oldest entries until at most `bytes_max` are held, and some channel needs what lies below the end of
    /// the first one.
    pub(in crate::topic_leader) fn trim(&mut self, bytes_max: usize, mut is_needed: impl FnMut(Seq) -> bool) {
        while let Some(front) = self.entries.front() {
            if self.bytes <= bytes_max && is_needed(front.end) {
                break;
            }
            self.bytes -= front.bytes;
            self.entries.pop_front();
        }
    }

    /// Bytes held.
    pub(in crate::topic_leader) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::topic_leader) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }
}
