//! How many elections this node has under way at a time, and which group comes next: a step machine without a clock.
//!
//! A node that starts finds all its groups without a leader, and the death of a node leaves a third of them without
//! one. If a node campaigned for thousands of groups at once, the answers would come too late to count, and the
//! elections would begin again and again. So a node begins only as many as it can finish. The window grows by one with
//! each election that has an outcome in time, and is halved when outcomes stay away.
//!
//! Groups for whose leader a client waits go first. Then come those for which this node is the first in rank. For the
//! others another node is, and this one campaigns only if that one does not get to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::GroupId;

/// An election without an outcome after this time has failed.
const OUTCOME_MAX: Duration = Duration::from_secs(1);
/// About the processor time that one election takes at a node.
const ELECTION_COST: Duration = Duration::from_millis(1);
const WINDOW_BEGIN: usize = 32;
const WINDOW_MIN: usize = 8;
const WINDOW_MAX: usize = 256;

/// The order in which groups are elected: lesser ones first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// A client has waited for its leader since then.
    Wanted(Monotonic),
    /// No client waits for it; this node's rank among those that may campaign.
    NobodyWaits { rank: u32 },
}

/// An election without an outcome.
#[derive(Clone, Copy, Debug)]
struct Begun {
    at: Monotonic,
    is_wanted: bool,
}

#[derive(Debug)]
pub(super) struct Campaigns {
    queue: BTreeSet<(Urgency, GroupId)>,
    queued: BTreeMap<GroupId, Urgency>,
    under_way: BTreeMap<GroupId, Begun>,
    window: usize,
    narrowed: Monotonic,
    /// How long elections take, on average over the last ones.
    pace: Duration,
}

impl Default for Campaigns {
    fn default() -> Self {
        Self {
            queue: BTreeSet::new(),
            queued: BTreeMap::new(),
            under_way: BTreeMap::new(),
            window: WINDOW_BEGIN,
            narrowed: Monotonic::START,
            pace: Duration::ZERO,
        }
    }
}

impl Campaigns {
    /// The group needs an election.
    pub(super) fn queue(&mut self, group: GroupId, urgency: Urgency) {
        self.leave_queue(group);
        self.queued.insert(group, urgency);
        self.queue.insert((urgency, group));
    }

    fn leave_queue(&mut self, group: GroupId) {
        if let Some(before) = self.queued.remove(&group) {
            self.queue.remove(&(before, group));
        }
    }

    /// Takes the next group, if its election may start now. The caller reports the start to [`Campaigns::begun`].
    pub(super) fn next(&mut self) -> Option<(Urgency, GroupId)> {
        let (urgency, group) = self.queue.first().copied()?;
        let room = match urgency {
            // Elections that no client waits for may not hold it up.
            Urgency::Wanted(_) => self.window * 2,
            Urgency::NobodyWaits { .. } if self.under_way.values().any(|begun| begun.is_wanted) => WINDOW_MIN,
            Urgency::NobodyWaits { .. } => self.window,
        };
        // A repeated campaign keeps its place.
        if self.under_way.len() >= room && !self.under_way.contains_key(&group) {
            return None;
        }
        self.leave_queue(group);
        Some((urgency, group))
    }

    /// An election has begun.
    pub(super) fn begun(&mut self, urgency: Urgency, group: GroupId, now: Monotonic) {
        let is_wanted = matches!(urgency, Urgency::Wanted(_));
        self.under_way.entry(group).or_insert(Begun { at: now, is_wanted });
    }

    /// The group has a leader, or has ended.
    pub(super) fn settled(&mut self, group: GroupId, now: Monotonic) {
        self.leave_queue(group);
        if let Some(begun) = self.under_way.remove(&group) {
            self.window = WINDOW_MAX.min(self.window + 1);
            self.pace = (self.pace * 7 + now.since(begun.at)) / 8;
        }
    }

    /// How long an election takes at the moment.
    pub(super) const fn pace(&self) -> Duration {
        self.pace
    }

    /// How long the elections that are under way can keep an answer waiting.
    pub(super) fn answer_delay(&self) -> Duration {
        ELECTION_COST * self.under_way.len() as u32
    }

    /// Gives up elections that have had no outcome for too long.
    pub(super) fn expire(&mut self, now: Monotonic) {
        let before = self.under_way.len();
        self.under_way.retain(|_, begun| now.since(begun.at) < OUTCOME_MAX);
        // Elections that fail together fail for one reason, so this counts once.
        if self.under_way.len() < before && now.since(self.narrowed) >= OUTCOME_MAX {
            self.window = WINDOW_MIN.max(self.window / 2);
            self.narrowed = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic::from_nanos(ms * 1_000_000)
    }

    fn begin_all(campaigns: &mut Campaigns, now: Monotonic) -> Vec<u64> {
        std::iter::from_fn(|| {
            let (urgency, group) = campaigns.next()?;
            campaigns.begun(urgency, group, now);
            Some(group.get())
        })
        .collect()
    }

    #[test]
    fn the_window_grows_with_successes_and_shrinks_when_they_stay_away() {
        let mut campaigns = Campaigns::default();
        for group in 0..10_000 {
            campaigns.queue(GroupId::new(group), Urgency::NobodyWaits { rank: 0 });
        }
        let first = begin_all(&mut campaigns, at(0));
        assert_eq!(first.len(), WINDOW_BEGIN);
        for group in first {
            campaigns.settled(GroupId::new(group), at(8));
        }
        assert!(
            (7..=8).contains(&campaigns.pace().as_millis()),
            "{:?}",
            campaigns.pace()
        );
        assert_eq!(begin_all(&mut campaigns, at(10)).len(), 2 * WINDOW_BEGIN);
        campaigns.expire(at(1_009));
        assert!(
            begin_all(&mut campaigns, at(1_009)).is_empty(),
            "they may still succeed"
        );
        campaigns.expire(at(1_010));
        assert_eq!(begin_all(&mut campaigns, at(1_010)).len(), WINDOW_BEGIN);
        for second in 2..10 {
            campaigns.expire(at(second * 1_010));
            let begun = begin_all(&mut campaigns, at(second * 1_010)).len();
            assert!(begun >= WINDOW_MIN, "it never stops: {begun}");
        }
    }

    #[test]
    fn wanted_groups_go_first_and_do_not_wait_for_the_others() {
        let mut campaigns = Campaigns::default();
        for group in 0..100 {
            let rank = u32::from(group % 2 == 0);
            campaigns.queue(GroupId::new(group), Urgency::NobodyWaits { rank });
        }
        let begun = begin_all(&mut campaigns, at(0));
        assert!(begun.iter().all(|group| group % 2 == 1), "own ones first: {begun:?}");
        campaigns.queue(GroupId::new(98), Urgency::Wanted(at(5)));
        campaigns.queue(GroupId::new(96), Urgency::Wanted(at(3)));
        assert_eq!(begin_all(&mut campaigns, at(6)), [96, 98]);
        for group in &begun[..25] {
            campaigns.settled(GroupId::new(*group), at(7));
        }
        assert!(
            begin_all(&mut campaigns, at(7)).is_empty(),
            "nobody waits for the others"
        );
        campaigns.settled(GroupId::new(96), at(8));
        campaigns.settled(GroupId::new(98), at(8));
        assert!(!begin_all(&mut campaigns, at(8)).is_empty());
    }

    #[test]
    fn one_that_goes_again_needs_no_other_place() {
        let mut campaigns = Campaigns::default();
        for group in 0..100 {
            campaigns.queue(GroupId::new(group), Urgency::NobodyWaits { rank: 0 });
        }
        begin_all(&mut campaigns, at(0));
        campaigns.queue(GroupId::new(0), Urgency::NobodyWaits { rank: 0 });
        assert_eq!(begin_all(&mut campaigns, at(50)), [0]);
        campaigns.settled(GroupId::new(99), at(60));
        assert!(begin_all(&mut campaigns, at(60)).is_empty(), "it had not begun");
    }
}
