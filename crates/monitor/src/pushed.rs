//! How far each topic's counts have been pushed to statsd. Nodes tell each other, so that a new leader goes on there.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// By the number of the topic's group, which a topic of the same name never gets again.
pub type PushedCounts = BTreeMap<u64, TopicCounts>;

/// Where counts come from. Of two nodes' counts, the greater source wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CountsSource {
    /// The topic had them when a node began to push.
    FirstLook,
    /// The topic is new.
    #[default]
    Creation,
    /// The topic's push with this number.
    Push(u64),
}

/// The totals of a topic that no later push may count again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCounts {
    /// Where they come from.
    pub source: CountsSource,
    /// Published messages.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// By name.
    pub channels: BTreeMap<String, ChannelCounts>,
}

impl TopicCounts {
    fn is_before(&self, other: &Self) -> bool {
        // A node that has heard of no earlier push numbers its own from the start.
        let are_pushed = self.source.min(other.source) > CountsSource::Creation;
        if are_pushed && self.messages != other.messages {
            return self.messages < other.messages;
        }
        self.source < other.source
    }
}

/// The totals of a channel that no later push may count again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelCounts {
    /// Tells it from other channels of its name.
    pub incarnation: u64,
    /// Messages that have reached it.
    pub messages: u64,
    /// REQs.
    pub requeues: u64,
    /// Deliveries that have timed out.
    pub timeouts: u64,
}

/// Takes the counts that are better than the known ones.
pub fn merge_pushed(known: &mut PushedCounts, heard: PushedCounts) {
    for (group, counts) in heard {
        if known.get(&group).is_none_or(|known| known.is_before(&counts)) {
            known.insert(group, counts);
        }
    }
}
