//! The requests of `restore --topic`.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use nsquorum_api::v1::{
    self, Answer, BeginRestore, FinishRestore, RESTORE_PART_BYTES_MAX, RestoreBegun, RestorePart, Restored, Route,
};
use nsquorum_backup::{Observer, Transfer};
use nsquorum_http::Method;
use nsquorum_node::process::complaint::complain;
use nsquorum_recovery::TopicCopy;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::commands::reaching::{Nodes, Repeat, code_of, parse};
use crate::commands::recover::NewClusterOutput;

/// Bytes a second. A node gives an upload up after a silent minute.
const RATE_MIN: u64 = 1 << 20;
/// Parts that are read ahead.
const PARTS_AHEAD: usize = 2;
/// Longer than a node waits for the next part, and than a restart takes.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(250);
/// While the replicas are copied, the command says so this often.
const REMIND_EVERY: Duration = Duration::from_secs(60);

async fn post<T: DeserializeOwned>(nodes: &Nodes, route: Route, body: &impl Serialize) -> anyhow::Result<Answer<T>> {
    let body = serde_json::to_vec(body)?.into();
    let (_, answer) = nodes.ask(Method::POST, route.path(), body, Repeat::Harmless).await?;
    parse(answer.body)
}

/// Repeats a request until a node carries it out or refuses it, for a minute at most.
async fn retry<T>(request: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let give_up = Instant::now() + SILENCE_MAX;
    loop {
        match request().await {
            Err(error) if code_of(&error).is_none() && Instant::now() < give_up => complain(&format!("{error:#}")),
            result => return result,
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// The node that takes the upload. It is always one that the user has named.
pub(super) struct UploadNode(Nodes);

impl UploadNode {
    /// The first node that answers, for a dry run.
    pub(super) fn any_of(nodes: &Nodes) -> Self {
        Self(nodes.clone())
    }

    /// The first node that passes the dry run, unless a later one is among the backup's `sources`. A running
    /// `backup --follow` would copy one more node in full if none of its sources had the topic.
    pub(super) async fn choose(nodes: &Nodes, dry_run: &BeginRestore, sources: &[u64]) -> anyhow::Result<Self> {
        let body = serde_json::to_vec(dry_run)?.into();
        let path = Route::BeginRestore.path();
        let (first, answer) = nodes.ask(Method::POST, path, body, Repeat::Harmless).await?;
        let is_source = |answer: &Answer<RestoreBegun>| {
            let id = &answer.origin.answered_by.id;
            sources.iter().any(|source| source.to_string() == *id)
        };
        if !is_source(&parse(answer.body)?) {
            for later in nodes.addresses.iter().skip_while(|address| **address != first).skip(1) {
                let node = nodes.at(vec![later.clone()]);
                let answer = post(&node, Route::BeginRestore, dry_run).await;
                if answer.is_ok_and(|answer| is_source(&answer)) {
                    return Ok(Self(node));
                }
            }
        }
        Ok(Self(nodes.at(vec![first])))
    }

    /// This node, and then the others.
    pub(super) fn with_fallbacks(&self, nodes: &Nodes) -> Nodes {
        let mut addresses = self.0.addresses.clone();
        let others = nodes.addresses.iter().filter(|other| !self.0.addresses.contains(other));
        addresses.extend(others.cloned());
        nodes.at(addresses)
    }

    pub(super) async fn begin(&self, begin: &BeginRestore) -> anyhow::Result<RestoreBegun> {
        let answer: Answer<RestoreBegun> = post(&self.0, Route::BeginRestore, begin).await?;
        Ok(answer.content)
    }

    /// Sends all parts, at most `rate` bytes a second.
    pub(super) async fn send(
        &self,
        upload: u64,
        copy: TopicCopy,
        rate: u64,
        observer: &dyn Observer,
    ) -> anyhow::Result<()> {
        let transfer = Transfer {
            expected: copy.bytes,
            ..Transfer::default()
        };
        let (sender, parts) = mpsc::channel(PARTS_AHEAD);
        // The receiver is gone after a failure, which is reported below.
        let send = move |part| drop(sender.blocking_send(part));
        let reading = tokio::task::spawn_blocking(move || copy.read(RESTORE_PART_BYTES_MAX, send));
        let sent = self.send_parts(upload, parts, transfer, rate, observer).await;
        observer.transfer_ended();
        sent.context("the upload has failed, and the topic is not restored")?;
        Ok(reading.await??)
    }

    async fn send_parts(
        &self,
        upload: u64,
        mut parts: mpsc::Receiver<Bytes>,
        mut transfer: Transfer,
        rate: u64,
        observer: &dyn Observer,
    ) -> anyhow::Result<()> {
        let mut due = Instant::now();
        while let Some(part) = parts.recv().await {
            tokio::time::sleep_until(due).await;
            due = Instant::now() + Duration::from_secs_f64(part.len() as f64 / rate.max(RATE_MIN) as f64);
            let offset = transfer.sent;
            let path = v1::path(Route::RestorePart, &RestorePart { upload, offset });
            retry(async || self.0.ask(Method::POST, &path, part.clone(), Repeat::Harmless).await).await?;
            transfer.sent += part.len() as u64;
            observer.progress(transfer);
        }
        Ok(())
    }
}

/// Makes the upload a topic, and waits until that has its replicas.
pub(super) async fn await_replicas(
    nodes: &Nodes,
    finish: &FinishRestore,
    output: &NewClusterOutput,
) -> anyhow::Result<()> {
    let topic = &finish.topic;
    let mut remind_at = Instant::now() + POLL_EVERY;
    loop {
        let answer = retry(async || post::<Restored>(nodes, Route::FinishRestore, finish).await).await;
        match answer {
            Ok(answer) if answer.content.takes_publishes => return Ok(()),
            Ok(_) => {}
            Err(error) if code_of(&error).is_some() => return Err(error),
            Err(error) => {
                return Err(error.context(format!("`nsquorum topic list` shows whether {topic} is restored")));
            }
        }
        if Instant::now() >= remind_at {
            remind_at = Instant::now() + REMIND_EVERY;
            output.say(&format!(
                "{topic} is uploaded, and refuses publishes until it has its replicas. If that stalls, see `nsquorum \
                 status`."
            ));
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}
