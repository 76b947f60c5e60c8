//! The log entries with which one node goes on alone, as a new cluster, with what is left of an old one.
//!
//! They are written while the node is stopped. Every group gets the membership; the metadata group then gets the
//! command that gives all topics to the node.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, NodeId, Term};
use nsquorum_protocol::TopicName;
use nsquorum_storage::{ENTRY_HEADER_BYTES, Entry, EntryKind, LogId};
use nsquorum_topic::Seq;

use super::{MetadataBatch, MetadataCommand, Remains};
use crate::raft::{RaftMembership, encode_membership};

/// What a cluster begins anew with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewBeginning {
    /// The node that goes on.
    pub node: NodeId,
    /// The new cluster's level until its first start. Alone, the node would rise to whatever it has announced last.
    pub level: FeatureLevel,
    /// Every id up to here may belong to a message that is lost. New messages get higher ones.
    pub ids_used: u64,
    /// The next message's number of each topic of whose log something is left, by group. All other topics are empty.
    pub next_seqs: BTreeMap<GroupId, Seq>,
    /// Groups whose topics the new cluster does not have. Their data stays where it is.
    pub left_out: BTreeSet<GroupId>,
    /// The highest group of which there may be data. New groups get higher numbers.
    pub last_group: GroupId,
    /// The old cluster's id.
    pub cluster: ClusterId,
    /// If hosts should resend: the term of the last leader in each group of `next_seqs`.
    pub resend_after_terms: Option<BTreeMap<GroupId, Term>>,
    /// The groups of `next_seqs` whose logs end with the topic's deletion, which the metadata do not have yet.
    pub deleted: BTreeMap<GroupId, TopicName>,
}

/// The entry that makes the node the only replica of a group. The replica gets the number of its node.
pub fn only_replica(group: GroupId, at: LogId, node: NodeId) -> Entry {
    let membership = RaftMembership::new_with_defaults(vec![BTreeSet::from([node.get()])], []);
    let mut buffer = BytesMut::zeroed(ENTRY_HEADER_BYTES);
    encode_membership(&membership, &mut buffer);
    Entry::seal(buffer, EntryKind::Membership, group, at.term, at.index)
}

impl NewBeginning {
    /// The entry for the metadata group.
    pub fn metadata_entry(&self, at: LogId) -> Entry {
        // Afterwards these deletions would close the gaps of their names.
        let mut commands = Vec::from_iter(self.deleted.iter().map(|(group, name)| MetadataCommand::DeleteTopic {
            name: name.to_string(),
            group: group.get(),
            last_seq: self.next_seqs[group].get() - 1,
        }));
        commands.push(MetadataCommand::AnnounceLevel {
            node: self.node.get(),
            level: self.level.get(),
        });
        commands.push(MetadataCommand::BeginAnew(self.remains()));
        let proposal = MetadataBatch::new(commands).into_proposal();
        Entry::seal(proposal.buffer, proposal.kind, GroupId::METADATA, at.term, at.index)
    }

    fn remains(&self) -> Remains {
        let as_numbers =
            |terms: &BTreeMap<GroupId, Term>| terms.iter().map(|(group, term)| (group.get(), term.get())).collect();
        Remains {
            node: self.node.get(),
            ids_used: self.ids_used,
            next_seqs: self
                .next_seqs
                .iter()
                .map(|(group, next)| (group.get(), next.get()))
                .collect(),
            left_out: self.left_out.iter().map(|group| group.get()).collect(),
            groups_used: self.last_group.get(),
            cluster: Some(self.cluster),
            resend_after_terms: self.resend_after_terms.as_ref().map(as_numbers),
        }
    }
}
