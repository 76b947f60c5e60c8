//! The bytes of an upload: records, each `u32 length, u32 CRC32C, content`, little-endian.
//!
//! The first record is the topic's state before the first entry. Each further one is an entry, as it was stored.
//!
//! They travel decrypted, in parts of at most 1 MiB. A record has at most 1 GiB, and may span parts.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use nsquorum_storage::log::CHECKPOINT_STATE_BYTES_MAX;

/// Bytes in front of a record's content.
pub const RECORD_HEADER_BYTES: usize = 8;

/// Appends a record to an upload.
///
/// # Panics
/// If the content has 4 GiB, which no entry and no state has.
pub fn push_record(content: &[u8], upload: &mut BytesMut) {
    upload.put_u32_le(u32::try_from(content.len()).expect("entries and states are bounded far below 4 GiB"));
    upload.put_u32_le(crc32c::crc32c(content));
    upload.put_slice(content);
}

/// Finds the records in parts that may end anywhere. It holds one part and one unfinished record at most.
#[derive(Default)]
pub(super) struct RecordReader {
    unread: BytesMut,
}

impl RecordReader {
    pub(super) fn add(&mut self, part: &[u8]) {
        self.unread.extend_from_slice(part);
    }

    /// Whether the last part has ended with a whole record.
    pub(super) fn is_empty(&self) -> bool {
        self.unread.is_empty()
    }

    /// The content of the next record, once all of it has arrived.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, String> {
        let Some(mut header) = self.unread.get(..RECORD_HEADER_BYTES) else {
            return Ok(None);
        };
        let length = header.get_u32_le() as usize;
        let checksum = header.get_u32_le();
        if length > CHECKPOINT_STATE_BYTES_MAX {
            return Err(format!("a record claims to have {length} bytes"));
        }
        if self.unread.len() < RECORD_HEADER_BYTES + length {
            return Ok(None);
        }
        self.unread.advance(RECORD_HEADER_BYTES);
        let content = self.unread.split_to(length).freeze();
        if crc32c::crc32c(&content) != checksum {
            return Err("the checksum of a record does not match".to_owned());
        }
        Ok(Some(content))
    }
}
