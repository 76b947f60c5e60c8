//! The check of one group: its log as rows and entries, its checkpoints, and the state that they add up to.
//!
//! One pass over the entries, from the first that is left. The state begins as early as it can: empty if nothing was
//! purged, else at the first checkpoint that the log still reaches back to. At every later checkpoint the replayed
//! state must have the very bytes that are stored there. Damage ends a state; the next checkpoint begins a new one, so
//! that a report says as much as the directory still knows.
//!
//! Everything in the log is replayed, also behind the commit mark: a lone node commits all of it when it starts. The
//! state at the mark is noted on the way.

use std::collections::VecDeque;

use bytes::Bytes;
use nsquorum_consensus::{Machine, OfflineMetadata};
use nsquorum_ids::LogIndex;
use nsquorum_storage::inspect::{Database, GroupFindings, StoredGroup};
use nsquorum_storage::{Checkpoint, CheckpointSlot, Entry, EntryRow, LogId};
use nsquorum_topic::Digest;

/// A state machine that is replayed from a stored log. It begins with the state of an empty log.
pub(crate) trait Replay: Machine {
    /// Sees every intact entry after it is applied, and also while the state is not known.
    fn see(&mut self, _entry: &Entry, _findings: &mut GroupFindings) {}

    /// The digest of the state, if the report shows one.
    fn digest(&self) -> Option<Digest> {
        None
    }
}

impl Replay for OfflineMetadata {}

/// What the pass over a group's log leaves, besides the machine's state.
#[derive(Debug, Default)]
pub(crate) struct Replayed {
    pub(crate) entries: u64,
    pub(crate) entry_bytes: u64,
    /// Last entry, or the purge point.
    pub(crate) last: Option<LogId>,
    /// Whether the machine's state is that after the last entry.
    pub(crate) has_state: bool,
    /// Digest at the commit mark, if the replay passed it before the end.
    pub(crate) committed_digest: Option<Digest>,
}

/// Where the state stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stand {
    Unknown,
    /// After the entry; `None`: before the first entry of all.
    After(Option<LogIndex>),
}

/// Checks a group. `rows` ascend, and `entries` calls back with every stored entry in the order of the log.
pub(crate) fn run(
    stored: &StoredGroup,
    machine: &mut dyn Replay,
    findings: &mut GroupFindings,
    rows: impl Iterator<Item = EntryRow>,
    entries: impl FnOnce(&mut dyn FnMut(LogIndex, Result<Bytes, String>)),
) -> Replayed {
    let mut replayed = Replayed {
        last: stored.purged,
        ..Replayed::default()
    };
    check_rows(stored, findings);
    let mut pass = Pass::new(stored, machine, findings);
    let mut rows = rows.peekable();
    entries(&mut |index, bytes| {
        while let Some(row) = rows.next_if(|row| row.index < index) {
            pass.lost(row.index, "there is a row but no entry");
        }
        let row = rows.next_if(|row| row.index == index);
        if row.is_none() {
            pass.findings.entry(index, "there is an entry but no row");
        }
        replayed.entries += 1;
        let entry = match bytes.and_then(|bytes| Entry::parse(bytes).map_err(|error| error.to_string())) {
            Ok(entry) => entry,
            Err(what) => return pass.lost(index, &what),
        };
        replayed.entry_bytes += entry.encoded_len() as u64;
        let header = *entry.header();
        if header.group != stored.group || header.index != index {
            let what = format!("holds entry {} of group {}", header.index, header.group);
            return pass.lost(index, &what);
        }
        if row.is_some_and(|row| row != EntryRow::of(&entry)) {
            pass.findings.entry(index, "its row says something else");
        }
        replayed.last = Some(entry.log_id());
        pass.entry(&entry);
    });
    for row in rows {
        pass.lost(row.index, "there is a row but no entry");
    }
    pass.finish(&mut replayed);
    replayed
}

/// Checks the rows of an encrypted topic, and that each has an entry whose checksum matches.
pub(crate) fn without_key(database: &Database, stored: &StoredGroup, findings: &mut GroupFindings) -> Replayed {
    check_rows(stored, findings);
    let mut entries = 0;
    database.entries(stored, &mut |index, bytes| {
        entries += 1;
        if let Err(what) = bytes {
            findings.entry(index, what);
        }
    });
    let rows = stored.runs.row_count();
    if entries != rows {
        findings.group(format!("{rows} rows have {entries} entries"));
    }
    Replayed {
        entries,
        entry_bytes: stored.runs.as_slice().iter().map(|run| run.encoded_bytes).sum(),
        last: stored.runs.last().or(stored.purged),
        ..Replayed::default()
    }
}

fn check_rows(stored: &StoredGroup, findings: &mut GroupFindings) {
    let mut before: Option<LogId> = stored.purged;
    for run in stored.runs.as_slice() {
        let row = run.first;
        if let Some(before) = before {
            if row.index != before.index.next() {
                findings.entry(row.index, format!("follows entry {}: the log has a hole", before.index));
            }
            if row.term < before.term {
                findings.entry(
                    row.index,
                    format!("of term {} follows one of term {}", row.term, before.term),
                );
            }
        }
        before = Some(run.last);
    }
    if let (Some(committed), Some(last)) = (stored.committed, before)
        && committed.index > last.index
    {
        findings.group(format!(
            "entry {} is known to be committed, but the log ends at {}",
            committed.index, last.index
        ));
    }
}

struct Pass<'a> {
    stored: &'a StoredGroup,
    machine: &'a mut dyn Replay,
    findings: &'a mut GroupFindings,
    stand: Stand,
    /// Checkpoints still ahead, in order of their position.
    ahead: VecDeque<&'a (CheckpointSlot, Checkpoint)>,
    committed_digest: Option<Digest>,
}

fn position(checkpoint: &Checkpoint) -> Option<LogIndex> {
    checkpoint.log_id.map(|log_id| log_id.index)
}

impl<'a> Pass<'a> {
    fn new(stored: &'a StoredGroup, machine: &'a mut dyn Replay, findings: &'a mut GroupFindings) -> Self {
        let mut ahead: Vec<_> = stored.checkpoints.iter().collect();
        ahead.sort_by_key(|(slot, checkpoint)| (position(checkpoint), *slot));
        let stand = match stored.purged {
            None => Stand::After(None),
            Some(_) => Stand::Unknown,
        };
        let mut pass = Self {
            stored,
            machine,
            findings,
            stand,
            ahead: ahead.into(),
            committed_digest: None,
        };
        let begin = stored.purged.map(|purged| purged.index);
        while let Some((slot, checkpoint)) = pass.ahead.front().filter(|(_, ahead)| position(ahead) <= begin) {
            if position(checkpoint) == begin {
                pass.visit(*slot, checkpoint);
            } else {
                let at = position(checkpoint).map_or_else(|| "nothing".to_owned(), |index| index.to_string());
                pass.findings
                    .checkpoint(*slot, format!("applied up to {at}, but the log is purged beyond that"));
            }
            pass.ahead.pop_front();
        }
        if begin.is_some() && pass.stand == Stand::Unknown && stored.checkpoints.is_empty() {
            pass.findings.group("the log is purged, but there is no checkpoint");
        }
        pass
    }

    /// An entry that cannot be used: the state ends before it.
    fn lost(&mut self, index: LogIndex, what: &str) {
        self.findings.entry(index, what);
        self.stand = Stand::Unknown;
        self.pass_checkpoints(index);
    }

    fn entry(&mut self, entry: &Entry) {
        let index = entry.header().index;
        if self.stand != Stand::Unknown {
            match self.machine.apply(entry) {
                Ok(()) => self.stand = Stand::After(Some(index)),
                Err(what) => {
                    self.findings.entry(index, what.to_string());
                    self.stand = Stand::Unknown;
                }
            }
        }
        self.machine.see(entry, self.findings);
        self.pass_checkpoints(index);
        if self.stored.committed.is_some_and(|committed| committed.index == index) {
            self.committed_digest = self.current_digest();
        }
    }

    fn current_digest(&self) -> Option<Digest> {
        if self.stand == Stand::Unknown {
            None
        } else {
            self.machine.digest()
        }
    }

    fn pass_checkpoints(&mut self, index: LogIndex) {
        while let Some((slot, checkpoint)) = self.ahead.front().filter(|(_, ahead)| position(ahead) <= Some(index)) {
            self.ahead.pop_front();
            self.visit(*slot, checkpoint);
        }
    }

    fn visit(&mut self, slot: CheckpointSlot, checkpoint: &Checkpoint) {
        let replayed = (self.stand != Stand::Unknown).then(|| self.machine.encode());
        let restored = self.machine.restore(&checkpoint.state, position(checkpoint));
        // A checkpoint of an earlier release has other bytes for the same state.
        let is_same =
            |bytes: bytes::Bytes| bytes == checkpoint.state[..] || restored.is_ok() && bytes == self.machine.encode();
        if !replayed.is_none_or(is_same) {
            let what = format!("is not what the log adds up to there ({slot})");
            self.findings.checkpoint(slot, what);
        }
        match restored {
            Ok(()) => self.stand = Stand::After(position(checkpoint)),
            Err(what) => {
                self.findings.checkpoint(slot, format!("cannot be read: {what}"));
                // The replayed state, if there was one, was left as it is.
            }
        }
    }

    fn finish(mut self, replayed: &mut Replayed) {
        let last = replayed.last.map(|last| last.index);
        while let Some((slot, checkpoint)) = self.ahead.pop_front() {
            let at = position(checkpoint).map_or(0, LogIndex::get);
            let last = last.map_or_else(|| "nothing".to_owned(), |last| last.to_string());
            self.findings
                .checkpoint(*slot, format!("applied up to {at}, but the log ends at {last}"));
        }
        replayed.has_state = self.stand != Stand::Unknown;
        let is_behind = self.stored.committed.map(|committed| committed.index) < last;
        replayed.committed_digest = self.committed_digest.filter(|_| is_behind);
    }
}
