//! The nodes that a backup copies. All are frozen before the first is copied, as one cut if that can be made.

use std::time::Duration;

use anyhow::{Context as _, bail};
use futures_util::future::join_all;
use nsquorum_api::cluster::{Cut, Node, Report};
use nsquorum_ids::FeatureLevel;

use super::node_files::NodeFiles;
use crate::commands::reaching::{Nodes, Trouble};
use crate::commands::typed::now;
use crate::complaint::complain;
use nsquorum_backup::coverage::Coverage;
use nsquorum_backup::manifest::Manifest;

const CUTS_MAX: u32 = 3;
/// Longer than an election.
const CUT_AGAIN_AFTER: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Sources {
    pub(super) frozen: Vec<NodeFiles>,
    /// The nodes of the last restore point. Without any, the asked node has to be a source.
    pub(super) preferred: Vec<u64>,
    /// Nodes that have failed while they were copied.
    pub(super) avoided: Vec<u64>,
    pub(super) last_cut: Option<Cut>,
    /// Whether any node of the cluster is encrypted, source or not.
    pub(super) has_encrypted_nodes: bool,
}

impl Sources {
    /// Chooses and freezes them, beginning with the node that gave the report unless another is preferred. Notes in
    /// the manifest what they have.
    pub(super) async fn freeze(
        &mut self,
        nodes: &Nodes,
        (asked, report): &(String, Report),
        manifest: &mut Manifest,
    ) -> anyhow::Result<()> {
        self.has_encrypted_nodes = report.nodes.iter().any(|node| node.encryption_key.is_some());
        let mut earlier = std::mem::take(&mut self.frozen);
        let chosen = self.choose(nodes, asked, report.clone(), &mut earlier).await;
        join_all(earlier.into_iter().map(NodeFiles::end)).await;
        (manifest.incomplete_topics, manifest.frozen_at, self.last_cut) = (chosen?, Some(now()), None);
        // A cluster that has just started may not show its level yet.
        let is_earlier = |level: u16| level < FeatureLevel::BACKUPS.get();
        if report
            .nodes
            .iter()
            .filter_map(|node| node.feature_level)
            .any(is_earlier)
        {
            complain("no cut can be made: some node runs an earlier release");
            return Ok(());
        }
        for attempt in 1..=CUTS_MAX {
            match self.cut(manifest).await? {
                Ok(()) => break,
                Err(error) if attempt == CUTS_MAX => complain(&format!("no cut can be made: {error:#}")),
                Err(_) => tokio::time::sleep(CUT_AGAIN_AFTER).await,
            }
        }
        Ok(())
    }

    /// Returns the topics that they lack.
    async fn choose(
        &mut self,
        nodes: &Nodes,
        asked: &str,
        mut report: Report,
        earlier: &mut Vec<NodeFiles>,
    ) -> anyhow::Result<Vec<String>> {
        let mut coverage = Coverage::new(&report);
        let is_asked = |node: &&Node| node.id == report.asked.node;
        let mut firsts = Vec::from_iter(
            report
                .nodes
                .iter()
                .filter(|node| node.alive && !self.preferred.is_empty()),
        );
        firsts.sort_by_key(|node| {
            (
                self.preferred.iter().rev().position(|id| *id == node.id),
                node.encryption_key.is_some(),
                is_asked(node),
            )
        });
        let mut firsts = Vec::from_iter(firsts.into_iter().map(|node| node.id));
        let mut next = firsts.pop();
        loop {
            let freeze = async {
                // A node audits and flushes for each new backup.
                let known = earlier.iter().position(|files| Some(files.node) == next);
                let files = if let Some(mut files) = known.map(|at| earlier.remove(at))
                    && files.renew(None).await.is_ok()
                {
                    files
                } else if let Some(node) = next {
                    self.reach(nodes, node, (asked, &report)).await?
                } else {
                    NodeFiles::freeze(&nodes.link, asked, "").await?
                };
                anyhow::Ok((nodes.at(vec![files.address.clone()]).report().await?, files))
            };
            match self.keeping_alive(freeze).await {
                Ok((after, files)) => {
                    coverage.take(files.node, &report, &after);
                    self.avoided.iter().for_each(|node| coverage.avoid(*node));
                    self.frozen.push(files);
                    report = after;
                }
                Err(error) if self.frozen.is_empty() && firsts.is_empty() => return Err(error),
                // Others may have the same topics.
                Err(error) => complain(&format!("{error:#}")),
            }
            next = if self.frozen.is_empty() {
                firsts.pop()
            } else {
                coverage.next(&report, &self.preferred)
            };
            if next.is_none() {
                return Ok(coverage.missing());
            }
        }
    }

    /// Freezes this very node: at the address that it has announced or at a known one, and with TLS if possible.
    async fn reach(&self, nodes: &Nodes, node: u64, (asked, report): (&str, &Report)) -> anyhow::Result<NodeFiles> {
        let (link, announced) = (
            &nodes.link,
            report
                .nodes
                .iter()
                .find(|known| known.id == node)
                .and_then(Node::http_address),
        );
        let secure = announced.as_ref().and_then(|address| link.with_tls(address));
        let mut addresses = Vec::from_iter(secure.iter().chain(&announced).chain(&nodes.addresses));
        addresses.sort_by_key(|address| {
            (
                link.is_downgraded(address),
                node == report.asked.node && *address != asked,
            )
        });
        for address in addresses {
            let Some(files) = NodeFiles::freeze_node(nodes, address, node).await? else {
                continue;
            };
            if link.is_downgraded(address) {
                let advice = format!("node {node} is reached without TLS: add its https:// address to --server");
                // `--follow` runs unattended, so nobody would see a warning.
                if !self.preferred.is_empty() {
                    files.end().await;
                    bail!(advice);
                }
                complain(&advice);
            }
            return Ok(files);
        }
        bail!("node {node} cannot be reached at {}", announced.unwrap_or_default())
    }

    /// Tries one cut. The inner error leaves the frozen files usable; the outer error does not.
    pub(super) async fn cut(&mut self, manifest: &mut Manifest) -> anyhow::Result<anyhow::Result<()>> {
        let cut = match self
            .frozen
            .first()
            .context("no node is frozen")?
            .cut(&self.frozen)
            .await
        {
            Ok(cut) => cut,
            Err(error) => return Ok(Err(error)),
        };
        for files in &mut self.frozen {
            files
                .renew(Some(cut))
                .await
                .map_err(|error| LostSource::blame(files.node, error))?;
        }
        (manifest.cut, manifest.frozen_at, self.last_cut) = (true, Some(cut.time), Some(cut));
        manifest.incomplete_topics.clear();
        Ok(Ok(()))
    }

    pub(super) async fn keeping_alive<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            done = Box::pin(work) => done,
            _ = join_all(self.frozen.iter().map(NodeFiles::keep_alive)), if !self.frozen.is_empty() => {
                unreachable!("keeping alive has no end")
            }
        }
    }

    pub(super) async fn end(&mut self) {
        join_all(self.frozen.drain(..).map(NodeFiles::end)).await;
    }
}

/// The context of an error that another source might not have.
#[derive(Debug, thiserror::Error)]
#[error("node {0}")]
pub(super) struct LostSource(pub(super) u64);

impl LostSource {
    pub(super) fn blame(node: u64, error: anyhow::Error) -> anyhow::Error {
        if error.is::<Trouble>() {
            error.context(Self(node))
        } else {
            error
        }
    }
}
