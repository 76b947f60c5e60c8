//! Folding commands into the state.

use std::collections::BTreeSet;

use nsquorum_ids::NodeId;

use super::{Hidden, MetadataState};
use crate::metadata::command::MetadataCommand;
use crate::metadata::ids::RETIRED_MAX;
use crate::metadata::levels::{LEVEL_5, LEVEL_13};
use crate::metadata::receipt_key::ReceiptKey;

impl MetadataState {
    /// Folds one command into the state.
    ///
    /// # Errors
    /// If it cannot come from a correct node. Nothing has changed then.
    pub(crate) fn apply(&mut self, command: &MetadataCommand) -> Result<(), String> {
        command.check()?;
        match command {
            MetadataCommand::Barrier => {}
            MetadataCommand::Once { request, command } => self.apply_once(*request, command)?,
            MetadataCommand::CreateTopic { name, at, avoid } => self.create_topic(name, *at, avoid, None)?,
            MetadataCommand::CreateWithSetUp {
                name,
                at,
                avoid,
                set_up,
            } => self.create_topic(name, *at, avoid, Some(set_up))?,
            MetadataCommand::DrawReceiptKey { key } => self.choose_receipt_key(key),
            MetadataCommand::ForgetSetUp { name, group } => self.forget_set_up(name, *group),
            MetadataCommand::DeleteTopic { name, group, last_seq } => self.delete_topic(name, *group, *last_seq),
            MetadataCommand::AnnounceNode { node, description } => self.nodes.describe(*node, description.clone()),
            MetadataCommand::AnnounceLevel { node, level } => {
                self.nodes.note_level(*node, *level);
                self.raise_feature_level();
            }
            MetadataCommand::AdmitNode {
                node,
                address,
                level,
                replication_factor,
                replaces,
            } => {
                let factor = *replication_factor;
                if self.nodes.admit_node(*node, address, *level, factor, *replaces) {
                    self.raise_feature_level();
                }
            }
            MetadataCommand::DrainNode { node, drains } => self.nodes.drain(*node, *drains),
            MetadataCommand::RemoveNode { node } => self.nodes.remove_node(*node),
            MetadataCommand::ForgetNode { node } => self.forget_node(*node),
            MetadataCommand::SetReplicas { name, group, replicas } => self.set_replicas(name, *group, *replicas),
            MetadataCommand::PlaceTopic {
                name,
                group,
                nodes,
                is_by_hand,
            } => self.place(name, *group, nodes, *is_by_hand),
            MetadataCommand::MoveReplicas {
                name,
                group,
                from,
                to,
                is_by_hand,
            } => {
                if let Some(nodes) = self.nodes_after_move(name, *group, from, to) {
                    self.place(name, *group, &nodes, *is_by_hand);
                }
            }
            MetadataCommand::SettleTopic { group, version } => self.replicas.settle(*group, *version),
            MetadataCommand::ForgetReplica { group, replica } => self.replicas.forget_replica(*group, *replica),
            MetadataCommand::ReplaceDamaged { name, group, replica } => self.replace_damaged(name, *group, *replica),
            MetadataCommand::NoteDamage { name, group, replica } => self.note_damage(name, *group, *replica),
            MetadataCommand::ForgetDamage { group, replica } => self.replicas.forget_damage(*group, *replica),
            MetadataCommand::NoteLostCommits { node, groups } => self.nodes.note_lost_commits(*node, groups),
            MetadataCommand::AnnounceTopicLimit { node, topics } => self.nodes.note_topic_limit(*node, *topics),
            MetadataCommand::TombstoneReplica {
                topic,
                node,
                since_ns,
                until_ns,
            } => self.hide(topic, *node, *since_ns, *until_ns),
            MetadataCommand::ForgetGroup { group, node } => self.groups.forget_group(*group, *node),
            MetadataCommand::ReserveGroup { node, .. } if self.nodes.is_removed(NodeId::new(*node)) => {}
            MetadataCommand::ReserveGroup { node, token } => self.groups.reserve_group(*node, *token)?,
            MetadataCommand::DiscardUpload { group } => self.groups.discard_upload(*group),
            MetadataCommand::AddUploadedTopic(topic) => self.add_uploaded_topic(topic),
            MetadataCommand::ChangeHosts(change) => self.hosts.apply(change),
            MetadataCommand::AnnounceGuards { node, guards } => {
                self.pins.announce(*node, guards, &self.nodes.storage_nodes());
            }
            MetadataCommand::DismissLoss { name } => _ = self.lost_topics.remove(name),
            MetadataCommand::BeginAnew(remains) => self.take_over(remains),
        }
        self.end_restores();
        Ok(())
    }

    /// The metadata group's membership has changed.
    pub(crate) fn set_members(&mut self, members: BTreeSet<u64>) {
        self.nodes.set_members(members);
        self.raise_feature_level();
    }

    pub(super) fn raise_feature_level(&mut self) {
        let before = self.feature_level();
        self.nodes.raise_feature_level();
        if before < LEVEL_13 && self.feature_level() >= LEVEL_13 {
            self.ids.count_all_as_forgotten();
        }
    }

    fn choose_receipt_key(&mut self, proposed: &ReceiptKey) {
        let kept = self.receipt_key.take();
        self.receipt_key = Some(ReceiptKey::choose(kept, proposed, !self.topics.is_empty()));
    }

    fn forget_set_up(&mut self, name: &str, group: u64) {
        if let Some(topic) = self.topics.get_mut(name).filter(|topic| topic.group == group) {
            topic.set_up = None;
        }
    }

    pub(super) fn delete_topic(&mut self, name: &str, group: u64, last_seq: u64) {
        if self.topics.get(name).is_some_and(|topic| topic.group == group)
            && let Some(topic) = self.topics.remove(name)
        {
            self.hidden.remove(name);
            let holders = self.replicas.holders(group, &topic.replicas);
            self.groups.add_tombstone(group, holders);
            self.replicas.forget(group);
            let level = self.feature_level();
            self.ids.end_topic(name, topic.seq_base, last_seq, level);
            if self.ids.retired().len() > RETIRED_MAX && level >= LEVEL_5 {
                self.ids.forget_deleted_names(&self.topics, level);
            }
        }
    }

    /// Hides the replica on a node from those who look the topic up.
    fn hide(&mut self, topic: &str, node: u64, since_ns: u64, until_ns: u64) {
        // What is over by this command's clock goes, so the map stays as small as what is hidden.
        self.hidden.retain(|_, replicas| {
            replicas.retain(|_, hidden| since_ns < hidden.until_ns);
            !replicas.is_empty()
        });
        // Which of the storage nodes have a replica by now is in the log of the topic's group.
        if self.topics.contains_key(topic) && self.nodes.storage_nodes().contains(&node) {
            let hidden = Hidden { since_ns, until_ns };
            self.hidden.entry(topic.to_owned()).or_default().insert(node, hidden);
        }
    }

    /// A node that is forgotten is refused for ever. So no group may need its vote to change its membership.
    fn forget_node(&mut self, node: u64) {
        if !self.nodes.is_leaving(NodeId::new(node)) || !self.may_forget(NodeId::new(node)) {
            return;
        }
        self.nodes.forget(node);
        self.pins.forget_node(node, &self.nodes.storage_nodes());
        self.groups.forget_node(node);
        self.replicas.forget_replicas_on(node);
        self.raise_feature_level();
    }
}
