//! Ranges of numbers in events.

use bytes::BufMut;

use crate::format::{FormatError, Reader};
use crate::{Seq, SeqRange};

pub(super) const RANGE_BYTES: usize = 16;

pub(super) fn write_ranges(ranges: &[SeqRange], out: &mut Vec<u8>) {
    assert!(!ranges.is_empty(), "the event names at least one range");
    for range in ranges {
        out.put_u64_le(range.first().get());
        out.put_u64_le(range.last().get());
    }
}

pub(super) fn read_ranges(content: &mut Reader<'_>) -> Result<Vec<SeqRange>, FormatError> {
    let count = content.remaining() / RANGE_BYTES;
    if count == 0 {
        return Err(FormatError::Bounds {
            what: "finished ranges",
        });
    }
    (0..count).map(|_| read_range(content)).collect()
}

pub(super) fn read_range(content: &mut Reader<'_>) -> Result<SeqRange, FormatError> {
    let first = Seq::new(content.u64("range of numbers")?);
    let last = Seq::new(content.u64("range of numbers")?);
    SeqRange::new(first, last).ok_or(FormatError::Value {
        what: "range of numbers",
    })
}
