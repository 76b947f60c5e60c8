//! A compressed payload: one zstd frame, padded with zeros so that it expands at most [`EXPANSION_MAX`] times.
//!
//! A reader checks that ratio and the CRC of the compressed bytes before it allocates. The result must have the length
//! and the CRC that the header names. Leaders compress only topic batches, from feature level 12 on.

use std::cell::RefCell;
use std::io::Cursor;

use nsquorum_environment::run_long;
use zstd::zstd_safe::{CCtx, DCtx, compress_bound, find_frame_compressed_size};

/// Bounds what a wrong length can allocate, and what the entries within a link's credit take in memory.
const EXPANSION_MAX: usize = 32;
/// Shorter payloads gain less than their attempt costs.
const PAYLOAD_BYTES_MIN: usize = 512;
/// Longer ones take milliseconds.
const LONG_BYTES: usize = 1 << 20;
const LEVEL: i32 = 1;

thread_local! {
    // Making a context costs more than a short payload does.
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
}

/// The compressed payload behind `room` free bytes, if that saves an eighth.
pub(crate) fn compress(payload: &[u8], room: usize) -> Option<Vec<u8>> {
    let length = Some(payload.len()).filter(|length| *length >= PAYLOAD_BYTES_MIN)?;
    let mut out = Cursor::new(Vec::with_capacity(room + compress_bound(length)));
    out.get_mut().resize(room, 0);
    out.set_position(room as u64);
    let written = run_long(length > LONG_BYTES, || {
        COMPRESSOR.with_borrow_mut(|zstd| zstd.compress(&mut out, payload, LEVEL))
    });
    let written = written.ok().filter(|written| *written <= length - length / 8)?;
    let mut out = out.into_inner();
    out.resize(room + written.max(length.div_ceil(EXPANSION_MAX)), 0);
    out.shrink_to_fit();
    Some(out)
}

/// The payload, if it has exactly this length.
pub(crate) fn decompress(compressed: &[u8], length: usize) -> Option<Vec<u8>> {
    let frame = compressed.get(..find_frame_compressed_size(compressed).ok()?)?;
    let mut out = (length.div_ceil(EXPANSION_MAX) <= compressed.len()).then(|| Vec::with_capacity(length))?;
    let written = run_long(length > LONG_BYTES, || {
        DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(&mut out, frame))
    });
    (written == Ok(length)).then_some(out)
}
