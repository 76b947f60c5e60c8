//! The lease table of one subscription.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_topic::{Attempts, CLIENTS_ATTEMPTS_MAX, ChannelIncarnation, Seq};

use super::delivery::{Delivery, DeliveryToken, LeaseEvent, LeaseOutcome};

/// The subscription does not hold this message (any more).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotHeld;

/// How many leases an emptied channel took from the subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Emptied(pub usize);

#[derive(Clone, Copy, Debug)]
struct Lease {
    token: DeliveryToken,
    began: Monotonic,
    deadline: Monotonic,
    /// TOUCH cannot push the deadline beyond this: delivery time + `max_msg_timeout`.
    deadline_max: Monotonic,
    /// Whether the client was shown fewer attempts than were made, so that it does not give up.
    hides_attempts: bool,
}

/// Messages that one consumer holds. Bounded by the ready count, which the topic leader enforces.
#[derive(Debug, Default)]
pub struct LeaseTable {
    msg_timeout: Duration,
    max_msg_timeout: Duration,
    leases: BTreeMap<Seq, Lease>,
    deadlines: BTreeSet<(Monotonic, Seq)>,
    /// The highest attempt that the client was shown and has requeued. Up to that one it calls its handler.
    requeued_attempts_max: Attempts,
    /// The client gives up at the attempt that equals its limit, and not at the next one.
    gives_up_at_limit: bool,
}

impl LeaseTable {
    /// An empty table. `msg_timeout` is the consumer's own, `max_msg_timeout` the node's bound for TOUCH.
    pub fn new(msg_timeout: Duration, max_msg_timeout: Duration) -> Self {
        Self {
            msg_timeout,
            max_msg_timeout,
            leases: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            requeued_attempts_max: Attempts::default(),
            gives_up_at_limit: false,
        }
    }

    /// Adapts the table to how the client with this user agent gives messages up.
    #[must_use]
    pub fn for_client(self, user_agent: &str) -> Self {
        Self {
            gives_up_at_limit: user_agent.starts_with("nsq-j/"),
            ..self
        }
    }

    /// The attempts that this client is shown.
    pub fn shown_attempts(&self, delivery: &Delivery) -> Attempts {
        if self.gives_up_at_limit && delivery.attempts_max.is_some() {
            return Attempts::new(1);
        }
        delivery.shown_attempts()
    }

    /// The message is being written to the socket: its lease begins.
    pub fn delivered(&mut self, delivery: &Delivery, now: Monotonic) {
        self.begin(delivery.token, now, now + self.msg_timeout, now + self.max_msg_timeout);
        if self.shown_attempts(delivery) < delivery.token.attempts
            && let Some(lease) = self.leases.get_mut(&delivery.token.seq)
        {
            lease.hides_attempts = true;
        }
    }

    pub(crate) fn begin(
        &mut self,
        token: DeliveryToken,
        began: Monotonic,
        deadline: Monotonic,
        deadline_max: Monotonic,
    ) {
        let seq = token.seq;
        let lease = Lease {
            token,
            began,
            deadline,
            deadline_max,
            hides_attempts: false,
        };
        // A redelivery to the same consumer replaces the lease of the earlier one: nsqd accepts the late FIN then, too.
        if let Some(earlier) = self.leases.insert(seq, lease) {
            self.deadlines.remove(&(earlier.deadline, seq));
        }
        self.deadlines.insert((deadline, seq));
    }

    /// FIN.
    pub fn finish(&mut self, seq: Seq) -> Result<LeaseEvent, NotHeld> {
        let Some(lease) = self.remove(seq) else {
            // nsqjs hands a message beyond its limit to the handler too, and finishes it even after a requeue.
            self.requeued_attempts_max = Attempts::default();
            return Err(NotHeld);
        };
        let attempts = lease.token.attempts;
        let is_at_limit = self.gives_up_at_limit && attempts == CLIENTS_ATTEMPTS_MAX;
        let has_higher_limit = attempts <= self.requeued_attempts_max;
        let outcome = if lease.hides_attempts || (has_higher_limit && attempts > CLIENTS_ATTEMPTS_MAX) {
            LeaseOutcome::HANDLED
        } else if is_at_limit && !has_higher_limit {
            LeaseOutcome::GIVEN_UP
        } else {
            LeaseOutcome::Finished
        };
        Ok(LeaseEvent {
            token: lease.token,
            outcome,
        })
    }

    /// REQ with a delay that has been clamped to the node's `max_req_timeout`.
    pub fn requeue(&mut self, seq: Seq, delay_ms: u32) -> Result<LeaseEvent, NotHeld> {
        if let Some(lease) = self.leases.get(&seq).filter(|lease| !lease.hides_attempts) {
            self.requeued_attempts_max = self.requeued_attempts_max.max(lease.token.attempts);
        }
        self.end(seq, LeaseOutcome::Requeued { delay_ms })
    }

    /// TOUCH: the lease runs for a full `msg_timeout` from now, silently capped at the delivery time +
    /// `max_msg_timeout`.
    pub fn touch(&mut self, seq: Seq, now: Monotonic) -> Result<(), NotHeld> {
        self.extend(seq, now + self.msg_timeout).map(drop)
    }

    /// Never shortens a lease. Returns when it ends now.
    pub(crate) fn extend(&mut self, seq: Seq, deadline: Monotonic) -> Result<Monotonic, NotHeld> {
        let present = self.leases.get(&seq).ok_or(NotHeld)?.deadline;
        self.set_deadline(seq, deadline.max(present))
    }

    /// At most the lease's latest end. Returns when it ends now.
    pub(crate) fn set_deadline(&mut self, seq: Seq, deadline: Monotonic) -> Result<Monotonic, NotHeld> {
        let lease = self.leases.get_mut(&seq).ok_or(NotHeld)?;
        self.deadlines.remove(&(lease.deadline, seq));
        lease.deadline = deadline.min(lease.deadline_max);
        self.deadlines.insert((lease.deadline, seq));
        Ok(lease.deadline)
    }

    /// Removes the leases that have run out by `now`, in the order of their deadlines.
    pub fn expire(&mut self, now: Monotonic) -> Vec<LeaseEvent> {
        self.expire_as(now, |_| LeaseOutcome::TimedOut)
    }

    /// Removes the leases that have run out. A lease costs no attempt if the node let no client in during its time.
    pub(crate) fn expire_after_lockout(&mut self, now: Monotonic, last_lockout: Option<Monotonic>) -> Vec<LeaseEvent> {
        self.expire_as(now, |lease| {
            if Some(lease.began) <= last_lockout {
                LeaseOutcome::Returned
            } else {
                LeaseOutcome::TimedOut
            }
        })
    }

    /// When [`expire`](Self::expire) has something to do next.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Messages held.
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Whether nothing is held.
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// The channel was emptied: nothing is held any more, and late FINs are refused.
    pub fn empty(&mut self) -> Emptied {
        let count = self.leases.len();
        self.leases.clear();
        self.deadlines.clear();
        Emptied(count)
    }

    /// The connection is gone: what it held stays in flight until its own deadline (nsqd's rule).
    pub fn disconnect(self) -> OrphanedLeases {
        OrphanedLeases {
            table: self,
            are_attempts_waived: false,
        }
    }

    fn expire_as(&mut self, now: Monotonic, outcome_of: impl Fn(&Lease) -> LeaseOutcome) -> Vec<LeaseEvent> {
        let mut events = Vec::new();
        while let Some((deadline, seq)) = self.deadlines.first().copied() {
            if deadline > now {
                break;
            }
            let outcome = outcome_of(&self.leases[&seq]);
            events.extend(self.end(seq, outcome));
        }
        events
    }

    fn end(&mut self, seq: Seq, outcome: LeaseOutcome) -> Result<LeaseEvent, NotHeld> {
        let lease = self.remove(seq).ok_or(NotHeld)?;
        Ok(LeaseEvent {
            token: lease.token,
            outcome,
        })
    }

    fn remove(&mut self, seq: Seq) -> Option<Lease> {
        let lease = self.leases.remove(&seq)?;
        self.deadlines.remove(&(lease.deadline, seq));
        Some(lease)
    }
}

/// Leases of a consumer whose connection has ended. They can only time out.
#[derive(Debug, Default)]
pub struct OrphanedLeases {
    table: LeaseTable,
    are_attempts_waived: bool,
}

impl OrphanedLeases {
    /// The node has ended the connection through its own fault, so the deliveries cost no attempt. They still last
    /// until their deadlines, because the consumer may be working on them.
    pub const fn waive_attempts(&mut self) {
        self.are_attempts_waived = true;
    }

    /// Removes the leases that have run out by `now`.
    pub fn expire(&mut self, now: Monotonic) -> Vec<LeaseEvent> {
        let outcome = if self.are_attempts_waived {
            LeaseOutcome::Returned
        } else {
            LeaseOutcome::Disconnected
        };
        self.table.expire_as(now, |_| outcome)
    }

    /// When the next one runs out.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.table.next_deadline()
    }

    /// The channel that they are of; `None` if all have run out.
    pub(crate) fn channel(&self) -> Option<ChannelIncarnation> {
        self.table.leases.values().next().map(|lease| lease.token.channel)
    }

    /// Whether all have run out.
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// The deliveries that were written to the socket.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = &DeliveryToken> {
        self.table.leases.values().map(|lease| &lease.token)
    }

    /// Whether this delivery of the message is among them: it was written to the socket.
    pub(crate) fn holds(&self, seq: Seq, delivery: u64) -> bool {
        self.table
            .leases
            .get(&seq)
            .is_some_and(|lease| lease.token.delivery == delivery)
    }

    /// The channel was emptied.
    pub fn empty(&mut self) -> Emptied {
        self.table.empty()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use nsquorum_ids::Term;
    use nsquorum_topic::{Attempts, ChannelIncarnation, LogTime};

    use super::*;

    fn delivery(seq: u64, attempts: u16) -> Delivery {
        Delivery {
            token: DeliveryToken {
                channel: ChannelIncarnation::new(1),
                seq: Seq::new(seq),
                attempts: Attempts::new(attempts),
                term: Term::new(1),
                delivery: seq * 10 + u64::from(attempts),
            },
            published_at: LogTime::new(0),
            body: Bytes::from_static(b"x"),
            crc32c: 0,
            attempts_max: None,
            allows_prefetch: false,
            is_last_attempt: false,
            keys: None,
        }
    }

    fn at(ms: u64) -> Monotonic {
        Monotonic::START + Duration::from_millis(ms)
    }

    fn table() -> LeaseTable {
        LeaseTable::new(Duration::from_millis(100), Duration::from_millis(250))
    }

    #[test]
    fn a_lease_ends_once() {
        let mut table = table();
        table.delivered(&delivery(1, 1), at(0));
        let event = table.finish(Seq::new(1)).expect("held");
        assert_eq!((event.token.seq, event.outcome), (Seq::new(1), LeaseOutcome::Finished));
        assert_eq!(table.finish(Seq::new(1)), Err(NotHeld));
        assert_eq!(table.requeue(Seq::new(1), 0), Err(NotHeld));
        assert!(table.expire(at(10_000)).is_empty());
    }

    fn outcome_of_fin(table: &mut LeaseTable, delivery: &Delivery) -> LeaseOutcome {
        table.delivered(delivery, at(0));
        table.finish(delivery.token.seq).expect("held").outcome
    }

    #[test]
    fn a_requeue_proves_no_higher_limit_if_a_fin_follows_it() {
        let mut table = table();
        table.delivered(&delivery(1, 6), at(0));
        table.requeue(Seq::new(1), 0).expect("held");
        assert_eq!(outcome_of_fin(&mut table, &delivery(2, 6)), LeaseOutcome::HANDLED);
        assert_eq!(table.finish(Seq::new(1)), Err(NotHeld));
        assert_eq!(outcome_of_fin(&mut table, &delivery(3, 6)), LeaseOutcome::Finished);
    }

    #[test]
    fn nsq_j_gives_up_at_its_limit() {
        let mut table = table().for_client("nsq-j/1.2");
        assert_eq!(outcome_of_fin(&mut table, &delivery(1, 4)), LeaseOutcome::Finished);
        assert_eq!(outcome_of_fin(&mut table, &delivery(1, 5)), LeaseOutcome::GIVEN_UP);
        let hidden = Delivery {
            attempts_max: Some(Attempts::new(2)),
            ..delivery(1, 5)
        };
        assert_eq!(table.shown_attempts(&hidden), Attempts::new(1));
        assert_eq!(outcome_of_fin(&mut table, &hidden), LeaseOutcome::HANDLED);
    }

    #[test]
    fn leases_run_out_at_their_deadline_and_not_before() {
        let mut table = table();
        table.delivered(&delivery(2, 1), at(0));
        table.delivered(&delivery(1, 1), at(50));
        assert_eq!(table.next_deadline(), Some(at(100)));
        assert!(table.expire(at(99)).is_empty());
        let events = table.expire(at(150));
        assert_eq!(events.iter().map(|e| e.token.seq.get()).collect::<Vec<_>>(), [2, 1]);
        assert!(events.iter().all(|e| e.outcome == LeaseOutcome::TimedOut));
        assert_eq!(table.finish(Seq::new(1)), Err(NotHeld));
    }

    #[test]
    fn touch_extends_up_to_the_cap() {
        let mut table = table();
        table.delivered(&delivery(1, 1), at(0));
        table.touch(Seq::new(1), at(90)).expect("held");
        assert_eq!(table.next_deadline(), Some(at(190)));
        table.touch(Seq::new(1), at(180)).expect("held");
        assert_eq!(
            table.next_deadline(),
            Some(at(250)),
            "capped at delivery + max_msg_timeout"
        );
        assert_eq!(table.touch(Seq::new(2), at(0)), Err(NotHeld));
    }

    #[test]
    fn a_redelivery_to_the_same_consumer_takes_over_the_lease() {
        let mut table = table();
        table.delivered(&delivery(1, 1), at(0));
        table.delivered(&delivery(1, 2), at(60));
        assert!(
            table.expire(at(100)).is_empty(),
            "the first delivery's deadline is gone"
        );
        assert_eq!(
            table.finish(Seq::new(1)).expect("held").token.attempts,
            Attempts::new(2)
        );
    }

    #[test]
    fn what_a_lost_consumer_held_runs_out_as_disconnected() {
        let mut table = table();
        table.delivered(&delivery(1, 1), at(0));
        let mut orphans = table.disconnect();
        assert!(orphans.expire(at(99)).is_empty());
        assert_eq!(orphans.expire(at(100))[0].outcome, LeaseOutcome::Disconnected);
        assert!(orphans.is_empty());
    }

    #[test]
    fn an_emptied_channel_takes_every_lease() {
        let mut table = table();
        table.delivered(&delivery(1, 1), at(0));
        table.delivered(&delivery(2, 1), at(0));
        assert_eq!(table.empty(), Emptied(2));
        assert!(table.is_empty());
        assert_eq!(table.finish(Seq::new(1)), Err(NotHeld));
        assert!(table.expire(at(10_000)).is_empty());
    }

    #[test]
    fn a_client_that_has_requeued_an_attempt_does_not_give_up_at_that_one() {
        let mut table = table();
        table.delivered(&delivery(1, 7), at(0));
        table.requeue(Seq::new(1), 0).unwrap();
        for (attempts, outcome) in [(7, LeaseOutcome::HANDLED), (8, LeaseOutcome::Finished)] {
            table.delivered(&delivery(2, attempts), at(0));
            assert_eq!(table.finish(Seq::new(2)).unwrap().outcome, outcome);
        }
    }

    #[test]
    fn a_fin_says_whether_the_client_was_shown_fewer_attempts() {
        for (attempts_max, outcome) in [
            (None, LeaseOutcome::Finished),
            (Some(Attempts::new(5)), LeaseOutcome::HANDLED),
        ] {
            let mut table = table();
            table.delivered(
                &Delivery {
                    attempts_max,
                    ..delivery(1, 6)
                },
                at(0),
            );
            assert_eq!(table.finish(Seq::new(1)).unwrap().outcome, outcome);
        }
    }
}
