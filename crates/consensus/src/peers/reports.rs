//! Reports that nodes ask of each other: how far the replicas are in the groups that they lead, and which of their own
//! replicas are damaged.

use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, LogIndex, NodeId, Term};

use crate::health::StopStage;
use crate::liveness::QuorumClock;
use crate::registry::{GroupHandle, GroupRegistry};
use crate::replicas::faults::ReplicaFault;
use crate::replicas::replica_id::ReplicaId;
use crate::replicas::voter_sets::VoterSets;

/// A group that a node leads, as that node says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Led {
    pub(crate) group: GroupId,
    pub(crate) term: Term,
    /// Whether it serves: everything committed before is applied there.
    pub(crate) serves: bool,
}

/// What a node says in a heartbeat of the groups that it leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LedNews {
    /// It leads these and no others.
    All(Vec<Led>),
    /// What has changed since the heartbeat before on the same connection.
    Changes {
        /// New leaderships, new terms, and those that have begun to serve.
        led: Vec<Led>,
        /// Groups that it leads no more.
        over: Vec<GroupId>,
    },
}

/// A replica, as its group's leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaReport {
    pub(crate) node: NodeId,
    /// The last entry that it is known to have on disk.
    pub(crate) matched: Option<LogIndex>,
    /// Its node answers, and it was level with the leader lately.
    pub(crate) in_sync: bool,
}

/// A group, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupReport {
    pub(crate) led: Led,
    /// The leader's last entry.
    pub(crate) last: Option<LogIndex>,
    /// The replicas that vote.
    pub(crate) replicas: Vec<ReplicaReport>,
    /// The replicas that do not vote.
    pub(crate) learners: Vec<ReplicaReport>,
    pub(crate) changing_voters: Option<VoterSets>,
}

/// What one node asks of another about stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopQuestion {
    /// The receiver is to wait, and must not stop yet.
    Wait,
    /// The receiver is to take its turn if it can.
    Claim,
    /// Whether every group can do without the sender.
    MaySenderStop,
}

/// The answer to a node that asks to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopTurn {
    /// It may stop.
    Granted,
    /// It must stay, and may ask again.
    NotYet,
    /// It must stay, and waiting cannot help.
    Refused,
}

/// What a node says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeReport {
    /// The groups that it leads.
    pub(crate) led: Vec<GroupReport>,
    /// Its own replicas that are damaged or have stopped.
    pub(crate) faults: Vec<(GroupId, ReplicaFault)>,
    /// Itself and the nodes that answer it.
    pub(crate) heard: Vec<NodeId>,
    pub(crate) stop: StopStage,
}

/// The voting replicas of a group that this node leads.
pub(crate) fn replicas_of(
    handle: &GroupHandle,
    term: Term,
    quorum: &QuorumClock,
    now: Monotonic,
) -> Vec<ReplicaReport> {
    report(handle, term, quorum, now).replicas
}

fn report(handle: &GroupHandle, term: Term, quorum: &QuorumClock, now: Monotonic) -> GroupReport {
    let (progress, membership) = (handle.replica.progress(), handle.membership());
    handle.followers.look(now, term, &progress);
    let report = |replica: ReplicaId| {
        let (node, matched) = (handle.nodes.node_of(replica), progress.of(replica));
        let is_level = matched >= progress.last;
        ReplicaReport {
            node,
            matched: matched.map(LogIndex::new),
            in_sync: quorum.is_me(node)
                || quorum.is_live(node)
                    && matched.is_some()
                    && (is_level || handle.followers.is_in_sync(now, term, replica)),
        }
    };
    GroupReport {
        led: Led {
            group: handle.group,
            term,
            serves: handle.liveness.serving() == Some(term) && !handle.liveness.is_yielding(),
        },
        last: progress.last.map(LogIndex::new),
        replicas: membership.voters().into_iter().map(report).collect(),
        learners: membership.learners.iter().copied().map(report).collect(),
        changing_voters: Some(handle.voter_sets()).filter(|voters| voters.sets().len() > 1),
    }
}

/// What this node says of itself. With `only`, it leaves out the groups of all other topics.
pub(crate) fn report_of_this_node(
    registry: &GroupRegistry,
    quorum: &QuorumClock,
    stop: StopStage,
    only: Option<GroupId>,
    now: Monotonic,
) -> NodeReport {
    let running = match only {
        Some(group) => [GroupId::METADATA, group]
            .into_iter()
            .filter_map(|group| registry.get(group))
            .collect(),
        None => registry.all(),
    };
    let led = running.iter().filter_map(|handle| {
        let leadership = handle.replica.leadership();
        leadership.leading.then(|| report(handle, leadership.term, quorum, now))
    });
    NodeReport {
        led: led.collect(),
        faults: registry.faults().for_report(),
        heard: quorum.answering(),
        stop,
    }
}
