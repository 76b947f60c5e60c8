//! Changing a topic and its channels in one step. Only the final settings are checked.

use std::collections::BTreeMap;

use nsquorum_protocol::ChannelName;

use super::Config;
use crate::state::channels::{VIEW_SUFFIX, view_name};
use crate::state::queue::Queue;
use crate::state::step::Step;
use crate::{Channel, ChannelSettings, Decision, Refusal, SetUp, Settings};

/// Why a set-up is refused, and for which of its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPart {
    /// `None` for the topic's own settings.
    pub channel: Option<ChannelName>,
    /// Why.
    pub why: Refusal,
}

/// What holds after a set-up.
pub(crate) struct Outcome {
    pub(crate) settings: Settings,
    /// Of the channels that the set-up names.
    channels: BTreeMap<ChannelName, ChannelSettings>,
}

impl Config {
    /// Whether the topic's log has had a set-up, also a refused one.
    pub const fn is_set_up(&self) -> bool {
        self.is_set_up
    }

    /// The outcome of a set-up, or the first reason against it.
    pub(crate) fn check_set_up(&self, queue: &Queue, set_up: &SetUp) -> Result<Outcome, Refusal> {
        self.outcome_of(queue, set_up)
            .map_err(|mut refused| refused.remove(0).why)
    }

    /// An error is never empty.
    pub(crate) fn outcome_of(&self, queue: &Queue, set_up: &SetUp) -> Result<Outcome, Vec<RefusedPart>> {
        let settings = self.settings_with(&set_up.changes);
        let is_order_given = settings.order_key().is_some_and(|rule| rule.is_given());
        // Every other order rule can be applied to the bodies of stored messages.
        let unkeyable_from = if is_order_given {
            queue.needed_floor()
        } else {
            queue.next_seq()
        };
        let checked = self.check_topic_settings(queue, &settings, set_up.force, unkeyable_from);
        if let Err(why) = checked.and_then(|()| self.check_protecting(queue, set_up)) {
            return Err(vec![RefusedPart { channel: None, why }]);
        }
        let mut channels = BTreeMap::new();
        for wanted in &set_up.channels {
            let present = queue.channels.named(&wanted.name).map(|found| found.settings);
            let own: &mut ChannelSettings = channels
                .entry(wanted.name.clone())
                .or_insert(present.unwrap_or_default());
            for change in &wanted.changes {
                own.set(change);
            }
        }
        let outcome = Outcome { settings, channels };
        let named = outcome.channels.iter().map(|(name, own)| (name, *own));
        let others = queue
            .channels
            .iter()
            .filter(|channel| channel.takes_settings() && !outcome.channels.contains_key(channel.name()))
            .map(|channel| (channel.name(), channel.settings));
        let mut refused = Vec::new();
        for (name, own) in named.chain(others) {
            if let Err(why) = outcome.check_channel(queue, name, own) {
                let channel = Some(name.clone());
                refused.push(RefusedPart { channel, why });
            }
        }
        if refused.is_empty() { Ok(outcome) } else { Err(refused) }
    }

    pub(crate) fn set_up(
        &mut self,
        queue: &mut Queue,
        set_up: &SetUp,
        step: &mut Step<'_>,
    ) -> Result<Decision, Refusal> {
        self.is_set_up = true;
        if !step.has_level_18() {
            self.check_window(&set_up.changes)?;
        }
        let outcome = self.check_set_up(queue, set_up)?;
        self.adopt(queue, outcome, step);
        Ok(Decision::Configured)
    }

    pub(crate) fn adopt(&mut self, queue: &mut Queue, outcome: Outcome, step: &mut Step<'_>) {
        let mut new = Vec::new();
        for (name, own) in outcome.channels {
            match queue.channels.named(&name).map(Channel::incarnation) {
                Some(id) => _ = queue.channels.change(id, |channel| channel.settings = own),
                None => new.push((name, own)),
            }
        }
        self.adopt_settings(queue, outcome.settings, step);
        // Read once: the first channel moves the readable end behind the messages that were held back.
        let begin = queue.readable_end();
        for (name, own) in new {
            queue.add_channel_at(begin, name, own, step);
        }
    }
}

impl Outcome {
    fn check_channel(&self, queue: &Queue, name: &ChannelName, own: ChannelSettings) -> Result<(), Refusal> {
        if name.is_ephemeral() {
            return Err(Refusal::Ephemeral);
        }
        let defaults = self.settings.of_channels;
        let is_view = match queue.channels.named(name) {
            Some(found) => found.as_view().is_some(),
            None => {
                let all_have_views = ChannelSettings::default().over(defaults).max_attempts.is_some();
                all_have_views && name.as_str().ends_with(VIEW_SUFFIX)
            }
        };
        if is_view {
            return Err(Refusal::DeadLetterChannel(name.clone()));
        }
        let rules = own.over(defaults);
        let is_view_name_wanted = view_name(name).is_some_and(|view| self.channels.contains_key(&view));
        if rules.max_attempts.is_some() && is_view_name_wanted {
            return Err(Refusal::ViewNameUnusable(name.clone()));
        }
        queue.channels.check_rules(name, rules)
    }
}
