//! The nodes that a backup copies. All are frozen before the first is copied, as one cut if that can be made.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures_util::future::join_all;
use nsquorum_api::Timestamp;
use nsquorum_api::cluster::{Node, Report};

use crate::cluster::{AskedReport, Cluster, RequestFailure};
use crate::node_files::{NodeFiles, attempts_to_reach};
use crate::observer::Observer;
use crate::plan::{Coverage, first_sources};

const CUTS_MAX: u32 = 3;
/// Longer than an election.
const CUT_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// The moment that the frozen files show.
#[derive(Clone, Debug)]
pub(crate) struct Moment {
    /// By the cluster's clock. Nothing that happened later is in the files.
    pub(crate) time: Timestamp,
    /// If it is a cut: for so long at most FINs were held back.
    pub(crate) cut_held_ms: Option<u64>,
    /// The topics of which no source has a replica that was in sync.
    pub(crate) incomplete_topics: Vec<String>,
}

/// How one attempt at a cut has ended, with the frozen files still usable.
pub(crate) enum CutOutcome {
    Made(Moment),
    TryAgain(anyhow::Error),
}

pub(crate) struct Sources {
    pub(crate) frozen: Vec<NodeFiles>,
    /// The nodes of the last restore point. Without any, the asked node has to be a source.
    pub(crate) preferred: Vec<u64>,
    /// Nodes that have failed while they were copied, or whose copy was damaged.
    pub(crate) avoided: Vec<u64>,
    /// Whether any node of the cluster is encrypted, source or not.
    pub(crate) has_encrypted_nodes: bool,
    observer: Rc<dyn Observer>,
}

impl Sources {
    pub(crate) const fn new(observer: Rc<dyn Observer>) -> Self {
        Self {
            frozen: Vec::new(),
            preferred: Vec::new(),
            avoided: Vec::new(),
            has_encrypted_nodes: false,
            observer,
        }
    }

    pub(crate) fn node_ids(&self) -> Vec<u64> {
        self.frozen.iter().map(|files| files.node).collect()
    }

    /// Chooses and freezes them, beginning with the node that gave the report unless another is preferred.
    pub(crate) async fn freeze(&mut self, cluster: &Rc<dyn Cluster>, asked: &AskedReport) -> anyhow::Result<Moment> {
        let nodes = &asked.report.nodes;
        self.has_encrypted_nodes = nodes.iter().any(|node| node.encryption_key.is_some());
        let mut earlier = std::mem::take(&mut self.frozen);
        let chosen = self.choose(cluster, asked, &mut earlier).await;
        join_all(earlier.into_iter().map(NodeFiles::end)).await;
        let uncut = chosen?;
        for attempt in 1..=CUTS_MAX {
            match self.cut().await? {
                CutOutcome::Made(moment) => return Ok(moment),
                CutOutcome::TryAgain(error) if attempt == CUTS_MAX => {
                    self.observer.note(&format!("no cut can be made: {error:#}"))
                }
                CutOutcome::TryAgain(_) => tokio::time::sleep(CUT_AGAIN_AFTER).await,
            }
        }
        Ok(uncut)
    }

    async fn choose(
        &mut self,
        cluster: &Rc<dyn Cluster>,
        asked: &AskedReport,
        earlier: &mut Vec<NodeFiles>,
    ) -> anyhow::Result<Moment> {
        let mut latest = asked.clone();
        let mut coverage = Coverage::new(&asked.report);
        let mut firsts = Vec::new();
        let is_asked_out = asked
            .report
            .nodes
            .iter()
            .any(|node| node.id == asked.report.asked.node && node.is_out());
        if !self.preferred.is_empty() || is_asked_out {
            firsts = first_sources(&asked.report, &self.preferred, &self.avoided);
            firsts.reverse();
        }
        // `None` is whichever node answers at the asked address.
        let mut next = firsts.pop();
        loop {
            let freeze = async {
                let files = self.freeze_one(cluster, next, &latest, earlier).await?;
                let after = cluster.at(vec![files.address.clone()]).report().await?.report;
                anyhow::Ok((files, after))
            };
            match self.keeping_alive(freeze).await {
                Ok((files, after)) => {
                    coverage.take(files.node, &latest.report, &after);
                    self.avoided.iter().for_each(|node| coverage.avoid(*node));
                    self.frozen.push(files);
                    latest.report = after;
                }
                Err(error) if self.frozen.is_empty() && firsts.is_empty() => return Err(error),
                // Others may have the same topics.
                Err(error) => self.observer.note(&format!("{error:#}")),
            }
            next = if self.frozen.is_empty() {
                firsts.pop()
            } else {
                coverage.next(&latest.report, &self.preferred)
            };
            if next.is_none() {
                return Ok(Moment {
                    time: latest.report.time,
                    cut_held_ms: None,
                    incomplete_topics: coverage.missing(),
                });
            }
        }
    }

    async fn freeze_one(
        &self,
        cluster: &Rc<dyn Cluster>,
        node: Option<u64>,
        asked: &AskedReport,
        earlier: &mut Vec<NodeFiles>,
    ) -> anyhow::Result<NodeFiles> {
        let Some(node) = node else {
            return NodeFiles::freeze(cluster, &asked.address, "").await;
        };
        // A node audits and flushes for each new backup, so one that is running is renewed instead.
        if let Some(at) = earlier.iter().position(|files| files.node == node) {
            let mut files = earlier.remove(at);
            if files.renew(None).await.is_ok() {
                return Ok(files);
            }
        }
        self.reach(cluster, node, &asked.address, &asked.report).await
    }

    /// Freezes this very node: at the address that it has announced or at a known one, and with TLS if possible.
    async fn reach(
        &self,
        cluster: &Rc<dyn Cluster>,
        node: u64,
        asked: &str,
        report: &Report,
    ) -> anyhow::Result<NodeFiles> {
        let announced = report
            .nodes
            .iter()
            .find(|known| known.id == node)
            .and_then(Node::http_address);
        let secure = announced.as_ref().and_then(|address| cluster.with_tls(address));
        let mut addresses: Vec<&String> = secure.iter().chain(&announced).chain(cluster.addresses()).collect();
        addresses.sort_by_key(|address| {
            (
                cluster.is_downgraded(address),
                node == report.asked.node && *address != asked,
            )
        });
        let mut cause = String::new();
        for address in addresses {
            let attempts_max = match attempts_to_reach(&*cluster.at(vec![address.clone()]), node).await {
                Ok(attempts_max) => attempts_max,
                Err(why) => {
                    if Some(address) == announced.as_ref() {
                        cause = format!(": {why:#}");
                    }
                    continue;
                }
            };
            let Some(files) = NodeFiles::freeze_node(cluster, address, node, attempts_max).await? else {
                continue;
            };
            if cluster.is_downgraded(address) {
                let advice = format!("node {node} is reached without TLS: add its https:// address to --server");
                // `--follow` runs unattended, so nobody would see a warning.
                if !self.preferred.is_empty() {
                    files.end().await;
                    bail!(advice);
                }
                self.observer.note(&advice);
            }
            return Ok(files);
        }
        bail!(
            "node {node} cannot be reached at {}{cause}",
            announced.unwrap_or_default()
        )
    }

    /// Tries one cut. After an error the frozen files are not usable any more.
    pub(crate) async fn cut(&mut self) -> anyhow::Result<CutOutcome> {
        let first = self.frozen.first().context("no node is frozen")?;
        let cut = match first.cut(&self.frozen).await {
            Ok(cut) => cut,
            Err(error) => return Ok(CutOutcome::TryAgain(error)),
        };
        for files in &mut self.frozen {
            files
                .renew(Some(cut))
                .await
                .map_err(|error| LostSource::blame(files.node, error))?;
        }
        Ok(CutOutcome::Made(Moment {
            time: cut.time,
            cut_held_ms: Some(cut.held_ms),
            incomplete_topics: Vec::new(),
        }))
    }

    /// Does the work, and keeps the nodes from letting their files go meanwhile.
    pub(crate) async fn keeping_alive<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            done = Box::pin(work) => done,
            _ = join_all(self.frozen.iter().map(NodeFiles::keep_alive)), if !self.frozen.is_empty() => {
                unreachable!("keeping alive has no end")
            }
        }
    }

    pub(crate) async fn end(&mut self) {
        join_all(self.frozen.drain(..).map(NodeFiles::end)).await;
    }
}

/// The context of an error that another source might not have.
#[derive(Debug, thiserror::Error)]
#[error("node {0}")]
pub(crate) struct LostSource(pub(crate) u64);

impl LostSource {
    pub(crate) fn blame(node: u64, error: anyhow::Error) -> anyhow::Error {
        if error.is::<RequestFailure>() {
            error.context(Self(node))
        } else {
            error
        }
    }
}
