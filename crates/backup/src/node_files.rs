//! The frozen files of a running node, over HTTP.

use std::rc::Rc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use hyper::Method;
use nsquorum_api::cluster::{BACKUP, Cut, ListedFile, Listing};
use nsquorum_storage::{IDENTITY_FILE, Identity};
use serde::de::DeserializeOwned;

use crate::cluster::{Cluster, FailureKind, RequestFailure};

/// Freezing takes as long as a flush, on a disk that is busy.
const FREEZE_TIME_MAX: Duration = Duration::from_secs(300);
const READ_TIME_MAX: Duration = Duration::from_secs(60);
const RENEW_TIME_MAX: Duration = Duration::from_secs(15);
const END_TIME_MAX: Duration = Duration::from_secs(2);
/// How often a part is asked for.
const READS_MAX: usize = 5;
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Behind a load balancer each request may reach another node, which does not know the backup.
const OTHER_NODES_MAX: usize = 500;
/// A new backup gets this many attempts for each node of the cluster.
const ATTEMPTS_PER_NODE: usize = 4;
/// A node that hears nothing for a minute lets its files go.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(15);

/// They stay as they are until [`end`](Self::end), or until nobody has asked for them for a minute.
pub(crate) struct NodeFiles {
    cluster: Rc<dyn Cluster>,
    pub(crate) address: String,
    listing: Listing,
    /// Whose files they are.
    pub(crate) node: u64,
}

impl NodeFiles {
    /// `None` if that node does not answer there. The address may be a load balancer's.
    pub(crate) async fn freeze_node(
        cluster: &Rc<dyn Cluster>,
        address: &str,
        node: u64,
        attempts_max: usize,
    ) -> anyhow::Result<Option<Self>> {
        for _ in 0..attempts_max {
            match Self::freeze(cluster, address, &format!("?node={node}")).await {
                Err(error) if kind_of(&error) == Some(FailureKind::UnknownBackup) => {}
                frozen => return frozen.map(Some),
            }
        }
        Ok(None)
    }

    pub(crate) async fn freeze(cluster: &Rc<dyn Cluster>, address: &str, query: &str) -> anyhow::Result<Self> {
        let path = format!("{BACKUP}{query}");
        let answer = cluster.request(address, Method::POST, &path, FREEZE_TIME_MAX).await;
        let answer = answer.with_context(|| address.to_owned())?;
        let mut files = Self {
            cluster: Rc::clone(cluster),
            address: address.to_owned(),
            listing: serde_json::from_slice(&answer).context("the node's list of files cannot be read")?,
            node: 0,
        };
        files.node = files.identity().await?.node.get();
        Ok(files)
    }

    /// Makes a cut of these nodes, which this one coordinates.
    pub(crate) async fn cut(&self, sources: &[Self]) -> anyhow::Result<Cut> {
        let named: Vec<String> = sources
            .iter()
            .map(|source| format!("{}:{}", source.node, source.listing.id))
            .collect();
        parse(&self.ask(Method::PUT, &format!("?sources={}", named.join(","))).await?)
    }

    /// Goes on with the files of this cut, or of this moment.
    pub(crate) async fn renew(&mut self, cut: Option<Cut>) -> anyhow::Result<()> {
        let query = cut.map(|cut| format!("?cut={}", cut.number)).unwrap_or_default();
        self.listing = parse(&self.ask(Method::PUT, &query).await?)?;
        Ok(())
    }

    pub(crate) fn list(&self) -> &[ListedFile] {
        &self.listing.files
    }

    pub(crate) async fn identity(&self) -> anyhow::Result<Identity> {
        let file = self.listing.files.iter().find(|file| file.name == IDENTITY_FILE);
        let file = file.with_context(|| format!("the node at {} does not say who it is", self.address))?;
        let text = self.read(file, 0).await?;
        Ok(Identity::parse(&text, IDENTITY_FILE.as_ref())?)
    }

    /// A part of a file, from `offset` on; empty at its end.
    pub(crate) async fn read(&self, file: &ListedFile, offset: u64) -> anyhow::Result<Bytes> {
        self.ask(Method::GET, &format!("?file={}&offset={offset}", file.name))
            .await
    }

    /// Keeps the files frozen while the caller waits for something else. Never returns.
    pub(crate) async fn keep_alive(&self) {
        loop {
            tokio::time::sleep(KEEP_ALIVE_EVERY).await;
            if let Some(file) = self.listing.files.first() {
                // The caller's next read meets the same error.
                drop(self.read(file, file.bytes).await);
            }
        }
    }

    pub(crate) async fn end(self) {
        // A node that hears nothing lets its files go after a minute.
        drop(tokio::time::timeout(END_TIME_MAX, self.ask(Method::DELETE, "")).await);
    }

    async fn ask(&self, method: Method, query: &str) -> anyhow::Result<Bytes> {
        let path = format!("{BACKUP}/{}{query}", self.listing.id);
        let is_read = method == Method::GET;
        let patience = if is_read { READ_TIME_MAX } else { RENEW_TIME_MAX };
        let mut attempts = 1;
        let mut other_nodes = 0;
        loop {
            let failure = match self
                .cluster
                .request(&self.address, method.clone(), &path, patience)
                .await
            {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            match failure.kind {
                FailureKind::UnknownBackup if other_nodes < OTHER_NODES_MAX => other_nodes += 1,
                FailureKind::NoAnswer if is_read && attempts < READS_MAX => {
                    attempts += 1;
                    tokio::time::sleep(READ_AGAIN_AFTER).await;
                }
                _ => return Err(failure).context(self.address.clone()),
            }
        }
    }
}

/// How many requests it may take to get to this node through a load balancer.
/// Unlike freezing, asking for a report is not audited and has a short timeout.
pub(crate) async fn attempts_to_reach(there: &dyn Cluster, node: u64) -> anyhow::Result<usize> {
    for attempt in 1.. {
        let report = there.report().await?.report;
        let attempts_max = ATTEMPTS_PER_NODE * report.nodes.len();
        if report.asked.node == node {
            return Ok(attempts_max);
        }
        if attempt > attempts_max {
            break;
        }
    }
    anyhow::bail!("another node answers there")
}

fn kind_of(error: &anyhow::Error) -> Option<FailureKind> {
    error.downcast_ref::<RequestFailure>().map(|failure| failure.kind)
}

fn parse<T: DeserializeOwned>(answer: &[u8]) -> anyhow::Result<T> {
    serde_json::from_slice(answer).context("the node's answer cannot be read")
}
