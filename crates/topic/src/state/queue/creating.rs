//! How channels begin and end.

use nsquorum_protocol::ChannelName;

use super::Queue;
use crate::channel::endings::Endings;
use crate::channel::milestones::Happening;
use crate::state::step::Step;
use crate::state::versions::VERSION_SETTINGS;
use crate::{
    Channel, ChannelIncarnation, ChannelSettings, Decision, Effect, Ending, Refusal, Seq, SeqRange, SeqSet, Setting,
};

impl Queue {
    pub(crate) fn create_channel(&mut self, name: ChannelName, step: &mut Step<'_>) {
        if let Some(found) = self.channels.named(&name) {
            let channel = found.incarnation();
            let begin = found.begin();
            return step.effects.push(Effect::ChannelCreated {
                name,
                channel,
                begin,
                existed: true,
            });
        }
        match self.channels.channel_to_create(&name) {
            Ok(source) => self.add_channel(source, ChannelSettings::default(), step),
            Err(why) => step.effects.push(Effect::ChannelRefused { name, why }),
        }
    }

    pub(super) fn add_channel(&mut self, name: ChannelName, settings: ChannelSettings, step: &mut Step<'_>) {
        // The first channel takes over where the topic accumulates from, which is its readable end; for later ones that
        // is the next number, or where the pause holds messages back.
        self.add_channel_at(self.readable_end(), name, settings, step);
    }

    /// The messages below `end` that a new channel of this name gets, although they have left the topic.
    pub fn inherited_by(&self, name: &ChannelName, end: Seq) -> SeqSet {
        if name.is_ephemeral() {
            return SeqSet::default();
        }
        if !self.unclaimed.is_shared {
            return self.unclaimed.numbers();
        }
        let earlier = SeqRange::until(self.seq_base(), end);
        match self.channels.slowest_lasting().zip(earlier) {
            Some((channel, earlier)) => channel.unfinished_within(earlier),
            None => SeqSet::default(),
        }
    }

    pub(crate) fn add_channel_at(
        &mut self,
        begin: Seq,
        name: ChannelName,
        settings: ChannelSettings,
        step: &mut Step<'_>,
    ) {
        let Some(id) = self.channels.mint_incarnation() else {
            return;
        };
        let is_first = self.channels.is_empty();
        let inherited = self.inherited_by(&name, begin);
        if !name.is_ephemeral() && self.keeps_unclaimed(step) {
            self.unclaimed.clear();
            self.unclaimed.is_shared = true;
        }
        let mut channel = Channel::new(name, id, begin);
        channel.settings = settings;
        if step.has_endings() && channel.takes_settings() {
            channel.endings = Endings::new(begin, Ending::BeforeChannel);
        }
        channel.inherit(&inherited);
        let created = Happening::Created { begin: channel.begin() };
        self.channels.insert_channel(channel, step);
        self.channels.note_milestone(id, created, step);
        if is_first {
            self.floor = Seq::default();
            if self.paused_at.is_none() {
                self.release(begin, step);
            }
        }
        self.channels.follow_settings(id, step);
    }

    pub(crate) fn configure_channel(
        &mut self,
        name: ChannelName,
        changes: &[Setting],
        step: &mut Step<'_>,
    ) -> Result<Decision, Refusal> {
        let settings = self.channels.channel_settings_after(&name, changes)?;
        step.version = step.version.max(VERSION_SETTINGS);
        match self.channels.named(&name).map(Channel::incarnation) {
            Some(id) => {
                self.channels.change(id, |channel| channel.settings = settings);
                self.channels.follow_settings(id, step);
            }
            None => self.add_channel(name, settings, step),
        }
        Ok(Decision::Configured)
    }

    /// A view goes with its channel, and not alone.
    pub(crate) fn delete_channel(&mut self, channel: ChannelIncarnation, step: &mut Step<'_>) {
        let end = self.readable_end();
        let Some(found) = self.channels.get(channel).filter(|found| found.as_view().is_none()) else {
            return;
        };
        for id in found.view().into_iter().chain([channel]) {
            self.channels.remove_channel(id, step);
        }
        self.given_up.remove_list(channel);
        self.unclaimed.is_shared &= self.channels.has_lasting_channel();
        if self.channels.is_empty() {
            self.floor = end;
        }
    }
}
