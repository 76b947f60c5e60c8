//! Reading a batch in place.

use bytes::Bytes;

use crate::format::{FormatError, Reader};
use crate::{Keys, LogTime, Seq};

use super::MESSAGE_ROW_BYTES;
use super::event::Event;
use super::extension::{Fields, Origin};
use super::header::{BatchHeader, Layout};
use super::retained_message::RetainedMessage;

/// A parsed batch over shared bytes; a clone is cheap.
///
/// All bounds are checked once, in [`BatchView::parse`]; after that nothing can fail. Checksums of bodies are compared
/// elsewhere: by the connection that writes a message to a consumer, and by `verify` ([`MessageView::is_intact`]).
#[derive(Clone, Debug)]
pub struct BatchView {
    payload: Bytes,
    layout: Layout,
}

/// A message in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageView {
    /// Its number, if the batch was accepted.
    pub seq: Seq,
    /// The body: a slice of the batch's bytes.
    pub body: Bytes,
    /// CRC32C that the body had where it entered the cluster.
    pub crc32c: u32,
    /// Deferral in milliseconds, 0 for none.
    pub defer_ms: u32,
    /// Wall time of publication, nanoseconds since 1970.
    pub published_at: LogTime,
    /// The publish session it came through.
    pub origin: Option<Origin>,
    /// Its keys: slices of the batch's bytes.
    pub keys: Keys,
}

impl MessageView {
    /// Whether body and headers still have the CRC32C that they entered the cluster with.
    pub fn is_intact(&self) -> bool {
        crc32c::crc32c(&self.body) == self.crc32c && self.keys.headers.is_intact()
    }

    /// Of its body and its headers.
    pub fn content_bytes(&self) -> usize {
        self.body.len() + self.keys.headers.encoded().len()
    }
}

impl From<MessageView> for RetainedMessage {
    fn from(message: MessageView) -> Self {
        Self {
            seq: message.seq,
            body: message.body,
            crc32c: message.crc32c,
            published_at: message.published_at,
            keys: message.keys,
            defer_ms: message.defer_ms,
        }
    }
}

impl From<RetainedMessage> for MessageView {
    /// The session has had its effect when the message was published.
    fn from(message: RetainedMessage) -> Self {
        Self {
            seq: message.seq,
            body: message.body,
            crc32c: message.crc32c,
            published_at: message.published_at,
            keys: message.keys,
            defer_ms: message.defer_ms,
            origin: None,
        }
    }
}

/// The fixed fields of a table row, read without touching bodies.
#[derive(Clone, Copy, Debug)]
struct Row {
    body_end: u32,
    crc32c: u32,
    flags: u32,
    defer_ms: u32,
    delta: i64,
    extension: u32,
}

impl Row {
    fn read(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        Ok(Self {
            body_end: reader.u32("message row")?,
            crc32c: reader.u32("message row")?,
            flags: reader.u32("message row")?,
            defer_ms: reader.u32("message row")?,
            delta: reader.i64("message row")?,
            extension: reader.u32("message row")?,
        })
    }
}

const CHECKED: &str = "parse has checked every bound of this batch";

impl BatchView {
    /// Checks a payload completely. Never panics, whatever the bytes.
    ///
    /// # Errors
    /// If the payload is not a batch of a version that this program knows; trying again cannot help.
    pub fn parse(payload: Bytes) -> Result<Self, FormatError> {
        let layout = Layout::read(&payload)?;
        let view = Self { payload, layout };
        view.check_events()?;
        view.check_messages()?;
        Ok(view)
    }

    fn check_events(&self) -> Result<(), FormatError> {
        let mut reader = Reader::new(self.event_section());
        let mut last_deletes = false;
        for _ in 0..self.layout.event_count {
            if last_deletes {
                return Err(FormatError::Value {
                    what: "event after DeleteTopic",
                });
            }
            last_deletes = matches!(Event::read(&mut reader, &self.payload)?, Event::DeleteTopic);
        }
        if last_deletes != self.layout.header.closes_topic {
            return Err(FormatError::Value { what: "batch flags" });
        }
        reader.end("event section")
    }

    fn check_messages(&self) -> Result<(), FormatError> {
        let mut table = Reader::new(self.table());
        let mut begin = 0;
        let mut checked_block = 0;
        for _ in 0..self.layout.header.count {
            let row = Row::read(&mut table)?;
            if row.flags != 0 {
                return Err(FormatError::Value { what: "message flags" });
            }
            if row.body_end < begin {
                return Err(FormatError::Bounds { what: "body" });
            }
            begin = row.body_end;
            if row.extension != 0 && row.extension != checked_block {
                self.fields(row.extension)?;
                checked_block = row.extension;
            }
        }
        if begin != self.layout.body_bytes {
            return Err(FormatError::Bounds { what: "bodies" });
        }
        Ok(())
    }

    fn event_section(&self) -> &[u8] {
        &self.payload[self.layout.events_at()..self.layout.table_at()]
    }

    fn table(&self) -> &[u8] {
        &self.payload[self.layout.table_at()..self.layout.extensions_at()]
    }

    /// The fields of the block at `place` (1 + offset).
    fn fields(&self, place: u32) -> Result<Fields<'_>, FormatError> {
        let section = &self.payload[self.layout.extensions_at()..self.layout.bodies_at()];
        let block = section
            .get(place as usize - 1..)
            .ok_or(FormatError::Bounds { what: "extension" })?;
        Fields::read_block(&mut Reader::new(block))
    }

    /// The batch header.
    pub const fn header(&self) -> BatchHeader {
        self.layout.header
    }

    /// Bytes of the payload.
    pub const fn encoded_len(&self) -> usize {
        self.payload.len()
    }

    /// The payload itself.
    pub const fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// Bytes of all bodies together.
    pub const fn body_bytes(&self) -> u32 {
        self.layout.body_bytes
    }

    /// The events, in the order in which they are applied.
    pub fn events(&self) -> impl ExactSizeIterator<Item = Event> {
        let mut reader = Reader::new(self.event_section());
        (0..self.layout.event_count).map(move |_| Event::read(&mut reader, &self.payload).expect(CHECKED))
    }

    /// Unfinished messages of earlier batches that this one has again. Bodies are slices, not copies.
    pub fn retained(&self) -> impl Iterator<Item = RetainedMessage> + '_ {
        self.events().flat_map(|event| match event {
            Event::Retain { messages, .. } => messages,
            _ => Vec::new(),
        })
    }

    /// Whether it has bodies of messages, new ones or others again.
    pub fn has_bodies(&self) -> bool {
        self.layout.header.count > 0 || self.retained().next().is_some()
    }

    /// The messages, in the order of their numbers. Bodies are slices, not copies.
    pub fn messages(&self) -> impl ExactSizeIterator<Item = MessageView> {
        (0..self.layout.header.count).map(|i| self.message(i).expect(CHECKED))
    }

    /// The message at position `i`, counted from 0.
    pub fn message(&self, i: u32) -> Option<MessageView> {
        if i >= self.layout.header.count {
            return None;
        }
        let row = self.row(i);
        let begin = if i == 0 { 0 } else { self.row(i - 1).body_end } as usize;
        let bodies = self.layout.bodies_at();
        let fields = if row.extension == 0 {
            Fields::default()
        } else {
            self.fields(row.extension).expect(CHECKED)
        };
        Some(MessageView {
            seq: self.layout.header.first_seq.plus(u64::from(i)),
            body: self.payload.slice(bodies + begin..bodies + row.body_end as usize),
            crc32c: row.crc32c,
            defer_ms: row.defer_ms,
            published_at: LogTime::new(self.layout.header.time.get().saturating_add_signed(row.delta)),
            origin: fields.origin,
            keys: fields.keys(&self.payload),
        })
    }

    fn row(&self, i: u32) -> Row {
        let at = i as usize * MESSAGE_ROW_BYTES;
        Row::read(&mut Reader::new(&self.table()[at..at + MESSAGE_ROW_BYTES])).expect(CHECKED)
    }

    /// Whether apply has to look at sessions at all.
    pub(crate) fn has_origins(&self) -> bool {
        self.layout.extension_bytes > 0
    }

    /// The publishes that came through a session, in order, once each.
    pub fn origins(&self) -> impl Iterator<Item = Origin> + '_ {
        let count = if self.has_origins() {
            self.layout.header.count
        } else {
            0
        };
        // Messages of one publish share a block unless they have keys.
        let mut last_block = 0;
        let mut last_origin = None;
        (0..count).filter_map(move |i| {
            let block = self.row(i).extension;
            if std::mem::replace(&mut last_block, block) == block {
                return None;
            }
            let origin = if block == 0 {
                None
            } else {
                self.fields(block).expect(CHECKED).origin
            };
            if std::mem::replace(&mut last_origin, origin) == origin {
                return None;
            }
            origin
        })
    }

    /// The highest timestamp of its messages.
    pub(crate) fn latest_publication(&self) -> LogTime {
        let latest = (0..self.layout.header.count).map(|i| self.row(i).delta).max();
        LogTime::new(latest.map_or(0, |delta| self.layout.header.time.get().saturating_add_signed(delta)))
    }

    /// The deferred messages and their delays in milliseconds; what apply needs, without touching a body.
    pub(crate) fn deferrals(&self) -> impl Iterator<Item = (Seq, u32)> + '_ {
        let first_seq = self.layout.header.first_seq;
        (0..self.layout.header.count)
            .map(move |i| (first_seq.plus(u64::from(i)), self.row(i).defer_ms))
            .filter(|(_, delay_ms)| *delay_ms > 0)
    }
}
