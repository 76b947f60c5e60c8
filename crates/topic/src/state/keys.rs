//! What the state knows of the keys of stored messages, beside the keys in the log.

use nsquorum_keys::Key;

use super::encoding::VERSION_STORED_ORDER_KEYS;
use super::{Effect, TopicState};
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

    /// The key by which channels order a message now. A message from before the present rule keeps its stored key if
    /// that rule finds none.
    pub fn order_key_of(&self, message: &MessageView) -> Option<Key> {
        if !self.predates_order_rule(message.seq) {
            return message.keys.order.clone();
        }
        match self.settings.order_key()?.key_of(&message.body) {
            Ok(key) => Some(key),
            Err(_) if self.version >= VERSION_STORED_ORDER_KEYS => message.keys.order.clone(),
            Err(_) => None,
        }
    }

    /// Stored keys count again from this version on, so a running leader must queue the messages as a new one would.
    pub(super) fn move_to_stored_order_keys(&mut self, effects: &mut Vec<Effect>) {
        if self.version >= VERSION_STORED_ORDER_KEYS {
            return;
        }
        self.version = VERSION_STORED_ORDER_KEYS;
        if self.order_rule_from > Seq::default() {
            self.report_order_switch(effects);
        }
    }

    /// Tells the leader that the messages of all ordered channels may have other keys.
    pub(super) fn report_order_switch(&self, effects: &mut Vec<Effect>) {
        let ordered = self.channels.iter().filter(|channel| channel.rules().is_ordered);
        effects.extend(ordered.map(|channel| Effect::OrderSwitched(channel.incarnation())));
    }
}
