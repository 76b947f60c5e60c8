//! The FINs that wait for a batch, and how long they may.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_consensus::BUSY_LINGER;
use nsquorum_environment::Monotonic;
use nsquorum_topic::{ChannelIncarnation, DropCause, Seq};

/// FINs without publishes wait this long, so that several share one sync. Nobody waits for a FIN, and the next publish
/// takes them along. Without this each FIN of a slow consumer would be a sync of its own, which the next publish would
/// wait for.
pub(in crate::topic_leader) const FINISH_LINGER: Duration = Duration::from_millis(5);
/// On a busy node so many FINs wait for [`BUSY_LINGER`]. More are worth an entry, and too many to lose in a crash.
pub(in crate::topic_leader) const BUSY_FINISHES_MAX: usize = 16;
/// If this many FINs wait, consumers are working off a backlog.
pub(in crate::topic_leader) const DRAIN_FINISHES_MIN: usize = 128;
/// The FINs of a backlog wait longer, because each entry wakes several threads on every replica.
pub(in crate::topic_leader) const DRAIN_LINGER: Duration = Duration::from_millis(25);
/// Finished numbers that do not wait any longer.
const FINISHES_WAITING_MAX: usize = 4096;

/// What the numbers of one event have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::topic_leader) struct FinishKind {
    pub(in crate::topic_leader) channel: ChannelIncarnation,
    /// `None` for a FIN that the log may take for giving up.
    pub(in crate::topic_leader) drop_cause: Option<DropCause>,
    /// Whether it goes into the log as [`nsquorum_topic::LeaseChange::LateFinish`]. The message may be back in its
    /// queue meanwhile, and must not be delivered.
    pub(in crate::topic_leader) is_after_lease: bool,
}

impl FinishKind {
    /// The FIN of a message's present holder.
    pub(in crate::topic_leader) const fn plain(channel: ChannelIncarnation) -> Self {
        Self {
            channel,
            drop_cause: None,
            is_after_lease: false,
        }
    }

    /// An earlier holder's finish, which waits for the end of the message's present lease.
    pub(in crate::topic_leader) const fn after_lease(channel: ChannelIncarnation) -> Self {
        Self {
            channel,
            drop_cause: Some(DropCause::Handled),
            is_after_lease: true,
        }
    }
}

pub(super) type FinishesByChannel = BTreeMap<FinishKind, Vec<Seq>>;

/// The finished and the dropped numbers of a channel.
pub(super) fn of_channel(
    finishes: &FinishesByChannel,
    channel: ChannelIncarnation,
) -> impl Iterator<Item = (&FinishKind, &Vec<Seq>)> {
    finishes
        .range(FinishKind::plain(channel)..)
        .take_while(move |(kind, _)| kind.channel == channel)
}

#[derive(Debug, Default)]
pub(super) struct WaitingFinishes {
    by_channel: FinishesByChannel,
    count: usize,
    /// When the oldest one came.
    since: Option<Monotonic>,
    /// Somebody waits for them.
    is_hurried: bool,
    /// A backup's cut is being made, so they stay out of the batches.
    is_held: bool,
}

impl WaitingFinishes {
    pub(super) fn add(&mut self, kind: FinishKind, seq: Seq, now: Monotonic) {
        self.by_channel.entry(kind).or_default().push(seq);
        self.count += 1;
        self.since.get_or_insert(now);
    }

    pub(super) const fn count(&self) -> usize {
        self.count
    }

    pub(super) const fn by_channel(&self) -> &FinishesByChannel {
        &self.by_channel
    }

    pub(super) fn into_all(self) -> FinishesByChannel {
        self.by_channel
    }

    /// What has waited for a hold does not linger afterwards.
    pub(super) const fn hold(&mut self, is_held: bool) {
        if std::mem::replace(&mut self.is_held, is_held) {
            self.hurry();
        }
    }

    pub(super) const fn is_held(&self) -> bool {
        self.is_held
    }

    pub(super) const fn hurry(&mut self) {
        self.is_hurried = self.count > 0;
    }

    pub(super) fn hurry_if(&mut self, is_awaited: impl Fn(ChannelIncarnation, &[Seq]) -> bool) {
        self.is_hurried = self.is_hurried
            || self
                .by_channel
                .iter()
                .any(|(kind, seqs)| is_awaited(kind.channel, seqs));
    }

    /// Whether they need a batch at once.
    pub(super) const fn are_urgent(&self) -> bool {
        !self.is_held && (self.is_hurried || self.count >= FINISHES_WAITING_MAX)
    }

    /// When they have lingered long enough for a batch of their own.
    pub(super) fn due_at(&self, is_node_busy: bool) -> Option<Monotonic> {
        if self.is_held {
            return None;
        }
        let linger = if is_node_busy && self.count <= BUSY_FINISHES_MAX {
            BUSY_LINGER
        } else if self.count >= DRAIN_FINISHES_MIN {
            DRAIN_LINGER
        } else {
            FINISH_LINGER
        };
        Some(self.since? + linger)
    }

    /// Takes up to `count_max` of them for a batch.
    pub(super) fn take(&mut self, count_max: usize) -> FinishesByChannel {
        if self.count <= count_max {
            self.count = 0;
            self.since = None;
            self.is_hurried = false;
            return std::mem::take(&mut self.by_channel);
        }
        self.count -= count_max;
        let mut taken = FinishesByChannel::new();
        let mut room = count_max;
        while room > 0
            && let Some((kind, mut seqs)) = self.by_channel.pop_first()
        {
            if seqs.len() > room {
                self.by_channel.insert(kind, seqs.split_off(room));
            }
            room -= seqs.len();
            taken.insert(kind, seqs);
        }
        taken
    }

    /// Takes back those of a batch that is not in the log. They have lingered already.
    pub(super) fn put_back(&mut self, finishes: FinishesByChannel) {
        for (kind, seqs) in finishes {
            self.count += seqs.len();
            self.by_channel.entry(kind).or_default().extend(seqs);
        }
        self.hurry();
    }
}
