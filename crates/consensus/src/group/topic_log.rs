//! The log of a topic's group for its leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use nsquorum_environment::Monotonic;
use nsquorum_ids::{LogIndex, Term};
use nsquorum_storage::{Entry, EntryKind, GroupLog, KeyRow, KeyScan, StorageError};
use openraft::Raft;
use tokio::sync::mpsc;

use super::confirmation::Confirmation;
use super::events::{TopicEvent, TopicLog};
use super::kept_leases::KeptLeases;
use super::proposing::{prepare, propose};
use crate::liveness::QuorumClock;
use crate::raft::activity::{Activity, NodeLoad};
use crate::raft::{GroupStateMachine, Proposal, RaftTypes};
use crate::registry::GroupHandle;
use crate::replicas::faults::{Condition, ReplicaFault};

pub(super) struct ReplicatedTopicLog {
    pub(super) raft: Raft<RaftTypes, GroupStateMachine>,
    pub(super) activity: Arc<Activity>,
    pub(super) leases: Arc<KeptLeases>,
    pub(super) condition: Condition,
    pub(super) handle: Arc<GroupHandle>,
    pub(super) quorum: Arc<QuorumClock>,
    pub(super) confirmation: Confirmation,
    pub(super) log: Arc<dyn GroupLog>,
    pub(super) events: mpsc::UnboundedSender<TopicEvent>,
}

impl TopicLog for ReplicatedTopicLog {
    fn propose(&self, term: Term, buffer: BytesMut, compresses: bool, ticket: u64) -> BoxFuture<'_, ()> {
        self.activity.proposed(self.handle.group);
        if self.round_trip().is_some() {
            self.leases.keep(&self.handle);
        }
        let events = self.events.clone();
        Box::pin(async move {
            prepare(&self.handle).await;
            propose(
                &self.raft,
                term,
                Proposal {
                    kind: EntryKind::TopicBatch,
                    buffer,
                    compresses,
                },
                move |result| {
                    if let Err(refusal) = result {
                        drop(events.send(TopicEvent::Refused { ticket, refusal }));
                    }
                },
            )
            .await;
        })
    }

    fn leads(&self, term: Term) -> bool {
        self.handle.liveness.serving() == Some(term) && self.confirmation.holds(term)
    }

    fn node_load(&self) -> NodeLoad {
        self.activity.load()
    }

    fn round_trip(&self) -> Option<Duration> {
        self.quorum.round_trip(|is_near| self.handle.is_quorum(is_near))
    }

    fn is_only_replica(&self) -> bool {
        self.handle.decides_alone()
    }

    fn clocks_read_at(&self) -> Option<Monotonic> {
        Some(self.handle.liveness.clocks_read_at())
    }

    fn unreadable(&self, cause: &str) {
        self.condition.found(ReplicaFault::Unreadable, &cause);
    }

    fn read_cached(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Option<Vec<Entry>> {
        self.log.read_cached(from, to, bytes_max)
    }

    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, StorageError> {
        self.log.read(from, to, bytes_max)
    }

    fn scan_keys(&self, scan: &mut KeyScan<'_>) -> Result<Option<Vec<u8>>, StorageError> {
        self.log.scan_keys(scan)
    }

    fn is_encrypted(&self) -> bool {
        self.log.is_encrypted()
    }

    fn key_cached(&self, key: &[u8]) -> Option<Option<KeyRow>> {
        self.log.key_cached(key)
    }

    fn key(&self, key: &[u8]) -> Result<Option<KeyRow>, StorageError> {
        self.log.key(key)
    }
}
