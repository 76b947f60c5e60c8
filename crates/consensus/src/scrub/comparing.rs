//! Compares this node's replica of a topic with the others, by the digests of their states after the same entry.
//!
//! Checksums do not show a state that went wrong in memory. Each node judges its own replica only. It asks for a new
//! one if a majority agrees on another state, or has applied the entries at which its own has stopped (decision 0042).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use nsquorum_ids::{FeatureLevel, GroupId, LogIndex, NodeId};
use nsquorum_links::Class;
use nsquorum_protocol::TopicName;
use nsquorum_topic::Digest;
use tokio::sync::watch;

use crate::metadata::{MetadataState, TopicRecord};
use crate::raft::{Calls, DigestAnswer, DigestRequest, ENTRY_AWAITED_MAX, RaftAnswer, RaftRequest};
use crate::registry::GroupRegistry;
use crate::replicas::faults::{Condition, ReplicaFault};

/// In a busy topic some replica has passed the entry when it is asked. The next attempts are so many entries ahead.
const ENTRIES_AHEAD: [u64; 7] = [0, 0, 2, 8, 32, 128, 512];
const ANSWER_MAX: Duration = ENTRY_AWAITED_MAX.saturating_mul(2);

/// What the digests say of this node's replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// A majority has its state.
    Confirmed,
    /// A majority has another state.
    Diverged,
    /// States differ, and none has a majority.
    Disputed,
    /// Too few replicas have answered.
    Incomplete,
}

/// What each replica has answered about one entry, this node's included.
struct Digests(Vec<(NodeId, DigestAnswer)>);

impl Digests {
    fn known(&self) -> impl Iterator<Item = (NodeId, Digest)> {
        self.0.iter().filter_map(|(node, answer)| match answer {
            DigestAnswer::Digest(digest) => Some((*node, *digest)),
            DigestAnswer::Passed(_) | DigestAnswer::Unknown => None,
        })
    }

    /// How far the furthest replica is, if some have passed the entry.
    fn passed(&self) -> Option<LogIndex> {
        let passed = self.0.iter().filter_map(|(_, answer)| match answer {
            DigestAnswer::Passed(applied) => Some(*applied),
            DigestAnswer::Digest(_) | DigestAnswer::Unknown => None,
        });
        passed.max()
    }

    fn of_majority(&self) -> Option<Digest> {
        let digests = || self.known().map(|(_, digest)| digest);
        digests().find(|digest| digests().filter(|other| other == digest).count() * 2 > self.0.len())
    }

    fn verdict(&self, me: NodeId) -> Verdict {
        let Some((_, own)) = self.known().find(|(node, _)| *node == me) else {
            return Verdict::Incomplete;
        };
        match self.of_majority() {
            Some(digest) if digest == own => Verdict::Confirmed,
            Some(_) => Verdict::Diverged,
            None if self.known().any(|(_, digest)| digest != own) => Verdict::Disputed,
            None => Verdict::Incomplete,
        }
    }
}

/// See the module documentation.
pub(crate) struct Comparing {
    pub(crate) me: NodeId,
    pub(crate) calls: Arc<Calls>,
    pub(crate) registry: GroupRegistry,
    pub(crate) metadata: watch::Receiver<Arc<MetadataState>>,
}

impl Comparing {
    /// How many members have lower ids than this node.
    pub(super) fn rank(&self) -> usize {
        self.metadata().members().filter(|member| *member < self.me).count()
    }

    pub(super) fn metadata(&self) -> Arc<MetadataState> {
        Arc::clone(&self.metadata.borrow())
    }

    /// Compares this node's replica, if it has one that runs. Returns whether a majority has the same state.
    pub(super) async fn check_running(&self, name: TopicName, record: &TopicRecord) -> bool {
        let group = record.group;
        let Some(committed) = self.registry.get(group).and_then(|handle| handle.log.committed()) else {
            return false;
        };
        let Some((at, digests)) = self.gather(&name, record, committed.index).await else {
            return false;
        };
        let verdict = digests.verdict(self.me);
        let outcome = match verdict {
            Verdict::Confirmed => "confirmed",
            Verdict::Incomplete => "incomplete",
            Verdict::Diverged => {
                let cause = format!("its state after entry {at} differs from that of the majority");
                let faults = self.registry.faults();
                faults.set_diverged(group);
                Condition::new(faults.clone(), group, name.into()).found(ReplicaFault::Unreadable, &cause);
                "diverged"
            }
            Verdict::Disputed => {
                tracing::error!(
                    topic = %name,
                    entry = at.get(),
                    digests = ?digests.0,
                    "the replicas' states differ and none has a majority, so none is replaced; start the nodes that \
                     are down; if all are up, make a backup and report this"
                );
                "disputed"
            }
        };
        metrics::counter!("nsquorum_state_comparisons_total", "outcome" => outcome).increment(1);
        verdict == Verdict::Confirmed
    }

    /// Marks a stopped replica for replacement if a majority agrees at its `committed` entry or a later one. If no
    /// replica can apply an entry, none is replaced.
    pub(super) async fn check_stopped(&self, name: &TopicName, record: &TopicRecord, committed: LogIndex) {
        let gathered = self.gather(name, record, committed).await;
        let faults = self.registry.faults();
        if gathered.is_some_and(|(_, digests)| digests.of_majority().is_some()) && faults.of(record.group).is_some() {
            tracing::warn!(topic = %name, "this node's replica has stopped and the others go on: asking for a new one");
            faults.set_damaged(record.group);
        }
    }

    /// The digests after one entry, `from` or a later one. `None` if there is nothing to compare: the topic has one
    /// replica, or this node's is not wanted, or was replaced meanwhile.
    async fn gather(&self, name: &TopicName, record: &TopicRecord, from: LogIndex) -> Option<(LogIndex, Digests)> {
        let own_replica = || {
            let metadata = self.metadata();
            let record = metadata.topic(name).filter(|now| now.group == record.group)?;
            metadata.replicas.replica_to_run(&record, self.me)
        };
        let replica = own_replica()?;
        let nodes = self.metadata().replicas.wanted_nodes(record);
        if nodes.len() == 1 || !nodes.contains(&self.me) {
            return None;
        }
        let (mut next, mut gathered) = (from, None);
        for ahead in ENTRIES_AHEAD {
            let at = LogIndex::new(next.get().saturating_add(ahead));
            let answers = join_all(nodes.iter().map(|node| self.ask(*node, record.group, at))).await;
            let (_, digests) = gathered.insert((at, Digests(nodes.iter().copied().zip(answers).collect())));
            let Some(applied) = digests.passed() else { break };
            next = next.max(applied);
        }
        gathered.filter(|_| own_replica() == Some(replica))
    }

    async fn ask(&self, node: NodeId, group: GroupId, at: LogIndex) -> DigestAnswer {
        let request = DigestRequest {
            at,
            level: FeatureLevel::CURRENT,
        };
        let asking = async {
            if node == self.me {
                let answer = self.registry.get(group)?.replica.digest(request);
                return answer.await;
            }
            if !self.calls.is_linked(node) {
                return None;
            }
            let to = (node, self.metadata().replicas.replica_on(group, node));
            match self
                .calls
                .call(to, group, Class::Control, RaftRequest::Digest(request))
                .await
            {
                Ok(RaftAnswer::Digest(answer)) => Some(answer),
                Ok(_) | Err(_) => None,
            }
        };
        let answer = tokio::time::timeout(ANSWER_MAX, asking).await;
        answer.ok().flatten().unwrap_or(DigestAnswer::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a replica's state, this node's first; `-` did not answer.
    #[test]
    fn only_a_majority_of_all_replicas_decides() {
        for (states, verdict) in [
            ("aaa", Verdict::Confirmed),
            ("aab", Verdict::Confirmed),
            ("abb", Verdict::Diverged),
            ("abbb-", Verdict::Diverged),
            ("abc", Verdict::Disputed),
            ("ab", Verdict::Disputed),
            ("abb--", Verdict::Disputed),
            ("a--", Verdict::Incomplete),
            ("-bb", Verdict::Incomplete),
        ] {
            let answers = states.bytes().map(|state| match state {
                b'-' => DigestAnswer::Unknown,
                state => DigestAnswer::Digest(Digest::of(&[state])),
            });
            let digests = Digests((1..).map(NodeId::new).zip(answers).collect());
            assert_eq!(digests.verdict(NodeId::new(1)), verdict, "{states}");
        }
    }
}
