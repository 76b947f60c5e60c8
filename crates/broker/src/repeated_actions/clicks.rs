//! Changes of a topic and its channels, as its leader remembers them.

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::Event;

use super::RecentActions;
use crate::topic_input::{ChannelChange, Command};

/// Changes that are remembered; beyond it the oldest are forgotten.
const REMEMBERED_MAX: usize = 1024;

/// A change that is not the same when it is done twice.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    EmptyTopic,
    EmptyChannel(ChannelName),
    DeleteChannel(ChannelName),
}

impl Change {
    fn of(command: &Command) -> Option<Self> {
        match command {
            Command::Topic(Event::EmptyTopic) => Some(Self::EmptyTopic),
            Command::Channel(name, ChannelChange::Empty) => Some(Self::EmptyChannel(name.clone())),
            Command::Channel(name, ChannelChange::Delete) => Some(Self::DeleteChannel(name.clone())),
            Command::Topic(_)
            | Command::CreateChannel(_)
            | Command::Channel(_, ChannelChange::Pause | ChannelChange::Unpause) => None,
        }
    }
}

/// What was changed lately, and through which node it came; `None` is the leader's.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges(RecentActions<(Change, Option<NodeId>)>);

impl RecentChanges {
    /// Whether the same change came through another node a moment ago.
    pub(crate) fn is_repeated(&self, command: &Command, by: Option<NodeId>, now: Monotonic) -> bool {
        let change = Change::of(command);
        change.is_some_and(|change| self.0.has(now, |(done, through)| *done == change && *through != by))
    }

    /// Remembers a change that is carried out now.
    pub(crate) fn remember(&mut self, command: &Command, by: Option<NodeId>, now: Monotonic) {
        if let Some(change) = Change::of(command) {
            self.0.remember((change, by), now);
            self.0.keep_newest(REMEMBERED_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::repeated_actions::REPEATED_WITHIN;

    fn empty(name: &str) -> Command {
        Command::Channel(name.parse().expect("valid"), ChannelChange::Empty)
    }

    #[test]
    fn only_the_same_change_through_another_node_is_a_repetition_and_only_for_a_while() {
        let (first, second) = (Some(NodeId::new(1)), Some(NodeId::new(2)));
        let start = Monotonic::START + Duration::from_secs(60);
        let mut repeats = RecentChanges::default();
        assert!(!repeats.is_repeated(&empty("a"), first, start));
        repeats.remember(&empty("a"), first, start);
        assert!(
            !repeats.is_repeated(&empty("a"), first, start),
            "the same node means it"
        );
        assert!(repeats.is_repeated(&empty("a"), second, start));
        assert!(
            repeats.is_repeated(&empty("a"), None, start),
            "the leader's own node is a node"
        );
        assert!(!repeats.is_repeated(&empty("b"), second, start));
        let delete = Command::Channel("a".parse().expect("valid"), ChannelChange::Delete);
        assert!(!repeats.is_repeated(&delete, second, start));
        assert!(!repeats.is_repeated(&empty("a"), second, start + REPEATED_WITHIN));
    }

    #[test]
    fn what_may_be_done_twice_is_never_a_repetition() {
        let mut repeats = RecentChanges::default();
        let pause = Command::Channel("a".parse().expect("valid"), ChannelChange::Pause);
        for command in [
            pause,
            Command::Topic(Event::PauseTopic),
            Command::Topic(Event::DeleteTopic),
        ] {
            repeats.remember(&command, None, Monotonic::START);
            assert!(!repeats.is_repeated(&command, Some(NodeId::new(1)), Monotonic::START));
        }
    }
}
