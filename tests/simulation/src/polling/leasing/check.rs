//! The promise to workers, from their side, and what the log must show of their leases.
//!
//! A leader has acted between a request and its answer, so every check goes by the safe one of those times.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use nsquorum_broker::{Delivery, DeliveryToken, LeaseOutcome, LeaseStep, Settled};
use nsquorum_topic::{Channel, DeliveryId, Lease};

use super::names::channel;
use crate::records::replicated::{ReplicatedLog, Step};
use crate::world::TICK;

pub(super) const IN_FLIGHT_MAX: usize = 8;
pub(super) const LEASE: Duration = Duration::from_secs(2);
pub(super) const LONG_LEASE: Duration = Duration::from_secs(8);
/// No handler takes so long, but a job that waits for a cluster may.
pub(super) const LEASE_MAX: Duration = Duration::from_secs(120);
/// The clocks of nodes agree with the true time only to a tick each.
const SLACK: Duration = TICK.saturating_mul(2);

/// A delivery, by the true time.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) token: DeliveryToken,
    key: Bytes,
    asked: Duration,
    received: Duration,
    /// Until then its worker was promised the message.
    promised_until: Duration,
    /// When its worker first tried to settle it.
    pub(super) let_go: Option<Duration>,
    /// When a finish was answered `done`.
    finished: Option<Duration>,
    /// When an extension was answered `lost`.
    lost: Option<Duration>,
}

impl Held {
    pub(super) fn new(delivery: Delivery, asked: Duration, received: Duration) -> Self {
        Self {
            token: delivery.token,
            key: delivery.body,
            asked,
            received,
            promised_until: asked + LEASE,
            let_go: None,
            finished: None,
            lost: None,
        }
    }

    pub(super) fn note_renewal(&mut self, step: LeaseStep, settled: Settled, asked: Duration, now: Duration) {
        if !settled.is_done {
            self.lost.get_or_insert(now);
        } else if let LeaseStep::Extend(wanted) = step {
            let granted = settled.granted.unwrap_or_default().min(wanted);
            self.promised_until = self.promised_until.max(asked + granted);
        }
    }

    pub(super) fn note_end(&mut self, step: LeaseStep, settled: Settled, now: Duration) {
        if settled.is_done && step == LeaseStep::End(LeaseOutcome::Finished) {
            self.finished = Some(now);
        }
    }

    fn holds_at(&self, time: Duration) -> bool {
        let end = self.promised_until.min(self.let_go.unwrap_or(Duration::MAX));
        self.received <= time && time + SLACK < end
    }
}

#[derive(Default)]
pub(super) struct Record {
    /// In the order in which they were received.
    pub(super) held: Vec<Held>,
    /// Polls whose workers have said that they got no answer.
    pub(super) reported: usize,
}

impl Record {
    pub(super) fn check(&self, log: &ReplicatedLog) -> Result<String, String> {
        for held in self.held.iter() {
            self.check_promise(held)?;
        }
        for held in &self.held {
            self.check_finish(held, log)?;
        }
        if log.state().has_leases() {
            return Err("a lease has outlasted its message".to_owned());
        }
        let with_message = self.check_logged(log)?;
        let inherited = self.check_elections(log)?;
        let put_back = check_put_backs(log)?;
        let has_late_finish = |step: &&Step| {
            let channel = billing(step);
            channel.is_some_and(|channel| channel.leases().any(|lease| channel.has_late_finish(lease.seq)))
        };
        Ok(format!(
            "{} promised, {with_message} leased with their messages, {inherited} inherited, {} states with late \
             finishes, {} reported, {put_back} put back",
            self.held.len(),
            log.steps.iter().filter(has_late_finish).count(),
            self.reported,
        ))
    }

    fn check_promise(&self, held: &Held) -> Result<(), String> {
        let mut in_flight = 0;
        for other in self.held.iter().filter(|other| other.holds_at(held.received)) {
            in_flight += 1;
            // An answer may have been on its way for longer than its lease.
            if other.token != held.token && other.key == held.key && held.holds_at(held.received) {
                return Err(format!("two workers hold one key: {other:?} and {held:?}"));
            }
        }
        if in_flight > IN_FLIGHT_MAX {
            return Err(format!("too many are in flight with {held:?}"));
        }
        if held.lost.is_some_and(|lost| held.holds_at(lost)) {
            return Err(format!("a lease was lost before its end: {held:?}"));
        }
        Ok(())
    }

    /// The log has the lease of each delivery. Returns how many of those are in the entries of their messages.
    fn check_logged(&self, log: &ReplicatedLog) -> Result<usize, String> {
        let mut is_with_message = BTreeMap::new();
        for [before, after] in log.steps.array_windows() {
            for lease in billing(after).into_iter().flat_map(Channel::leases) {
                let is_new_message = lease.seq >= before.state.next_seq();
                is_with_message.entry(lease.delivery).or_insert(is_new_message);
            }
        }
        let mut count = 0;
        for held in &self.held {
            let delivery = DeliveryId {
                term: held.token.term,
                number: held.token.delivery | DeliveryToken::LEASED,
            };
            let found = is_with_message.get(&delivery);
            count += usize::from(*found.ok_or_else(|| format!("the log lacks the lease of {held:?}"))?);
        }
        Ok(count)
    }

    /// An inherited lease that no worker has got costs no attempt. Returns how many leases were inherited.
    fn check_elections(&self, log: &ReplicatedLog) -> Result<usize, String> {
        let term_of = |step: &Step| step.state.applied().map(|(_, term)| term);
        let mut inherited = BTreeSet::new();
        for [before, after] in log.steps.array_windows() {
            for lease in billing(before).into_iter().flat_map(Channel::leases) {
                if term_of(before) < term_of(after) {
                    inherited.insert(lease.delivery);
                }
                let exception = billing(after).and_then(|channel| channel.exception(lease.seq));
                let has_failed = exception.is_some_and(|exception| exception.attempts == lease.attempts);
                if has_failed && inherited.contains(&lease.delivery) && !self.was_received(lease) {
                    return Err(format!("an election has cost an attempt: {lease:?}"));
                }
            }
        }
        Ok(inherited.len())
    }

    fn was_received(&self, lease: &Lease) -> bool {
        let is_it = |held: &Held| held.token.seq == lease.seq && held.token.attempts == lease.attempts;
        self.held.iter().any(is_it)
    }

    fn check_finish(&self, held: &Held, log: &ReplicatedLog) -> Result<(), String> {
        let Some(done) = held.finished else { return Ok(()) };
        if !log.finished.contains_key(&(held.token.channel, held.token.seq)) {
            return Err(format!("done, and not finished: {held:?}"));
        }
        let is_repeat = |other: &&Held| other.token.seq == held.token.seq && other.asked >= done;
        match self.held.iter().find(is_repeat) {
            Some(again) => Err(format!("delivered after {held:?} was done: {again:?}")),
            None => Ok(()),
        }
    }
}

/// A message that is put back spends no attempt, and waits. Returns how often one was.
fn check_put_backs(log: &ReplicatedLog) -> Result<usize, String> {
    let mut count = 0;
    for [before, after] in log.steps.array_windows() {
        for (seq, now) in billing(after).into_iter().flat_map(Channel::exceptions) {
            let old = billing(before).and_then(|channel| channel.exception(seq));
            if now.put_backs == old.map_or(0, |old| old.put_backs) {
                continue;
            }
            count += 1;
            if now.attempts != old.map(|old| old.attempts).unwrap_or_default() || now.not_before.is_none() {
                return Err(format!("putting {seq:?} back has made {now:?} of {old:?}"));
            }
        }
    }
    Ok(count)
}

fn billing(step: &Step) -> Option<&Channel> {
    step.state.channel_by_name(&channel())
}
