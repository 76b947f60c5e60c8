//! What keeps an ephemeral channel from dropping messages that must stay. Without a lasting channel, a topic
//! keeps only a [bounded part](crate::Unclaimed) of what ephemeral channels get.

use nsquorum_protocol::ChannelName;

use super::Config;
use crate::state::queue::Queue;
use crate::state::step::Step;
use crate::{Effect, Refusal, SetUp, Setting};

impl Config {
    /// Whether a consumer may create this channel, which is missing.
    ///
    /// # Errors
    /// Why not.
    pub fn check_opening(&self, queue: &Queue, name: &ChannelName) -> Result<(), Refusal> {
        queue.channels.channel_to_create(name)?;
        if queue.channels.is_ended_view(name) {
            return Err(Refusal::EndedView(name.clone()));
        }
        // With a dedup key, what it takes later could not even be published again.
        let is_at_risk = queue.held_count() > 0 || self.settings.has_key_rule() || self.settings.is_protected();
        if name.only_looks() && queue.channels.is_empty() && is_at_risk {
            return Err(Refusal::WouldConsumeBacklog);
        }
        self.check_against_protection(queue, name)
    }

    /// Whether the topic's protection allows this channel, which is missing.
    ///
    /// # Errors
    /// Why not.
    pub fn check_against_protection(&self, queue: &Queue, name: &ChannelName) -> Result<(), Refusal> {
        if name.is_ephemeral() && self.settings.is_protected() && !queue.channels.has_lasting_channel() {
            return Err(Refusal::ProtectedWithoutChannel);
        }
        Ok(())
    }

    /// Whether the topic's channels allow the protection that a set-up may turn on.
    ///
    /// # Errors
    /// Why not.
    pub fn check_protecting(&self, queue: &Queue, set_up: &SetUp) -> Result<(), Refusal> {
        let protects = set_up.changes.contains(&Setting::Protect(Some(true))) && !self.settings.is_protected();
        let has_only_ephemeral = !queue.channels.is_empty() && !queue.channels.has_lasting_channel();
        if protects && has_only_ephemeral && set_up.channels.is_empty() {
            return Err(Refusal::OnlyEphemeralChannels);
        }
        Ok(())
    }

    pub(crate) fn open_channel(&mut self, queue: &mut Queue, name: ChannelName, step: &mut Step<'_>) {
        if queue.channels.named(&name).is_none()
            && let Err(why) = self.check_opening(queue, &name)
        {
            return step.effects.push(Effect::ChannelRefused { name, why });
        }
        queue.create_channel(name, step);
    }
}
