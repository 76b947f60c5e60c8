//! A topic's log as one node's disk had it, and its upload.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use nsquorum_api::{Error, ErrorCode};
use nsquorum_broker::{Broker, UploadSource};
use nsquorum_consensus::{Cluster as _, Machine as _, push_record};
use nsquorum_ids::{GroupId, LogIndex, NodeId};
use nsquorum_protocol::TopicName;
use nsquorum_storage::{CheckpointSlot, GroupLog as _, NodeStore as _};
use nsquorum_topic::{BatchView, MessageIds, Seq, TopicState};

use crate::dice::Dice;
use crate::trace;
use crate::world::World;
use crate::world::disk::Disk;

pub(crate) struct Backup {
    pub(crate) topic: TopicName,
    /// The state before its first entry.
    pub(crate) first_state: TopicState,
    /// The state after its last entry.
    pub(crate) state: TopicState,
    pub(crate) messages: BTreeMap<Seq, Bytes>,
    pub(crate) ids: MessageIds,
    upload: Bytes,
}

impl Backup {
    /// `None` if the node has no log of the group that a restore would take.
    pub(crate) fn take(world: &World, node: NodeId, topic: &TopicName, group: GroupId) -> Option<Self> {
        let (_, machine) = world.machines().find(|(of, _)| *of == node)?;
        Self::of_disk(&machine.disk, world, node, topic, group)
    }

    /// From the node's disk, or from a copy of it.
    pub(crate) fn of_disk(disk: &Disk, world: &World, node: NodeId, topic: &TopicName, group: GroupId) -> Option<Self> {
        let metadata = world.running(node)?.cluster()?.metadata().borrow().clone();
        let record = metadata.topic(topic).filter(|record| record.group == group)?;
        let store = disk.store();
        if !store.groups().ok()?.contains(&group) {
            return None;
        }
        let log = store.open_group(group).ok()?;
        let first_state = match log.checkpoint(CheckpointSlot::Purge).ok()? {
            Some(checkpoint) => TopicState::decode(&checkpoint.state).ok()?,
            None => TopicState::new(record.seq_base),
        };
        let purged = first_state.applied().map(|(index, _)| index);
        let first = purged.map_or(LogIndex::new(0), LogIndex::next);
        let mut upload = BytesMut::new();
        push_record(&first_state.encode(), &mut upload);
        let mut state = first_state.clone();
        let mut messages = BTreeMap::new();
        for entry in log.read(first, log.state().last?.index.next(), usize::MAX).ok()? {
            push_record(entry.bytes(), &mut upload);
            let next_seq = state.next_seq();
            state.apply(&entry).ok()?;
            if state.next_seq() > next_seq {
                let batch = BatchView::parse(entry.payload()).ok()?;
                messages.extend(batch.messages().map(|message| (message.seq, message.body)));
            }
        }
        // A copy that is under way. `ReplicatedLog` fails the run if a purge has taken needed messages.
        if purged.is_some_and(|purged| !state.unreadable_after_purge(purged).is_empty()) {
            return None;
        }
        Some(Self {
            topic: topic.clone(),
            first_state,
            state,
            messages,
            ids: metadata.ids.message_ids(topic),
            upload: upload.freeze(),
        })
    }
}

/// One run of the command, through one node.
pub(crate) struct Attempt {
    pub(crate) backup: Arc<Backup>,
    pub(crate) name: TopicName,
    /// Known once the upload has begun.
    pub(crate) group: Arc<OnceLock<GroupId>>,
    /// Whether a byte is changed, left out or added on the way.
    pub(crate) is_spoiled: bool,
    pub(crate) dice: Dice,
}

impl Attempt {
    fn bytes_to_send(&self) -> Bytes {
        let mut upload = self.backup.upload.to_vec();
        if self.is_spoiled {
            let at = self.dice.below(upload.len() as u64) as usize;
            match self.dice.below(3) {
                0 => upload[at] ^= 1,
                1 => upload.truncate(at),
                _ => upload.push(0),
            }
        }
        upload.into()
    }

    pub(crate) async fn run(self, broker: Broker) -> Result<(), Error> {
        let source = UploadSource {
            is_same_topic: self.name == self.backup.topic,
            resends: self.name == self.backup.topic,
            seq_base: self.backup.state.seq_base(),
            ids: self.backup.ids.clone(),
            replicas: None,
            bytes: self.backup.upload.len() as u64,
        };
        let group = broker.begin_restore(&self.name, source).await?;
        self.group.get_or_init(|| group);
        let upload = self.bytes_to_send();
        let mut offset = 0;
        while offset < upload.len() {
            tokio::time::sleep(self.dice.millis(0, 100)).await;
            let end = upload.len().min(offset + 1 + self.dice.below(200_000) as usize);
            broker.upload(group, offset as u64, upload.slice(offset..end)).await?;
            // Otherwise the answer is lost, and the part is sent again.
            if self.dice.percent(90) {
                offset = end;
            }
        }
        let finished = broker.finish_restore(&self.name, group).await;
        if finished
            .as_ref()
            .is_err_and(|error| error.code == ErrorCode::InvalidUpload)
            != self.is_spoiled
        {
            trace::fail(format_args!(
                "spoiled: {}, and the answer is {finished:?}",
                self.is_spoiled
            ));
        }
        finished.map(drop)
    }
}
