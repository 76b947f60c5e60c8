//! Which channels the topics have whose replicas this node holds, which of them have suspect finishes, and how
//! many messages have an entry of their own in memory, as applied here.
//!
//! The leader knows them a moment earlier. But these can be read without asking another node, and also while nobody
//! leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use nsquorum_ids::GroupId;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Channel, ChannelIncarnation, Effect, TopicState};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The channels of all groups of this node. A clone refers to the same.
#[derive(Clone, Debug, Default)]
pub struct ChannelNames(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    groups: Mutex<BTreeMap<GroupId, Shown>>,
    /// Channels of all groups.
    count: AtomicUsize,
    /// Messages of all groups that are deferred or came back.
    set_aside: AtomicUsize,
    changes: watch::Sender<u64>,
}

/// One group's channels. A list is made when somebody asks: making one with every change would cost more with every
/// channel that a topic gets.
#[derive(Debug, Default)]
struct Shown {
    channels: BTreeMap<ChannelIncarnation, ChannelName>,
    /// The names, unless they have changed since they were last asked for.
    names: Option<Arc<[ChannelName]>>,
}

impl Shown {
    fn add(&mut self, channel: &Channel) {
        self.names = None;
        self.channels.insert(channel.incarnation(), channel.name().clone());
    }

    fn remove(&mut self, channel: ChannelIncarnation) {
        self.names = None;
        self.channels.remove(&channel);
    }
}

impl ChannelNames {
    /// The channels of a group, oldest first; none of one that does not run here.
    pub fn of(&self, group: GroupId) -> Arc<[ChannelName]> {
        let mut groups = self.0.groups.lock();
        let Some(Shown { channels, names, .. }) = groups.get_mut(&group) else {
            return Arc::default();
        };
        Arc::clone(names.get_or_insert_with(|| channels.values().cloned().collect()))
    }

    /// How many channels all groups have.
    pub fn count(&self) -> usize {
        self.0.count.load(Ordering::Relaxed)
    }

    /// How many messages of all groups are deferred or came back. Each takes memory of its own.
    pub fn set_aside(&self) -> usize {
        self.0.set_aside.load(Ordering::Relaxed)
    }

    /// Changes when channels come or go, and when a group gets other replicas than it began with.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// The group was deleted.
    pub(crate) fn forget(&self, group: GroupId) {
        self.change(group, |shown| *shown = Shown::default());
        self.0.groups.lock().remove(&group);
        self.changed();
    }

    /// A group of this node has other replicas than it began with, or than it had.
    pub(crate) fn replicas_changed(&self) {
        self.changed();
    }

    fn changed(&self) {
        self.0.changes.send_modify(|change| *change += 1);
    }

    fn change(&self, group: GroupId, change: impl FnOnce(&mut Shown)) {
        let mut groups = self.0.groups.lock();
        let shown = groups.entry(group).or_default();
        let before = shown.channels.len();
        change(shown);
        // The sum wraps around, as the difference does.
        let difference = shown.channels.len().wrapping_sub(before);
        self.0.count.fetch_add(difference, Ordering::Relaxed);
    }
}

/// Shows one group's channels.
#[derive(Debug)]
pub(crate) struct ShownChannels {
    group: GroupId,
    names: ChannelNames,
    /// The group's part of the messages that are set aside.
    set_aside: usize,
}

impl Drop for ShownChannels {
    fn drop(&mut self) {
        self.show_set_aside(0);
    }
}

impl ShownChannels {
    pub(crate) const fn new(group: GroupId, names: ChannelNames) -> Self {
        Self {
            group,
            names,
            set_aside: 0,
        }
    }

    /// To be called with what each batch has done.
    pub(crate) fn follow(&mut self, state: &TopicState, effects: &[Effect]) {
        self.count_set_aside(state);
        let mut has_changed = false;
        for effect in effects {
            match effect {
                Effect::ChannelCreated {
                    channel,
                    existed: false,
                    ..
                } => {
                    // A later effect of the same batch may have deleted it again.
                    if let Some(created) = state.channel(*channel) {
                        self.names.change(self.group, |shown| shown.add(created));
                        has_changed = true;
                    }
                }
                Effect::ChannelDeleted { channel, .. } => {
                    self.names.change(self.group, |shown| shown.remove(*channel));
                    has_changed = true;
                }
                Effect::TopicDeleted { .. } => {
                    self.names.change(self.group, |shown| *shown = Shown::default());
                    has_changed = true;
                }
                _ => {}
            }
        }
        if has_changed {
            self.names.changed();
        }
    }

    /// The state was replaced.
    pub(crate) fn start_over(&mut self, state: &TopicState) {
        self.count_set_aside(state);
        self.names.change(self.group, |shown| {
            *shown = Shown::default();
            state.channels().for_each(|channel| shown.add(channel));
        });
        self.names.changed();
    }

    fn count_set_aside(&mut self, state: &TopicState) {
        let usage = state.usage();
        self.show_set_aside(usize::try_from(usage.deferred + usage.exceptions).unwrap_or(usize::MAX));
    }

    fn show_set_aside(&mut self, count: usize) {
        let before = std::mem::replace(&mut self.set_aside, count);
        if count != before {
            // The sum wraps around, as the difference does.
            let difference = count.wrapping_sub(before);
            self.names.0.set_aside.fetch_add(difference, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::{FeatureLevel, LogIndex, Term};
    use nsquorum_topic::{
        Applied, Attempts, BatchBuilder, BatchView, EntryPosition, Event, LogTime, NewMessage, RequeueCause, Seq,
        SeqRange,
    };

    use super::*;

    const GROUP: GroupId = GroupId::new(5);
    const LEDGER: ChannelIncarnation = ChannelIncarnation::new(1);

    /// Applies a batch, and shows what it did.
    fn apply(shown: &mut ShownChannels, state: &mut TopicState, events: &[Event], messages: &[NewMessage]) {
        let mut batch = BatchBuilder::with_header_room(0);
        events.iter().for_each(|event| batch.push_event(event));
        messages.iter().for_each(|message| batch.push_message(message));
        let bytes = batch.finish(Term::new(1), state.next_seq(), LogTime::new(7), FeatureLevel::new(1));
        let at = EntryPosition {
            index: state.applied().map_or(LogIndex::new(1), |(index, _)| index.next()),
            term: Term::new(1),
            encoded_bytes: 100,
        };
        let batch = BatchView::parse(bytes.freeze()).expect("built here");
        let applied = state.apply_batch(at, &batch).expect("from a correct leader");
        let Applied::Accepted(accepted) = applied else {
            panic!("{applied:?}")
        };
        shown.follow(state, &accepted.effects);
    }

    #[test]
    fn a_finish_wakes_nobody_who_waits_for_channels() {
        let names = ChannelNames::default();
        let mut shown = ShownChannels::new(GROUP, names.clone());
        let mut state = TopicState::new(Seq::new(0));
        let create = |name: &str| Event::CreateChannel {
            name: name.parse().expect("a name"),
        };
        let message = NewMessage::new("one".into(), LogTime::new(1));
        apply(
            &mut shown,
            &mut state,
            &[create("ledger"), create("archive")],
            &[message],
        );
        assert_eq!(names.of(GROUP).len(), 2);

        let mut changes = names.changes();
        changes.mark_unchanged();
        let finish = Event::Finish {
            channel: LEDGER,
            ranges: SeqRange::new(Seq::new(1), Seq::new(1)).into_iter().collect(),
        };
        apply(&mut shown, &mut state, &[finish], &[]);
        assert!(!changes.has_changed().expect("its sender is there"));

        // As after a restart.
        let before = names.of(GROUP);
        shown.start_over(&state);
        assert_eq!(names.of(GROUP), before);
        assert_eq!(names.count(), 2);

        apply(&mut shown, &mut state, &[Event::DeleteChannel { channel: LEDGER }], &[]);
        assert_eq!(names.of(GROUP).len(), 1);
        apply(&mut shown, &mut state, &[Event::DeleteTopic], &[]);
        assert!(names.of(GROUP).is_empty());
        assert_eq!(names.count(), 0);
    }

    /// The bound on deferred messages is one for all topics.
    #[test]
    fn messages_that_are_set_aside_are_counted_over_all_groups() {
        let names = ChannelNames::default();
        let later = |body: &'static str| NewMessage {
            defer_ms: 60_000,
            ..NewMessage::new(body.into(), LogTime::new(1))
        };
        let ledger = Event::CreateChannel {
            name: "ledger".parse().expect("a name"),
        };
        let (mut one, mut other) = (
            ShownChannels::new(GROUP, names.clone()),
            ShownChannels::new(GroupId::new(6), names.clone()),
        );
        let mut state = TopicState::new(Seq::new(0));
        let now = NewMessage::new("now".into(), LogTime::new(1));
        apply(&mut one, &mut state, &[ledger], &[later("a"), later("b"), now]);
        assert_eq!(names.set_aside(), 2);
        other.start_over(&state);
        assert_eq!(names.set_aside(), 4);
        let requeue = Event::Requeue {
            channel: LEDGER,
            seq: Seq::new(3),
            attempts: Attempts::new(1),
            not_before: None,
            cause: RequeueCause::Requeue,
            consumer: Box::default(),
        };
        apply(&mut one, &mut state, &[requeue], &[]);
        assert_eq!(names.set_aside(), 5);
        drop(one);
        assert_eq!(names.set_aside(), 2);
    }
}
