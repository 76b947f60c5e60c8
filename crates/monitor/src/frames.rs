//! A [`Message`] as bytes: JSON, which is compressed if it is long.

use std::io::{self, Read as _};

use bytes::Bytes;
use nsquorum_environment::run_long;

use crate::wire::Message;

/// Shorter frames gain less than compressing them costs.
const COMPRESSED_FROM_BYTES: usize = 4096;
/// Bounds what a frame can expand to. A longer message is sent as it is.
const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// Reading more JSON may take milliseconds.
const LONG_BYTES: usize = 256 << 10;

pub(crate) fn encode(message: &Message) -> Bytes {
    let plain = serde_json::to_vec(message).expect("a message is plain data");
    if (COMPRESSED_FROM_BYTES..=EXPANDED_BYTES_MAX).contains(&plain.len())
        && let Ok(compressed) = zstd::bulk::compress(&plain, 1)
    {
        return compressed.into();
    }
    plain.into()
}

pub(crate) fn decode(frame: &[u8]) -> io::Result<Message> {
    let mut expanded = Vec::new();
    let mut json = frame;
    if !frame.starts_with(b"{") {
        zstd::Decoder::with_buffer(frame)?
            .take(EXPANDED_BYTES_MAX as u64)
            .read_to_end(&mut expanded)?;
        json = &expanded;
    }
    Ok(run_long(json.len() > LONG_BYTES, || serde_json::from_slice(json))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Contact, Report};

    #[test]
    fn like_rows_take_few_bytes() {
        let report = Report {
            hosts: vec![Contact::default(); 2000],
            ..Report::default()
        };
        let message = Message::Report(Box::new(report));
        let plain = Bytes::from(serde_json::to_vec(&message).unwrap());
        let compressed = encode(&message);
        assert!(compressed.len() * 20 < plain.len());
        assert!(decode(&compressed[..compressed.len() - 1]).is_err());
        for frame in [plain, compressed] {
            assert!(matches!(decode(&frame), Ok(Message::Report(report)) if report.hosts.len() == 2000));
        }
    }
}
