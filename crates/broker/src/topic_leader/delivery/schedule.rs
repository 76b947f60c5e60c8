//! Which channels have something to do, and when: with thousands of channels nobody can ask all of them.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_topic::ChannelIncarnation;

/// At most one time for each channel; also a number of the topic can be a time.
#[derive(Debug)]
pub(in crate::topic_leader) struct Schedule<Time> {
    by_time: BTreeSet<(Time, ChannelIncarnation)>,
    times: BTreeMap<ChannelIncarnation, Time>,
}

impl<Time> Default for Schedule<Time> {
    fn default() -> Self {
        Self {
            by_time: BTreeSet::new(),
            times: BTreeMap::new(),
        }
    }
}

impl<Time: Copy + Ord> Schedule<Time> {
    /// Replaces the time of a channel; `None`: it has nothing to do.
    pub(in crate::topic_leader) fn set(&mut self, channel: ChannelIncarnation, time: Option<Time>) {
        let before = match time {
            Some(time) => self.times.insert(channel, time),
            None => self.times.remove(&channel),
        };
        if before != time {
            before.map(|before| self.by_time.remove(&(before, channel)));
            self.by_time.extend(time.map(|time| (time, channel)));
        }
    }

    /// The earliest time of all.
    pub(in crate::topic_leader) fn first(&self) -> Option<Time> {
        self.by_time.first().map(|(time, _)| *time)
    }

    /// The channels whose time has come by `now`, the earliest first. They keep it until another one is set.
    pub(in crate::topic_leader) fn due(&self, now: Time) -> Vec<ChannelIncarnation> {
        let due = self.by_time.iter().take_while(|(time, _)| *time <= now);
        due.map(|(_, channel)| *channel).collect()
    }

    /// All channels that have a time.
    pub(in crate::topic_leader) fn channels(&self) -> impl Iterator<Item = ChannelIncarnation> + '_ {
        self.times.keys().copied()
    }

    pub(in crate::topic_leader) fn clear(&mut self) {
        self.by_time.clear();
        self.times.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_has_one_time() {
        let [one, other] = [1, 2].map(ChannelIncarnation::new);
        let mut schedule = Schedule::default();
        schedule.set(one, Some(7));
        schedule.set(other, Some(5));
        schedule.set(one, Some(9));
        assert_eq!((schedule.first(), schedule.due(8)), (Some(5), vec![other]));
        assert_eq!(schedule.due(9), [other, one]);
        schedule.set(other, None);
        schedule.set(other, None);
        assert_eq!((schedule.first(), schedule.due(99)), (Some(9), vec![one]));
        assert_eq!(schedule.channels().collect::<Vec<_>>(), [one]);
    }
}
