//! Commands of the metadata group.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU8;

use bytes::{BufMut, BytesMut};
use nsquorum_ids::ClusterId;
use nsquorum_protocol::TopicName;
use nsquorum_storage::{ENTRY_HEADER_BYTES, EntryKind};
use serde::{Deserialize, Serialize};

use super::first_set_up::FirstSetUp;
use super::hosts::HostsChange;
use super::nodes::NodeDescription;
use super::pins::NodeGuards;
use super::receipt_key::ReceiptKey;
use crate::raft::Proposal;

/// One change of the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MetadataCommand {
    /// Changes nothing. Once it is applied, everything that was ever committed before it is, too.
    Barrier,
    /// An administrator's command. Does nothing if the request with this id has taken effect, or if the command would
    /// drain the last node.
    Once {
        request: u64,
        command: Box<MetadataCommand>,
    },
    /// Creates the topic if it does not exist. Group number, first message number and first leader follow from the
    /// state.
    CreateTopic {
        name: String,
        /// The node where somebody uses it first.
        #[serde(default)]
        at: Option<u64>,
        /// Nodes that do not answer, or have no space: without replicas of it if there are enough others.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        avoid: BTreeSet<u64>,
    },
    /// Creates the topic as [`CreateTopic`](Self::CreateTopic) does, and keeps the set-up for its first leader. Nothing
    /// if the topic exists.
    CreateWithSetUp {
        name: String,
        at: Option<u64>,
        avoid: BTreeSet<u64>,
        set_up: FirstSetUp,
    },
    /// The topic has applied the set-up that it was created with, if it still is this group.
    ForgetSetUp { name: String, group: u64 },
    /// Deletes the topic if it still is this group. `last_seq` is the last number that its messages used.
    DeleteTopic { name: String, group: u64, last_seq: u64 },
    /// The key of receipts. Nothing if there is one for the same cluster id.
    DrawReceiptKey { key: ReceiptKey },
    /// A storage node says how clients reach it.
    AnnounceNode { node: u64, description: NodeDescription },
    /// A storage node says up to which feature level its release can apply entries.
    AnnounceLevel { node: u64, level: u16 },
    /// The node belongs to the cluster from now on, or has another address than before. Nothing if its release cannot
    /// apply what leaders write.
    AdmitNode {
        node: u64,
        /// `host:port` at which peers reach it.
        address: String,
        /// As in [`AnnounceLevel`](Self::AnnounceLevel).
        level: u16,
        /// How many replicas topics should have, as it was started; `None` if it has not said so.
        #[serde(default)]
        replication_factor: Option<u8>,
        /// A node that was at this address before: it is removed, as by [`RemoveNode`](Self::RemoveNode). Only in older
        /// logs; see `Nodes::displaced_nodes`.
        #[serde(default)]
        replaces: Option<u64>,
    },
    /// The node should have no replicas of topics any more, nor vote here; or it may again.
    DrainNode { node: u64, drains: bool },
    /// The node is to leave the cluster as soon as nothing is kept there any more. Until then it is drained.
    RemoveNode { node: u64 },
    /// The node does not belong to the cluster any more, and never will again. Nothing if a group may still need it.
    ForgetNode { node: u64 },
    /// The topic should have so many replicas, if it still is this group.
    SetReplicas { name: String, group: u64, replicas: u8 },
    /// The topic should have its replicas on these nodes, if it still is this group.
    PlaceTopic {
        name: String,
        group: u64,
        nodes: BTreeSet<u64>,
        /// A person says so: it does not move again only to spread the load.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_by_hand: bool,
    },
    /// The topic's replicas on some nodes should go, and there should be new ones on others. Nothing if that no longer
    /// fits where the topic is to be.
    MoveReplicas {
        name: String,
        group: u64,
        from: BTreeSet<u64>,
        to: BTreeSet<u64>,
        is_by_hand: bool,
    },
    /// The group's leader says: it has exactly the wanted replicas, and that is committed.
    SettleTopic {
        group: u64,
        /// What was wanted when it looked, by [`Moving::version`](super::Moving::version). Nothing if that has changed.
        version: u64,
    },
    /// A replica that has left its group has deleted its data.
    ForgetReplica { group: u64, replica: u64 },
    /// The data of a replica are damaged: the topic should have another one instead, if it still is this group.
    ReplaceDamaged { name: String, group: u64, replica: u64 },
    /// The data of a replica are damaged: no repair or move counts on it. It stays in its group for now.
    NoteDamage { name: String, group: u64, replica: u64 },
    /// A replica was read completely and compared with the others, and has no damage any more.
    ForgetDamage { group: u64, replica: u64 },
    /// In exactly these groups the node has committed entries that the leader lacks.
    NoteLostCommits { node: u64, groups: BTreeSet<u64> },
    /// A storage node says how many topics clients may create by using them, as it was started with.
    AnnounceTopicLimit { node: u64, topics: u64 },
    /// Until then (wall time, ns since 1970) those who look the topic up are not sent to this replica of it.
    TombstoneReplica {
        topic: String,
        node: u64,
        since_ns: u64,
        until_ns: u64,
    },
    /// A replica has deleted the data of a deleted group. When all have, the tombstone goes.
    ForgetGroup { group: u64, node: u64 },
    /// Reserves a group number, under which the node stores an uploaded log. Nothing if the token has one.
    ReserveGroup { node: u64, token: u64 },
    /// The upload is given up, and its node deletes the data. Nothing if the group is not reserved.
    DiscardUpload { group: u64 },
    /// The uploaded log becomes a topic. Nothing if the group is not reserved, or the name cannot be used.
    AddUploadedTopic(UploadedTopic),
    /// The node goes on alone as a new cluster, with what is left of an old one.
    BeginAnew(Remains),
    /// What is known of forwarding nodes changes.
    ChangeHosts(HostsChange),
    /// A storage node says with which of the settings that can be pinned it was started.
    AnnounceGuards { node: u64, guards: NodeGuards },
    /// An operator has seen that a restore has lost the topic.
    DismissLoss { name: String },
}

/// What is left of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remains {
    pub(crate) node: u64,
    /// Every id up to here may belong to a message that is lost.
    pub(crate) ids_used: u64,
    /// The next message's number in each group of which something is left.
    pub(crate) next_seqs: BTreeMap<u64, u64>,
    /// Groups whose topics are given up.
    pub(crate) left_out: BTreeSet<u64>,
    /// New groups get higher numbers: of those up to here there may be data, whatever the state knows.
    pub(crate) groups_used: u64,
    /// The old cluster's id. Entries of old restores lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<ClusterId>,
    /// If hosts should resend: the term of the last leader in each group of `next_seqs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resend_after_terms: Option<BTreeMap<u64, u64>>,
}

/// A log from a backup that is complete on its node's disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UploadedTopic {
    pub(crate) name: String,
    pub(crate) group: u64,
    pub(crate) seq_base: u64,
    /// The number of the first message that is published after the restore.
    pub(crate) next_seq: u64,
    /// The steps in the ids of its messages: the number and the id of the first message behind each.
    pub(crate) id_steps: Vec<(u64, u64)>,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) id_offset: u64,
    /// Every id up to here may belong to a message that came after the backup.
    pub(crate) ids_used: u64,
    /// Terms below it are those of the group that was backed up.
    pub(crate) first_term: u64,
    /// Whether it had this name in this cluster.
    pub(crate) is_same_topic: bool,
    /// Whether the log's messages get new ids. Decided when the upload began, so that the operator could be told.
    pub(crate) gets_new_ids: bool,
    /// The number of replicas, if an operator had set one for this topic.
    pub(crate) replicas: Option<NonZeroU8>,
    /// If hosts should resend: the term of the log's last leader. From feature level 14 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resend_after_term: Option<u64>,
}

pub(super) const fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Longest text that a node may announce of itself. Names of machines have at most 255 bytes.
const ANNOUNCED_TEXT_MAX: usize = 1024;

impl MetadataCommand {
    /// The node joins, and says nothing else.
    #[cfg(test)]
    pub(crate) fn admit(node: u64, address: impl Into<String>, level: u16) -> Self {
        Self::AdmitNode {
            node,
            address: address.into(),
            level,
            replication_factor: None,
            replaces: None,
        }
    }

    /// As the command of an administrator's request, if it is one.
    pub(crate) fn once(self, request: Option<u64>) -> Self {
        match request {
            Some(request) => Self::Once {
                request,
                command: Box::new(self),
            },
            None => self,
        }
    }

    /// Whether the command makes sense whatever the state is: asked before it is proposed, since what is in the log
    /// stays there.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(crate) fn check(&self) -> Result<(), String> {
        match self {
            Self::AdmitNode { address, .. } if address.len() > ANNOUNCED_TEXT_MAX => {
                Err(format!("a node's address has {} bytes", address.len()))
            }
            Self::Once { command, .. } => command.check(),
            Self::SetReplicas { replicas: 0, .. } => Err("a topic without replicas".to_owned()),
            Self::Barrier
            | Self::AnnounceLevel { .. }
            | Self::AnnounceTopicLimit { .. }
            | Self::DeleteTopic { .. }
            | Self::TombstoneReplica { .. }
            | Self::ForgetGroup { .. }
            | Self::BeginAnew(_)
            | Self::AdmitNode { .. }
            | Self::DrainNode { .. }
            | Self::RemoveNode { .. }
            | Self::ForgetNode { .. }
            | Self::SetReplicas { .. }
            | Self::PlaceTopic { .. }
            | Self::SettleTopic { .. }
            | Self::ForgetReplica { .. }
            | Self::ReplaceDamaged { .. }
            | Self::NoteDamage { .. }
            | Self::NoteLostCommits { .. }
            | Self::ChangeHosts(_)
            | Self::AnnounceGuards { .. }
            | Self::DismissLoss { .. }
            | Self::ForgetSetUp { .. }
            | Self::DrawReceiptKey { .. }
            | Self::MoveReplicas { .. }
            | Self::ReserveGroup { .. }
            | Self::DiscardUpload { .. }
            | Self::ForgetDamage { .. } => Ok(()),
            Self::CreateWithSetUp { set_up, .. } if set_up.set_up().is_none() => Err("an invalid set-up".to_owned()),
            Self::CreateTopic { name, .. }
            | Self::CreateWithSetUp { name, .. }
            | Self::AddUploadedTopic(UploadedTopic { name, .. }) => match TopicName::try_from(name.as_str()) {
                Ok(_) => Ok(()),
                Err(error) => Err(format!("topic name {name:?}: {error}")),
            },
            Self::AnnounceNode { description, .. } => {
                let NodeDescription {
                    hostname,
                    broadcast_address,
                    tcp_port: _,
                    http_port: _,
                    version,
                    topology_zone,
                    topology_region,
                    release,
                } = description;
                let texts = [
                    hostname,
                    broadcast_address,
                    version,
                    topology_zone,
                    topology_region,
                    release,
                ];
                match texts.into_iter().find(|text| text.len() > ANNOUNCED_TEXT_MAX) {
                    Some(text) => Err(format!("a node announces a text of {} bytes", text.len())),
                    None => Ok(()),
                }
            }
        }
    }
}

/// The payload of a metadata entry: everything that waited, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MetadataBatch {
    pub(crate) version: u32,
    pub(crate) commands: Vec<MetadataCommand>,
    /// The incarnation of the leader that has proposed it. Entries below feature level 14 may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<u64>,
}

impl MetadataBatch {
    pub(crate) const VERSION: u32 = 2;

    pub(crate) fn new(commands: Vec<MetadataCommand>) -> Self {
        Self {
            version: Self::VERSION,
            commands,
            leader: None,
        }
    }

    pub(crate) fn into_proposal(self) -> Proposal {
        let buffer = BytesMut::zeroed(ENTRY_HEADER_BYTES);
        let mut writer = buffer.writer();
        serde_json::to_writer(&mut writer, &self).expect("plain data always serializes");
        Proposal {
            compresses: false,
            kind: EntryKind::Metadata,
            buffer: writer.into_inner(),
        }
    }
}
