//! The short hold of publishes to a new topic.
//!
//! A script creates a topic, its settings and its channels in several requests. A producer that may not create the
//! topic retries until it exists, and would otherwise store messages between those requests.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::GroupId;

/// How long the creator of a topic has for its settings and channels.
const SET_UP_TIME: Duration = Duration::from_secs(2);

/// Until when the groups that have started lately may be being set up.
#[derive(Default)]
pub(super) struct NewGroups {
    /// Group numbers only rise. The highest one stays after its time, so that a higher one is known to be new.
    held_until: BTreeMap<GroupId, Monotonic>,
    /// Lower groups were there when this node began to serve.
    first_new: Option<GroupId>,
}

impl NewGroups {
    /// Notes that the group has started on this node.
    pub(super) fn note_start(&mut self, group: GroupId, now: Monotonic) {
        if self.is_unseen(group) {
            self.held_until.retain(|_, until| *until > now);
            self.held_until.insert(group, now + SET_UP_TIME);
        }
    }

    fn is_unseen(&self, group: GroupId) -> bool {
        self.held_until.range(group..).next().is_none()
    }

    pub(super) const fn begin_at(&mut self, first_new: Option<GroupId>) {
        self.first_new = first_new;
    }

    pub(super) fn time_left(&self, group: GroupId, now: Monotonic) -> Option<Duration> {
        if self.first_new.is_some_and(|first| group < first) {
            return None;
        }
        if self.is_unseen(group) {
            return Some(SET_UP_TIME);
        }
        let until = *self.held_until.get(&group)?;
        (until > now).then(|| until.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_new_until_two_seconds_after_its_first_start() {
        let start = Monotonic::START;
        let group = GroupId::new(5);
        let mut groups = NewGroups::default();
        assert_eq!(groups.time_left(group, start), Some(SET_UP_TIME));
        groups.note_start(group, start);
        let later = start + Duration::from_millis(1500);
        groups.note_start(group, later);
        assert_eq!(groups.time_left(group, later), Some(Duration::from_millis(500)));
        assert_eq!(groups.time_left(GroupId::new(4), later), None);
        assert_eq!(groups.time_left(group, start + SET_UP_TIME), None);

        groups.note_start(GroupId::new(6), start + SET_UP_TIME);
        assert_eq!(groups.held_until.len(), 1);
    }

    #[test]
    fn a_restart_makes_no_group_new() {
        let mut groups = NewGroups::default();
        groups.note_start(GroupId::new(4), Monotonic::START);
        groups.first_new = Some(GroupId::new(6));
        let waits = [4, 5, 6].map(|group| groups.time_left(GroupId::new(group), Monotonic::START));
        assert_eq!(waits, [None, None, Some(SET_UP_TIME)]);
    }
}
