//! What backups and exports ask of the cluster.

use std::collections::BTreeMap;

use nsquorum_api::Error;
use nsquorum_api::export::{Page, PageStart};
use nsquorum_consensus::Cuts;
use nsquorum_ids::{FeatureLevel, NodeId};
use nsquorum_protocol::TopicName;

use super::Broker;
use super::change::misunderstood;
use crate::operation::{Answer, Operation};
use crate::refusals::unavailable;

impl Broker {
    /// `None` until the broker has its cluster.
    pub fn cuts(&self) -> Option<&Cuts> {
        Some(self.inner.cluster.get()?.cuts())
    }

    /// See [`Cuts::make`].
    pub async fn cut(&self, sources: &BTreeMap<NodeId, u64>) -> Result<u64, Error> {
        self.await_level(FeatureLevel::BACKUPS).await?;
        let cluster = self.started_cluster()?;
        // A cut counts as complete.
        if !cluster.metadata().borrow().lost_commits().is_empty() {
            return Err(unavailable(
                "a topic's leader lacks acknowledged messages; see `nsquorum status`",
            ));
        }
        cluster.cuts().make(sources).await.map_err(unavailable)
    }

    /// Messages of a topic exactly as they are stored.
    pub async fn export(&self, topic: &TopicName, start: PageStart) -> Result<Page, Error> {
        self.await_level(FeatureLevel::BACKUPS).await?;
        match self.ask(topic, Operation::Export(start)).await? {
            Answer::Page(page) => Ok(page),
            _ => Err(misunderstood()),
        }
    }
}
