//! What the state knows of the keys of stored messages, beside the keys in the log.

use nsquorum_keys::Key;

use super::TopicState;
use crate::{DedupConflict, KeyFaults, MessageView, Seq};

impl TopicState {
    /// The messages that were stored only because `dedup_conflict` or `missing_key` is `store`.
    pub const fn key_faults(&self) -> &KeyFaults {
        &self.key_faults
    }

    /// Whether a message may be known by its [second key](Key::second). Second keys outlast `dedup_conflict=store`.
    pub fn may_have_second_keys(&self) -> bool {
        self.settings.dedup_conflict() == DedupConflict::Store || self.key_faults.last_reused() >= self.kept_from()
    }

    /// Whether a message was stored before the present order rule, so that its order key has to be found in its body.
    pub fn predates_order_rule(&self, seq: Seq) -> bool {
        seq < self.order_rule_from
    }

    /// The key by which channels order a message now.
    pub fn order_key_of(&self, message: &MessageView) -> Option<Key> {
        if self.predates_order_rule(message.seq) {
            self.settings.order_key()?.key_of(&message.body).ok()
        } else {
            message.keys.order.clone()
        }
    }
}
