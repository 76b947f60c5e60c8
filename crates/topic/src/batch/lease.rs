//! A lease of a consumer over HTTP, as events and the state have it.

use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut;
use nsquorum_ids::Term;

use super::failure::{read_reason, write_reason};
use crate::format::{FormatError, Reader};
use crate::{Attempts, LogTime, PollId, Seq};

/// Of an encoded lease and its message's number, without the holder's name.
pub(crate) const FIXED_BYTES: usize = 51;

/// Names a delivery within its topic. A later delivery has a greater id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeliveryId {
    /// Of the leader that has made it.
    pub term: Term,
    /// Counts that leader's deliveries.
    pub number: u64,
}

impl DeliveryId {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.term.get());
        out.put_u64_le(self.number);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        Ok(Self {
            term: Term::new(reader.u64("delivery")?),
            number: reader.u64("delivery")?,
        })
    }
}

/// A consumer's right to a message. Only the leader knows when it runs out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The message.
    pub seq: Seq,
    /// Which of its deliveries.
    pub delivery: DeliveryId,
    /// Deliveries so far, this one included.
    pub attempts: Attempts,
    /// The `client_id` of its consumer; at most 255 bytes.
    pub holder: Arc<str>,
    /// The request that has received it, if that had an id.
    pub poll: Option<PollId>,
    /// No leader extends it by more at once. Whole milliseconds.
    pub length: Duration,
    /// Log clock beyond which no leader extends it.
    pub latest_end: LogTime,
}

impl Lease {
    pub(crate) fn encoded_len(&self) -> usize {
        FIXED_BYTES + self.holder.len()
    }

    /// `u64 number, u64 term, u64 delivery, u16 attempts, u64 poll (0 if none), u64 milliseconds, u64 latest end, u8
    /// bytes of the holder, the holder`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.seq.get());
        self.delivery.encode(out);
        out.put_u16_le(self.attempts.get());
        out.put_u64_le(self.poll.map_or(0, PollId::get));
        out.put_u64_le(u64::try_from(self.length.as_millis()).unwrap_or(u64::MAX));
        out.put_u64_le(self.latest_end.get());
        write_reason(&self.holder, out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "lease";
        Ok(Self {
            seq: Seq::new(reader.u64(what)?),
            delivery: DeliveryId::decode(reader)?,
            attempts: Attempts::new(reader.u16(what)?),
            poll: PollId::new(reader.u64(what)?),
            length: Duration::from_millis(reader.u64(what)?),
            latest_end: LogTime::new(reader.u64(what)?),
            holder: read_reason(reader)?.into(),
        })
    }
}
