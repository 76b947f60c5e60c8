//! Channels on which messages were finished only at their sixth delivery or later: clients may have given up on them.

use std::time::Duration;

use nsquorum_consensus::Cluster;
use nsquorum_environment::WallTime;
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::SuspectFinishes;

/// How long after the last of them a channel is still reported.
const WARN_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// A channel on which clients may have given up on messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuspectChannel {
    /// Its topic.
    pub topic: TopicName,
    /// Its name.
    pub channel: ChannelName,
    /// Its suspect finishes since it was created.
    pub count: u64,
}

/// Those of the topics whose replicas this node holds.
pub(crate) fn suspect_channels(cluster: &dyn Cluster) -> Vec<SuspectChannel> {
    let now = cluster.wall_time();
    let (metadata, names) = (cluster.metadata(), cluster.channel_names());
    let state = metadata.borrow();
    let of_topic = |(topic, record): (TopicName, nsquorum_consensus::TopicRecord)| {
        let suspect = names.suspect_finishes(record.group).into_iter();
        suspect
            .filter(|(_, suspect)| is_recent(*suspect, now))
            .map(move |(channel, suspect)| SuspectChannel {
                topic: topic.clone(),
                channel,
                count: suspect.count,
            })
    };
    state.topics().flat_map(of_topic).collect()
}

fn is_recent(suspect: SuspectFinishes, now: WallTime) -> bool {
    let since = now.as_nanos().saturating_sub(suspect.last.get());
    u128::from(since) < WARN_FOR.as_nanos()
}

#[cfg(test)]
mod tests {
    use nsquorum_topic::LogTime;

    use super::*;

    #[test]
    fn a_warning_ends_a_day_after_its_last_cause() {
        let suspect = SuspectFinishes {
            count: 1,
            last: LogTime::new(1_000),
        };
        let day = u64::try_from(WARN_FOR.as_nanos()).expect("a day");
        assert!(is_recent(suspect, WallTime::from_nanos(1_000)));
        assert!(is_recent(suspect, WallTime::from_nanos(999 + day)));
        assert!(!is_recent(suspect, WallTime::from_nanos(1_000 + day)));
        assert!(is_recent(suspect, WallTime::from_nanos(0)), "the log clock is ahead");
    }
}
