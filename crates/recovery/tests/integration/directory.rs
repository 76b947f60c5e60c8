//! Directories of the nodes of one cluster, as their nodes would have left them.

use std::path::Path;

use nsquorum_environment::{Environment, ManualClock, WallTime};
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, LogIndex, NodeId, NodeIncarnation, Term};
use nsquorum_recovery::{NewCluster, Occasion, RecoveryError, Survey, begin_anew};
use nsquorum_storage::{
    Checkpoint, CheckpointSlot, Completion, Entry, EntryKind, Founding, GroupLog, LogId, Member, NodeDirectory,
    NodeStore, RocksLog, RocksStore, StoreOptions, Vote,
};
use nsquorum_topic::{BatchBuilder, EntryPosition, Event, LogTime, NewMessage, Origin, Seq, TopicState};
use nsquorum_verify::{KeyCheck, Outcome, Report, VerifyOptions, verify};

pub(crate) const CLUSTER: ClusterId = ClusterId::new([7; 16]);
pub(crate) const ORDERS: GroupId = GroupId::new(1);
pub(crate) const INVOICES: GroupId = GroupId::new(2);
/// The nodes that are gone.
pub(crate) const GONE: [u64; 2] = [5, 6];
/// What the clocks show: later than any of the ids below, in microseconds.
pub(crate) const NOW: WallTime = WallTime::from_nanos(1_800_000_000_000_000_000);

pub(crate) fn environment(seed: u64) -> Environment {
    Environment::manual(ManualClock::new(NOW).into(), seed)
}

pub(crate) fn options(path: &Path, seed: u64) -> StoreOptions {
    StoreOptions {
        founding: Founding::Together,
        ballast_bytes: 0,
        refuse_publishes_below_bytes: 0,
        refuse_all_below_bytes: 0,
        ..StoreOptions::new(path, environment(seed))
    }
}

pub(crate) fn durably(operation: impl FnOnce(Completion)) {
    let (sender, receiver) = std::sync::mpsc::channel();
    operation(Box::new(move |result| drop(sender.send(result))));
    receiver.recv().expect("a completion is always called").unwrap();
}

/// A node of the cluster.
pub(crate) struct Node {
    pub(crate) store: RocksStore,
    pub(crate) id: NodeId,
}

impl Node {
    /// A new one; its number follows from the seed.
    pub(crate) fn new(path: &Path, seed: u64) -> Self {
        let node = Self::without_metadata(path, seed);
        node.make_metadata();
        node
    }

    /// One that has copied only the metadata from before it joined.
    pub(crate) fn joining(path: &Path, seed: u64) -> Self {
        let mut node = Self::without_metadata(path, seed);
        let own = std::mem::replace(&mut node.id, NodeId::new(4));
        node.make_metadata();
        node.id = own;
        node
    }

    fn without_metadata(path: &Path, seed: u64) -> Self {
        let options = options(path, seed);
        let mut directory = NodeDirectory::open(&options).unwrap();
        let id = directory.identity().node;
        let members = [id.get(), GONE[0], GONE[1]].map(|node| Member {
            node,
            address: format!("queue{node}:4170"),
        });
        directory.found(CLUSTER, members.to_vec()).unwrap();
        drop(directory);
        let store = RocksStore::open(options).unwrap();
        Self { store, id }
    }

    fn membership(&self) -> Vec<u8> {
        let mut nodes = [self.id.get(), GONE[0], GONE[1]];
        nodes.sort_unstable();
        let mut list = 3_u32.to_le_bytes().to_vec();
        nodes.iter().for_each(|node| list.extend(node.to_le_bytes()));
        [&[1, 1][..], &list, &list].concat()
    }

    fn make_metadata(&self) {
        let log = self.store.open_group(GroupId::METADATA).unwrap();
        let create = |name| format!(r#"{{"version":2,"commands":[{{"create_topic":{{"name":"{name}"}}}}]}}"#);
        let entries = [
            (EntryKind::Membership, 0, self.membership()),
            (EntryKind::Blank, 1, Vec::new()),
            (EntryKind::Metadata, 1, create("orders").into_bytes()),
            (EntryKind::Metadata, 1, create("invoices").into_bytes()),
            (EntryKind::Metadata, 1, create("unopened").into_bytes()),
        ];
        let entries = entries.into_iter().zip(0..).map(|((kind, term, payload), index)| {
            Entry::copy_of(&payload, kind, GroupId::METADATA, Term::new(term), LogIndex::new(index))
        });
        durably(|done| log.append(entries.collect(), done));
    }

    /// All nodes announce this feature level, so the cluster has it.
    pub(crate) fn raise_level(&self, level: u16) {
        let log = self.store.open_group(GroupId::METADATA).unwrap();
        for node in [self.id.get(), GONE[0], GONE[1]] {
            let command = format!(r#"{{"announce_level":{{"node":{node},"level":{level}}}}}"#);
            let payload = format!(r#"{{"version":2,"commands":[{command}]}}"#).into_bytes();
            let index = log.state().last.unwrap().index.next();
            let entry = Entry::copy_of(&payload, EntryKind::Metadata, GroupId::METADATA, Term::new(1), index);
            durably(|done| log.append(vec![entry], done));
        }
    }

    /// A topic with a channel and no messages.
    pub(crate) fn topic(&self, group: GroupId) -> Topic {
        let log = self.store.open_group(group).unwrap();
        let mut topic = Topic {
            log,
            state: TopicState::new(Seq::new(0)),
            term: Term::new(0),
            level: FeatureLevel::new(1),
        };
        topic.append(EntryKind::Membership, &self.membership());
        topic.term = Term::new(1);
        topic.append(EntryKind::Blank, b"");
        topic.batch(|batch| {
            let name = "ledger".parse().unwrap();
            batch.push_event(&Event::CreateChannel { name });
        });
        topic
    }

    pub(crate) fn stop(self) {
        self.store.close().unwrap();
    }
}

/// A topic's log, and what it adds up to.
pub(crate) struct Topic {
    pub(crate) log: RocksLog,
    pub(crate) state: TopicState,
    pub(crate) term: Term,
    pub(crate) level: FeatureLevel,
}

impl Topic {
    fn append(&mut self, kind: EntryKind, payload: &[u8]) {
        let index = self.log.state().last.map_or(LogIndex::new(0), |last| last.index.next());
        let entry = Entry::copy_of(payload, kind, self.log.group(), self.term, index);
        let at = EntryPosition {
            index,
            term: self.term,
            encoded_bytes: u32::try_from(entry.encoded_len()).unwrap(),
        };
        let mut rows = Vec::new();
        match kind {
            EntryKind::TopicBatch => {
                let batch = nsquorum_topic::BatchView::parse(entry.payload()).unwrap();
                let _applied = self.state.apply_batch(at, &batch).unwrap();
                rows = nsquorum_consensus::key_rows(&self.state, index, &batch);
            }
            _ => self.state.apply_other(at).unwrap(),
        }
        durably(|done| self.log.append(vec![entry], done));
        self.log.put_keys(rows);
    }

    pub(crate) fn batch(&mut self, fill: impl FnOnce(&mut BatchBuilder)) {
        let mut batch = BatchBuilder::with_header_room(0);
        fill(&mut batch);
        let payload = batch.finish(self.term, self.state.next_seq(), LogTime::new(9), self.level);
        self.append(EntryKind::TopicBatch, &payload);
    }

    /// A publish that came through a session of a node that is gone.
    pub(crate) fn publish(&mut self, body: &str) {
        self.publish_through(body, NodeId::new(GONE[0]), NodeIncarnation::of_start(3, 0));
    }

    pub(crate) fn publish_through(&mut self, body: &str, node: NodeId, incarnation: NodeIncarnation) {
        let mut message = NewMessage::new(body.to_owned().into(), LogTime::new(7));
        let number = self.state.next_seq().get();
        message.origin = Some(Origin {
            node,
            incarnation,
            number,
            base: 0,
        });
        self.batch(|batch| batch.push_message(&message));
    }

    /// An entry that its disk has changed.
    pub(crate) fn damage(&self) {
        let index = self.log.state().last.unwrap().index.next();
        let impossible = Entry::copy_of(b"no batch", EntryKind::TopicBatch, self.log.group(), self.term, index);
        durably(|done| self.log.append(vec![impossible], done));
    }

    /// As a node that has purged everything before this point.
    pub(crate) fn purge(&self) {
        let last = self.log.state().last.unwrap();
        self.put_checkpoint();
        durably(|done| self.log.purge(last, done));
    }

    pub(crate) fn put_checkpoint(&self) {
        self.put_checkpoint_in(&[CheckpointSlot::Newest, CheckpointSlot::Purge]);
    }

    pub(crate) fn put_checkpoint_in(&self, slots: &[CheckpointSlot]) {
        let last = self.log.state().last.unwrap();
        let checkpoint = Checkpoint {
            log_id: Some(last),
            membership: bytes::Bytes::from_static(b"members"),
            state: self.state.encode().into(),
        };
        durably(|done| self.log.put_checkpoint(slots, checkpoint, done));
    }
}

/// The bodies of the entries that a node finds in a group's log, and the state that they add up to.
pub(crate) fn entries(store: &RocksStore, group: GroupId) -> Vec<Entry> {
    let log = store.open_group(group).unwrap();
    let state = log.state();
    let from = state.last_purged.map_or(LogIndex::new(0), |purged| purged.index.next());
    let last: LogId = state.last.unwrap();
    log.read(from, last.index.next(), usize::MAX).unwrap()
}

pub(crate) fn recover(paths: &[&Path], without: &[&str]) -> Result<NewCluster, RecoveryError> {
    let paths: Vec<_> = paths.iter().map(|path| path.to_path_buf()).collect();
    let without: Vec<_> = without.iter().map(|topic| (*topic).to_owned()).collect();
    begin_anew(
        Survey::of(&paths, &without, Default::default())?,
        Occasion::LostMajority,
        &environment(99),
    )
}

pub(crate) fn check(path: &Path) -> Report {
    let report = verify(
        path,
        VerifyOptions {
            with_messages: true,
            key_check: KeyCheck::Report,
            ..VerifyOptions::default()
        },
    )
    .unwrap();
    assert_eq!(report.outcome(), Outcome::Clean, "{report}");
    report
}

/// What was voted for last.
pub(crate) fn vote(log: &RocksLog) -> Vote {
    log.vote().expect("a node that has led has voted")
}
