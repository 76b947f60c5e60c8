//! The routes below `/cluster`. Scripts read their answers: fields may be added, never renamed.

use nsquorum_protocol::join_host_port;
use serde::{Deserialize, Serialize};

use crate::position::Timestamp;
use crate::problem::{Problem, State};

/// GET answers a [`Report`].
pub const STATUS: &str = "/cluster/status";
/// POST with `node`.
pub const DRAIN: &str = "/cluster/node/drain";
/// POST with `node`.
pub const UNDRAIN: &str = "/cluster/node/undrain";
/// POST with `node`.
pub const REMOVE: &str = "/cluster/node/remove";
/// POST with `topic` and `replicas`.
pub const REPLICAS: &str = "/cluster/topic/replicas";
/// POST with `topic`, `from` and `to`.
pub const MOVE: &str = "/cluster/topic/move";
/// POST answers a [`Listing`]. GET of `/cluster/backup/ID` reads a part of a file, and DELETE ends the backup.
///
/// PUT there with `sources=NODE:ID,…` makes a [`Cut`] of these backups. With `cut=NUMBER` the backup goes on with the
/// files of that cut, and without parameters with those of this moment; both answer a [`Listing`] with a new id.
pub const BACKUP: &str = "/cluster/backup";
/// POST says that a whole backup is on stable storage; with `point=TIME&backup=TIME`, a restore point of it.
pub const BACKUP_COMPLETE: &str = "/cluster/backup/complete";

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Whether all is well.
    pub state: State,
    /// What is wrong, the worst first. Nodes are named by their ids.
    pub problems: Vec<String>,
    /// The same problems in parts. Nodes are named by their names.
    pub details: Vec<Problem>,
    /// What should be improved, and changes neither the state nor an exit code.
    pub advice: Vec<Problem>,
    /// The node that says this.
    pub asked: Asked,
    /// How many replicas a new topic gets.
    pub replication_factor: usize,
    /// The feature level at which leaders write.
    #[serde(default)]
    pub feature_level: u16,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The metadata group.
    pub metadata: Group,
    /// The topics, by name.
    pub topics: Vec<Topic>,
    /// The newest restore point, as far as the nodes remember.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_restore_point: Option<Timestamp>,
    /// What the cluster's clock shows.
    pub time: Timestamp,
    /// Of a forwarding node: the URLs of its cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forward_to: Vec<String>,
    /// The cluster's first id, which restores preserve.
    pub lineage: String,
    /// The topic of the audit trail, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit_topic: Option<String>,
    /// The pinned settings, by their flags without dashes.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub pins: std::collections::BTreeMap<String, String>,
}

/// The node that answers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Asked {
    /// Its id.
    pub node: u64,
    /// `OK`, or why it refuses publishes.
    pub health: String,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// Its id.
    pub id: u64,
    /// Whether it answers.
    pub alive: bool,
    /// `here`, `up`, `silent`, `down` or `not_reached`.
    pub state: String,
    /// Why it is down.
    pub cause: Option<String>,
    /// Its start that was last heard of.
    pub incarnation: Option<u32>,
    /// Its release.
    pub version: Option<String>,
    /// Its name.
    pub hostname: Option<String>,
    /// Its broadcast address.
    pub address: Option<String>,
    /// Its port for NSQ clients.
    pub tcp_port: Option<u16>,
    /// Its port for HTTP.
    pub http_port: Option<u16>,
    /// The highest feature level that it can apply.
    pub feature_level: Option<u16>,
    /// Groups that it leads.
    pub leads: usize,
    /// Seconds by which its clock is ahead of most others; negative: behind. Only if that is too much.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_error: Option<f64>,
    /// Whether its disk is full, or almost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// Whether it should have no replicas of topics.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// Topics that it still has, or is to get. Only while it drains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics_left: Option<usize>,
    /// Whether it leaves the cluster as soon as it has none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// Why it leads only what no other node can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfit_to_lead: Option<String>,
    /// `fit`, `slow_disk`, `sick`, `out`, `recovering`, `leaving`, `no_majority` or `silent`.
    pub health: String,
    /// The fingerprint of the key with which its directory is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
}

impl Node {
    /// Whether it is sick, and has left its work to the other nodes.
    pub fn is_out(&self) -> bool {
        self.health == "out"
    }

    /// Where it says that clients reach it over HTTP.
    pub fn http_address(&self) -> Option<String> {
        Some(join_host_port(self.address.as_ref()?, self.http_port?))
    }
}

/// What people call a node: its host name without the domain if no other node has that, else its whole host name if
/// no other node has that, else its id. `all` are the host names of all nodes, its own included.
pub fn node_name<'a>(id: u64, hostname: Option<&str>, all: impl Iterator<Item = &'a str> + Clone) -> String {
    let forms: [fn(&str) -> &str; 2] = [|name| name.split('.').next().unwrap_or(name), |name| name];
    let unique = forms.into_iter().find_map(|form| {
        let name = form(hostname?);
        let is_unique = all.clone().filter(|other| form(other) == name).count() == 1;
        (is_unique && !name.is_empty() && name.parse::<u64>().is_err()).then_some(name)
    });
    unique.map_or_else(|| id.to_string(), |name| nsquorum_display::visible(name).into_owned())
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Whether it is stopped, because its leader lacks acknowledged messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// Its Raft group.
    #[serde(flatten)]
    pub group: Group,
}

/// A Raft group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// Its number.
    pub group: u64,
    /// The node that leads it.
    pub leader: Option<u64>,
    /// The leader's term.
    pub term: Option<u64>,
    /// The leader's last entry.
    pub last_index: Option<u64>,
    /// Replicas that vote.
    pub replication_factor: usize,
    /// How many of them are in sync.
    pub in_sync: usize,
    /// Whether one of them is not.
    pub under_replicated: bool,
    /// The replicas that vote.
    pub replicas: Vec<Replica>,
    /// Replicas that are being copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<Replica>,
}

/// A replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Replica {
    /// Where it is.
    pub node: u64,
    /// Whether it has everything; unknown without a leader.
    pub in_sync: Option<bool>,
    /// Entries of the leader that it lacks.
    pub lag_entries: Option<u64>,
    /// `unreadable` or `stopped`.
    pub fault: Option<String>,
}

/// The frozen files of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Listing {
    /// Names the backup in further requests.
    pub id: String,
    /// Its files.
    pub files: Vec<ListedFile>,
}

/// A cut across all topics, whose files wait at its sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// Names it in further requests.
    pub number: u64,
    /// Nothing that happened later is in it.
    pub time: Timestamp,
    /// For so long at most FINs were held back.
    pub held_ms: u64,
}

/// A frozen file.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ListedFile {
    /// Its path in the data directory.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// Differs between two files of one name and length.
    pub mark: u32,
}
