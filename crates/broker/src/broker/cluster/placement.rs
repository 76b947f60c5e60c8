//! Changes of which nodes belong to the cluster, and of where topics are. The metadata note them, and replicas are
//! moved afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode};
use nsquorum_consensus::{MetadataState, NodeChange, PlacementChange, Verdict};
use nsquorum_ids::{FeatureLevel, GroupId, NodeId};
use nsquorum_protocol::TopicName;

use super::ClusterHandle;
use crate::administration::refusals::{no_topic, unavailable};

/// What the metadata are to note.
enum Note<'a> {
    Node(NodeChange),
    Topic(&'a TopicName, GroupId, PlacementChange),
}

fn no_node() -> Error {
    ErrorCode::NodeNotFound.because("the cluster has no such node, or it is drained or leaving")
}

fn naming(nodes: &[(&str, NodeId)]) -> Effect {
    let values = nodes
        .iter()
        .map(|(name, node)| ((*name).to_owned(), Some(node.get().to_string())));
    Effect {
        values: values.collect(),
        ..Effect::default()
    }
}

impl ClusterHandle {
    pub(crate) async fn change_node(&self, change: NodeChange, options: ChangeOptions) -> Result<Effect, Error> {
        let (NodeChange::Drain(node) | NodeChange::Undrain(node) | NodeChange::Remove(node)) = change;
        let needs_two_disks = self.started()?.is_restoring(GroupId::METADATA);
        let noted = self.note(options, |metadata| {
            let mut effect = naming(&[("node", node)]);
            metadata.members().find(|member| *member == node).ok_or_else(no_node)?;
            if change == NodeChange::Remove(node)
                && !metadata.nodes.lost_commits_at(node).is_empty()
                && self.answers(node)
            {
                return Err(ErrorCode::InvalidRequest.because(
                    "the node has the only copy of acknowledged messages, and would delete it; see `nsquorum status`. \
                     To give them up, stop the node first, and keep its directory",
                ));
            }
            if change != NodeChange::Undrain(node) {
                if metadata.nodes.is_last_node(node) {
                    return Err(ErrorCode::LastNode.because("there is no other node that could take its topics"));
                }
                let staying = metadata
                    .members()
                    .filter(|other| *other != node && !metadata.nodes.is_draining(*other))
                    .count();
                let thinned = metadata
                    .topics()
                    .filter(|(_, record)| metadata.replicas.wanted_nodes(record).len() > staying);
                effect.thinned_topics = thinned.count() as u64;
                if metadata.nodes.has_single_replica_on(staying) {
                    let replicated = metadata
                        .topics()
                        .filter(|(_, record)| metadata.replicas.wanted_nodes(record).len() > 1);
                    effect.single_replica_topics = replicated.count() as u64;
                }
                // A joiner that has died must be removed before another can take its place.
                if needs_two_disks && effect.single_replica_topics > 0 && self.answers(node) {
                    return Err(ErrorCode::LastNode.because(
                        "a restored cluster takes no publishes on one disk, unless every node has \
                         --replication-factor 1, and each topic with its own number of replicas has 1",
                    ));
                }
            }
            if change == NodeChange::Remove(node) {
                effect.raises_level_to = metadata.nodes.level_without(node).map(FeatureLevel::get);
            }
            Ok((Note::Node(change), effect))
        });
        let effect = noted.await?;
        // It may have left for good just before its return was noted.
        let is_member = self
            .started()?
            .metadata()
            .borrow()
            .members()
            .any(|member| member == node);
        if change == NodeChange::Undrain(node) && !is_member {
            return Err(no_node());
        }
        Ok(effect)
    }

    fn answers(&self, node: NodeId) -> bool {
        self.verdict(node) != Some(Verdict::Silent)
    }

    pub(crate) async fn set_replicas(
        &self,
        topic: &TopicName,
        count: u8,
        options: ChangeOptions,
    ) -> Result<Effect, Error> {
        self.note(options, |metadata| {
            let record = metadata.topic(topic).ok_or_else(no_topic)?;
            let replicas = |count: usize| [("replicas".to_owned(), Some(count.to_string()))].into();
            let present = metadata.replicas.wanted_nodes(&record).len();
            let effect = Effect {
                values: replicas(count.into()),
                previous: replicas(present),
                single_replica_topics: u64::from(count == 1 && present > 1),
                ..Effect::default()
            };
            Ok((Note::Topic(topic, record.group, PlacementChange::Count(count)), effect))
        })
        .await
    }

    pub(crate) async fn move_replica(
        &self,
        topic: &TopicName,
        from: NodeId,
        to: NodeId,
        options: ChangeOptions,
    ) -> Result<Effect, Error> {
        self.note(options, |metadata| {
            let record = metadata.topic(topic).ok_or_else(no_topic)?;
            metadata
                .members()
                .find(|node| *node == to && !metadata.nodes.is_draining(to))
                .ok_or_else(no_node)?;
            let mut nodes: BTreeSet<NodeId> = metadata.replicas.wanted_nodes(&record).into_iter().collect();
            if from == to || !nodes.remove(&from) || !nodes.insert(to) {
                return Err(
                    ErrorCode::ReplicaNotThere.because("the topic is not on that node, or on the other one already")
                );
            }
            if metadata.replicas.has_old_replica(&record, to) {
                return Err(ErrorCode::OldReplicaThere.because("the other node still deletes what it had of the topic"));
            }
            if !metadata.may_place(topic, &nodes) {
                return Err(unavailable(
                    "not moved: a damaged or old replica of the topic has to go first",
                ));
            }
            let change = PlacementChange::Move {
                from: [from].into(),
                to: [to].into(),
            };
            Ok((
                Note::Topic(topic, record.group, change),
                naming(&[("from", from), ("to", to)]),
            ))
        })
        .await
    }

    /// Checks a change against metadata that a majority has confirmed, and proposes it unless this is a dry run.
    async fn note<'a>(
        &self,
        options: ChangeOptions,
        check: impl Fn(&MetadataState) -> Result<(Note<'a>, Effect), Error>,
    ) -> Result<Effect, Error> {
        self.catch_up().await?;
        let cluster = self.started()?;
        let request = options.request;
        let metadata = || Arc::clone(&cluster.metadata().borrow());
        let has_executed = || request.map(|request| metadata().has_executed(request));
        if has_executed() == Some(true) {
            return Ok(Effect {
                repeated: true,
                ..Effect::default()
            });
        }
        let (note, effect) = check(&metadata())?;
        let noted = match note {
            _ if options.dry_run => return Ok(effect),
            Note::Node(change) => cluster.change_node(change, request),
            Note::Topic(topic, group, change) => cluster.place_topic(topic.clone(), group, change, request),
        };
        noted.await.map_err(unavailable)?;
        if has_executed() == Some(false) {
            check(&metadata())?;
            return Err(unavailable("another change came first: try again"));
        }
        Ok(effect)
    }
}
