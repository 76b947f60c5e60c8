//! The beginning of a topic: which settings and channels it has before its first message.
//!
//! The first channel of a topic gets all messages that the topic has. Every later one gets what is published after its
//! creation. So channels that exist at other lookup services must be in the log before the first message. The leader
//! takes care of that, because everything that reaches the log goes through it. If it dies before the channels are
//! created, the next leader finds the topic unused and asks again.

use nsquorum_consensus::FirstSetUp;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::Event;

use super::Publishing;
use crate::topic_leader::outputs::LeaderOutput;
use crate::topic_leader::shared::Shared;

/// A leadership begins. If the topic was created with a set-up that no leader has applied, that goes before all else,
/// and holds everything back until it is applied.
pub(in crate::topic_leader) fn propose_first_set_up(first: &FirstSetUp, shared: &mut Shared<'_>) {
    if shared.topic.state.config.is_set_up() || shared.topic.state.is_deleted() {
        return;
    }
    let Some(set_up) = first.set_up() else { return };
    shared
        .pipeline
        .marked_command(Event::SetUp(set_up), Some(first.mark()), None);
}

impl Publishing {
    /// A leadership begins. If the topic is unused, nothing is proposed before its channels are known.
    pub(in crate::topic_leader) fn ask_for_channels(&mut self, shared: &mut Shared<'_>) {
        if shared.context.settings.asks_for_channels && shared.topic.state.is_untouched() {
            self.is_asking_for_channels = true;
            let term = shared.topic.term;
            shared.outputs.push(LeaderOutput::AskForChannels { term });
        }
    }

    /// Takes the answer to [`LeaderOutput::AskForChannels`]. Ephemeral channels belong to consumers that are elsewhere,
    /// as in nsqd.
    pub(in crate::topic_leader) fn channels_known(&mut self, channels: Vec<ChannelName>, shared: &mut Shared<'_>) {
        self.is_asking_for_channels = false;
        let lasting = channels.into_iter().filter(|name| !name.is_ephemeral());
        let lasting: Vec<ChannelName> = lasting.take(shared.context.settings.limits.channels_max).collect();
        shared
            .pipeline
            .commands_first(lasting.into_iter().map(|name| Event::CreateChannel { name }));
    }
}
