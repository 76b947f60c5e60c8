//! What is said of a node's health.

use nsquorum_ids::NodeId;

use super::stop_mark::StopStage;

/// The part of a node that gets no work done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sickness {
    /// A read or write hangs.
    Disk,
    /// A link to another node is cut, drops large packets, or is too narrow for its traffic.
    Link,
}

/// How a node is. Logs and JSON show the names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::Display, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Verdict {
    /// Nothing speaks against it.
    #[default]
    Fit,
    /// Its disk is much slower than a majority's, or was a moment ago. It hands its leaderships over.
    SlowDisk,
    /// It is sick, and goes on serving until the other nodes are known to do better.
    Sick(Sickness),
    /// It is about to stop or to be removed, or it runs no topic until other members are upgraded.
    Leaving,
    /// It is sick, and has withdrawn.
    Out(Sickness),
    /// It works again, and stays withdrawn until that has lasted.
    Recovering(Sickness),
    /// No majority has answered it for five seconds.
    NoMajority,
    /// Nothing was heard of it for five seconds.
    Silent,
}

impl Verdict {
    /// What a node without a majority tells its clients.
    pub const NO_MAJORITY: &str = "no majority of the cluster's nodes answers";
    /// What a node with a hanging disk tells its clients.
    pub const DISK_HANGS: &str = "this node's disk hangs";

    /// Whether the node works and stays, so that it may get replicas and other nodes may stop.
    pub const fn is_dependable(self) -> bool {
        matches!(self, Self::Fit | Self::SlowDisk)
    }

    /// Whether the node has left its work to the other nodes because of a sickness.
    pub const fn is_withdrawn(self) -> bool {
        matches!(self, Self::Out(_) | Self::Recovering(_))
    }

    /// Why clients should use another node, if they should.
    pub const fn why_not_ready(self) -> Option<&'static str> {
        match self {
            Self::Fit | Self::SlowDisk | Self::Sick(_) => None,
            Self::Leaving => Some("this node is leaving"),
            Self::Out(Sickness::Disk) => Some(Self::DISK_HANGS),
            Self::Out(Sickness::Link) => Some("a link between this node and another one is stuck"),
            Self::Recovering(Sickness::Disk) => Some("this node's disk has not worked for long enough since it hung"),
            Self::Recovering(Sickness::Link) => {
                Some("this node's links have not worked for long enough since one was stuck")
            }
            Self::NoMajority | Self::Silent => Some(Self::NO_MAJORITY),
        }
    }
}

/// A node's verdict, with what the status shows beside it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeHealth {
    /// How it is.
    pub verdict: Verdict,
    /// The nodes with which it has a link that is stuck in either direction.
    pub stuck_links: Vec<NodeId>,
    /// Whether its disk is slow at the moment, beside faster ones. Its verdict outlasts that.
    pub has_slow_disk: bool,
    /// How far it has got in asking to stop.
    pub stop: StopStage,
}

/// Why a node leads only what no other can. Metrics, logs and the status show the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Unfit {
    /// It has withdrawn because of a sickness.
    Out,
    /// It is about to stop, or to be removed.
    Leaving,
    /// It is weaker than a pinned setting, so it neither serves nor reports the figures of its topics.
    Weaker,
    /// Its disk is full, or almost.
    FullDisk,
    /// It is hidden from those who look the topic up.
    Tombstone,
    /// Its disk is much slower than a majority's.
    SlowDisk,
    /// Its wall clock differs from those of most others.
    WrongClock,
    /// Its replica is known to be damaged.
    DamagedLog,
    /// It is sick, but no majority is known to be better. It keeps its leaderships.
    Sick,
    /// It is to have no topics. It gets no further leaderships, and those that it has go with its replicas.
    Draining,
}

impl Unfit {
    /// Whether a leader hands over for this reason.
    pub(crate) const fn gives_way(self) -> bool {
        !matches!(self, Self::Sick | Self::Draining)
    }
}
