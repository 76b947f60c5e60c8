//! The state as one JSON object, in which the fields of its parts stand side by side.
//!
//! Its version is 2, or 3 after a recovery. Releases that know only 2 refuse 3. An entry is JSON too, with at most 256
//! commands: `{"version":2,"commands":[{"create_topic":{"name":"greetings","at":1}}]}`.
//!
//! - Only a tombstone makes a node delete a group's data. A group that the metadata do not name stays.
//! - `id_steps` has pairs of a message's number and its id, from which that topic's ids count on.
//! - `id_offsets` has what is added to each id of a topic. All other ids here are without it.
//! - A recovery keeps the pins, but not what each node has announced.
//! - A deletion that would leave more than 10,000 names in `retired` empties that list, and raises `ids_used` and
//!   `ids_forgotten` to its highest number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use nsquorum_ids::ClusterId;
use nsquorum_protocol::TopicName;
use nsquorum_storage::refuse_later_version;
use nsquorum_topic::TermStarts;
use serde::{Deserialize, Serialize};

use super::{Hidden, MetadataState, term_starts};
use crate::metadata::command::is_zero;
use crate::metadata::groups::{Groups, Reservation};
use crate::metadata::hosts::Hosts;
use crate::metadata::ids::{Gaps, UsedIds};
use crate::metadata::nodes::{NodeDescription, Nodes, first_level};
use crate::metadata::pins::Pins;
use crate::metadata::receipt_key::ReceiptKey;
use crate::metadata::replicas::{Placements, Replicas};
use crate::metadata::topic_record::Topics;

/// All releases write these fields in this order, so that equal states have equal bytes. A new field goes last, and
/// is left out while it is empty.
#[derive(Serialize, Deserialize)]
struct StoredState {
    version: u32,
    members: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    addresses: BTreeMap<u64, String>,
    #[serde(default)]
    nodes: BTreeMap<u64, NodeDescription>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    levels: BTreeMap<u64, u16>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    topic_limits: BTreeMap<u64, u64>,
    #[serde(default = "first_level")]
    feature_level: u16,
    next_group: u64,
    topics: Topics,
    retired: BTreeMap<String, u64>,
    tombstones: BTreeMap<u64, BTreeSet<u64>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    hidden: BTreeMap<String, BTreeMap<u64, Hidden>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    rebuilt: BTreeMap<u64, BTreeMap<u64, u64>>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    draining: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    leaving: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    removed: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    replication_factors: BTreeMap<u64, u8>,
    #[serde(default, skip_serializing_if = "Placements::is_empty")]
    placements: Placements,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    id_steps: BTreeMap<String, Vec<(u64, u64)>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    id_offsets: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "is_zero")]
    ids_used: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    ids_forgotten: u64,
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    requests: VecDeque<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    receipt_key: Option<ReceiptKey>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    reserved: BTreeMap<u64, Reservation>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    restoring: BTreeMap<u64, String>,
    #[serde(default, skip_serializing_if = "is_zero")]
    nodes_peak: u64,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    lost_commits: BTreeMap<u64, BTreeSet<u64>>,
    #[serde(default, skip_serializing_if = "TermStarts::is_empty", with = "term_starts")]
    term_starts: TermStarts,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineage: Option<ClusterId>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    had_peers: bool,
    #[serde(default, skip_serializing_if = "Gaps::is_empty")]
    gaps: Gaps,
    #[serde(default, skip_serializing_if = "Hosts::is_empty")]
    hosts: Hosts,
    #[serde(default, skip_serializing_if = "Pins::is_empty")]
    pins: Pins,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    lost_topics: BTreeSet<String>,
}

impl From<MetadataState> for StoredState {
    fn from(state: MetadataState) -> Self {
        Self {
            version: state.version,
            members: state.nodes.members,
            addresses: state.nodes.addresses,
            nodes: state.nodes.nodes,
            levels: state.nodes.levels,
            topic_limits: state.nodes.topic_limits,
            feature_level: state.nodes.feature_level,
            next_group: state.groups.next_group,
            topics: state.topics,
            retired: state.ids.retired,
            tombstones: state.groups.tombstones,
            hidden: state.hidden,
            rebuilt: state.replicas.rebuilt,
            draining: state.nodes.draining,
            leaving: state.nodes.leaving,
            removed: state.nodes.removed,
            replication_factors: state.nodes.replication_factors,
            placements: state.replicas.placements,
            id_steps: state.ids.id_steps,
            id_offsets: state.ids.id_offsets,
            ids_used: state.ids.ids_used,
            ids_forgotten: state.ids.ids_forgotten,
            requests: state.requests,
            receipt_key: state.receipt_key,
            reserved: state.groups.reserved,
            restoring: state.restoring,
            nodes_peak: state.nodes.nodes_peak,
            lost_commits: state.nodes.lost_commits,
            term_starts: state.term_starts,
            lineage: state.lineage,
            had_peers: state.had_peers,
            gaps: state.ids.gaps,
            hosts: state.hosts,
            pins: state.pins,
            lost_topics: state.lost_topics,
        }
    }
}

impl From<StoredState> for MetadataState {
    fn from(stored: StoredState) -> Self {
        Self {
            version: stored.version,
            topics: stored.topics,
            hidden: stored.hidden,
            requests: stored.requests,
            receipt_key: stored.receipt_key,
            restoring: stored.restoring,
            term_starts: stored.term_starts,
            lineage: stored.lineage,
            had_peers: stored.had_peers,
            hosts: stored.hosts,
            pins: stored.pins,
            lost_topics: stored.lost_topics,
            nodes: Nodes {
                members: stored.members,
                addresses: stored.addresses,
                nodes: stored.nodes,
                levels: stored.levels,
                topic_limits: stored.topic_limits,
                feature_level: stored.feature_level,
                draining: stored.draining,
                leaving: stored.leaving,
                removed: stored.removed,
                replication_factors: stored.replication_factors,
                nodes_peak: stored.nodes_peak,
                lost_commits: stored.lost_commits,
            },
            groups: Groups {
                next_group: stored.next_group,
                tombstones: stored.tombstones,
                reserved: stored.reserved,
            },
            replicas: Replicas {
                rebuilt: stored.rebuilt,
                placements: stored.placements,
            },
            ids: UsedIds {
                retired: stored.retired,
                id_steps: stored.id_steps,
                id_offsets: stored.id_offsets,
                ids_used: stored.ids_used,
                ids_forgotten: stored.ids_forgotten,
                gaps: stored.gaps,
            },
        }
    }
}

impl MetadataState {
    /// The bytes of a checkpoint of the metadata group.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(&StoredState::from(self.clone())).expect("plain data always serializes")
    }

    /// Reads an encoded state (a checkpoint of the metadata group). Offline tools use it to name groups.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let later = refuse_later_version(bytes, Self::VERSION_WITH_ID_STEPS, "the metadata's checkpoint");
        later.map_err(|error| error.to_string())?;
        let stored: StoredState = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let state = Self::from(stored);
        if ![Self::VERSION, Self::VERSION_WITH_ID_STEPS].contains(&state.version) {
            return Err(format!("metadata version {} is not known here", state.version));
        }
        if let Some(name) = state
            .topics
            .keys()
            .find(|name| TopicName::try_from(name.as_str()).is_err())
        {
            return Err(format!("topic name {name:?} is not valid"));
        }
        Ok(state)
    }
}
