//! Messages that have reached ephemeral channels alone. They wait for the topic's first lasting channel, so a look at a
//! topic takes nothing away.

use bytes::BufMut;

use crate::format::{FormatError, Reader};
use crate::{LogTime, Seq, SeqRange, SeqSet};

/// What the next lasting channel gets from before its creation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unclaimed {
    backlog: SeqSet,
    watched: SeqSet,
    watched_since: LogTime,
    /// The topic has lasting channels, and none of them has finished a message. So a new one gets their messages too.
    pub(super) is_shared: bool,
}

impl Unclaimed {
    /// Messages that had waited in the topic before an ephemeral channel got them. They stay whatever their size.
    pub const fn backlog(&self) -> &SeqSet {
        &self.backlog
    }

    /// Messages that were published straight to ephemeral channels. The leader drops the oldest beyond a bound.
    pub const fn watched(&self) -> &SeqSet {
        &self.watched
    }

    /// No watched message was stored before this time of the log clock.
    pub const fn watched_since(&self) -> LogTime {
        self.watched_since
    }

    /// Whether a new lasting channel begins where the first one began.
    pub const fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// The backlog and the watched messages.
    pub fn numbers(&self) -> SeqSet {
        let mut numbers = self.backlog.clone();
        numbers.append(&self.watched);
        numbers
    }

    /// The lowest of them from `from` on.
    pub fn next(&self, from: Seq) -> Option<Seq> {
        let sets = [&self.backlog, &self.watched];
        sets.into_iter().filter_map(|set| set.iter_from(from).next()).min()
    }

    /// The lowest of them.
    pub fn first(&self) -> Option<Seq> {
        self.backlog.first().into_iter().chain(self.watched.first()).min()
    }

    pub(super) fn add_backlog(&mut self, range: SeqRange) {
        self.backlog.insert(range);
    }

    pub(super) fn add_watched(&mut self, range: SeqRange, now: LogTime) {
        if self.watched.is_empty() {
            self.watched_since = now;
        }
        self.watched.insert(range);
    }

    pub(crate) fn remove(&mut self, ranges: &[SeqRange]) {
        for range in ranges {
            self.backlog.remove_range(*range);
            self.watched.remove_range(*range);
        }
    }

    pub(super) fn clear(&mut self) {
        self.backlog = SeqSet::default();
        self.watched = SeqSet::default();
    }

    pub(super) fn is_consistent(&self, readable_end: Seq) -> bool {
        self.backlog.last().max(self.watched.last()) < Some(readable_end)
    }

    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        17 + self.backlog.encoded_bytes_max() + self.watched.encoded_bytes_max()
    }

    /// `number set of the backlog, number set of the watched messages, u64 log time, u8 1 if it is shared`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.backlog.encode(out);
        self.watched.encode(out);
        out.put_u64_le(self.watched_since.get());
        out.put_u8(u8::from(self.is_shared));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "unclaimed messages";
        Ok(Self {
            backlog: SeqSet::decode(reader)?,
            watched: SeqSet::decode(reader)?,
            watched_since: LogTime::new(reader.u64(what)?),
            is_shared: reader.flag(what)?,
        })
    }
}
