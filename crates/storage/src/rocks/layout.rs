//! Keys and values in the database.
//!
//! Four column families. `log` and `rows` have the same keys, group and index, big-endian, so that a group's log is
//! one range in order. `state` has one-byte kinds in front, so that listing the groups is one short range.
//!
//! | family | key | value |
//! |---|---|---|
//! | `log` | group u64, index u64 | the whole entry (it has its own checksums) |
//! | `rows` | group u64, index u64 | term u64, kind u8, encoded bytes u32 |
//! | `state` | 0, group | format version u8: the group exists |
//! | `state` | 1, group | vote: term u64, node u64, committed u8 |
//! | `state` | 2, group | commit mark: term u64, index u64 |
//! | `state` | 3, group | last purged: term u64, index u64 |
//! | `state` | 4, group | slots: 3 or 11 x (present u8, content u64, chunks u32, has log id u8, term u64, index u64) |
//! | `state` | 5, group, content u64, chunk u32 | checkpoint content: chunk 0 the membership, the others the state |
//! | `default` | group u64, dedup key | index u64, number u64, age in nanoseconds u64, length u32, CRC32C u32 |
//!
//! Numbers in keys are big-endian, in values little-endian. Every value except entries ends with a CRC32C of key and
//! value: the database checks its blocks, but a value that was written to the wrong key, or damaged before it got
//! there, would pass.
//!
//! Above the purge mark, indexes have no holes, each entry has its row, and terms never fall. So a start reads rows,
//! and never a body. The value of a dedup key is never written before its entry, and is on disk before any later
//! checkpoint of its group. A compaction drops it once that entry is purged.
//!
//! Each of these is written in one atomic batch:
//!
//! - an entry and its row, and all that one `append` brings;
//! - a checkpoint's slot record and the removal of what it no longer refers to, after all its chunks are on disk;
//! - a purge mark and the removal of the entries below it;
//! - the marker of a group and the first change of that group.

use std::time::Duration;

use nsquorum_ids::{GroupId, LogIndex, NodeId, Term};
use nsquorum_reader::Reader;

use crate::entry::{EntryError, EntryKind};
use crate::log::{CheckpointSlot, EntryRow, KeyRow, LogId, Vote};

/// Column family of entries.
pub(crate) const LOG: &str = "log";
/// Column family of rows.
pub(crate) const ROWS: &str = "rows";
/// Column family of everything else.
pub(crate) const STATE: &str = "state";

/// Column family of the index of dedup keys: the one that every database has, so that earlier releases open it.
pub(crate) const KEYS: &str = "default";

/// Largest chunk of a checkpoint's state: a checkpoint must not hold up other groups' appends by more than this.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

const MARKER_VERSION: u8 = 1;
const CRC_BYTES: usize = 4;

/// Bytes of a key up to the end of its group, in the families where a group writes next to its previous write.
pub(crate) fn group_prefix_bytes(family: &str) -> Option<usize> {
    match family {
        LOG | ROWS => Some(8),
        STATE => Some(9),
        _ => None,
    }
}

/// The key of an entry and of its row.
pub(crate) fn entry_key(group: GroupId, index: LogIndex) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&group.get().to_be_bytes());
    key[8..].copy_from_slice(&index.get().to_be_bytes());
    key
}

/// Group and index of a key of `log` or `rows`.
pub(crate) fn parse_entry_key(key: &[u8]) -> Option<(GroupId, LogIndex)> {
    let (group, index) = key.split_first_chunk::<8>()?;
    let index = <[u8; 8]>::try_from(index).ok()?;
    Some((
        GroupId::new(u64::from_be_bytes(*group)),
        LogIndex::new(u64::from_be_bytes(index)),
    ))
}

/// The key of a dedup key's row.
pub(crate) fn row_key(group: GroupId, key: &[u8]) -> Vec<u8> {
    [&group.get().to_be_bytes()[..], key].concat()
}

/// The sealed value of a dedup key's row.
pub(crate) fn encode_key_row(row_key: &[u8], row: &KeyRow) -> Vec<u8> {
    let mut value = Vec::with_capacity(32 + CRC_BYTES);
    value.extend(row.index.get().to_le_bytes());
    value.extend(row.seq.to_le_bytes());
    value.extend(u64::try_from(row.age.as_nanos()).unwrap_or(u64::MAX).to_le_bytes());
    value.extend(row.length.to_le_bytes());
    value.extend(row.crc32c.to_le_bytes());
    seal(row_key, value)
}

/// The group and the row, if the checksum matches.
pub(crate) fn decode_key_row(row_key: &[u8], sealed: &[u8]) -> Option<(GroupId, KeyRow)> {
    let group = GroupId::new(u64::from_be_bytes(*row_key.first_chunk()?));
    let mut fields = Reader::new(unseal(row_key, sealed)?);
    let row = KeyRow {
        index: LogIndex::new(fields.u64()?),
        seq: fields.u64()?,
        age: Duration::from_nanos(fields.u64()?),
        length: fields.u32()?,
        crc32c: fields.u32()?,
    };
    fields.is_empty().then_some((group, row))
}

/// The group and the entry of a dedup key's row, encrypted or not, if the checksum matches.
pub(crate) fn entry_of_key_row(row_key: &[u8], sealed: &[u8]) -> Option<(GroupId, LogIndex)> {
    Some((
        GroupId::new(u64::from_be_bytes(*row_key.first_chunk()?)),
        LogIndex::new(Reader::new(unseal(row_key, sealed)?).u64()?),
    ))
}

/// A key of the `state` family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateKey {
    Marker(GroupId),
    Vote(GroupId),
    Committed(GroupId),
    Purged(GroupId),
    Slots(GroupId),
    Chunk { group: GroupId, content: u64, chunk: u32 },
}

impl StateKey {
    pub(crate) fn encode(self) -> Vec<u8> {
        let (kind, group) = match self {
            Self::Marker(group) => (0, group),
            Self::Vote(group) => (1, group),
            Self::Committed(group) => (2, group),
            Self::Purged(group) => (3, group),
            Self::Slots(group) => (4, group),
            Self::Chunk { group, .. } => (5, group),
        };
        let mut key = Vec::with_capacity(21);
        key.push(kind);
        key.extend(group.get().to_be_bytes());
        if let Self::Chunk { content, chunk, .. } = self {
            key.extend(content.to_be_bytes());
            key.extend(chunk.to_be_bytes());
        }
        key
    }

    pub(crate) fn parse(key: &[u8]) -> Option<Self> {
        let (&kind, rest) = key.split_first()?;
        let (group, rest) = rest.split_first_chunk::<8>()?;
        let group = GroupId::new(u64::from_be_bytes(*group));
        Some(match (kind, rest.len()) {
            (0, 0) => Self::Marker(group),
            (1, 0) => Self::Vote(group),
            (2, 0) => Self::Committed(group),
            (3, 0) => Self::Purged(group),
            (4, 0) => Self::Slots(group),
            (5, 12) => {
                let (content, chunk) = rest.split_first_chunk::<8>()?;
                let chunk = <[u8; 4]>::try_from(chunk).ok()?;
                Self::Chunk {
                    group,
                    content: u64::from_be_bytes(*content),
                    chunk: u32::from_be_bytes(chunk),
                }
            }
            _ => return None,
        })
    }

    /// All chunks of a group lie in this range.
    pub(crate) fn chunks_of(group: GroupId) -> (Vec<u8>, Vec<u8>) {
        let first = Self::Chunk {
            group,
            content: 0,
            chunk: 0,
        }
        .encode();
        let last = Self::Chunk {
            group,
            content: u64::MAX,
            chunk: u32::MAX,
        }
        .encode();
        (first, last)
    }

    /// All chunks of one content lie in this range.
    pub(crate) fn chunks_of_content(group: GroupId, content: u64) -> (Vec<u8>, Vec<u8>) {
        let first = Self::Chunk {
            group,
            content,
            chunk: 0,
        }
        .encode();
        let last = Self::Chunk {
            group,
            content,
            chunk: u32::MAX,
        }
        .encode();
        (first, last)
    }
}

/// Appends the checksum of key and value.
pub(crate) fn seal(key: &[u8], mut value: Vec<u8>) -> Vec<u8> {
    let crc = crc32c::crc32c_append(crc32c::crc32c(key), &value);
    value.extend(crc.to_le_bytes());
    value
}

/// The value without its checksum, if that matches.
pub(crate) fn unseal<'a>(key: &[u8], sealed: &'a [u8]) -> Option<&'a [u8]> {
    let (value, crc) = sealed.split_last_chunk::<CRC_BYTES>()?;
    let found = crc32c::crc32c_append(crc32c::crc32c(key), value);
    (found == u32::from_le_bytes(*crc)).then_some(value)
}

fn read_flag(value: &mut Reader<'_>) -> Option<bool> {
    match value.u8()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

fn read_log_id(value: &mut Reader<'_>) -> Option<LogId> {
    Some(LogId {
        term: Term::new(value.u64()?),
        index: LogIndex::new(value.u64()?),
    })
}

pub(crate) fn encode_marker() -> Vec<u8> {
    vec![MARKER_VERSION]
}

pub(crate) fn decode_marker(value: &[u8]) -> Option<()> {
    (value == [MARKER_VERSION]).then_some(())
}

pub(crate) fn encode_vote(vote: Vote) -> Vec<u8> {
    let mut value = Vec::with_capacity(21);
    value.extend(vote.term.get().to_le_bytes());
    value.extend(vote.node.get().to_le_bytes());
    value.push(u8::from(vote.committed));
    value
}

pub(crate) fn decode_vote(value: &[u8]) -> Option<Vote> {
    let mut fields = Reader::new(value);
    let vote = Vote {
        term: Term::new(fields.u64()?),
        node: NodeId::new(fields.u64()?),
        committed: read_flag(&mut fields)?,
    };
    fields.is_empty().then_some(vote)
}

pub(crate) fn encode_log_id(log_id: LogId) -> Vec<u8> {
    let mut value = Vec::with_capacity(20);
    value.extend(log_id.term.get().to_le_bytes());
    value.extend(log_id.index.get().to_le_bytes());
    value
}

pub(crate) fn decode_log_id(value: &[u8]) -> Option<LogId> {
    let mut fields = Reader::new(value);
    let log_id = read_log_id(&mut fields)?;
    fields.is_empty().then_some(log_id)
}

pub(crate) fn encode_row(row: &EntryRow) -> Vec<u8> {
    let mut value = Vec::with_capacity(17);
    value.extend(row.term.get().to_le_bytes());
    value.push(row.kind as u8);
    value.extend(row.encoded_bytes.to_le_bytes());
    value
}

/// The row at `index`; the inner error is a kind of a later release.
pub(crate) fn decode_row(index: LogIndex, value: &[u8]) -> Option<Result<EntryRow, EntryError>> {
    let mut fields = Reader::new(value);
    let (term, kind, encoded_bytes) = (Term::new(fields.u64()?), fields.u8()?, fields.u32()?);
    let row = EntryKind::from_u8(kind).map(|kind| EntryRow {
        index,
        term,
        kind,
        encoded_bytes,
    });
    fields.is_empty().then_some(row)
}

/// What a checkpoint slot refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotRecord {
    /// Names the content; slots that were put together share it.
    pub(crate) content: u64,
    /// Chunks of the content, the membership's included.
    pub(crate) chunks: u32,
    /// The last entry applied.
    pub(crate) log_id: Option<LogId>,
}

pub(crate) type Slots = [Option<SlotRecord>; CheckpointSlot::ALL.len()];

/// A record has only the first slots unless a further one is used, so other topics keep their bytes.
const FIRST_SLOTS: usize = 3;

pub(crate) fn encode_slots(slots: &Slots) -> Vec<u8> {
    let mut value = Vec::with_capacity(3 * 30 + CRC_BYTES);
    let has_further = slots[FIRST_SLOTS..].iter().any(Option::is_some);
    for slot in if has_further { slots } else { &slots[..FIRST_SLOTS] } {
        let record = slot.unwrap_or(SlotRecord {
            content: 0,
            chunks: 0,
            log_id: None,
        });
        let log_id = record.log_id.unwrap_or(LogId {
            term: Term::new(0),
            index: LogIndex::new(0),
        });
        value.push(u8::from(slot.is_some()));
        value.extend(record.content.to_le_bytes());
        value.extend(record.chunks.to_le_bytes());
        value.push(u8::from(record.log_id.is_some()));
        value.extend(encode_log_id(log_id));
    }
    value
}

pub(crate) fn decode_slots(value: &[u8]) -> Option<Slots> {
    let mut fields = Reader::new(value);
    let mut slots = Slots::default();
    for (position, slot) in slots.iter_mut().enumerate() {
        if position == FIRST_SLOTS && fields.is_empty() {
            break;
        }
        let present = read_flag(&mut fields)?;
        let (content, chunks) = (fields.u64()?, fields.u32()?);
        let has_log_id = read_flag(&mut fields)?;
        let log_id = read_log_id(&mut fields)?;
        *slot = present.then_some(SlotRecord {
            content,
            chunks,
            log_id: has_log_id.then_some(log_id),
        });
    }
    fields.is_empty().then_some(slots)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_id(term: u64, index: u64) -> LogId {
        LogId {
            term: Term::new(term),
            index: LogIndex::new(index),
        }
    }

    #[test]
    fn keys_sort_by_group_and_index() {
        let key = |group, index| entry_key(GroupId::new(group), LogIndex::new(index));
        assert!(key(1, u64::MAX) < key(2, 0));
        assert!(key(1, 255) < key(1, 256));
        assert_eq!(parse_entry_key(&key(3, 9)), Some((GroupId::new(3), LogIndex::new(9))));
        assert_eq!(parse_entry_key(&key(3, 9)[..15]), None);
    }

    #[test]
    fn state_keys_are_parsed_back() {
        let group = GroupId::new(0x0102);
        for key in [
            StateKey::Marker(group),
            StateKey::Vote(group),
            StateKey::Committed(group),
            StateKey::Purged(group),
            StateKey::Slots(group),
            StateKey::Chunk {
                group,
                content: 7,
                chunk: 9,
            },
        ] {
            assert_eq!(StateKey::parse(&key.encode()), Some(key));
            assert_eq!(StateKey::parse(&key.encode()[..5]), None);
        }
        assert_eq!(StateKey::parse(&[9; 9]), None);
    }

    #[test]
    fn values_are_decoded_back_and_odd_lengths_refused() {
        let vote = Vote {
            term: Term::new(3),
            node: NodeId::new(2),
            committed: true,
        };
        assert_eq!(decode_vote(&encode_vote(vote)), Some(vote));
        assert_eq!(decode_vote(&encode_vote(vote)[..16]), None);
        assert_eq!(decode_log_id(&encode_log_id(log_id(1, 2))), Some(log_id(1, 2)));
        let row = EntryRow {
            index: LogIndex::new(4),
            term: Term::new(5),
            kind: EntryKind::LeaderStart,
            encoded_bytes: 77,
        };
        assert_eq!(decode_row(row.index, &encode_row(&row)), Some(Ok(row)));
        let slots = [
            Some(SlotRecord {
                content: 1,
                chunks: 2,
                log_id: Some(log_id(3, 4)),
            }),
            None,
            Some(SlotRecord {
                content: 5,
                chunks: 1,
                log_id: None,
            }),
        ];
        let mut slots: Slots = std::array::from_fn(|at| slots.get(at).copied().flatten());
        assert_eq!(encode_slots(&slots).len(), 90, "as in directory format 2");
        assert_eq!(decode_slots(&encode_slots(&slots)), Some(slots));
        slots[10] = slots[0];
        assert_eq!(decode_slots(&encode_slots(&slots)), Some(slots));
        let mut longer = encode_slots(&slots);
        longer.push(0);
        assert_eq!(decode_slots(&longer), None);
    }

    #[test]
    fn a_sealed_value_is_bound_to_its_key_and_every_bit() {
        let sealed = seal(b"key", b"value".to_vec());
        assert_eq!(unseal(b"key", &sealed), Some(&b"value"[..]));
        assert_eq!(unseal(b"kez", &sealed), None);
        for bit in 0..sealed.len() * 8 {
            let mut bad = sealed.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(unseal(b"key", &bad), None, "bit {bit}");
        }
        assert_eq!(unseal(b"key", &sealed[..3]), None);
    }
}
