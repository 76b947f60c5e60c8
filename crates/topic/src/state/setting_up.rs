//! Changing a topic and its channels in one step. Only the final settings are checked.

use std::collections::BTreeMap;

use nsquorum_protocol::ChannelName;

use super::configuring::{VIEW_SUFFIX, view_name};
use super::{Decision, Effect, Refusal, TopicState};
use crate::channel::Channel;
use crate::requests::Impact;
use crate::set_up::SetUp;
use crate::settings::{ChannelSettings, Settings};

/// Why a set-up is refused, and for which of its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPart {
    /// `None` for the topic's own settings.
    pub channel: Option<ChannelName>,
    /// Why.
    pub why: Refusal,
}

/// What holds after a set-up.
pub(super) struct Outcome {
    pub(super) settings: Settings,
    /// Of the channels that the set-up names.
    channels: BTreeMap<ChannelName, ChannelSettings>,
}

impl TopicState {
    /// Whether its log has had a set-up, also a refused one.
    pub const fn is_set_up(&self) -> bool {
        self.is_set_up
    }

    /// Applies a set-up without an entry, so only for previews on a copy of the state.
    ///
    /// # Errors
    /// Every part that is refused. Nothing has changed then.
    pub fn rehearse(&mut self, set_up: &SetUp) -> Result<(), Vec<RefusedPart>> {
        let outcome = self.outcome_of(set_up)?;
        self.adopt(outcome, &mut Vec::new());
        Ok(())
    }

    /// The outcome of a set-up, or the first reason against it.
    pub(super) fn check_set_up(&self, set_up: &SetUp) -> Result<Outcome, Refusal> {
        self.outcome_of(set_up).map_err(|mut refused| refused.remove(0).why)
    }

    /// An error is never empty.
    fn outcome_of(&self, set_up: &SetUp) -> Result<Outcome, Vec<RefusedPart>> {
        let settings = self.settings_with(&set_up.changes);
        let is_order_given = settings.order_key().is_some_and(|rule| rule.is_given());
        // Every other order rule can be applied to the bodies of stored messages.
        let unkeyable_from = if is_order_given {
            self.needed_floor()
        } else {
            self.next_seq()
        };
        let checked = self.check_topic_settings(&settings, set_up.force, unkeyable_from);
        if let Err(why) = checked.and_then(|()| self.check_protecting(set_up)) {
            return Err(vec![RefusedPart { channel: None, why }]);
        }
        let mut channels = BTreeMap::new();
        for wanted in &set_up.channels {
            let present = self.channel_by_name(&wanted.name).map(|found| found.settings);
            let own: &mut ChannelSettings = channels
                .entry(wanted.name.clone())
                .or_insert(present.unwrap_or_default());
            for change in &wanted.changes {
                own.set(change);
            }
        }
        let outcome = Outcome { settings, channels };
        let named = outcome.channels.iter().map(|(name, own)| (name, *own));
        let others = self
            .channels()
            .filter(|channel| channel.takes_settings() && !outcome.channels.contains_key(channel.name()))
            .map(|channel| (channel.name(), channel.settings));
        let mut refused = Vec::new();
        for (name, own) in named.chain(others) {
            if let Err(why) = self.check_channel(name, own, &outcome) {
                let channel = Some(name.clone());
                refused.push(RefusedPart { channel, why });
            }
        }
        if refused.is_empty() { Ok(outcome) } else { Err(refused) }
    }

    fn check_channel(&self, name: &ChannelName, own: ChannelSettings, outcome: &Outcome) -> Result<(), Refusal> {
        if name.is_ephemeral() {
            return Err(Refusal::Ephemeral);
        }
        let defaults = outcome.settings.of_channels;
        let is_view = match self.channel_by_name(name) {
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
        let is_view_name_wanted = view_name(name).is_some_and(|view| outcome.channels.contains_key(&view));
        if rules.max_attempts.is_some() && is_view_name_wanted {
            return Err(Refusal::ViewNameUnusable(name.clone()));
        }
        self.check_rules(name, rules)
    }

    /// If it creates channels: the messages that these get, and where they begin.
    pub(super) fn impact_on_new_channels(&self, set_up: &SetUp) -> Impact {
        let mut names = set_up.channels.iter().map(|channel| &channel.name);
        if names.any(|name| self.channel_by_name(name).is_none()) {
            self.held()
        } else {
            Impact::default()
        }
    }

    pub(super) fn set_up(&mut self, set_up: &SetUp, effects: &mut Vec<Effect>) -> Result<Decision, Refusal> {
        self.is_set_up = true;
        let outcome = self.check_set_up(set_up)?;
        self.adopt(outcome, effects);
        Ok(Decision::Configured)
    }

    fn adopt(&mut self, outcome: Outcome, effects: &mut Vec<Effect>) {
        let mut new = Vec::new();
        for (name, own) in outcome.channels {
            match self.channel_by_name(&name).map(Channel::incarnation) {
                Some(id) => _ = self.channels.change(id, |channel| channel.settings = own),
                None => new.push((name, own)),
            }
        }
        self.adopt_settings(outcome.settings, effects);
        // Read once: the first channel moves the readable end behind the messages that were held back.
        let begin = self.readable_end();
        for (name, own) in new {
            self.add_channel_at(begin, name, own, effects);
        }
    }
}
