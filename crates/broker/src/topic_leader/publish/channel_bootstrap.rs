//! The beginning of a topic: which settings and channels it has before its first message.
//!
//! The first channel of a topic gets all messages that the topic has. Every later one gets what is published after its
//! creation. So channels that exist at other lookup services must be in the log before the first message. The leader
//! takes care of that, because everything that reaches the log goes through it. If it dies before the channels are
//! created, the next leader finds the topic unused and asks again.

use nsquorum_ids::{FeatureLevel, Term};
use nsquorum_protocol::ChannelName;
use nsquorum_topic::Event;

use crate::topic_leader::leader::{LeaderOutput, TopicLeader};

impl TopicLeader {
    /// A leadership begins. If the topic was created with a set-up that no leader has applied, that goes before all
    /// else, and holds everything back until it is applied.
    pub(in crate::topic_leader) fn propose_first_set_up(&mut self) {
        let Some(first) = self.context.first_set_up.take() else {
            return;
        };
        if self.topic.state.is_set_up() || self.topic.state.is_deleted() {
            return;
        }
        if let Some(set_up) = first.set_up() {
            // The metadata take a set-up only at this level.
            self.context.feature_level = self.context.feature_level.max(FeatureLevel::MOVING_IN);
            self.pipeline
                .marked_command(Event::SetUp(set_up), Some(first.mark()), None);
        }
    }

    /// A leadership begins. If the topic is unused, nothing is proposed before its channels are known.
    pub(in crate::topic_leader) fn ask_for_channels(&mut self) {
        if self.context.settings.asks_for_channels && self.topic.state.is_untouched() {
            self.is_asking_for_channels = true;
            let term = self.topic.term;
            self.outputs.push(LeaderOutput::AskForChannels { term });
        }
    }

    /// Takes the answer to [`LeaderOutput::AskForChannels`]. Ephemeral channels belong to consumers that are elsewhere,
    /// as in nsqd.
    pub(crate) fn channels_known(&mut self, term: Term, channels: Vec<ChannelName>) {
        if self.topic.term != term {
            return;
        }
        self.is_asking_for_channels = false;
        let lasting = channels.into_iter().filter(|name| !name.is_ephemeral());
        let lasting: Vec<ChannelName> = lasting.take(self.context.settings.limits.channels_max).collect();
        self.pipeline
            .commands_first(lasting.into_iter().map(|name| Event::CreateChannel { name }));
    }
}
