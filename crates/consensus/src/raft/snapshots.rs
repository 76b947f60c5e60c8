//! A snapshot on its way from the leader to a replica.
//!
//! It travels in parts, one at a time, with the pauses of [`super::copying`] and of [`super::copy_budget`]. After a
//! lost link it goes on at the part that had no answer. While its parts are answered, the leader does not purge its
//! log.

use std::future::Future;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nsquorum_environment::{Clock, Monotonic};
use nsquorum_storage::log::CHECKPOINT_STATE_BYTES_MAX;
use nsquorum_topic::TermStarts;
use tokio::sync::Semaphore;

use super::calls::CallError;
use super::copying::pause_after;
use super::log_holds::LogHolds;
use super::wire::{NoReplica, RaftAnswer, SnapshotMeta, SnapshotPart, VoteOf};

const PART_BYTES: usize = 1 << 20;
/// How long a transfer waits for a lost link, not counting the wait for the copy budget.
const STALLED_MAX: Duration = Duration::from_secs(10);
/// A replica whose disk hangs must not keep the turns of other snapshots.
const ANSWER_MAX: Duration = Duration::from_secs(60);
const RETRY_EVERY: Duration = Duration::from_millis(200);

/// The leader's side.
pub(super) struct OutgoingSnapshot {
    pub(super) vote: VoteOf,
    pub(super) meta: SnapshotMeta,
    pub(super) state: Bytes,
    pub(super) term_starts: TermStarts,
}

impl OutgoingSnapshot {
    /// Sends each part with `call`. Returns the answer to the last one. `pay` takes a part's bytes from the copy
    /// budget, or says after how long to try again. The transfer holds a permit of `turns`, except during that wait.
    pub(super) async fn send<F: Future<Output = Result<RaftAnswer, CallError>>>(
        &self,
        clock: &dyn Clock,
        holds: &LogHolds,
        turns: &Semaphore,
        mut pay: impl FnMut(usize) -> Result<(), Duration>,
        mut call: impl FnMut(SnapshotPart) -> F,
    ) -> Result<RaftAnswer, CallError> {
        // The first part is not retried: a dead node must not keep the turns of other snapshots.
        let (mut offset, mut deadline, mut turn) = (0, Monotonic::START, None);
        loop {
            let part = self.part_at(offset);
            while let Err(wait) = pay(part.bytes.len()) {
                turn = None;
                holds.extend_snapshot(clock.now() + STALLED_MAX);
                tokio::time::sleep(wait).await;
            }
            if turn.is_none() {
                turn = Some(turns.acquire().await.expect("the semaphore is never closed"));
                if offset > 0 {
                    deadline = clock.now() + STALLED_MAX;
                }
            }
            let (end, began) = (offset + part.bytes.len(), clock.now());
            let answer = tokio::time::timeout(ANSWER_MAX, call(part)).await;
            let pause = match answer.unwrap_or(Err(NoReplica::Stopped.into())) {
                Ok(RaftAnswer::Snapshot(_)) if end < self.state.len() => {
                    (offset, deadline) = (end, clock.now() + STALLED_MAX);
                    holds.extend_snapshot(deadline);
                    pause_after(clock.now().since(began))
                }
                Ok(answer @ RaftAnswer::Snapshot(_)) => {
                    holds.snapshot_installed();
                    return Ok(answer);
                }
                Err(CallError::LinkDown) if clock.now() < deadline => RETRY_EVERY,
                outcome => return outcome,
            };
            tokio::time::sleep(pause).await;
        }
    }

    fn part_at(&self, offset: usize) -> SnapshotPart {
        SnapshotPart {
            vote: self.vote,
            meta: self.meta.clone(),
            total: self.state.len() as u64,
            offset: offset as u64,
            bytes: self.state.slice(offset..self.state.len().min(offset + PART_BYTES)),
            term_starts: self.term_starts.clone(),
        }
    }
}

/// The replica's side: the parts that have arrived, and of which leader and snapshot they are.
#[derive(Default)]
pub(super) struct IncomingSnapshot(Option<Box<(VoteOf, SnapshotMeta, BytesMut)>>);

impl IncomingSnapshot {
    /// Returns the whole state with the last part. After an error the leader begins again.
    pub(super) fn add(&mut self, part: &SnapshotPart) -> Result<Option<Bytes>, NoReplica> {
        let mut state = match self.0.take().map(|arrived| *arrived) {
            Some((vote, meta, state)) if vote == part.vote && meta == part.meta => state,
            _ => BytesMut::new(),
        };
        if part.total > CHECKPOINT_STATE_BYTES_MAX as u64 || part.offset > state.len() as u64 {
            return Err(NoReplica::Unreadable);
        }
        // A part comes again if its answer was lost.
        state.truncate(part.offset as usize);
        state.extend_from_slice(&part.bytes);
        if state.len() as u64 >= part.total {
            return Ok(Some(state.freeze()));
        }
        self.0 = Some(Box::new((part.vote, part.meta.clone(), state)));
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use nsquorum_environment::{TokioClock, WallTime};

    use super::*;
    use crate::raft::copy_budget::{Allowance, CopyBudget, CopyRate};

    #[allow(clippy::unnecessary_wraps, reason = "stands for a budget")]
    const fn free(_bytes: usize) -> Result<(), Duration> {
        Ok(())
    }

    fn snapshot(term: u64) -> OutgoingSnapshot {
        OutgoingSnapshot {
            vote: VoteOf::new_committed(term, 1),
            meta: SnapshotMeta {
                last_log_id: None,
                last_membership: openraft::StoredMembership::default(),
            },
            state: (0..3 * PART_BYTES + 5).map(|at| (at % 251) as u8).collect(),
            term_starts: TermStarts::default(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_goes_on_at_the_part_that_had_no_answer() {
        let (snapshot, clock, holds) = (
            snapshot(1),
            TokioClock::new(WallTime::from_nanos(0)),
            LogHolds::default(),
        );
        let (mut incoming, mut sent, mut installed) = (IncomingSnapshot::default(), Vec::new(), None);
        let (lost_request, lost_answer) = (2, 4);
        let turns = Semaphore::new(1);
        let sending = snapshot.send(&clock, &holds, &turns, free, |part| {
            sent.push(part.offset as usize / PART_BYTES);
            assert_eq!(holds.has_snapshot(clock.now()), sent.len() > 1);
            if sent.len() != lost_request {
                installed = incoming.add(&part).unwrap();
            }
            let is_lost = [lost_request, lost_answer].contains(&sent.len());
            ready(if is_lost {
                Err(CallError::LinkDown)
            } else {
                Ok(RaftAnswer::Snapshot(part.vote))
            })
        });
        sending.await.unwrap();
        assert_eq!(sent, [0, 1, 1, 2, 2, 3]);
        assert!(installed == Some(snapshot.state));
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_without_progress_ends_and_lets_the_log_go() {
        let (snapshot, clock, holds) = (
            snapshot(1),
            TokioClock::new(WallTime::from_nanos(0)),
            LogHolds::default(),
        );
        let turns = Semaphore::new(1);
        let sending = snapshot.send(&clock, &holds, &turns, free, |part| {
            ready(
                (part.offset == 0)
                    .then_some(RaftAnswer::Snapshot(part.vote))
                    .ok_or(CallError::LinkDown),
            )
        });
        assert_eq!(sending.await.unwrap_err(), CallError::LinkDown);
        assert!(!holds.has_snapshot(clock.now()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_that_waits_for_the_budget_keeps_the_log_and_not_its_turn() {
        let (snapshot, clock) = (snapshot(1), TokioClock::new(WallTime::from_nanos(0)));
        let (holds, budget) = (LogHolds::default(), CopyBudget::new(CopyRate::MIN));
        // Other copies have spent 30 s of it, more than `STALLED_MAX`.
        budget.spend(30 << 20, clock.now());
        let (mut sent_at, mut allowance) = (Vec::new(), Allowance::default());
        let pay = |bytes| allowance.take(bytes as u64, 0, &budget, clock.now());
        let turns = Semaphore::new(1);
        let sending = snapshot.send(&clock, &holds, &turns, pay, |part| {
            sent_at.push(clock.now().since(Monotonic::START).as_secs());
            assert!(holds.has_snapshot(clock.now()));
            ready(Ok(RaftAnswer::Snapshot(part.vote)))
        });
        let other = async {
            // Between the first part and the second.
            tokio::time::sleep(Duration::from_millis(30_500)).await;
            assert_eq!(turns.available_permits(), 1, "a voter's snapshot could be sent");
        };
        tokio::join!(sending, other).0.unwrap();
        assert_eq!(sent_at, [30, 31, 32, 32]);
    }

    #[test]
    fn a_gap_and_a_part_of_another_leader_are_refused() {
        for (term, offset) in [(1, 2 * PART_BYTES), (2, PART_BYTES)] {
            let mut incoming = IncomingSnapshot::default();
            assert_eq!(incoming.add(&snapshot(1).part_at(0)), Ok(None));
            assert_eq!(
                incoming.add(&snapshot(term).part_at(offset)),
                Err(NoReplica::Unreadable)
            );
        }
    }
}
