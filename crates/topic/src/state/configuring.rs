//! Changing settings, and creating channels under them.

use nsquorum_protocol::ChannelName;

use super::encoding::{VERSION_MOVING_IN, VERSION_REQUESTS, VERSION_SETTINGS};
use super::{Decision, Effect, Refusal, TopicState};
use crate::channel::Channel;
use crate::kept::Kept;
use crate::milestones::Happening;
use crate::settings::{ChannelRules, ChannelSettings, Setting, Settings};
use crate::{ChannelIncarnation, Seq};

pub(super) const VIEW_SUFFIX: &str = ".dead";

/// `None` if it would be too long.
pub(super) fn view_name(source: &ChannelName) -> Option<ChannelName> {
    format!("{source}{VIEW_SUFFIX}").parse().ok()
}

impl TopicState {
    /// The topic's settings.
    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether its encoding has settings: from the first settings, remembered request or batch of level 10 on.
    pub const fn is_configured(&self) -> bool {
        self.version >= VERSION_SETTINGS
    }

    /// What holds for the channel of this name, or would if it were created now.
    pub fn rules_for(&self, name: &ChannelName) -> ChannelRules {
        match self.channel_by_name(name) {
            Some(channel) => channel.rules(),
            None if name.is_ephemeral() => ChannelRules::default(),
            None => ChannelSettings::default().over(self.settings.of_channels),
        }
    }

    /// The channel that has to be created so that there is one of this name, which is missing. Where all channels have
    /// dead letters, `x.dead` comes with `x`: as an ordinary channel it would get every message.
    pub fn channel_to_create(&self, name: &ChannelName) -> Result<ChannelName, Refusal> {
        let rules = self.rules_for(name);
        let stem = name
            .as_str()
            .strip_suffix(VIEW_SUFFIX)
            .filter(|_| rules.max_attempts.is_some());
        let source = match stem.map(str::parse::<ChannelName>) {
            None => name.clone(),
            Some(Ok(source)) if self.channel_by_name(&source).is_none() && !source.as_str().ends_with(VIEW_SUFFIX) => {
                source
            }
            Some(_) => return Err(Refusal::DeadLetterChannel(name.clone())),
        };
        self.check_rules(&source, rules)?;
        Ok(source)
    }

    /// Whether a view of dead letters had this name, and a new channel of the name would get all messages.
    pub fn is_ended_view(&self, name: &ChannelName) -> bool {
        self.ended_views.contains(name) && self.rules_for(name).max_attempts.is_none()
    }

    pub(super) fn create_channel(&mut self, name: ChannelName, effects: &mut Vec<Effect>) {
        if let Some(found) = self.channel_by_name(&name) {
            let (channel, begin) = (found.incarnation(), found.begin());
            return effects.push(Effect::ChannelCreated {
                name,
                channel,
                begin,
                existed: true,
            });
        }
        match self.channel_to_create(&name) {
            Ok(source) => self.add_channel(source, ChannelSettings::default(), effects),
            Err(why) => effects.push(Effect::ChannelRefused { name, why }),
        }
    }

    /// `None` only after a checkpoint that was made up: no topic has had so many channels.
    pub(super) fn mint_incarnation(&mut self) -> Option<ChannelIncarnation> {
        self.last_incarnation = ChannelIncarnation::new(self.last_incarnation.get().checked_add(1)?);
        Some(self.last_incarnation)
    }

    pub(super) fn insert_channel(&mut self, channel: Channel, effects: &mut Vec<Effect>) {
        effects.push(Effect::ChannelCreated {
            name: channel.name().clone(),
            channel: channel.incarnation(),
            begin: channel.begin(),
            existed: false,
        });
        self.ended_views.retain(|name| name != channel.name());
        self.channels.insert(channel);
    }

    pub(super) fn add_channel(&mut self, name: ChannelName, settings: ChannelSettings, effects: &mut Vec<Effect>) {
        // The first channel takes over where the topic accumulates from, which is its readable end; for later ones that
        // is the next number, or where the pause holds messages back.
        self.add_channel_at(self.readable_end(), name, settings, effects);
    }

    pub(super) fn add_channel_at(
        &mut self,
        begin: Seq,
        name: ChannelName,
        settings: ChannelSettings,
        effects: &mut Vec<Effect>,
    ) {
        let Some(id) = self.mint_incarnation() else { return };
        let is_first = self.channels.is_empty();
        let mut channel = Channel::new(name, id, begin);
        channel.settings = settings;
        self.insert_channel(channel, effects);
        self.note_milestone(id, Happening::Created { begin });
        if is_first {
            self.floor = Seq::default();
            if self.paused_at.is_none() {
                self.release(effects);
            }
        }
        self.follow_settings(id, effects);
    }

    /// The topic's settings with these changes, unless they are refused. Messages from `deliverable` on could meet
    /// those of a new order key.
    pub(super) fn settings_after(
        &self,
        changes: &[Setting],
        force: bool,
        deliverable: Seq,
    ) -> Result<Settings, Refusal> {
        let settings = self.settings_with(changes);
        self.check_topic_settings(&settings, force, deliverable)?;
        for channel in self.channels.iter().filter(|channel| channel.takes_settings()) {
            self.check_rules(channel.name(), channel.settings.over(settings.of_channels))?;
        }
        Ok(settings)
    }

    pub(super) fn settings_with(&self, changes: &[Setting]) -> Settings {
        let mut settings = self.settings.clone();
        changes.iter().for_each(|change| settings.set(change));
        settings.normalized()
    }

    /// Checks new settings of the topic, without its channels. Messages from `unkeyable_from` on cannot get the keys of
    /// a new order rule.
    pub(super) fn check_topic_settings(
        &self,
        settings: &Settings,
        force: bool,
        unkeyable_from: Seq,
    ) -> Result<(), Refusal> {
        if settings.dedup_key().is_some() && settings.max_defer() >= Some(settings.dedup_window()) {
            return Err(Refusal::WindowWithinDeferral);
        }
        let defaults = ChannelSettings::default().over(settings.of_channels);
        if defaults.retry.is_some() && defaults.max_attempts.is_none() {
            return Err(Refusal::RetryWithoutLimit("on the topic".to_owned()));
        }
        let old = &self.settings;
        let has_dedup_keys = old.dedup_key().is_some() && self.kept_from() < self.next_seq();
        let mixes_dedup_keys = has_dedup_keys && old.dedup_key() != settings.dedup_key();
        let mixes_order_keys = unkeyable_from < self.next_seq() && old.order_key() != settings.order_key();
        if (mixes_dedup_keys || mixes_order_keys) && !force {
            return Err(Refusal::KeysInUse);
        }
        if has_dedup_keys && settings.dedup_window() < old.dedup_window() && !force {
            return Err(Refusal::KeysForgotten);
        }
        Ok(())
    }

    pub(super) fn configure_topic(
        &mut self,
        changes: &[Setting],
        force: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<Decision, Refusal> {
        // Replicas of earlier releases do not consider that a seek delivers kept messages again.
        let deliverable = if self.version >= VERSION_REQUESTS {
            self.needed_floor()
        } else {
            self.purge_floor()
        };
        let settings = self.settings_after(changes, force, deliverable)?;
        self.adopt_settings(settings, effects);
        Ok(Decision::Configured)
    }

    /// Takes settings that are checked, and lets the channels follow them.
    pub(super) fn adopt_settings(&mut self, settings: Settings, effects: &mut Vec<Effect>) {
        let ids: Vec<_> = self.channels.iter().map(Channel::incarnation).collect();
        if self.version >= VERSION_MOVING_IN && settings.order_key() != self.settings.order_key() {
            self.switch_order_rule(&settings, effects);
        }
        if !settings.stores_key_faults() {
            self.key_faults.reset();
        }
        self.version = self.version.max(VERSION_SETTINGS);
        let kept = self.kept.take().unwrap_or(Kept::new(self.next_seq(), self.time()));
        self.kept = settings.span().map(|_| kept);
        self.settings = settings;
        self.trim_withdrawn();
        ids.into_iter().for_each(|id| self.follow_settings(id, effects));
    }

    /// A new order rule holds for stored messages too. Only given keys cannot be found afterwards.
    fn switch_order_rule(&mut self, settings: &Settings, effects: &mut Vec<Effect>) {
        self.order_rule_from = if settings.order_key().is_some_and(|rule| rule.is_given()) {
            Seq::default()
        } else {
            self.next_seq()
        };
        self.report_order_switch(effects);
    }

    /// The settings of a channel, which may be missing, with these changes, unless they are refused.
    pub(super) fn channel_settings_after(
        &self,
        name: &ChannelName,
        changes: &[Setting],
    ) -> Result<ChannelSettings, Refusal> {
        if name.is_ephemeral() {
            return Err(Refusal::Ephemeral);
        }
        let mut settings = self
            .ordinary_channel(name)?
            .map(|found| found.settings)
            .unwrap_or_default();
        changes.iter().for_each(|change| _ = settings.set(change));
        self.check_rules(name, settings.over(self.settings.of_channels))?;
        Ok(settings)
    }

    pub(super) fn configure_channel(
        &mut self,
        name: ChannelName,
        changes: &[Setting],
        effects: &mut Vec<Effect>,
    ) -> Result<Decision, Refusal> {
        let settings = self.channel_settings_after(&name, changes)?;
        self.version = self.version.max(VERSION_SETTINGS);
        match self.channel_by_name(&name).map(Channel::incarnation) {
            Some(id) => {
                self.channels.change(id, |channel| channel.settings = settings);
                self.follow_settings(id, effects);
            }
            None => self.add_channel(name, settings, effects),
        }
        Ok(Decision::Configured)
    }

    /// The channel of this name, or `None` if it is missing; unless the name is that of a view, or kept for one.
    pub(super) fn ordinary_channel(&self, name: &ChannelName) -> Result<Option<&Channel>, Refusal> {
        let found = self.channel_by_name(name);
        let is_view = match found {
            Some(found) => found.as_view().is_some(),
            None => name.as_str().ends_with(VIEW_SUFFIX) && self.rules_for(name).max_attempts.is_some(),
        };
        match is_view {
            true => Err(Refusal::DeadLetterChannel(name.clone())),
            false => Ok(found),
        }
    }

    /// Whether the channel of this name, which may be missing, can have these rules.
    pub(super) fn check_rules(&self, name: &ChannelName, rules: ChannelRules) -> Result<(), Refusal> {
        let dead = self
            .channel_by_name(name)
            .and_then(|channel| self.dead_letters(channel));
        let is_name_free = || view_name(name).is_some_and(|view| self.channel_by_name(&view).is_none());
        match (rules.max_attempts, dead) {
            (None, _) if rules.retry.is_some() => Err(Refusal::RetryWithoutLimit(format!("on {name}"))),
            (Some(_), None) if !is_name_free() => Err(Refusal::ViewNameUnusable(name.clone())),
            (None, Some(dead)) if !dead.numbers().is_empty() => Err(Refusal::HasDeadLetters(name.clone())),
            _ => Ok(()),
        }
    }

    /// Gives a channel the rules that follow from the settings, and a view exactly if it has a limit.
    fn follow_settings(&mut self, id: ChannelIncarnation, effects: &mut Vec<Effect>) {
        let Some(channel) = self.channel(id).filter(|channel| channel.takes_settings()) else {
            return;
        };
        let (rules, mut view) = (channel.settings.over(self.settings.of_channels), channel.view());
        let changes_limit = rules.max_attempts != channel.rules().max_attempts;
        if rules.is_ordered != channel.rules().is_ordered {
            effects.push(Effect::OrderSwitched(id));
        }
        if rules.max_attempts.is_none() {
            view.take()
                .into_iter()
                .for_each(|view| self.remove_channel(view, effects));
        } else if view.is_none()
            && let Some(name) = view_name(channel.name())
            && let Some(view_id) = self.mint_incarnation()
        {
            self.insert_channel(Channel::new_view(name, view_id, id), effects);
            view = Some(view_id);
            self.note_failed_before_limit(id);
        }
        self.channels
            .change(id, |channel| (channel.rules, channel.view) = (rules, view));
        if changes_limit {
            self.note_milestone(id, Happening::LimitChanged);
        }
    }
}
