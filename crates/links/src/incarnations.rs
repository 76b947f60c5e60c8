//! Which incarnations of the other nodes this one has seen.
//!
//! A node that runs on an older copy of its directory has forgotten votes and entries that it had confirmed. Nothing in
//! the copy says so; only those who have seen a later incarnation know. So a node remembers a new incarnation of a peer
//! before it exchanges the first frame with it, and refuses every earlier one from then on.

use std::collections::BTreeMap;
use std::sync::Arc;

use nsquorum_ids::{NodeId, NodeIncarnation};
use parking_lot::{Mutex, RwLock};
use tokio::sync::OnceCell;

use crate::{PeerIdentity, Rejection};

/// What the disk says.
type Written = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// How many starts of a node may have passed unseen: more than one a second for a week. A higher count is no count but
/// a fault, and every true incarnation of the node would be refused after it.
const UNSEEN_STARTS_MAX: u32 = 1 << 20;

/// What a node's directory has to remember for its links. All calls run on blocking threads, and write to stable
/// storage.
pub trait IncarnationRecord: Send + Sync {
    /// This node has started. Called once, before the first peer learns of it; without it there are no links.
    ///
    /// # Errors
    /// If it cannot be written. It is tried again with the next connection.
    fn begin(&self) -> Written;

    /// The last incarnation of each other node that this one has been linked with.
    ///
    /// # Errors
    /// If it cannot be written. The peer is linked all the same.
    fn keep(&self, last: &BTreeMap<NodeId, NodeIncarnation>) -> Written;
}

/// The last incarnation of each other node that this one has been linked with. A clone refers to the same.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("KnownIncarnations({:?})", *_0.last.read())]
pub struct KnownIncarnations(Arc<Inner>);

#[derive(Default)]
struct Inner {
    last: RwLock<BTreeMap<NodeId, NodeIncarnation>>,
    record: Option<Box<dyn IncarnationRecord>>,
    begun: OnceCell<()>,
    /// One at a time: what is written later must know all that was written before.
    writing: Mutex<()>,
    /// Held while a blocking thread writes. Otherwise a hanging disk would keep a thread for each time a peer dials.
    write_slot: Arc<tokio::sync::Mutex<()>>,
}

impl KnownIncarnations {
    /// Begins with what was kept, and writes each change before it counts. [`KnownIncarnations::default`] writes
    /// nothing.
    pub fn kept(last: BTreeMap<NodeId, NodeIncarnation>, record: impl IncarnationRecord + 'static) -> Self {
        Self(Arc::new(Inner {
            last: RwLock::new(last),
            record: Some(Box::new(record)),
            begun: OnceCell::new(),
            writing: Mutex::default(),
            write_slot: Arc::default(),
        }))
    }

    /// To be awaited before this node says to anybody who it is. Says whether it may.
    pub async fn begin(&self) -> bool {
        let begun = self.0.begun.get_or_try_init(|| async {
            let known = self.clone();
            let written =
                tokio::task::spawn_blocking(move || known.0.record.as_ref().map_or(Ok(()), |record| record.begin()));
            written
                .await
                .expect("writing a small file does not panic, and is never cancelled")
        });
        match begun.await {
            Ok(()) => true,
            Err(error) => {
                tracing::error!(error, "no links to other nodes: this start could not be noted on disk");
                false
            }
        }
    }

    /// Whether any incarnation of this node is known.
    pub(crate) fn has_seen(&self, node: NodeId) -> bool {
        self.0.last.read().contains_key(&node)
    }

    /// Whether this incarnation of a peer may be linked with; if so it is known from now on.
    pub(crate) async fn admit(&self, peer: PeerIdentity) -> Result<(), Rejection> {
        if self.is_known(peer)? {
            return Ok(());
        }
        if self.0.record.is_none() {
            return self.learn(peer);
        }
        let known = self.clone();
        let slot = Arc::clone(&self.0.write_slot).lock_owned().await;
        let learn = move || {
            let _slot = slot;
            known.learn(peer)
        };
        let learned = tokio::task::spawn_blocking(learn).await;
        learned.expect("writing a small file does not panic, and is never cancelled")
    }

    fn is_known(&self, peer: PeerIdentity) -> Result<bool, Rejection> {
        let last = self.0.last.read().get(&peer.node).copied();
        let starts = last.map_or(0, NodeIncarnation::start);
        match last {
            Some(last) if peer.incarnation.is_outdated_by(last) => Err(Rejection::OldIncarnation),
            _ if peer.incarnation.start() > starts.saturating_add(UNSEEN_STARTS_MAX) => {
                Err(Rejection::ImpossibleIncarnation)
            }
            last => Ok(last == Some(peer.incarnation)),
        }
    }

    /// The same as [`admit`](Self::admit). May touch the disk.
    pub(crate) fn learn(&self, peer: PeerIdentity) -> Result<(), Rejection> {
        let _one_at_a_time = self.0.writing.lock();
        if self.is_known(peer)? {
            return Ok(());
        }
        let mut last = self.0.last.read().clone();
        last.insert(peer.node, peer.incarnation);
        if let Some(record) = &self.0.record
            && let Err(error) = record.keep(&last)
        {
            // A full disk here must not bar a healthy peer. It is known for as long as this process lives.
            tracing::warn!(%peer, error, "the start of a peer could not be noted on disk");
        }
        *self.0.last.write() = last;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(start: u32, random: u32) -> PeerIdentity {
        PeerIdentity {
            cluster: None,
            node: NodeId::new(7),
            incarnation: NodeIncarnation::of_start(start, random),
        }
    }

    /// What was written. With `None` the disk is full.
    #[derive(Clone)]
    struct Disk(Option<Arc<Mutex<Vec<NodeIncarnation>>>>);

    impl IncarnationRecord for Disk {
        fn begin(&self) -> Written {
            self.keep(&BTreeMap::from([(NodeId::new(7), NodeIncarnation::default())]))
        }

        fn keep(&self, last: &BTreeMap<NodeId, NodeIncarnation>) -> Written {
            let written = self.0.as_ref().ok_or("no space left")?;
            written.lock().push(last[&NodeId::new(7)]);
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_start_is_written_once_and_nobody_hears_of_one_that_is_not() {
        let written = Arc::new(Mutex::new(Vec::new()));
        let known = KnownIncarnations::kept(BTreeMap::new(), Disk(Some(Arc::clone(&written))));
        assert!(known.begin().await && known.begin().await);
        assert_eq!(written.lock().len(), 1);
        assert!(!KnownIncarnations::kept(BTreeMap::new(), Disk(None)).begin().await);
    }

    #[tokio::test]
    async fn a_new_incarnation_is_kept_before_it_counts_and_older_ones_are_refused() {
        let written = Arc::new(Mutex::new(Vec::new()));
        let known = KnownIncarnations::kept(
            BTreeMap::from([(NodeId::new(7), peer(4, 1).incarnation)]),
            Disk(Some(Arc::clone(&written))),
        );
        assert_eq!(known.admit(peer(4, 1)).await, Ok(()));
        assert!(written.lock().is_empty(), "nothing new");
        assert_eq!(known.admit(peer(4, 2)).await, Err(Rejection::OldIncarnation));
        assert_eq!(known.admit(peer(3, 1)).await, Err(Rejection::OldIncarnation));
        assert_eq!(known.admit(peer(5, 1)).await, Ok(()));
        assert_eq!(*written.lock(), [peer(5, 1).incarnation]);
        assert_eq!(known.admit(peer(4, 1)).await, Err(Rejection::OldIncarnation));
    }

    #[tokio::test]
    async fn an_impossible_count_of_starts_does_not_bar_the_true_node() {
        let known = KnownIncarnations::default();
        for start in [u32::MAX, UNSEEN_STARTS_MAX + 1] {
            assert_eq!(
                known.admit(peer(start, u32::MAX)).await,
                Err(Rejection::ImpossibleIncarnation)
            );
        }
        assert_eq!(known.admit(peer(7, 1)).await, Ok(()));
        let next = 7 + UNSEEN_STARTS_MAX;
        assert_eq!(
            known.admit(peer(next + 1, 1)).await,
            Err(Rejection::ImpossibleIncarnation)
        );
        assert_eq!(known.admit(peer(next, 1)).await, Ok(()));
    }

    #[tokio::test]
    async fn a_disk_that_cannot_keep_it_bars_nobody() {
        let known = KnownIncarnations::kept(BTreeMap::new(), Disk(None));
        assert_eq!(known.admit(peer(2, 1)).await, Ok(()));
        assert_eq!(known.admit(peer(1, 1)).await, Err(Rejection::OldIncarnation));
    }

    struct HangingRecord {
        disk: Mutex<std::sync::mpsc::Receiver<()>>,
    }

    impl IncarnationRecord for HangingRecord {
        fn begin(&self) -> Written {
            Ok(())
        }

        fn keep(&self, _last: &BTreeMap<NodeId, NodeIncarnation>) -> Written {
            _ = self.disk.lock().recv();
            Ok(())
        }
    }

    #[test]
    fn a_hanging_disk_keeps_one_thread_however_often_a_peer_dials() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(2)
            .enable_time()
            .build()
            .unwrap();
        let (_hang, disk) = std::sync::mpsc::channel();
        let known = KnownIncarnations::kept(BTreeMap::new(), HangingRecord { disk: Mutex::new(disk) });
        let restarted = PeerIdentity {
            cluster: None,
            node: NodeId::new(2),
            incarnation: NodeIncarnation::of_start(2, 7),
        };
        runtime.block_on(async {
            for _ in 0..3 {
                assert_eq!(futures_util::FutureExt::now_or_never(known.admit(restarted)), None);
            }
            let other_work = tokio::task::spawn_blocking(|| ());
            assert!(
                tokio::time::timeout(std::time::Duration::from_secs(30), other_work)
                    .await
                    .is_ok()
            );
        });
    }
}
