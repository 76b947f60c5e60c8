//! `/cluster/backup`: the files of this node as they are at one moment, for `nsquorum backup`.
//!
//! `POST /cluster/backup` freezes them and lists them, `GET /cluster/backup/ID?file=NAME&offset=N` is a part of one,
//! and `DELETE /cluster/backup/ID` lets them go. There is one backup at a time. One whose client has gone silent is
//! given up, because what the node deletes meanwhile keeps its space.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::cluster::{ListedFile, Listing};
use nsquorum_environment::{Environment, Monotonic};
use nsquorum_http::{HttpError, Query, Reply};
use nsquorum_storage::{FrozenFile, FrozenFiles, StorageError};
use tokio::sync::Mutex;

/// Freezes the node's files. Called on a thread that may wait.
pub type Freeze = Arc<dyn Fn() -> Result<FrozenFiles, StorageError> + Send + Sync>;

/// The longest part of a file in one answer.
const PART_BYTES_MAX: usize = 1 << 20;
/// After so long without a request a backup is given up.
const SILENCE_MAX: Duration = Duration::from_secs(60);

struct Running {
    id: String,
    files: Arc<FrozenFiles>,
    asked: Monotonic,
}

/// The backup that is being made, if there is one.
pub struct Backups {
    freeze: Freeze,
    environment: Environment,
    running: Arc<Mutex<Option<Running>>>,
}

const NO_BACKUP: HttpError = HttpError::not_found("BACKUP_NOT_FOUND");

impl Backups {
    /// There is none yet.
    pub fn new(freeze: Freeze, environment: Environment) -> Self {
        Self {
            freeze,
            environment,
            running: Arc::default(),
        }
    }

    /// Freezes the files, and lists them.
    pub async fn begin(&self) -> Result<Reply, HttpError> {
        let mut running = self.running.lock().await;
        if running.is_some() {
            return Err(HttpError::unavailable("BACKUP_RUNNING"));
        }
        let freeze = Arc::clone(&self.freeze);
        let frozen = self.environment.run_blocking(move || freeze()).await;
        let files = frozen.map_err(|error| {
            tracing::warn!(%error, "no backup can be made");
            refusal(&error)
        })?;
        let id = format!("{:016x}", self.environment.random.next());
        let list: Vec<_> = files.files().iter().map(shown).collect();
        tracing::info!(id, files = list.len(), "a backup is being made");
        *running = Some(Running {
            id: id.clone(),
            files: Arc::new(files),
            asked: self.environment.clock.now(),
        });
        let watching = end_when_silent(id.clone(), Arc::clone(&self.running), self.environment.clone());
        self.environment.spawn.spawn(Box::pin(watching));
        Reply::serialized(&Listing { id, files: list })
    }

    /// A part of a frozen file.
    pub async fn read(&self, id: &str, query: &Query) -> Result<Reply, HttpError> {
        let text = |name| query.get(name).and_then(|value| std::str::from_utf8(value).ok());
        let name = text("file")
            .ok_or(HttpError::bad_request("MISSING_ARG_FILE"))?
            .to_owned();
        let offset = text("offset").unwrap_or("0").parse();
        let offset = offset.map_err(|_| HttpError::bad_request("INVALID_ARG_OFFSET"))?;
        let files = {
            let mut running = self.running.lock().await;
            let running = running.as_mut().filter(|running| running.id == id).ok_or(NO_BACKUP)?;
            running.asked = self.environment.clock.now();
            Arc::clone(&running.files)
        };
        let read = move || files.read(&name, offset, PART_BYTES_MAX);
        match self.environment.run_blocking(read).await {
            Ok(Some(part)) => Ok(Reply::Bytes(part.into())),
            Ok(None) => Err(HttpError::not_found("FILE_NOT_FOUND")),
            Err(error) => {
                tracing::warn!(%error, id, "a backup fails");
                // What the node has deleted meanwhile takes the space: it must not cost publishes.
                if matches!(error, StorageError::NoSpace { .. }) {
                    drop(self.end(id).await);
                }
                Err(refusal(&error))
            }
        }
    }

    /// Lets the files go.
    pub async fn end(&self, id: &str) -> Result<Reply, HttpError> {
        let ended = self.running.lock().await.take_if(|running| running.id == id);
        let ended = ended.ok_or(NO_BACKUP)?;
        self.environment.run_blocking(move || drop(ended)).await;
        tracing::info!(id, "a backup has ended");
        Ok(Reply::Empty)
    }
}

fn refusal(error: &StorageError) -> HttpError {
    match error {
        StorageError::NoSpace { .. } => HttpError::unavailable("DISK_FULL"),
        _ => HttpError::internal("BACKUP_FAILED"),
    }
}

fn shown(file: &FrozenFile) -> ListedFile {
    ListedFile {
        name: file.name.clone(),
        bytes: file.bytes,
        mark: file.mark,
    }
}

async fn end_when_silent(id: String, running: Arc<Mutex<Option<Running>>>, environment: Environment) {
    loop {
        tokio::time::sleep(SILENCE_MAX / 20).await;
        let now = environment.clock.now();
        let mut running = running.lock().await;
        if running.as_ref().is_none_or(|running| running.id != id) {
            return;
        }
        if let Some(silent) = running.take_if(|running| now.since(running.asked) >= SILENCE_MAX) {
            tracing::warn!(id, "a backup is given up: nobody has asked for its files for a minute");
            environment.run_blocking(move || drop(silent)).await;
            return;
        }
    }
}
