//! The events of a forwarding node that keeps copies.
//!
//! An acknowledgement is the cluster's lineage in 16 bytes, and a mark: u64 epoch, u64 term, u64 next id. A gap is the
//! acknowledgement after which it begins, and u64 its last id. Each event begins with its kind as a u8:
//!
//! ```text
//! 1 Keep        u64 channel incarnation, acknowledgement, u64 bytes, ranges
//! 2 Release     u64 age in nanoseconds, u64 bytes
//! 3 Resend      u64 channel incarnation, gap
//! 4 Stored      ranges
//! 5 Ignored     ranges
//! 6 Strand      16 bytes of the other cluster's id, gap
//! 7 Duplicates  16 bytes of the lineage, u32 count, each u64 number, u64 id of its original
//! ```

use std::time::Duration;

use bytes::BufMut;
use nsquorum_ids::{ClusterId, Gap, Original};

use super::ranges::{RANGE_BYTES, read_ranges, write_ranges};
use crate::format::{FormatError, Reader, read_cluster};
use crate::forwarding::copies::{Acknowledgement, CopyLimits};
use crate::{ChannelIncarnation, SeqRange};

const KEEP: u8 = 1;
const RELEASE: u8 = 2;
const RESEND: u8 = 3;
const STORED: u8 = 4;
const IGNORED: u8 = 5;
const STRAND: u8 = 6;
const DUPLICATES: u8 = 7;

/// A change of a topic's [`Copies`](crate::Copies).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyEvent {
    /// The cluster has taken messages. They are finished, and stay as copies.
    Keep {
        /// The channel `forward`.
        channel: ChannelIncarnation,
        /// The cluster's answer.
        acknowledgement: Acknowledgement,
        /// About how much of the log they take.
        bytes: u64,
        /// Their numbers; at least one range. Those that are finished get no copy.
        ranges: Vec<SeqRange>,
    },
    /// The cluster has stored these copies when they first arrived. At least one range.
    Stored(Vec<SeqRange>),
    /// The cluster has ignored these copies as conflicts when they first arrived. At least one range.
    Ignored(Vec<SeqRange>),
    /// The oldest copies go, until the rest is within the limits.
    Release(CopyLimits),
    /// The copies whose marks lie in a gap become unfinished messages again.
    Resend {
        /// The channel `forward`.
        channel: ChannelIncarnation,
        /// Of the cluster that has named the gap.
        lineage: ClusterId,
        /// What that cluster lacks.
        gap: Gap,
    },
    /// Another cluster of the lineage has taken the copies in a gap. Its id stands for their lineage from now on.
    Strand {
        /// The other cluster.
        taker: ClusterId,
        /// Of the cluster that has named the gap.
        lineage: ClusterId,
        /// What that cluster lacks.
        gap: Gap,
    },
    /// The cluster has dropped these copies, because other messages had their keys.
    Duplicates {
        /// The ids mean nothing to other lineages.
        lineage: ClusterId,
        /// One for each.
        originals: Vec<Original>,
    },
}

fn write_gap(lineage: ClusterId, gap: &Gap, out: &mut Vec<u8>) {
    let mark = gap.after;
    Acknowledgement { lineage, mark }.encode(out);
    out.put_u64_le(gap.last_id);
}

impl CopyEvent {
    pub(super) const fn encoded_len(&self) -> usize {
        match self {
            Self::Keep { ranges, .. } => 17 + Acknowledgement::ENCODED_BYTES + ranges.len() * RANGE_BYTES,
            Self::Stored(ranges) | Self::Ignored(ranges) => 1 + ranges.len() * RANGE_BYTES,
            Self::Release(_) => 17,
            Self::Resend { .. } => 17 + Acknowledgement::ENCODED_BYTES,
            Self::Strand { .. } => 25 + Acknowledgement::ENCODED_BYTES,
            Self::Duplicates { originals, .. } => 21 + 16 * originals.len(),
        }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Keep {
                channel,
                acknowledgement,
                bytes,
                ranges,
            } => {
                out.put_u8(KEEP);
                out.put_u64_le(channel.get());
                acknowledgement.encode(out);
                out.put_u64_le(*bytes);
                write_ranges(ranges, out);
            }
            Self::Stored(ranges) => {
                out.put_u8(STORED);
                write_ranges(ranges, out);
            }
            Self::Ignored(ranges) => {
                out.put_u8(IGNORED);
                write_ranges(ranges, out);
            }
            Self::Release(limits) => {
                out.put_u8(RELEASE);
                out.put_u64_le(u64::try_from(limits.age_max.as_nanos()).unwrap_or(u64::MAX));
                out.put_u64_le(limits.bytes_max);
            }
            Self::Resend { channel, lineage, gap } => {
                out.put_u8(RESEND);
                out.put_u64_le(channel.get());
                write_gap(*lineage, gap, out);
            }
            Self::Strand { taker, lineage, gap } => {
                out.put_u8(STRAND);
                out.put_slice(taker.as_bytes());
                write_gap(*lineage, gap, out);
            }
            Self::Duplicates { lineage, originals } => {
                out.put_u8(DUPLICATES);
                out.put_slice(lineage.as_bytes());
                out.put_u32_le(originals.len() as u32);
                for original in originals {
                    out.put_u64_le(original.number);
                    out.put_u64_le(original.id);
                }
            }
        }
    }

    pub(super) fn read(content: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "event of copies";
        match content.u8(what)? {
            KEEP => Ok(Self::Keep {
                channel: ChannelIncarnation::new(content.u64(what)?),
                acknowledgement: Acknowledgement::decode(content)?,
                bytes: content.u64(what)?,
                ranges: read_ranges(content)?,
            }),
            STORED => Ok(Self::Stored(read_ranges(content)?)),
            IGNORED => Ok(Self::Ignored(read_ranges(content)?)),
            RELEASE => Ok(Self::Release(CopyLimits {
                age_max: Duration::from_nanos(content.u64(what)?),
                bytes_max: content.u64(what)?,
            })),
            RESEND => {
                let channel = ChannelIncarnation::new(content.u64(what)?);
                let Acknowledgement { lineage, mark } = Acknowledgement::decode(content)?;
                let gap = Gap {
                    after: mark,
                    last_id: content.u64(what)?,
                };
                Ok(Self::Resend { channel, lineage, gap })
            }
            STRAND => {
                let taker = read_cluster(content)?;
                let Acknowledgement { lineage, mark } = Acknowledgement::decode(content)?;
                let gap = Gap {
                    after: mark,
                    last_id: content.u64(what)?,
                };
                Ok(Self::Strand { taker, lineage, gap })
            }
            DUPLICATES => {
                let lineage = read_cluster(content)?;
                let mut originals = Vec::new();
                for _ in 0..content.u32(what)? {
                    originals.push(Original {
                        number: content.u64(what)?,
                        id: content.u64(what)?,
                    });
                }
                Ok(Self::Duplicates { lineage, originals })
            }
            _ => Err(FormatError::Value { what }),
        }
    }
}
