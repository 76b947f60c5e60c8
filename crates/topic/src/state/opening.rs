//! What keeps an ephemeral channel from dropping messages that must stay. A topic's first channel takes all messages
//! that wait, and an ephemeral one drops them when it ends.

use nsquorum_protocol::{ChannelName, LOOKING_CHANNEL_PREFIX};

use super::{Effect, Refusal, TopicState};
use crate::set_up::SetUp;
use crate::settings::Setting;

impl TopicState {
    /// Whether a consumer may create this channel, which is missing.
    ///
    /// # Errors
    /// Why not.
    pub fn check_opening(&self, name: &ChannelName) -> Result<(), Refusal> {
        self.channel_to_create(name)?;
        if self.is_ended_view(name) {
            return Err(Refusal::EndedView(name.clone()));
        }
        let only_looks = name.is_ephemeral() && name.as_str().starts_with(LOOKING_CHANNEL_PREFIX);
        // With a dedup key, what it takes later could not even be published again.
        let is_at_risk = self.held_count() > 0 || self.settings.has_key_rule() || self.settings.is_protected();
        if only_looks && self.channels.is_empty() && is_at_risk {
            return Err(Refusal::WouldConsumeBacklog);
        }
        self.check_against_protection(name)
    }

    /// Whether the topic's protection allows this channel, which is missing.
    ///
    /// # Errors
    /// Why not.
    pub fn check_against_protection(&self, name: &ChannelName) -> Result<(), Refusal> {
        if name.is_ephemeral() && self.settings.is_protected() && !self.has_lasting_channel() {
            return Err(Refusal::ProtectedWithoutChannel);
        }
        Ok(())
    }

    /// Whether the topic's channels allow the protection that a set-up may turn on.
    ///
    /// # Errors
    /// Why not.
    pub fn check_protecting(&self, set_up: &SetUp) -> Result<(), Refusal> {
        let protects = set_up.changes.contains(&Setting::Protect(Some(true))) && !self.settings.is_protected();
        let has_only_ephemeral = !self.channels.is_empty() && !self.has_lasting_channel();
        if protects && has_only_ephemeral && set_up.channels.is_empty() {
            return Err(Refusal::OnlyEphemeralChannels);
        }
        Ok(())
    }

    fn has_lasting_channel(&self) -> bool {
        self.channels().any(|channel| !channel.name().is_ephemeral())
    }

    pub(super) fn open_channel(&mut self, name: ChannelName, effects: &mut Vec<Effect>) {
        if self.channel_by_name(&name).is_none()
            && let Err(why) = self.check_opening(&name)
        {
            return effects.push(Effect::ChannelRefused { name, why });
        }
        self.create_channel(name, effects);
    }
}
