//! Which rules a channel has under the settings, and which names are left for views of dead letters.

use nsquorum_protocol::ChannelName;

use super::Channels;
use crate::channel::milestones::Happening;
use crate::state::step::Step;
use crate::{Channel, ChannelIncarnation, ChannelRules, ChannelSettings, Effect, Refusal, Setting};

pub(crate) const VIEW_SUFFIX: &str = ".dead";

/// `None` if it would be too long.
pub(crate) fn view_name(source: &ChannelName) -> Option<ChannelName> {
    format!("{source}{VIEW_SUFFIX}").parse().ok()
}

impl Channels {
    /// What holds for the channel of this name, or would if it were created now.
    pub fn rules_for(&self, name: &ChannelName) -> ChannelRules {
        match self.named(name) {
            Some(channel) => channel.rules(),
            None if name.is_ephemeral() => ChannelRules::default(),
            None => ChannelSettings::default().over(self.defaults),
        }
    }

    /// The channel that has to be created so that there is one of this name, which is missing. Where all channels have
    /// dead letters, `x.dead` comes with `x`: as an ordinary channel it would get every message.
    pub(crate) fn channel_to_create(&self, name: &ChannelName) -> Result<ChannelName, Refusal> {
        let rules = self.rules_for(name);
        let stem = if rules.max_attempts.is_some() {
            name.as_str().strip_suffix(VIEW_SUFFIX)
        } else {
            None
        };
        let source = match stem.map(str::parse::<ChannelName>) {
            None => name.clone(),
            Some(Ok(source)) if self.named(&source).is_none() && !source.as_str().ends_with(VIEW_SUFFIX) => source,
            Some(_) => return Err(Refusal::DeadLetterChannel(name.clone())),
        };
        self.check_rules(&source, rules)?;
        Ok(source)
    }

    /// Whether this name, which no channel has, is that of a view, and would become an ordinary channel.
    pub fn lacks_dead_letters_for(&self, name: &ChannelName) -> bool {
        name.as_str().ends_with(VIEW_SUFFIX) && self.rules_for(name).max_attempts.is_none()
    }

    /// Whether a view of dead letters had this name, and a new channel of the name would get all messages.
    pub fn is_ended_view(&self, name: &ChannelName) -> bool {
        self.ended_views.contains(name) && self.rules_for(name).max_attempts.is_none()
    }

    /// The settings of a channel, which may be missing, with these changes, unless they are refused.
    pub(crate) fn channel_settings_after(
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
        self.check_rules(name, settings.over(self.defaults))?;
        Ok(settings)
    }

    /// The channel of this name, or `None` if it is missing; unless the name is that of a view, or kept for one.
    pub(crate) fn ordinary_channel(&self, name: &ChannelName) -> Result<Option<&Channel>, Refusal> {
        let found = self.named(name);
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
    pub(crate) fn check_rules(&self, name: &ChannelName, rules: ChannelRules) -> Result<(), Refusal> {
        let dead = self.named(name).and_then(|channel| self.dead_letters(channel));
        let is_name_free = || view_name(name).is_some_and(|view| self.named(&view).is_none());
        match (rules.max_attempts, dead) {
            (None, _) if rules.retry.is_some() => Err(Refusal::RetryWithoutLimit(format!("on {name}"))),
            (Some(_), None) if !is_name_free() => Err(Refusal::ViewNameUnusable(name.clone())),
            (None, Some(dead)) if !dead.numbers().is_empty() => Err(Refusal::HasDeadLetters(name.clone())),
            _ => Ok(()),
        }
    }

    /// Takes the topic's settings for all channels.
    pub(crate) fn follow_defaults(&mut self, defaults: ChannelSettings, step: &mut Step<'_>) {
        self.defaults = defaults;
        for id in Vec::from_iter(self.iter().map(Channel::incarnation)) {
            self.follow_settings(id, step);
        }
    }

    /// Gives a channel the rules that follow from the settings, and a view exactly if it has a limit.
    pub(crate) fn follow_settings(&mut self, id: ChannelIncarnation, step: &mut Step<'_>) {
        let Some(channel) = self.get(id).filter(|channel| channel.takes_settings()) else {
            return;
        };
        let rules = channel.settings.over(self.defaults);
        let mut view = channel.view();
        let changes_limit = rules.max_attempts != channel.rules().max_attempts;
        let before = channel.rules();
        if rules.is_ordered != before.is_ordered || rules.takes_turns() != before.takes_turns() {
            step.effects.push(Effect::OrderSwitched(id));
        }
        if rules.max_attempts.is_none() {
            if let Some(view) = view.take() {
                self.remove_channel(view, step);
            }
        } else if view.is_none()
            && let Some(name) = view_name(channel.name())
            && let Some(view_id) = self.mint_incarnation()
        {
            self.insert_channel(Channel::new_view(name, view_id, id), step);
            view = Some(view_id);
            self.note_failed_before_limit(id, step);
        }
        self.change(id, |channel| (channel.rules, channel.view) = (rules, view));
        if changes_limit {
            self.note_milestone(id, Happening::LimitChanged, step);
        }
    }

    /// Tells the leader that the messages of all ordered channels may have other keys.
    pub(crate) fn report_order_switch(&self, effects: &mut Vec<Effect>) {
        let ordered = self.iter().filter(|channel| channel.rules().is_ordered);
        effects.extend(ordered.map(|channel| Effect::OrderSwitched(channel.incarnation())));
    }
}
