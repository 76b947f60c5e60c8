//! One upload, from the reservation of its group until it is a topic.

use std::num::NonZeroU8;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_ids::GroupId;
use nsquorum_protocol::TopicName;
use nsquorum_topic::{MessageIds, Seq};
use tokio::sync::{mpsc, oneshot};

use super::error::UploadError;
use super::log_copy::{LogCopy, NUMBER_MAX};
use crate::error::ConsensusError;
use crate::group::GroupContext;
use crate::metadata::{MetadataCommand, MetadataState, UploadedTopic};
use crate::peers::command_submission::Commands;

/// After so long without a request an upload is given up.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// An upload leaves so many bytes of the disk to publishes.
const ROOM_MIN: u64 = 64 << 20;

/// The topic in a backup whose log is uploaded.
#[derive(Clone, Debug)]
pub struct UploadSource {
    /// Whether it had the same name in this same cluster.
    pub is_same_topic: bool,
    /// Whether hosts should resend what came after the backup. Only for the same topic.
    pub resends: bool,
    /// The number below its first message.
    pub seq_base: Seq,
    /// The ids of its messages.
    pub ids: MessageIds,
    /// The number of replicas, if an operator had set one for this topic.
    pub replicas: Option<NonZeroU8>,
    /// The length of the upload.
    pub bytes: u64,
}

impl UploadSource {
    pub(super) const fn needs_new_ids(&self, metadata: &MetadataState) -> bool {
        !self.is_same_topic && metadata.ids.has_forgotten_ids_above(self.seq_base.get())
    }

    pub(super) fn check_numbers(&self) -> Result<(), UploadError> {
        let highest_step = self.ids.steps().last().map_or(0, |(_, id)| *id);
        let highest = highest_step.max(self.seq_base.get()).saturating_add(self.ids.offset());
        if self.ids.is_consistent() && highest < NUMBER_MAX {
            return Ok(());
        }
        Err(UploadError::Invalid("no topic has such ids".to_owned()))
    }
}

/// Why the metadata would refuse the name, or have refused it. They check it again when they add the topic.
pub(super) fn check_name(
    metadata: &MetadataState,
    name: &TopicName,
    source: Option<&UploadSource>,
) -> Result<(), UploadError> {
    let foreign = source.filter(|source| !source.is_same_topic);
    if let Some(topic) = metadata.topic(name) {
        if metadata.is_restoring(topic.group) {
            return Err(UploadError::BeingRestored);
        }
        if foreign.is_some() {
            return Err(UploadError::NameOfAnother);
        }
        return Err(UploadError::NameTaken);
    }
    if foreign.is_some_and(|source| metadata.ids.has_used_ids_above(name.as_str(), source.seq_base.get())) {
        return Err(UploadError::IdsInUse);
    }
    Ok(())
}

/// Whether this node can store so many more bytes, and still take publishes.
pub(super) fn check_room(context: &GroupContext, bytes: u64) -> Result<(), UploadError> {
    if context.store.room_for_publishes() < bytes.saturating_add(ROOM_MIN) {
        return Err(UploadError::NoSpace);
    }
    Ok(())
}

pub(super) enum Step {
    Part { offset: u64, bytes: Bytes },
    Finish,
}

pub(super) struct Request {
    pub(super) step: Step,
    pub(super) answer: oneshot::Sender<Result<(), UploadError>>,
}

pub(super) struct Upload {
    pub(super) context: GroupContext,
    pub(super) commands: Commands,
    pub(super) token: u64,
    pub(super) name: TopicName,
    pub(super) source: UploadSource,
    pub(super) gets_new_ids: bool,
}

/// What has arrived of an upload.
struct Received {
    copy: LogCopy,
    bytes: u64,
}

impl Upload {
    /// Runs until the topic is added, a step fails, or the client is gone. `begun` gets the group.
    pub(super) async fn run(
        self,
        begun: oneshot::Sender<Result<GroupId, UploadError>>,
        mut requests: mpsc::Receiver<Request>,
    ) {
        let group = match self.reserve().await {
            Ok(group) => group,
            Err(error) => return drop(begun.send(Err(error))),
        };
        let store = Arc::clone(&self.context.store);
        let log = self.context.environment.run_blocking(move || store.open_group(group));
        let level = self.context.metadata.borrow().feature_level();
        let copy = match log.await {
            Ok(log) => LogCopy::new(log, self.context.identity.node, self.source.seq_base, level),
            Err(error) => return drop(begun.send(Err(error.into()))),
        };
        if begun.send(Ok(group)).is_err() {
            return;
        }
        let mut received = Received { copy, bytes: 0 };
        // Answers may find their client gone; ignore the errors.
        while let Ok(Some(Request { step, answer })) = tokio::time::timeout(SILENCE_MAX, requests.recv()).await {
            let Step::Part { offset, bytes } = step else {
                return drop(answer.send(self.finish(group, received).await));
            };
            received = match self.take(received, offset, bytes).await {
                Ok(received) => received,
                Err(error) => return drop(answer.send(Err(error))),
            };
            drop(answer.send(Ok(())));
        }
    }

    async fn reserve(&self) -> Result<GroupId, UploadError> {
        let node = self.context.identity.node;
        let reserve = MetadataCommand::ReserveGroup {
            node: node.get(),
            token: self.token,
        };
        self.commands.clone().submit(reserve).await?;
        // The reservation is on this disk before the group's data are, so that `verify` knows them for an upload.
        self.flush().await?;
        let metadata = Arc::clone(&self.context.metadata.borrow());
        let is_own = |group: &GroupId| metadata.groups.upload_token(*group, node) == Some(self.token);
        let group = metadata.groups.reserved_groups().find(is_own);
        group.ok_or(UploadError::NotFound)
    }

    async fn take(&self, mut received: Received, offset: u64, part: Bytes) -> Result<Received, UploadError> {
        let end = offset.saturating_add(part.len() as u64);
        if end <= received.bytes {
            // The client has missed the answer.
            return Ok(received);
        }
        if offset != received.bytes {
            let why = format!("a part begins at byte {offset}, and {} have arrived", received.bytes);
            return Err(UploadError::Invalid(why));
        }
        if end > self.source.bytes {
            let why = format!("it is longer than the {} bytes that were announced", self.source.bytes);
            return Err(UploadError::Invalid(why));
        }
        check_name(&self.context.metadata.borrow(), &self.name, Some(&self.source))?;
        check_room(&self.context, part.len() as u64)?;
        received.bytes = end;
        let taking = move || received.copy.take(&part).map(|()| received);
        let taken = self.context.environment.run_blocking(taking).await;
        let received = taken.map_err(UploadError::Invalid)?;
        self.flush().await?;
        Ok(received)
    }

    async fn finish(&self, group: GroupId, mut received: Received) -> Result<(), UploadError> {
        if received.bytes != self.source.bytes {
            let why = format!("only {} of {} bytes have arrived", received.bytes, self.source.bytes);
            return Err(UploadError::Invalid(why));
        }
        let finishing = self.context.environment.run_blocking(move || received.copy.finish());
        let log = finishing.await.map_err(UploadError::Invalid)?;
        self.flush().await?;
        let voters = self.context.metadata.borrow().nodes.voters();
        let steps = self.source.ids.steps().iter();
        let topic = UploadedTopic {
            name: self.name.to_string(),
            group: group.get(),
            seq_base: self.source.seq_base.get(),
            next_seq: log.next_seq.get(),
            id_steps: steps.map(|(first, id)| (first.get(), *id)).collect(),
            id_offset: self.source.ids.offset(),
            // No topic has had a million messages in every second, so the clock's microseconds are above all its ids.
            ids_used: self.context.clocks.now(&voters).as_nanos() / 1000,
            first_term: log.first_term.get(),
            is_same_topic: self.source.is_same_topic,
            gets_new_ids: self.gets_new_ids,
            replicas: self.source.replicas,
            resend_after_term: self.source.resends.then_some(log.last_led_term.get()),
        };
        let add = MetadataCommand::AddUploadedTopic(topic);
        self.commands.clone().until_applied(add).await?;
        let metadata = Arc::clone(&self.context.metadata.borrow());
        if metadata.topic(&self.name).is_some_and(|topic| topic.group == group) {
            tracing::info!(topic = %self.name, group = group.get(), "a topic was restored from a backup");
            return Ok(());
        }
        check_name(&metadata, &self.name, Some(&self.source))?;
        if !self.gets_new_ids && self.source.needs_new_ids(&metadata) {
            return Err(UploadError::IdsInUse);
        }
        Err(UploadError::NotFound)
    }

    async fn flush(&self) -> Result<(), UploadError> {
        let (sender, flushed) = oneshot::channel();
        let store = &self.context.store;
        store.flush(Box::new(move |result| drop(sender.send(result))));
        Ok(flushed.await.map_err(|_| ConsensusError::Stopped)??)
    }
}
