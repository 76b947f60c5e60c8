//! One cut across all topics, for a backup (docs/internals/decisions/0058).
//!
//! All nodes [`hold`] back FINs. Only then the [`marks`] are taken. The nodes that are backed up, the *sources*, store
//! their marks and freeze, and the hold ends. So each frozen FIN arrived before the marks were taken, and these cover
//! every publish that was acknowledged before it.

mod hold;
mod marks;
mod steps;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use nsquorum_ids::NodeId;
use nsquorum_links::{Class, Lane};

use crate::group::GroupContext;
use crate::health::Verdict;
use crate::peers::{NodeCalls, NodeFrame};
use hold::HOLD_MAX;
pub use hold::Hold;
use marks::{Position, Positions, marks};
pub use steps::Freezer;
use steps::{Participant, Step};

/// This node's part in cuts. A clone refers to the same.
#[derive(Clone)]
pub struct Cuts {
    pub(crate) here: Arc<Participant>,
    pub(crate) calls: Arc<NodeCalls<Bytes>>,
}

impl Cuts {
    pub(crate) fn new(context: GroupContext) -> Self {
        Self {
            calls: Arc::new(NodeCalls::new(context.identity.incarnation.start().into())),
            here: Arc::new(Participant {
                context,
                hold: Hold::default(),
                freezer: OnceLock::new(),
            }),
        }
    }

    /// What this node's leaders have to heed.
    pub fn hold(&self) -> &Hold {
        &self.here.hold
    }

    /// Lets this node be a source. A second call changes nothing.
    pub fn freeze_with(&self, freezer: Freezer) {
        drop(self.here.freezer.set(freezer));
    }

    /// Freezes each source for the backup with that number, and returns the cut's number.
    ///
    /// # Errors
    /// Why what the sources have frozen is no cut. Another attempt may succeed.
    pub async fn make(&self, sources: &BTreeMap<NodeId, u64>) -> Result<u64, String> {
        let context = &self.here.context;
        let cut = context.environment.random.next();
        let mut nodes = context.quorum.answering();
        // A sick node may answer only heartbeats. As with a dead one, the marks show whether the others suffice.
        nodes.retain(|node| sources.contains_key(node) || !matches!(context.health.verdict(*node), Verdict::Out(_)));
        let frozen = self.hold_and_freeze(cut, &nodes, sources).await;
        let released = self
            .ask_all(nodes.iter().map(|node| (*node, Step::Release { cut })))
            .await;
        // A later leader may be on a node that did not hold, and a restore takes the log that goes furthest.
        let terms = |positions: Positions| {
            marks(&positions)
                .map(|marks| Vec::from_iter(marks.into_iter().map(|(group, (_, (term, _)))| (group, term))))
        };
        match terms(frozen?)? == terms(released?)? {
            true => Ok(cut),
            false => Err("topics or their leaders have changed meanwhile".to_owned()),
        }
    }

    async fn hold_and_freeze(
        &self,
        cut: u64,
        nodes: &[NodeId],
        sources: &BTreeMap<NodeId, u64>,
    ) -> Result<Positions, String> {
        self.ask_all(nodes.iter().map(|node| (*node, Step::Hold { cut })))
            .await?;
        let positions = self.ask_all(nodes.iter().map(|node| (*node, Step::Report))).await?;
        let mut awaited: BTreeMap<NodeId, BTreeMap<_, _>> = BTreeMap::new();
        for (group, (name, mark)) in marks(&positions)? {
            let copy = |node: &NodeId| {
                Some((
                    positions
                        .get(node)?
                        .replicas
                        .get(&group)
                        .filter(|replica| replica.is_intact)?
                        .last,
                    *node,
                ))
            };
            let (_, furthest) = sources
                .keys()
                .filter_map(copy)
                .max()
                .ok_or_else(|| format!("no node of the backup has {name}"))?;
            awaited.entry(furthest).or_default().insert(group, mark);
        }
        let freeze = |(&node, &backup)| {
            (
                node,
                Step::Freeze {
                    cut,
                    backup,
                    marks: awaited.remove(&node).unwrap_or_default(),
                },
            )
        };
        let steps = Vec::from_iter(sources.iter().map(freeze));
        self.ask_all(steps).await.map(|_| positions)
    }

    fn ask_all(&self, steps: impl IntoIterator<Item = (NodeId, Step)>) -> BoxFuture<'_, Result<Positions, String>> {
        let asked = join_all(steps.into_iter().map(|(node, step)| self.ask_in_time(node, step)));
        Box::pin(async { asked.await.into_iter().collect() })
    }

    async fn ask_in_time(&self, node: NodeId, step: Step) -> Result<(NodeId, Position), String> {
        match tokio::time::timeout(HOLD_MAX, self.ask(node, step)).await {
            Ok(Some(Ok(position))) => Ok((node, position)),
            Ok(Some(Err(why))) => Err(format!("node {node}: {why}")),
            Ok(None) | Err(_) => Err(format!("node {node} lags or does not answer")),
        }
    }

    async fn ask(&self, node: NodeId, step: Step) -> Option<Result<Position, String>> {
        if node == self.here.context.identity.node {
            return Some(self.here.take(step).await);
        }
        let ((call, answer), links) = (self.calls.begin(), &self.here.context.peers.as_ref()?.links);
        let frame = NodeFrame::CutStep {
            call: call.number,
            json: serde_json::to_vec(&step).ok()?.into(),
        };
        links.send(node, Lane::NODE, Class::Bulk, frame.encode()).await.ok()?;
        serde_json::from_slice(&answer.await.ok()?).ok()
    }
}
