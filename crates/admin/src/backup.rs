//! [`/cluster/backup`](nsquorum_api::cluster::BACKUP): the files of this node as they are at one moment.
//!
//! What the node deletes meanwhile keeps its space. So a backup is given up when its client has gone silent, or before
//! publishes would be refused.
//!
//! | route | parameters | effect |
//! |---|---|---|
//! | `POST` | optional `node`, which other nodes refuse | freezes the files; answers an `id` and lists them |
//! | `GET /:id` | `file`; optional `offset` | answers up to 1 MiB of a frozen file |
//! | `PUT /:id` | `sources=NODE:ID,…` | takes a cut for these backups; answers its `number`, `time` and `held_ms` |
//! | `PUT /:id` | optional `cut` | goes on with the files of that cut, or else of this moment; answers like `POST` |
//! | `DELETE /:id` | | releases the files |
//! | `POST /complete` | optional `point` and its `backup`, both times | notes that a backup or point is stored |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::Timestamp;
use nsquorum_api::cluster::{Cut, ListedFile, Listing};
use nsquorum_broker::{Broker, NodeId, Sickness, Verdict};
use nsquorum_environment::{Environment, Monotonic};
use nsquorum_http::{HttpError, Query, Reply};
use nsquorum_storage::{FrozenFile, FrozenFiles, RocksStore, StorageError};
use tokio::sync::{Mutex, oneshot};

use crate::query_routes::refusal;

/// The longest part of a file in one answer.
const PART_BYTES_MAX: usize = 1 << 20;
/// After so long without a request a backup is given up.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const WATCH_EVERY: Duration = Duration::from_secs(1);
/// A command that makes restore points needs two, and leaves them behind if it is killed.
const RUNNING_MAX: usize = 16;
const NO_BACKUP: HttpError = HttpError::not_found("BACKUP_NOT_FOUND");
const INVALID: HttpError = HttpError::bad_request("INVALID_REQUEST");
const FAILED: HttpError = HttpError::internal("BACKUP_FAILED");

/// Frozen files that may be dropped on any thread.
struct Files(Option<Arc<FrozenFiles>>, Environment);

impl Drop for Files {
    fn drop(&mut self) {
        let files = self.0.take();
        self.1.spawn.spawn_blocking(Box::new(move || drop(files)));
    }
}

type Freezing = oneshot::Receiver<Result<Files, HttpError>>;

struct Running {
    files: Files,
    /// Those of the last cut, by its number.
    next: Option<(u64, Freezing)>,
    asked: Monotonic,
}

/// The backups that are being made. A clone refers to the same.
#[derive(Clone)]
pub struct Backups {
    store: RocksStore,
    environment: Environment,
    running: Arc<Mutex<BTreeMap<u64, Running>>>,
}

fn number_of(id: &str) -> Result<u64, HttpError> {
    u64::from_str_radix(id, 16).map_err(|_| NO_BACKUP)
}

fn text<'a>(query: &'a Query, name: &str) -> Option<&'a str> {
    std::str::from_utf8(query.get(name)?).ok()
}

/// Freezing would wait for the disk for minutes, while another node may have the same topics.
fn refuse_hanging_disk(broker: &Broker) -> Result<(), HttpError> {
    let cluster = broker.cluster();
    match cluster.node_id().and_then(|node| cluster.verdict(node)) {
        Some(Verdict::Out(Sickness::Disk) | Verdict::Sick(Sickness::Disk)) => Err(HttpError::unavailable("DISK_HANGS")),
        _ => Ok(()),
    }
}

impl Backups {
    /// There is none yet. The broker must have its cluster.
    pub fn new(store: RocksStore, broker: &Broker) -> Self {
        let backups = Self {
            store,
            environment: broker.environment().clone(),
            running: Arc::default(),
        };
        if let Some(cuts) = broker.cluster().cuts() {
            let backups = backups.clone();
            cuts.freeze_with(Box::new(move |id, cut| {
                Box::pin(backups.clone().freeze_for_cut(id, cut))
            }));
        }
        backups
    }

    /// The first receiver resolves once later writes are left out.
    fn freeze(&self, flushes: bool) -> (oneshot::Receiver<()>, Freezing) {
        let ((note, noted), (sender, freezing), Self { store, environment, .. }) =
            (oneshot::channel(), oneshot::channel(), self.clone());
        // The receivers may be gone; ignore the errors.
        self.environment.spawn.spawn_blocking(Box::new(move || {
            let frozen = store
                .freeze(flushes, || _ = note.send(()))
                .map_err(|error| failure(&error));
            drop(sender.send(frozen.map(|files| Files(Some(files.into()), environment))));
        }));
        (noted, freezing)
    }

    async fn freeze_for_cut(self, id: u64, cut: u64) -> bool {
        let (noted, freezing) = self.freeze(false);
        self.with(id, |running| running.next = Some((cut, freezing)))
            .await
            .is_ok()
            && noted.await.is_ok()
    }

    async fn with<T>(&self, id: u64, ask: impl FnOnce(&mut Running) -> T) -> Result<T, HttpError> {
        let mut running = self.running.lock().await;
        let running = running.get_mut(&id).ok_or(NO_BACKUP)?;
        running.asked = self.environment.clock.now();
        Ok(ask(running))
    }

    /// Freezes the files, and lists them, unless the query names another node.
    pub async fn begin(&self, query: &Query, broker: &Broker) -> Result<Reply, HttpError> {
        if text(query, "node").is_some_and(|node| node.parse() != Ok(self.store.identity().node.get())) {
            return Err(NO_BACKUP);
        }
        refuse_hanging_disk(broker)?;
        self.list(self.freeze(true).1)
            .await
            .inspect(|_| tracing::info!("a backup is being made"))
    }

    /// Each set of files gets an id of its own, so that no late request can mix two.
    async fn list(&self, freezing: Freezing) -> Result<Reply, HttpError> {
        let files = freezing.await.map_err(|_| FAILED)??;
        let (id, mut running) = (self.environment.random.next(), self.running.lock().await);
        if running.len() >= RUNNING_MAX {
            return Err(HttpError::unavailable("BACKUP_RUNNING"));
        }
        let listed = files.0.iter().flat_map(|files| files.files()).cloned();
        let listed = listed
            .map(|FrozenFile { name, bytes, mark }| ListedFile { name, bytes, mark })
            .collect();
        running.insert(
            id,
            Running {
                files,
                next: None,
                asked: self.environment.clock.now(),
            },
        );
        self.environment.spawn.spawn(Box::pin(self.clone().watch(id)));
        Reply::serialized(&Listing {
            id: format!("{id:016x}"),
            files: listed,
        })
    }

    /// Makes a cut, or goes on with later files.
    pub async fn renew(&self, id: &str, query: &Query, broker: &Broker) -> Result<Reply, HttpError> {
        refuse_hanging_disk(broker)?;
        let next = self.with(number_of(id)?, |running| running.next.take()).await?;
        let freezing = match (text(query, "sources"), text(query, "cut")) {
            (Some(sources), _) => return cut(sources, broker).await,
            (None, Some(cut)) => next.filter(|(number, _)| cut.parse() == Ok(*number)).ok_or(INVALID)?.1,
            (None, None) => self.freeze(false).1,
        };
        self.end(id).await?;
        self.list(freezing).await
    }

    /// A part of a frozen file.
    pub async fn read(&self, id: &str, query: &Query) -> Result<Reply, HttpError> {
        let name = text(query, "file")
            .ok_or(HttpError::bad_request("MISSING_ARG_FILE"))?
            .to_owned();
        let offset = text(query, "offset").unwrap_or("0").parse();
        let offset = offset.map_err(|_| HttpError::bad_request("INVALID_ARG_OFFSET"))?;
        let files = self
            .with(number_of(id)?, |running| running.files.0.clone())
            .await?
            .ok_or(NO_BACKUP)?;
        let part = self
            .environment
            .run_blocking(move || files.read(&name, offset, PART_BYTES_MAX))
            .await;
        let part = part
            .map_err(|error| failure(&error))?
            .ok_or(HttpError::not_found("FILE_NOT_FOUND"))?;
        Ok(Reply::Bytes(part.into()))
    }

    /// Lets the files go.
    pub async fn end(&self, id: &str) -> Result<Reply, HttpError> {
        self.running
            .lock()
            .await
            .remove(&number_of(id)?)
            .map(|_| Reply::Empty)
            .ok_or(NO_BACKUP)
    }

    async fn watch(self, id: u64) {
        let why = loop {
            tokio::time::sleep(WATCH_EVERY).await;
            let found = self
                .running
                .lock()
                .await
                .get(&id)
                .map(|running| (running.files.0.clone(), running.asked));
            let Some((Some(files), asked)) = found else { return };
            if self.environment.run_blocking(move || files.crowds_the_disk()).await {
                break "publishes need the space of its files";
            } else if self.environment.clock.now().since(asked) >= SILENCE_MAX {
                break "nobody has asked for its files for a minute";
            }
        };
        tracing::warn!("a backup is given up: {why}");
        self.running.lock().await.remove(&id);
    }
}

async fn cut(sources: &str, broker: &Broker) -> Result<Reply, HttpError> {
    let source = |text: &str| {
        let (node, id) = text.split_once(':')?;
        Some((NodeId::new(node.parse().ok()?), number_of(id).ok()?))
    };
    let sources = sources.split(',').map(source).collect::<Option<_>>().ok_or(INVALID)?;
    let begun = tokio::time::Instant::now();
    match broker.cluster().cut(&sources).await {
        Ok(number) => Reply::serialized(&Cut {
            number,
            time: Timestamp(broker.cluster().wall_time().as_nanos()),
            held_ms: begun.elapsed().as_millis() as u64,
        }),
        Err(error) => Ok(refusal(&error)),
    }
}

fn failure(error: &StorageError) -> HttpError {
    tracing::warn!(%error, "a backup fails");
    match error {
        StorageError::NoSpace { .. } => HttpError::unavailable("DISK_FULL"),
        _ => FAILED,
    }
}
