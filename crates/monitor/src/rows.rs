//! From the figures of a topic to the rows of the API, and the state of each channel.

use nsquorum_api::v1::{Channel, ChannelState, NodeName, Topic, TopicState};
use nsquorum_api::{Id, Timestamp, is_like};
use nsquorum_broker::{ChannelFigures, ForwardingFailure, GroupStatus, Oldest};
use nsquorum_protocol::ChannelName;

use crate::settings::Settings;
use crate::table::{ChannelSamples, Entry, Now};
use crate::wire::Observed;

/// A channel whose oldest message is younger keeps up.
const BEHIND_SECONDS: f64 = 5.0;

/// The cluster has a new leader within this time.
const FORWARDING_GRACE_SECONDS: f64 = 10.0;

/// Fewer failed messages than this, or failed deliveries in a row, are no problem by themselves.
const MANY_FAILURES: u64 = 10;

/// A topic, with all that is known of it.
pub(crate) struct Known<'a> {
    pub(crate) name: &'a str,
    pub(crate) group: &'a GroupStatus,
    pub(crate) entry: Option<&'a Entry>,
    pub(crate) measured_at: Option<Timestamp>,
    pub(crate) is_current: bool,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Now,
}

pub(crate) const fn time_of(oldest: Oldest) -> Option<Timestamp> {
    match oldest {
        Oldest::Since(_, time) => Some(time),
        Oldest::Nothing | Oldest::Unknown | Oldest::Unread(_) => None,
    }
}

const fn id_of(oldest: Oldest) -> Option<Id> {
    match oldest {
        Oldest::Since(id, _) | Oldest::Unread(id) => Some(id),
        Oldest::Nothing | Oldest::Unknown => None,
    }
}

/// The age in seconds at that time.
pub(crate) fn age(oldest: Oldest, at: Now) -> Option<f64> {
    time_of(oldest)
        .map(|time| at.age_of(time))
        .or((oldest == Oldest::Nothing).then_some(0.0))
}

/// The oldest message that is due, or has failed.
pub(crate) fn oldest_of(figures: &ChannelFigures) -> Oldest {
    oldest_waiting(figures).or_older(figures.oldest_failed)
}

/// A message that is due ages, whatever it waits behind.
fn oldest_waiting(figures: &ChannelFigures) -> Oldest {
    figures.oldest_due().or_older(figures.oldest_blocked)
}

/// Whether only a few messages wait for a step of the schedule, with those behind them.
fn has_few_retries(figures: &ChannelFigures) -> bool {
    figures.has_schedule && figures.retrying + figures.behind_failed < MANY_FAILURES
}

/// The message by which a channel is judged. A few retries within their schedule age only once they are due.
pub(crate) fn judged_by(figures: &ChannelFigures) -> Oldest {
    if has_few_retries(figures) {
        oldest_waiting(figures)
    } else {
        oldest_of(figures)
    }
}

/// Since when nothing was finished although there were consumers and a due message.
pub(crate) fn idle_since(figures: &ChannelFigures, observed: &Observed) -> Option<Timestamp> {
    let since = time_of(figures.oldest_due())?.max(observed.consumers_changed);
    Some(since.max(observed.last_finish.unwrap_or(observed.since)))
}

impl Known<'_> {
    /// Whether nobody expects the channel to keep up.
    pub(crate) fn may_be_late(&self, channel: &str) -> bool {
        let fits = |pattern: &String| is_like(pattern, &format!("{}/{channel}", self.name));
        self.settings.late_after.is_zero()
            || channel.ends_with("#ephemeral")
            || self.settings.never_late.iter().any(fits)
    }

    pub(crate) fn is_late(&self, figures: &ChannelFigures) -> bool {
        self.age(judged_by(figures)) > Some(self.settings.late_after.as_secs_f64()) && !self.may_be_late(&figures.name)
    }

    fn is_too_long_ago(&self, since: Timestamp, patience_seconds: u64) -> bool {
        self.now.age_of(since) > 2.0 * self.settings.message_timeout.as_secs_f64().max(patience_seconds as f64)
    }

    /// Since when all deliveries fail, and how many did, if that is a problem.
    pub(crate) fn failing(&self, figures: &ChannelFigures, observed: &Observed) -> Option<(Timestamp, u64)> {
        observed.failing.filter(|(since, count)| {
            *count >= MANY_FAILURES && !has_few_retries(figures) && self.is_too_long_ago(*since, 0)
        })
    }

    /// At a forwarding node: why the cluster does not take the channel's messages, if that has lasted.
    pub(crate) fn not_forwarding(&self, figures: &ChannelFigures) -> Option<&ForwardingFailure> {
        let failure = self.entry?.row.figures.forwarding_failure.as_ref()?;
        let has_lasted = self.now.age_of(failure.since) > FORWARDING_GRACE_SECONDS;
        (has_lasted && figures.waiting + figures.deferred > 0).then_some(failure)
    }

    /// A busy topic's oldest message of two seconds ago is finished by now, so ages are those of the report.
    fn age(&self, oldest: Oldest) -> Option<f64> {
        age(
            oldest,
            Now {
                wall: self.measured_at?,
                ..self.now
            },
        )
    }

    /// A channel of which only the name is known.
    pub(crate) fn unknown_channel(&self, name: &ChannelName) -> Channel {
        self.bare_channel(name.to_string())
    }

    fn bare_channel(&self, channel: String) -> Channel {
        Channel {
            topic: self.name.to_owned(),
            channel,
            state: if self.group.leader.is_some() {
                ChannelState::Unknown
            } else {
                ChannelState::NoLeader
            },
            replicas: self.group.replicas.len() as u64,
            in_sync: self.group.leader.map(|_| self.group.in_sync() as u64),
            measured_at: self.measured_at,
            current: self.is_current,
            ..Channel::default()
        }
    }

    pub(crate) fn channel(&self, figures: &ChannelFigures, observed: &Observed, samples: &ChannelSamples) -> Channel {
        let mut row = Channel {
            paused: figures.paused,
            oldest_seconds: self.age(oldest_of(figures)),
            oldest_id: id_of(oldest_of(figures)),
            retrying: Some(figures.retrying),
            withdrawn: Some(figures.withdrawn),
            given_up: Some(figures.given_up.unwrap_or_default()),
            limited: figures.is_limited,
            waiting: Some(figures.waiting),
            in_flight: Some(figures.in_flight),
            deferred: Some(figures.deferred),
            dead: Some(figures.dead),
            parked: Some(figures.parked).filter(|parked| *parked > 0 || !figures.may_have_more_parked),
            consumers: Some(figures.consumers),
            finished_per_second: samples.finishes.rate(self.now.at).filter(|_| self.is_current),
            last_finish: observed.last_finish,
            last_consumer: observed.last_consumer.clone(),
            ..self.bare_channel(figures.name.clone())
        };
        if !self.is_current {
            return row;
        }
        let is_behind = self.age(judged_by(figures)).is_none_or(|age| age > BEHIND_SECONDS);
        let shrinks = samples
            .waiting
            .slope(self.now.at)
            .filter(|slope| *slope < 0.0 && is_behind);
        row.done_in_seconds = shrinks.map(|slope| (figures.waiting as f64 / -slope).round());
        // A slow rate leaves consumers idle.
        let is_idle = !(figures.is_limited && figures.in_flight == 0)
            && idle_since(figures, observed).is_some_and(|since| self.is_too_long_ago(since, figures.patience_seconds));
        // At a forwarding node, the forwarder stands in for the consumers.
        let has_reader = figures.consumers > 0 || self.settings.forwards();
        let is_only_parked = figures.parked > 0 && judged_by(figures) == figures.oldest_blocked;
        row.state = if figures.paused || self.entry.is_some_and(|entry| entry.row.figures.paused) {
            ChannelState::Paused
        } else if has_reader && is_idle
            || self.failing(figures, observed).is_some()
            || self.not_forwarding(figures).is_some()
        {
            ChannelState::Stuck
        } else if !has_reader && figures.waiting > figures.parked {
            ChannelState::NoConsumer
        } else if self.is_late(figures) && !is_only_parked {
            ChannelState::Late
        } else if figures.parked > 0 {
            ChannelState::Parked
        } else if shrinks.is_some() {
            ChannelState::CatchingUp
        } else if is_behind {
            ChannelState::Behind
        } else {
            ChannelState::KeepsUp
        };
        row
    }

    pub(crate) fn topic(&self, channels: &[Channel], leader: Option<NodeName>, has_problem: bool) -> Topic {
        let figures = self.entry.map(|entry| &entry.row.figures);
        let sum = |of: fn(&Channel) -> Option<u64>| figures.and_then(|_| channels.iter().map(of).sum::<Option<u64>>());
        let is_audit = self.settings.audit_topic.as_deref() == Some(self.name) && channels.is_empty();
        let held = figures.map(|figures| {
            if is_audit {
                (0, Oldest::Nothing)
            } else {
                (figures.held, figures.oldest)
            }
        });
        let mut ages = channels.iter().map(|channel| channel.oldest_seconds);
        let own_age = held.and_then(|(_, oldest)| self.age(oldest));
        let paused = figures.is_some_and(|figures| figures.paused);
        Topic {
            topic: self.name.to_owned(),
            state: match () {
                () if leader.is_none() => TopicState::NoLeader,
                () if !self.is_current => TopicState::Unknown,
                () if paused => TopicState::Paused,
                () if channels.is_empty() && held.is_some_and(|(count, _)| count > 0) => TopicState::NoChannel,
                () if has_problem => TopicState::Attention,
                () => TopicState::Ok,
            },
            paused,
            protected: figures.is_some_and(|figures| figures.protected),
            nodes: self
                .group
                .replicas
                .iter()
                .map(|replica| replica.node.to_string())
                .collect(),
            in_sync: leader.as_ref().map(|_| self.group.in_sync() as u64),
            leader,
            channels: figures.map(|_| channels.len() as u64),
            waiting: held
                .zip(sum(|channel| channel.waiting))
                .map(|((held, _), waiting)| held + waiting),
            dead: sum(|channel| channel.dead),
            oldest_seconds: own_age.and_then(|own| ages.try_fold(own, |oldest, age| Some(oldest.max(age?)))),
            published_per_second: self
                .entry
                .filter(|_| self.is_current)
                .and_then(|entry| entry.published.rate(self.now.at)),
            bytes: figures.map(|figures| figures.bytes),
            max_bytes: figures.and_then(|figures| figures.max_bytes),
            measured_at: self.measured_at,
            current: self.is_current,
        }
    }
}
