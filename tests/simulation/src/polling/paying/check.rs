//! No retry early, no limit exceeded, and nothing delivered after its finish was answered `done`.
//!
//! A leader has sent a message between its poll's request and answer, so every check goes by the safe one of those
//! times. Limits are checked for each leader alone, because a crash forgets leases.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_api::TopicChange;
use nsquorum_broker::{DeliveryToken, LeaseOutcome, LeaseStep, PublishError};
use nsquorum_ids::Term;

use crate::records::replicated::ReplicatedLog;
use crate::world::TICK;

pub(super) const RATE: u32 = 20;
pub(super) const IN_FLIGHT_MAX: usize = 3;
pub(super) const LEASE: Duration = Duration::from_secs(1);
/// The clocks of nodes agree with the true time only to a tick each.
const SLACK: Duration = TICK.saturating_mul(2);

#[derive(Debug)]
pub(super) struct Administered {
    pub(super) change: TopicChange,
    /// Whether it switches the limits on or off.
    pub(super) limits: Option<bool>,
    pub(super) id: u64,
    pub(super) sent: Duration,
    pub(super) answered: Option<Duration>,
}

/// A delivery, by the true time.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) token: DeliveryToken,
    pub(super) asked: Duration,
    pub(super) received: Duration,
    /// When its worker first tried to settle it.
    pub(super) let_go: Option<Duration>,
    pub(super) done: Option<(LeaseStep, Duration)>,
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) changes: Vec<Administered>,
    /// In the order in which they were received.
    pub(super) held: Vec<Held>,
    pub(super) refusals: Vec<PublishError>,
    pub(super) doubts_clocks: bool,
}

impl Record {
    /// The switch under which the limits held for this delivery until `end`.
    fn limited_by(&self, held: &Held, end: Duration, log: &ReplicatedLog) -> Option<u64> {
        let last = self
            .changes
            .iter()
            .rfind(|change| change.limits.is_some() && change.sent <= end)?;
        let (_, term) = log
            .steps
            .iter()
            .find(|step| step.requests.contains(&last.id))?
            .state
            .applied()?;
        (last.limits? && last.answered? <= held.asked && term <= held.token.term).then_some(last.id)
    }

    pub(super) fn check(&self, log: &ReplicatedLog) -> Result<String, String> {
        let mut limited = BTreeMap::<(u64, Term), Vec<&Held>>::new();
        let mut retried = 0;
        for held in &self.held {
            if let Some(switch) = self.limited_by(held, held.received, log) {
                limited.entry((switch, held.token.term)).or_default().push(held);
            }
            retried += self
                .check_done(held, log)
                .map_err(|why| format!("{why}, after {held:?}"))?;
        }
        limited.values().try_for_each(|all| check_limits(all))?;
        check_publishes(log)?;
        let refused = |why| self.refusals.iter().filter(|refusal| *refusal.cause() == why).count();
        let (full, late) = (refused(PublishError::TopicFull), refused(PublishError::DeferTooLong));
        let limited = limited.values().flatten().count();
        Ok(format!(
            "{limited} limited, {retried} retried, {full} full, {late} deferred too long"
        ))
    }

    /// Returns how many retries it has checked.
    fn check_done(&self, held: &Held, log: &ReplicatedLog) -> Result<usize, String> {
        let (Some(sent), Some((LeaseStep::End(outcome), done))) = (held.let_go, held.done) else {
            return Ok(0);
        };
        let DeliveryToken {
            channel,
            seq,
            term,
            attempts,
            ..
        } = held.token;
        let mut others = self.held.iter().filter(|other| other.token.seq == seq);
        let delay = match outcome {
            LeaseOutcome::Finished if !log.finished.contains_key(&(channel, seq)) => {
                return Err("unfinished".to_owned());
            }
            LeaseOutcome::Finished | LeaseOutcome::Buried => {
                return others
                    .find(|other| other.asked >= done)
                    .map_or(Ok(0), |again| Err(format!("delivered again: {again:?}")));
            }
            LeaseOutcome::Returned => return Ok(0),
            LeaseOutcome::Delayed { delay_ms } => Duration::from_millis(delay_ms.into()),
            _ if self.limited_by(held, done, log).is_some() => Duration::from_secs(1),
            _ => return Ok(0),
        };
        let Some(next) = others.find(|other| other.token.attempts > attempts && other.received >= sent) else {
            return Ok(0);
        };
        let is_hastened = self.changes.iter().any(|asked| {
            matches!(asked.change, TopicChange::Retry(..))
                && asked.sent <= next.received
                && asked.answered.is_none_or(|at| at >= sent)
        });
        if next.received + SLACK < sent + delay && !is_hastened && !(self.doubts_clocks && next.token.term > term) {
            return Err(format!("retried early: {next:?}"));
        }
        Ok(1)
    }
}

fn check_limits(all: &[&Held]) -> Result<(), String> {
    for held in all {
        let is_held_then = |other: &&&Held| {
            let end = other.let_go.unwrap_or(Duration::MAX).min(other.asked + LEASE - SLACK);
            (other.received..end).contains(&held.received)
        };
        if all.iter().filter(is_held_then).count() > IN_FLIGHT_MAX {
            return Err(format!("too many are in flight with {held:?}"));
        }
        for (count, later) in (1..).zip(all.iter().filter(|later| later.asked >= held.asked)) {
            if Duration::from_secs(count) / RATE > later.received - held.asked + Duration::from_millis(100) + SLACK {
                return Err(format!("{count} deliveries from {held:?} to {later:?}"));
            }
        }
    }
    Ok(())
}

fn check_publishes(log: &ReplicatedLog) -> Result<(), String> {
    for [before, step] in log.steps.array_windows() {
        let (state, settings, new) = (&step.state, step.state.settings(), before.state.next_seq());
        // The bodies are counted here, without the state's own sums.
        let stored = log
            .messages
            .range(before.state.original_from()..new)
            .map(|(_, body)| body.len() as u64);
        if state.next_seq() > new && settings.max_bytes().is_some_and(|max| stored.sum::<u64>() >= max) {
            return Err(format!("entry {} is beyond max_bytes", step.index));
        }
        if settings.max_defer().is_some()
            && state
                .queue
                .deferrals
                .due()
                .any(|(due, seq)| seq >= new && due > state.time().plus_ms(1000))
        {
            return Err(format!("entry {} is beyond max_defer", step.index));
        }
    }
    Ok(())
}
