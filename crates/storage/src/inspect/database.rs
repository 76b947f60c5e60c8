//! The database of a stopped node, opened so that nothing is written.
//!
//! RocksDB opens it read-only: it replays the write-ahead logs into memory and leaves every file as it is. (Its own
//! text log would be a new file; it is turned off.) Settings do not matter for reading: what they changed is in the
//! files.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use nsquorum_ids::{GroupId, LogIndex};
use rocksdb::{ColumnFamily, DB, DBRecoveryMode, InfoLogger, LogLevel, Options, ReadOptions};

use super::finding::{Finding, GroupFindings, Place};
use super::manifest::Version;
use super::row_runs::RowRuns;
use crate::entry::EntryError;
use crate::log::{Checkpoint, CheckpointSlot, EntryRow, KeyRow, LogId, Vote};
use crate::rocks::layout::{self, KEYS, LOG, ROWS, STATE, SlotRecord, StateKey};
use crate::rocks::vault::Vault;

/// What the database says about a group, entries apart.
#[derive(Debug)]
pub struct StoredGroup {
    /// The group.
    pub group: GroupId,
    /// The vote.
    pub vote: Option<Vote>,
    /// How far the log is known to be committed.
    pub committed: Option<LogId>,
    /// Up to where the log is purged.
    pub purged: Option<LogId>,
    /// Those that could be read.
    pub checkpoints: Vec<(CheckpointSlot, Checkpoint)>,
    /// Of the entries above the purge point. [`Database::rows`] reads them one by one.
    pub runs: RowRuns,
}

impl StoredGroup {
    /// The checkpoint in a place, if it could be read.
    pub fn checkpoint(&self, slot: CheckpointSlot) -> Option<&Checkpoint> {
        let (_, checkpoint) = self.checkpoints.iter().find(|(of, _)| *of == slot)?;
        Some(checkpoint)
    }

    /// The last entry that the checkpoint in a place covers.
    pub fn checkpoint_position(&self, slot: CheckpointSlot) -> Option<LogIndex> {
        self.checkpoint(slot)?.log_id.map(|at| at.index)
    }
}

/// The database. Needs as much memory as the write-ahead logs are long.
pub struct Database {
    db: DB,
    vault: Vault,
}

impl Database {
    /// Opens the database in `folder`. Errors are RocksDB's words.
    pub(super) fn open(folder: &Path, version: &Version, vault: Vault) -> Result<Self, String> {
        let mut options = Options::default();
        options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        options.set_track_and_verify_wals_in_manifest(true);
        options.set_max_open_files(512);
        options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _| {}));
        // A first start that was cut off may have made only some families: the others are empty.
        let families = version
            .families
            .values()
            .map(|family| family.name.as_str())
            .filter(|name| [KEYS, LOG, ROWS, STATE].contains(name))
            .map(|name| (name, Options::default()));
        let db = DB::open_cf_with_opts_for_read_only(&options, folder, families, false)
            .map_err(|error| error.to_string())?;
        Ok(Self { db, vault })
    }

    /// Whether it is encrypted and has no key. Entries and checkpoints of topics are then read as their envelopes.
    pub const fn is_locked(&self) -> bool {
        matches!(self.vault, Vault::Locked)
    }

    fn family(&self, name: &str) -> Option<&ColumnFamily> {
        self.db.cf_handle(name)
    }

    /// Every group of which anything is stored; checks that each has its marker, and every key and checksum of `state`.
    pub fn groups(&self, findings: &mut Vec<Finding>) -> BTreeSet<GroupId> {
        let mut marked = BTreeSet::new();
        let mut groups = BTreeSet::new();
        let mut found = |place: Place, what: String| findings.push(Finding { place, what });
        if let Some(state) = self.family(STATE) {
            let mut cursor = self.db.raw_iterator_cf(state);
            cursor.seek_to_first();
            while let Some((key, value)) = cursor.item() {
                match StateKey::parse(key) {
                    None => found(Place::Database, format!("state key {key:02x?} means nothing")),
                    Some(parsed) => {
                        let group = group_of(parsed);
                        groups.insert(group);
                        match (layout::unseal(key, value), parsed) {
                            (None, _) => found(Place::Group(group), format!("checksum of {parsed:?} does not match")),
                            (Some(value), StateKey::Marker(_)) => {
                                marked.insert(group);
                                if layout::decode_marker(value).is_none() {
                                    found(Place::Group(group), "marker written by a later release".to_owned());
                                }
                            }
                            (Some(_), _) => {}
                        }
                    }
                }
                cursor.next();
            }
            if let Err(error) = cursor.status() {
                found(Place::Database, format!("family {STATE}: {error}"));
            }
        }
        for name in [LOG, ROWS] {
            let Some(family) = self.family(name) else { continue };
            let mut cursor = self.db.raw_iterator_cf(family);
            cursor.seek_to_first();
            while let Some(key) = cursor.key() {
                let Some((group, _)) = layout::parse_entry_key(key) else {
                    found(Place::Database, format!("{name} key {key:02x?} means nothing"));
                    cursor.next();
                    continue;
                };
                groups.insert(group);
                let Some(next) = group.get().checked_add(1) else { break };
                cursor.seek(layout::entry_key(GroupId::new(next), LogIndex::new(0)));
            }
            if let Err(error) = cursor.status() {
                found(Place::Database, format!("family {name}: {error}"));
            }
        }
        for group in groups.difference(&marked) {
            found(Place::Group(*group), "has data but no marker".to_owned());
        }
        groups
    }

    /// The row of a dedup key. Errors are words for people.
    pub fn key_row(&self, group: GroupId, key: &[u8]) -> Result<Option<KeyRow>, String> {
        let key = layout::row_key(group, key);
        let key = self.vault.row_key(&key);
        let found = self.family(KEYS).map(|family| self.db.get_pinned_cf(family, &key));
        let found = found.transpose().map_err(|error| error.to_string())?.flatten();
        let row = found.map(|found| {
            self.vault
                .key_row(&key, &found, &|_| true)
                .ok_or("checksum does not match")
        });
        Ok(row.transpose()?.flatten())
    }

    /// Calls back with every row of a group's index of dedup keys. Returns whether all could be read.
    pub fn key_rows(&self, group: GroupId, visit: &mut dyn FnMut(&[u8], KeyRow)) -> bool {
        let Some(family) = self.family(KEYS) else { return true };
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_iterate_upper_bound(layout::row_key(GroupId::new(group.get().saturating_add(1)), &[]));
        let mut cursor = self.db.raw_iterator_cf_opt(family, options);
        cursor.seek(layout::row_key(group, &[]));
        while let Some((at, stored)) = cursor.item() {
            if self.vault.visit_key_row(at, stored, visit).is_none() {
                return false;
            }
            cursor.next();
        }
        cursor.status().is_ok()
    }

    /// Everything of a group except its entries.
    pub fn group(&self, group: GroupId, findings: &mut GroupFindings) -> StoredGroup {
        let purged = self.log_id(StateKey::Purged(group), findings);
        StoredGroup {
            group,
            vote: self.value(StateKey::Vote(group), findings, layout::decode_vote),
            committed: self.log_id(StateKey::Committed(group), findings),
            purged,
            checkpoints: self.checkpoints(group, findings),
            runs: self.runs(group, first_after(purged), findings),
        }
    }

    fn log_id(&self, key: StateKey, findings: &mut GroupFindings) -> Option<LogId> {
        self.value(key, findings, layout::decode_log_id)
    }

    fn value<T>(
        &self,
        key: StateKey,
        findings: &mut GroupFindings,
        decode: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Option<T> {
        match self.sealed(key) {
            Ok(value) => value.and_then(|value| {
                let decoded = decode(&value);
                if decoded.is_none() {
                    findings.group(format!("{key:?} cannot be understood"));
                }
                decoded
            }),
            Err(what) => {
                findings.group(what);
                None
            }
        }
    }

    fn sealed(&self, key: StateKey) -> Result<Option<Vec<u8>>, String> {
        let Some(family) = self.family(STATE) else {
            return Ok(None);
        };
        let encoded = key.encode();
        let Some(value) = self
            .db
            .get_pinned_cf(family, &encoded)
            .map_err(|error| format!("{key:?}: {error}"))?
        else {
            return Ok(None);
        };
        match self.vault.state_value(&encoded, &value) {
            Some(value) => Ok(Some(value)),
            None => Err(format!("checksum of {key:?} does not match")),
        }
    }

    fn checkpoints(&self, group: GroupId, findings: &mut GroupFindings) -> Vec<(CheckpointSlot, Checkpoint)> {
        let slots = self
            .value(StateKey::Slots(group), findings, layout::decode_slots)
            .unwrap_or_default();
        let mut checkpoints: Vec<(CheckpointSlot, Checkpoint)> = Vec::new();
        for slot in CheckpointSlot::ALL {
            let Some(record) = slots[slot.position()] else { continue };
            match self.checkpoint(group, &record) {
                Ok(checkpoint) => checkpoints.push((slot, checkpoint)),
                Err(what) => findings.checkpoint(slot, what),
            }
        }
        checkpoints
    }

    fn checkpoint(&self, group: GroupId, record: &SlotRecord) -> Result<Checkpoint, String> {
        let chunk = |chunk: u32| {
            let key = StateKey::Chunk {
                group,
                content: record.content,
                chunk,
            };
            self.sealed(key)?
                .ok_or_else(|| format!("its chunk {chunk} of {} is missing", record.chunks))
        };
        let membership = chunk(0)?;
        let mut state = Vec::new();
        for number in 1..record.chunks {
            state.extend(chunk(number)?);
        }
        Ok(Checkpoint {
            log_id: record.log_id,
            membership: membership.into(),
            state: state.into(),
        })
    }

    fn runs(&self, group: GroupId, from: LogIndex, findings: &mut GroupFindings) -> RowRuns {
        let mut runs = RowRuns::default();
        let Some(family) = self.family(ROWS) else { return runs };
        let mut cursor = self.db.raw_iterator_cf_opt(family, range(group, from));
        cursor.seek_to_first();
        while let Some((key, value)) = cursor.item() {
            match parse_row(key, value) {
                Some((_, Ok(row))) => runs.push(row),
                Some((index, Err(error))) => findings.entry(index, format!("its row: {error}")),
                None => match layout::parse_entry_key(key) {
                    Some((_, index)) => findings.entry(index, "checksum of its row does not match"),
                    None => findings.group(format!("row key {key:02x?} means nothing")),
                },
            }
            cursor.next();
        }
        if let Err(error) = cursor.status() {
            findings.group(format!("rows from {from} on: {error}"));
        }
        runs
    }

    /// The intact rows above the purge point, ascending. [`group`](Self::group) has named the others.
    pub fn rows(&self, stored: &StoredGroup) -> impl Iterator<Item = EntryRow> + '_ {
        let mut cursor = self.family(ROWS).map(|family| {
            let mut cursor = self
                .db
                .raw_iterator_cf_opt(family, range(stored.group, first_after(stored.purged)));
            cursor.seek_to_first();
            cursor
        });
        std::iter::from_fn(move || {
            let cursor = cursor.as_mut()?;
            loop {
                let (key, value) = cursor.item()?;
                let parsed = parse_row(key, value);
                cursor.next();
                if let Some((_, Ok(row))) = parsed {
                    return Some(row);
                }
            }
        })
    }

    /// Calls back with every entry above the purge point, in order. One that cannot be read does not hide those behind
    /// it: the rows say where to go on.
    pub fn entries(&self, stored: &StoredGroup, visit: &mut dyn FnMut(LogIndex, Result<Bytes, String>)) {
        let Some(family) = self.family(LOG) else { return };
        let mut from = first_after(stored.purged);
        loop {
            let mut cursor = self.db.raw_iterator_cf_opt(family, range(stored.group, from));
            cursor.seek_to_first();
            while let Some((key, value)) = cursor.item() {
                // The range holds only keys of this group, and of this length or longer.
                if let Some((_, index)) = layout::parse_entry_key(key) {
                    let value = self
                        .vault
                        .decode(LOG, key, value)
                        .map(|value| value.into_owned().into());
                    visit(index, value.ok_or_else(|| "its encrypted value is damaged".to_owned()));
                    from = index.next();
                }
                cursor.next();
            }
            let Err(error) = cursor.status() else { return };
            let Some(row) = stored.runs.first_from(from) else {
                visit(from, Err(error.to_string()));
                return;
            };
            visit(row.index, Err(error.to_string()));
            from = row.index.next();
        }
    }
}

fn first_after(purged: Option<LogId>) -> LogIndex {
    purged.map_or(LogIndex::new(0), |purged| purged.index.next())
}

fn group_of(key: StateKey) -> GroupId {
    match key {
        StateKey::Marker(group)
        | StateKey::Vote(group)
        | StateKey::Committed(group)
        | StateKey::Purged(group)
        | StateKey::Slots(group)
        | StateKey::Chunk { group, .. } => group,
    }
}

fn range(group: GroupId, from: LogIndex) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_iterate_lower_bound(layout::entry_key(group, from).to_vec());
    if let Some(next) = group.get().checked_add(1) {
        options.set_iterate_upper_bound(layout::entry_key(GroupId::new(next), LogIndex::new(0)).to_vec());
    }
    options
}

fn parse_row(key: &[u8], value: &[u8]) -> Option<(LogIndex, Result<EntryRow, EntryError>)> {
    let (_, index) = layout::parse_entry_key(key)?;
    let row = layout::unseal(key, value).and_then(|value| layout::decode_row(index, value))?;
    Some((index, row))
}
