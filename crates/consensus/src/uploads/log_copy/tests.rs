use bytes::BytesMut;
use nsquorum_ids::{GroupId, NodeIncarnation};
use nsquorum_storage::{Durability, MemoryStore, NodeStore as _};
use nsquorum_topic::{LogTime, NewMessage, Origin, SessionId, SessionVerdict};

use super::*;
use crate::raft::{Machine as _, decode_membership};
use crate::uploads::push_record;

const NODE: NodeId = NodeId::new(9);
const OLD_GROUP: GroupId = GroupId::new(3);
const TERM: Term = Term::new(4);

/// The first publish that a node sends to a group.
fn first_publish(node: u64) -> Origin {
    Origin {
        node: NodeId::new(node),
        incarnation: NodeIncarnation::new(5),
        number: 1,
        base: 1,
    }
}

/// A log, and the state before each entry.
struct Backup {
    entries: Vec<Entry>,
    states: Vec<TopicState>,
    end: TopicState,
}

impl Backup {
    /// A membership, a channel, a message of node 1, and the end of node 2's session.
    fn new() -> Self {
        let mut backup = Self {
            entries: Vec::new(),
            states: Vec::new(),
            end: TopicState::new(Seq::default()),
        };
        let genesis = LogId {
            term: Term::new(0),
            index: LogIndex::new(0),
        };
        backup.push(only_replica(OLD_GROUP, genesis, NodeId::new(1)));
        let name = "billing".parse().unwrap();
        backup.push_batch(|batch| batch.push_event(&Event::CreateChannel { name }));
        let mut message = NewMessage::new("invoice".into(), LogTime::new(1));
        message.origin = Some(first_publish(1));
        backup.push_batch(|batch| batch.push_message(&message));
        let last = SessionId {
            node: NodeId::new(2),
            incarnation: NodeIncarnation::new(5),
        };
        backup.push_batch(|batch| batch.push_event(&Event::EndSession { last }));
        backup
    }

    fn push_batch(&mut self, fill: impl FnOnce(&mut BatchBuilder)) {
        let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
        fill(&mut batch);
        let batch = batch.finish(TERM, self.end.next_seq(), LogTime::new(1), FeatureLevel::PREVIOUS);
        let index = LogIndex::new(self.entries.len() as u64);
        self.push(Entry::seal(batch, EntryKind::TopicBatch, OLD_GROUP, TERM, index));
    }

    fn push(&mut self, entry: Entry) {
        self.states.push(self.end.clone());
        self.end.apply(&entry).unwrap();
        self.entries.push(entry);
    }

    /// The state before the entry `state`, and these entries.
    fn upload(&self, state: usize, entries: impl IntoIterator<Item = usize>) -> BytesMut {
        let mut upload = BytesMut::new();
        push_record(&self.states[state].encode(), &mut upload);
        for at in entries {
            push_record(self.entries[at].bytes(), &mut upload);
        }
        upload
    }
}

fn copy(upload: &[u8], part_bytes: usize) -> Result<Arc<dyn GroupLog>, String> {
    let store = MemoryStore::new(Durability::Immediate);
    let log: Arc<dyn GroupLog> = Arc::new(store.open_group(GroupId::new(8)).unwrap());
    let mut copy = LogCopy::new(
        Arc::clone(&log),
        NODE,
        Seq::default(),
        nsquorum_ids::FeatureLevel::CURRENT,
    );
    for part in upload.chunks(part_bytes) {
        copy.take(part)?;
    }
    assert_eq!(copy.finish()?.first_term, Term::new(5));
    Ok(log)
}

fn newest_state(log: &dyn GroupLog) -> TopicState {
    TopicState::decode(&log.checkpoint(CheckpointSlot::Newest).unwrap().unwrap().state).unwrap()
}

#[test]
fn the_copy_has_the_channels_of_the_backup_wherever_parts_end_and_the_log_begins() {
    let backup = Backup::new();
    for first in 0..=2 {
        for part_bytes in [1, 7, 1 << 20] {
            let log = copy(&backup.upload(first, first..4), part_bytes).unwrap();
            let state = newest_state(&*log);
            assert!(state.channels().eq(backup.end.channels()));
            assert_eq!(state.next_seq(), Seq::new(2));
            assert_eq!(log.committed(), log.state().last);
            assert_eq!(log.state().last_purged, last_entry(&backup.states[first]));
        }
    }
}

#[test]
fn running_nodes_can_number_their_publishes_from_the_start() {
    let backup = Backup::new();
    let verdicts = |state: &TopicState| [1, 2].map(|node| state.sessions.verdict(&first_publish(node)));
    assert_eq!(verdicts(&backup.end), [SessionVerdict::Stored, SessionVerdict::Ended]);
    let log = copy(&backup.upload(0, 0..4), 1 << 20).unwrap();
    assert_eq!(verdicts(&newest_state(&*log)), [SessionVerdict::New; 2]);
}

#[test]
fn no_membership_names_a_replica_of_the_old_group() {
    let log = copy(&Backup::new().upload(0, 0..4), 1 << 20).unwrap();
    let first = &log.read(LogIndex::new(0), LogIndex::new(1), usize::MAX).unwrap()[0];
    let membership = decode_membership(&first.payload()).unwrap();
    assert_eq!(Vec::from_iter(membership.voter_ids()), [NODE.get()]);
}

#[test]
fn every_changed_byte_is_refused() {
    let upload = Backup::new().upload(1, 1..4);
    for at in 0..upload.len() {
        let mut damaged = upload.clone();
        damaged[at] ^= 0x10;
        assert!(copy(&damaged, 1 << 20).is_err(), "byte {at}");
    }
}

#[test]
fn a_log_that_does_not_add_up_is_refused() {
    let mut backup = Backup::new();
    backup.push_batch(|batch| batch.push_event(&Event::DeleteTopic));
    let whole = backup.upload(0, 0..4);
    for (upload, why) in [
        (whole[..whole.len() - 1].into(), "in the middle of a record"),
        (backup.upload(0, []), "no entry"),
        (backup.upload(0, 1..4), "before entry 1 are missing"),
        (backup.upload(0, [0, 1, 3]), "entry 3"),
        (backup.upload(3, 3..4), "lacks messages"),
        (backup.upload(0, 0..5), "was deleted"),
    ] {
        let error = copy(&upload, 1 << 20).err().expect(why);
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_batch_above_the_level_of_a_held_cluster_is_not_stored() {
    let group = GroupId::new(8);
    let store = MemoryStore::new(Durability::Immediate);
    let log: Arc<dyn GroupLog> = Arc::new(store.open_group(group).unwrap());
    let mut copy = LogCopy::new(Arc::clone(&log), NODE, Seq::default(), FeatureLevel::PREVIOUS);
    copy.take(&Backup::new().upload(0, 0..4)).unwrap();
    let last = log.state().last;
    let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
    batch.push_event(&Event::PauseTopic);
    let batch = batch.finish(TERM, Seq::new(2), LogTime::new(1), FeatureLevel::CURRENT);
    let entry = Entry::seal(batch, EntryKind::TopicBatch, group, TERM, LogIndex::new(4));
    assert!(copy.append(vec![entry]).unwrap_err().contains("--hold-feature-level"));
    assert_eq!(log.state().last, last);
}
