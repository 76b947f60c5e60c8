//! The dedup keys of messages that are in the pipeline, and that the index may not show yet.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use nsquorum_topic::{Key, Keys, LogTime, Seq};

/// An admitted message that has a dedup key. The pipeline holds its body anyway.
#[derive(Debug)]
pub(super) struct Holder {
    pub(super) seq: Seq,
    pub(super) body: Bytes,
    pub(super) keys: Keys,
    pub(super) published_at: LogTime,
    pub(super) is_resent: bool,
}

#[derive(Debug, Default)]
pub(super) struct AdmittedKeys {
    /// A resend can bring several uses of one key, and the last one holds it.
    holders: BTreeMap<(Key, Seq), Holder>,
    /// Ascending by number.
    in_order: VecDeque<(Key, Seq)>,
}

impl AdmittedKeys {
    pub(super) fn holder_of(&self, key: &Key) -> Option<&Holder> {
        let ((found, _), holder) = self.holders.range(..=(key.clone(), Seq::new(u64::MAX))).next_back()?;
        (found == key).then_some(holder)
    }

    /// Their numbers are above all earlier ones.
    pub(super) fn add(&mut self, new: BTreeMap<Key, Holder>) {
        let mut new = Vec::from_iter(new);
        new.sort_unstable_by_key(|(_, holder)| holder.seq);
        for (key, holder) in new {
            self.in_order.push_back((key.clone(), holder.seq));
            self.holders.insert((key, holder.seq), holder);
        }
    }

    pub(super) fn forget_below(&mut self, end: Seq) {
        while let Some(oldest) = self.in_order.pop_front_if(|(_, seq)| *seq < end) {
            self.holders.remove(&oldest);
        }
    }

    pub(super) fn forget_from(&mut self, first: Seq) {
        while let Some(newest) = self.in_order.pop_back_if(|(_, seq)| *seq >= first) {
            self.holders.remove(&newest);
        }
    }
}
