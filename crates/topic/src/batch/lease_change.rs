//! The events about the leases of consumers over HTTP.

use bytes::BufMut;

use super::lease::{DeliveryId, Lease};
use super::ranges::{RANGE_BYTES, read_ranges, write_ranges};
use crate::format::{FormatError, Reader};
use crate::{ChannelIncarnation, Seq, SeqRange};

const GRANT: u8 = 1;
const END: u8 = 2;
const LATE_FINISH: u8 = 3;
const OFFER: u8 = 4;

/// A change of a channel's [leases](Lease). Finishing or requeuing a message ends its lease too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// Leases begin, or get longer. A message that is finished, dead or waits for a retry gets none.
    Grant(Vec<Lease>),
    /// A grant that takes effect after its batch's messages, so it can name them. The leader ends each lease whose
    /// message it does not deliver after all.
    Offer(Vec<Lease>),
    /// A lease ends, and its delivery does not count as an attempt.
    End {
        /// The message.
        seq: Seq,
        /// The lease of any other delivery stays.
        delivery: DeliveryId,
    },
    /// Consumers are done with messages that they no longer hold. A leased one is finished when its lease ends, and
    /// any other at once. At least one range.
    LateFinish(Vec<SeqRange>),
}

impl LeaseChange {
    pub(super) fn encoded_len(&self) -> usize {
        9 + match self {
            Self::Grant(leases) | Self::Offer(leases) => leases.iter().map(Lease::encoded_len).sum(),
            Self::End { .. } => 24,
            Self::LateFinish(ranges) => ranges.len() * RANGE_BYTES,
        }
    }

    /// `u64 channel, u8 kind`, then leases, or `u64 number, u64 term, u64 delivery`, or ranges.
    pub(super) fn write(&self, channel: ChannelIncarnation, out: &mut Vec<u8>) {
        out.put_u64_le(channel.get());
        match self {
            Self::Grant(leases) => write_leases(GRANT, leases, out),
            Self::Offer(leases) => write_leases(OFFER, leases, out),
            Self::End { seq, delivery } => {
                out.put_u8(END);
                out.put_u64_le(seq.get());
                delivery.encode(out);
            }
            Self::LateFinish(ranges) => {
                out.put_u8(LATE_FINISH);
                write_ranges(ranges, out);
            }
        }
    }

    pub(super) fn read(content: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "change of a lease";
        match content.u8(what)? {
            GRANT => Ok(Self::Grant(read_leases(content)?)),
            OFFER => Ok(Self::Offer(read_leases(content)?)),
            END => Ok(Self::End {
                seq: Seq::new(content.u64(what)?),
                delivery: DeliveryId::decode(content)?,
            }),
            LATE_FINISH => Ok(Self::LateFinish(read_ranges(content)?)),
            _ => Err(FormatError::Value { what }),
        }
    }
}

fn write_leases(kind: u8, leases: &[Lease], out: &mut Vec<u8>) {
    out.put_u8(kind);
    for lease in leases {
        lease.encode(out);
    }
}

fn read_leases(content: &mut Reader<'_>) -> Result<Vec<Lease>, FormatError> {
    let mut leases = Vec::new();
    while content.remaining() > 0 {
        leases.push(Lease::decode(content)?);
    }
    Ok(leases)
}
