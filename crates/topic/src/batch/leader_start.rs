//! The first entry of a leader.

use bytes::{BufMut, BytesMut};

use crate::MedianTime;
use crate::format::{FormatError, Reader};
use nsquorum_ids::{NodeId, NodeIncarnation, Term};

use super::extension::Fields;

const VERSION: u16 = 1;
const BYTES: usize = 40;

/// A leader announces itself: the barrier behind which it serves, the base of its log clock, and the epoch of leases
/// and sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderStart {
    /// The leader's node.
    pub node: NodeId,
    /// Which start of that node.
    pub incarnation: NodeIncarnation,
    /// The term it leads. An entry of another term is void.
    pub term: Term,
    /// What the wall clocks show when it starts. The log clock goes on by how far they have moved.
    pub median: MedianTime,
    /// Subtracted from the time by which the log clock goes on, because leaders do not know the median exactly. It is 0
    /// below feature level 7.
    pub margin_ms: u16,
}

impl LeaderStart {
    /// Whether a release with directory format 1 wrote it: only its incarnations have no count in their upper half.
    ///
    /// The entries of such a leader are applied as that release applied them. Its checkpoints lack what later releases
    /// add to the state, and a replica that replays the entries must come to the same state as one that reads these.
    pub(crate) const fn is_of_first_format(&self) -> bool {
        self.incarnation.start() == 0
    }

    /// The payload, behind `header_room` zero bytes for the entry header.
    pub fn encode(&self, header_room: usize) -> BytesMut {
        let mut out = BytesMut::with_capacity(header_room + BYTES);
        out.put_bytes(0, header_room);
        out.put_u16_le(VERSION);
        out.put_u16_le(self.margin_ms);
        out.put_u32_le(0);
        out.put_u64_le(self.node.get());
        out.put_u64_le(self.incarnation.get());
        out.put_u64_le(self.term.get());
        out.put_u64_le(self.median.get());
        out
    }

    /// Reads a payload (without header room). Never panics.
    ///
    /// # Errors
    /// If the payload is not a leader start of a version that this program knows; trying again cannot help.
    pub fn decode(payload: &[u8]) -> Result<Self, FormatError> {
        let mut reader = Reader::new(payload);
        let version = reader.u16("leader start version")?;
        if version != VERSION {
            return Err(FormatError::Version {
                what: "leader start",
                version,
            });
        }
        let margin_ms = reader.u16("leader start margin")?;
        let extension_bytes = reader.u32("leader start extension length")? as usize;
        let start = Self {
            node: NodeId::new(reader.u64("leader start")?),
            incarnation: NodeIncarnation::new(reader.u64("leader start")?),
            term: Term::new(reader.u64("leader start")?),
            median: MedianTime::new(reader.u64("leader start")?),
            margin_ms,
        };
        Fields::read(reader.take(extension_bytes, "leader start extension")?)?;
        reader.end("leader start")?;
        Ok(start)
    }
}
