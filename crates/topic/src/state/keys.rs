//! What the state knows of the keys of stored messages, beside the keys in the log.

use nsquorum_keys::Key;

use super::versions::VERSION_STORED_ORDER_KEYS;
use crate::{DedupConflict, MessageView, TopicState};

impl TopicState {
    /// Whether a message may be known by its [second key](Key::second). Second keys outlast `dedup_conflict=store`.
    pub fn may_have_second_keys(&self) -> bool {
        self.settings().dedup_conflict() == DedupConflict::Store
            || self.config.key_faults.last_reused() >= self.log_floor()
    }

    /// The key by which channels order a message now. A message from before the present rule keeps its stored key if
    /// that rule finds none.
    pub fn order_key_of(&self, message: &MessageView) -> Option<Key> {
        if !self.config.predates_order_rule(message.seq) {
            return message.keys.order.clone();
        }
        match self.settings().order_key()?.key_of(&message.body) {
            Ok(key) => Some(key),
            Err(_) if self.version >= VERSION_STORED_ORDER_KEYS => message.keys.order.clone(),
            Err(_) => None,
        }
    }
}
