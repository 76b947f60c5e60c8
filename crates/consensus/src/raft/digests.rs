//! The digest of a replica's state after a given entry, so that replicas can be compared while they go on.
//!
//! A replica has its present state only. So it is asked about its last entry, or about one that is still to come.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_environment::run_long;
use nsquorum_ids::{FeatureLevel, LogIndex};
use nsquorum_topic::Digest;
use tokio::sync::oneshot;

/// How long a request waits for its entry.
pub(crate) const ENTRY_AWAITED_MAX: Duration = Duration::from_secs(1);
/// Requests that wait at one replica. Each replica of the group has one under way at most.
const REQUESTS_MAX: usize = 16;
/// Hashing more takes milliseconds.
const LONG_STATE_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct DigestRequest {
    pub(crate) at: LogIndex,
    /// The highest that the asking release knows. Releases that differ in it may encode equal states differently.
    pub(crate) level: FeatureLevel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigestAnswer {
    Digest(Digest),
    /// The replica has applied later entries already, up to this one.
    Passed(LogIndex),
    /// The entry did not come in time, the releases differ, or there is no answer.
    Unknown,
}

/// The encoded state, or the later entry that is applied already.
type StateOrPassed = Result<Bytes, LogIndex>;

/// Requests that wait until their entries are applied.
#[derive(Default)]
pub(super) struct DigestRequests(Vec<(LogIndex, oneshot::Sender<StateOrPassed>)>);

impl DigestRequests {
    pub(super) fn add(&mut self, at: LogIndex) -> PendingDigest {
        let (sender, receiver) = oneshot::channel();
        self.0.retain(|(_, sender)| !sender.is_closed());
        if self.0.len() < REQUESTS_MAX {
            self.0.push((at, sender));
        }
        PendingDigest(receiver)
    }

    /// Answers the requests about entries up to `applied`. `encode` gives the state after that entry.
    pub(super) fn answer(&mut self, applied: LogIndex, encode: impl Fn() -> Bytes) {
        for (at, sender) in self.0.extract_if(.., |(at, _)| *at <= applied) {
            if !sender.is_closed() {
                drop(sender.send(if at == applied { Ok(encode()) } else { Err(applied) }));
            }
        }
        self.0.shrink_to_fit();
    }
}

/// A request that the state machine has taken.
pub(super) struct PendingDigest(oneshot::Receiver<StateOrPassed>);

impl PendingDigest {
    pub(super) async fn wait(self) -> DigestAnswer {
        match tokio::time::timeout(ENTRY_AWAITED_MAX, self.0).await {
            Ok(Ok(Ok(state))) => DigestAnswer::Digest(run_long(state.len() > LONG_STATE_BYTES, || Digest::of(&state))),
            Ok(Ok(Err(applied))) => DigestAnswer::Passed(applied),
            Ok(Err(_)) | Err(_) => DigestAnswer::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_digest_is_of_the_state_after_the_very_entry() {
        let mut requests = DigestRequests::default();
        let [past, next, far] = [4, 6, 100].map(|at| requests.add(LogIndex::new(at)));
        for applied in 5..8 {
            requests.answer(LogIndex::new(applied), || applied.to_string().into());
        }
        assert_eq!(past.wait().await, DigestAnswer::Passed(LogIndex::new(5)));
        assert_eq!(next.wait().await, DigestAnswer::Digest(Digest::of(b"6")));
        assert_eq!(far.wait().await, DigestAnswer::Unknown);
    }
}
