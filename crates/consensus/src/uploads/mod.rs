//! Adds a topic to the running cluster from the upload of its log (docs/internals/decisions/0060).
//!
//! The metadata reserve a group number, and one node stores the log under it. When all has arrived, the group becomes
//! a topic with one replica, and the mover adds the others. A reservation of this node for which no upload runs is
//! discarded with its data, so nothing stays of an upload that has failed, gone silent, or met a restart.

mod error;
mod log_copy;
mod records;
mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_protocol::TopicName;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::error::ConsensusError;
use crate::group::GroupContext;
use crate::group::serving_level::spawn_at_serving_level;
use crate::metadata::{MetadataCommand, MetadataState};
use crate::peers::command_submission::Commands;
use error::RUNNING_MAX;
use upload::{Request, Step, Upload, check_name, check_room};

pub use error::UploadError;
pub use records::{RECORD_HEADER_BYTES, push_record};
pub use upload::UploadSource;

struct Running {
    name: TopicName,
    /// `None` once a later upload has the name. That ends the task.
    requests: Option<mpsc::Sender<Request>>,
}

struct Shared {
    context: GroupContext,
    commands: Commands,
    stop: watch::Receiver<bool>,
    /// By their tokens.
    running: Mutex<BTreeMap<u64, Running>>,
    ended: Notify,
}

/// An upload's place in [`Shared::running`], for as long as its task runs.
struct Registration {
    shared: Arc<Shared>,
    token: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.shared.running.lock().remove(&self.token);
        self.shared.ended.notify_one();
    }
}

/// The uploads of this node. A clone refers to the same.
#[derive(Clone)]
pub struct Uploads(Arc<Shared>);

impl Uploads {
    pub(crate) fn start(context: GroupContext, commands: Commands, stop: watch::Receiver<bool>) -> Self {
        let uploads = Self(Arc::new(Shared {
            context,
            commands,
            stop,
            running: Mutex::default(),
            ended: Notify::new(),
        }));
        let discarding = uploads.clone();
        spawn_at_serving_level(&uploads.0.context, &uploads.0.stop, async move {
            discarding.spawn(discarding.clone().discard_abandoned());
        });
        uploads
    }

    /// Runs a task until the node stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut stop = self.0.stop.clone();
        self.0.context.environment.spawn.spawn(Box::pin(async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                () = task => {}
            }
        }));
    }

    fn metadata(&self) -> Arc<MetadataState> {
        Arc::clone(&self.0.context.metadata.borrow())
    }

    /// Whether an upload could begin now. Without `source`, only what does not depend on the backup is checked.
    ///
    /// # Errors
    /// What [`begin`](Self::begin) would refuse it with.
    pub async fn check(&self, name: &TopicName, source: Option<&UploadSource>) -> Result<(), UploadError> {
        let context = &self.0.context;
        self.0.commands.clone().submit(MetadataCommand::Barrier).await?;
        let metadata = self.metadata();
        if let Some(source) = source {
            source.check_numbers()?;
            check_room(context, source.bytes)?;
        }
        let is_usable = |node: &NodeId| {
            !metadata.nodes.is_draining(*node) && context.quorum.answers(*node) && context.spaces.has_space(*node)
        };
        let usable = metadata.members().filter(is_usable).count();
        let needed = metadata
            .nodes
            .replicas_to_restore(source.and_then(|source| source.replicas));
        if usable < needed {
            return Err(UploadError::TooFewNodes { usable, needed });
        }
        // Last, so that who is told to delete a topic knows that nothing else is in the way.
        check_name(&metadata, name, source)
    }

    /// Whether the log's messages would get new ids, as far as this node knows the metadata.
    pub fn gives_new_ids(&self, source: &UploadSource) -> bool {
        source.needs_new_ids(&self.metadata())
    }

    /// Begins an upload, and returns its group. It ends an earlier upload for the name at this node, whose command may
    /// have been interrupted.
    ///
    /// # Errors
    /// See [`UploadError`].
    pub async fn begin(&self, name: TopicName, source: UploadSource) -> Result<GroupId, UploadError> {
        self.check(&name, Some(&source)).await?;
        let (sender, requests) = mpsc::channel(1);
        let registration = self.register(&name, sender)?;
        let upload = Upload {
            context: self.0.context.clone(),
            commands: self.0.commands.clone(),
            token: registration.token,
            gets_new_ids: self.gives_new_ids(&source),
            name,
            source,
        };
        let (begun, group) = oneshot::channel();
        self.spawn(async move {
            Box::pin(upload.run(begun, requests)).await;
            drop(registration);
        });
        group.await.map_err(|_| ConsensusError::Stopped)?
    }

    fn register(&self, name: &TopicName, requests: mpsc::Sender<Request>) -> Result<Registration, UploadError> {
        let mut running = self.0.running.lock();
        for earlier in running.values_mut().filter(|earlier| earlier.name == *name) {
            earlier.requests = None;
        }
        if running.len() >= RUNNING_MAX {
            return Err(UploadError::TooMany);
        }
        let token = self.0.context.environment.random.next();
        let upload = Running {
            name: name.clone(),
            requests: Some(requests),
        };
        running.insert(token, upload);
        Ok(Registration {
            shared: Arc::clone(&self.0),
            token,
        })
    }

    /// Stores the next part, and resolves when it is on disk. A part that was stored already changes nothing.
    ///
    /// # Errors
    /// See [`UploadError`]. Each of them ends the upload.
    pub async fn write(&self, group: GroupId, offset: u64, bytes: Bytes) -> Result<(), UploadError> {
        self.ask(group, None, Step::Part { offset, bytes }).await
    }

    /// Makes the upload a topic. Waits for a majority as long as it takes. Nothing happens if it is that topic already.
    ///
    /// # Errors
    /// See [`UploadError`].
    pub async fn finish(&self, name: &TopicName, group: GroupId) -> Result<(), UploadError> {
        let is_added = || self.metadata().topic(name).is_some_and(|topic| topic.group == group);
        if is_added() {
            return Ok(());
        }
        match self.ask(group, Some(name), Step::Finish).await {
            Err(UploadError::NotFound) => {
                // An earlier request may have added it, also through another node or before a restart.
                self.0.commands.clone().submit(MetadataCommand::Barrier).await?;
                if is_added() { Ok(()) } else { Err(UploadError::NotFound) }
            }
            finished => finished,
        }
    }

    async fn ask(&self, group: GroupId, name: Option<&TopicName>, step: Step) -> Result<(), UploadError> {
        let requests = self.requests_of(group, name).ok_or(UploadError::NotFound)?;
        let (answer, answered) = oneshot::channel();
        let sent = requests.send(Request { step, answer }).await;
        sent.map_err(|_| UploadError::NotFound)?;
        answered.await.unwrap_or(Err(UploadError::NotFound))
    }

    fn requests_of(&self, group: GroupId, name: Option<&TopicName>) -> Option<mpsc::Sender<Request>> {
        let token = self
            .metadata()
            .groups
            .upload_token(group, self.0.context.identity.node)?;
        let running = self.0.running.lock();
        let upload = running.get(&token)?;
        if name.is_some_and(|name| *name != upload.name) {
            return None;
        }
        upload.requests.clone()
    }

    async fn discard_abandoned(self) {
        let mut metadata = self.0.context.metadata.clone();
        loop {
            metadata.mark_unchanged();
            if let Some(group) = self.abandoned_group() {
                tracing::info!(group = group.get(), "an unfinished upload of a topic is discarded");
                let discard = MetadataCommand::DiscardUpload { group: group.get() };
                if self.0.commands.clone().until_applied(discard).await.is_ok() {
                    continue;
                }
            }
            tokio::select! {
                biased;
                changed = metadata.changed() => if changed.is_err() { return },
                () = self.0.ended.notified() => {}
            }
        }
    }

    fn abandoned_group(&self) -> Option<GroupId> {
        let metadata = self.metadata();
        let running = self.0.running.lock();
        let is_abandoned = |group: &GroupId| {
            let token = metadata.groups.upload_token(*group, self.0.context.identity.node);
            token.is_some_and(|token| !running.contains_key(&token))
        };
        metadata.groups.reserved_groups().find(is_abandoned)
    }
}
