//! `POST /forward`: a forwarding node hands messages of one topic to its cluster.
//!
//! The body is little-endian:
//!
//! ```text
//! 4    "NSQf", or "NSQr" for a resend, which has at least one message; "NSQF" and "NSQR" if a message has headers
//! u64  run
//! u64  dead letters at the forwarding node, if it reports them now; else 0
//! u64  number of the newest message that the cluster has of the run; 0 for none
//! u64  its fingerprint
//! then the messages, ascending by number:
//!   u64  number
//!   u64  fingerprint
//!   u64  only in a resend: three times the age in milliseconds, plus the number of its [`FirstVerdict`]
//!   u64  only if the highest bit of the field before is set: the id of its original
//!   u32  remaining delay in milliseconds
//!   u32  CRC32C of the body
//!   u8   bytes of the given dedup key, the key
//!   u8   bytes of the given order key, the key
//!   u16  only with "NSQF" and "NSQR": bytes of the encoded [`Headers`], those bytes
//!   u32  bytes of the body, the body
//! ```
//!
//! The route makes the checks of `/mpub`, but a bad message does not fail the others, and it skips messages that it
//! has accepted before.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};
use nsquorum_ids::{ClusterId, ClusterIdentity, Gap, Mark, Original, Witness};
use nsquorum_protocol::Headers;
use nsquorum_reader::Reader;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::query::invalid;

/// POST with `topic`, the [`Expected`] parameters and a [`ForwardRequest`] answers a [`ForwardAnswer`].
pub const FORWARD: &str = "/forward";

/// The run and the number of [`Expected::witness`], with a space between them.
pub const WITNESS_HEADER: &str = "nsquorum-witness";

/// The most messages of one request.
pub const MESSAGES_MAX: usize = 8192;

/// What a request with one message has beside that message's body, at most.
pub const OVERHEAD_BYTES_MAX: usize = HEADER_BYTES
    + MESSAGE_HEADER_BYTES
    + AGE_BYTES
    + ORIGINAL_BYTES
    + 2 * u8::MAX as usize
    + Headers::ENCODED_BYTES_MAX;

const MAGIC: &[u8] = b"NSQ";
const HEADER_BYTES: usize = 36;
const MESSAGE_HEADER_BYTES: usize = 32;
const AGE_BYTES: usize = 8;
const ORIGINAL_BYTES: usize = 8;
const HAS_ORIGINAL: u64 = 1 << 63;

/// Which of the optional fields the messages of a request have.
#[derive(Clone, Copy)]
struct Layout {
    is_resend: bool,
    has_headers: bool,
}

impl Layout {
    const fn letter(self) -> u8 {
        let letter = if self.is_resend { b'r' } else { b'f' };
        if self.has_headers {
            letter.to_ascii_uppercase()
        } else {
            letter
        }
    }
}

/// Messages of one run of a forwarding node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardRequest {
    /// Together with its number it identifies a message. Never show it: it lets anyone make the cluster skip messages.
    pub run: u64,
    /// How many dead letters the node reports with this request.
    pub dead_letters: u64,
    /// The newest message that the cluster has of the run, as far as the node knows. Number 0 means none.
    pub newest: MessageMark,
    /// Ascending by number. May be empty.
    pub messages: Vec<ForwardedMessage>,
    /// Travels in the query.
    pub expected: Expected,
}

/// What a forwarding node expects of the cluster. If the cluster is otherwise, it stores nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The cluster's id, once the node knows it.
    pub cluster: Option<ClusterId>,
    /// The topic's last mark, if the node keeps copies. Before the first answer it is the default, which is in no gap.
    pub mark: Option<Mark>,
    /// Of that mark. It travels in the header [`WITNESS_HEADER`], because proxies log queries, and a run is secret.
    pub witness: Option<Witness>,
}

impl Expected {
    /// The parameters, each behind an `&`.
    pub fn query(self) -> String {
        let mut query = String::new();
        if let Some(cluster) = self.cluster {
            query += &format!("&cluster={cluster}");
        }
        if let Some(Mark { epoch, term, next_id }) = self.mark {
            query += &format!("&epoch={epoch}&term={term}&next_id={next_id}");
        }
        query
    }

    /// The value of [`WITNESS_HEADER`].
    pub fn witness_header(self) -> Option<String> {
        let Witness { run, number } = self.witness?;
        Some(format!("{run} {number}"))
    }

    /// Reads the parameters out of a request's query and its [`WITNESS_HEADER`].
    ///
    /// # Errors
    /// If one is malformed, or a part of the mark is missing.
    pub fn parse(query: &str, witness: Option<&[u8]>) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Given {
            cluster: Option<ClusterId>,
            epoch: Option<u64>,
            term: Option<u64>,
            next_id: Option<u64>,
        }
        let given: Given = serde_urlencoded::from_str(query).map_err(invalid)?;
        let mark = match (given.epoch, given.term, given.next_id) {
            (Some(epoch), Some(term), Some(next_id)) => Some(Mark { epoch, term, next_id }),
            (None, None, None) => None,
            _ => return Err(invalid("a mark has epoch, term and next_id")),
        };
        let witness = witness.map(|value| parse_witness(value).ok_or_else(|| invalid("a witness has two numbers")));
        Ok(Self {
            cluster: given.cluster,
            mark,
            witness: witness.transpose()?,
        })
    }

    /// Whether the node expects another cluster than this one.
    pub fn excludes(self, cluster: ClusterIdentity) -> bool {
        self.cluster.is_some_and(|expected| expected != cluster.id)
    }
}

fn parse_witness(value: &[u8]) -> Option<Witness> {
    let (run, number) = str::from_utf8(value).ok()?.split_once(' ')?;
    Some(Witness {
        run: run.parse().ok()?,
        number: number.parse().ok()?,
    })
}

/// Tells a message from one to which a clone of the forwarding node has given the same run and number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageMark {
    /// Its number at the forwarding node.
    pub number: u64,
    /// See [`ForwardedMessage::fingerprint`].
    pub fingerprint: u64,
}

/// One message of a [`ForwardRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardedMessage {
    /// Its number at the forwarding node.
    pub number: u64,
    /// Made from its body and the nanosecond of its publish.
    pub fingerprint: u64,
    /// Set if it is resent after a restore. All messages of a request have one, or none.
    pub resend: Option<Resend>,
    /// What is left of its delay.
    pub defer_ms: u32,
    /// Of the body, made where the producer's bytes arrived.
    pub crc32c: u32,
    /// The key that its producer gave, at most 255 bytes; empty for none.
    pub dedup_key: Bytes,
    /// The key that its producer gave, at most 255 bytes; empty for none.
    pub order_key: Bytes,
    /// Those that its producer gave.
    pub headers: Headers,
    /// Never empty.
    pub body: Bytes,
}

/// What the cluster needs to judge a resent message as it did the first time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resend {
    /// The time since its publish.
    pub age_ms: u64,
    /// What became of it when it first arrived.
    pub first_verdict: FirstVerdict,
    /// If it was dropped: the id of the message that had its key.
    pub original: Option<u64>,
}

/// What a cluster did with a forwarded message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirstVerdict {
    /// It had the same message already, or nobody knows.
    #[default]
    Other = 0,
    /// It has stored it.
    Stored = 1,
    /// It has dropped it under `dedup_conflict=ignore`, although its key had another body.
    Ignored = 2,
}

impl FirstVerdict {
    const COUNT: u64 = 3;

    /// An unknown number means [`Self::Other`].
    pub const fn of_number(number: u64) -> Self {
        match number {
            1 => Self::Stored,
            2 => Self::Ignored,
            _ => Self::Other,
        }
    }
}

impl Resend {
    fn write(self, out: &mut Vec<u8>) {
        let age = self.age_ms.saturating_mul(FirstVerdict::COUNT);
        let value = age.saturating_add(self.first_verdict as u64).min(HAS_ORIGINAL - 1);
        if let Some(id) = self.original {
            out.put_u64_le(value | HAS_ORIGINAL);
            out.put_u64_le(id);
        } else {
            out.put_u64_le(value);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut value = reader.u64()?;
        let mut original = None;
        if value >= HAS_ORIGINAL {
            value -= HAS_ORIGINAL;
            original = Some(reader.u64()?);
        }
        Some(Self {
            age_ms: value / FirstVerdict::COUNT,
            first_verdict: FirstVerdict::of_number(value % FirstVerdict::COUNT),
            original,
        })
    }
}

/// The cluster's answer. It has every message of the request that it does not refuse, unless it sets `newest` or
/// `gap`, or is not the expected cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAnswer {
    /// Messages that are stored now, were stored before, or are duplicates.
    pub accepted: u64,
    /// The other messages.
    pub refused: Vec<RefusedMessage>,
    /// The newest message that the cluster has of the run, if the request named another. Then nothing is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<MessageMark>,
    /// The `--max-msg-size` of the node that answers.
    pub max_msg_size: u64,
    /// Who answers. A host takes an answer without it for a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterIdentity>,
    /// How far the topic has come with the accepted messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mark: Option<Mark>,
    /// Beside a mark: the numbers of the accepted messages that were stored before, or are duplicates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<u64>,
    /// Those of them that `dedup_conflict=ignore` has dropped, although their keys had other bodies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored: Vec<u64>,
    /// Of the dropped messages, if the request has a mark.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub originals: Vec<Original>,
    /// What the topic lacks, if the expected mark lies there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
}

/// A message that the cluster does not take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedMessage {
    /// Its number at the forwarding node.
    pub number: u64,
    /// Why, in words.
    pub reason: String,
}

/// Why a body is no [`ForwardRequest`]. Messages are counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRequest {
    /// It lacks the header.
    #[error("the body is not a request of a forwarding node; producers publish at /pub or /mpub")]
    Header,
    /// It ends within a message.
    #[error("message {0} is cut short")]
    Truncated(usize),
    /// A number is 0, too high, or not above the one before it.
    #[error("message {0} has an invalid number; numbers ascend from 1")]
    Number(usize),
    /// A body is empty.
    #[error("message {0} is empty")]
    Empty(usize),
    /// A body has changed on its way.
    #[error("message {0} does not match its checksum")]
    Checksum(usize),
    /// Headers have changed on their way, or break a limit.
    #[error("message {0} has invalid headers")]
    MessageHeaders(usize),
    /// There are more than [`MESSAGES_MAX`].
    #[error("a request has at most {MESSAGES_MAX} messages")]
    TooMany,
}

impl ForwardRequest {
    /// Whether its sender says that it has forwarded the messages before.
    pub fn is_resend(&self) -> bool {
        self.messages.iter().any(|message| message.resend.is_some())
    }

    fn has_headers(&self) -> bool {
        self.messages.iter().any(|message| !message.headers.is_empty())
    }

    fn layout(&self) -> Layout {
        Layout {
            is_resend: self.is_resend(),
            has_headers: self.has_headers(),
        }
    }

    /// The body of the HTTP request.
    pub fn encode(&self) -> Bytes {
        let bytes: usize = self.messages.iter().map(ForwardedMessage::encoded_len).sum();
        let mut out = Vec::with_capacity(HEADER_BYTES + bytes);
        let layout = self.layout();
        out.put_slice(MAGIC);
        out.put_u8(layout.letter());
        out.put_u64_le(self.run);
        out.put_u64_le(self.dead_letters);
        out.put_u64_le(self.newest.number);
        out.put_u64_le(self.newest.fingerprint);
        for message in &self.messages {
            out.put_u64_le(message.number);
            out.put_u64_le(message.fingerprint);
            if layout.is_resend {
                message.resend.unwrap_or_default().write(&mut out);
            }
            out.put_u32_le(message.defer_ms);
            out.put_u32_le(message.crc32c);
            for key in [&message.dedup_key, &message.order_key] {
                out.put_u8(u8::try_from(key.len()).expect("a key has at most 255 bytes"));
                out.put_slice(key);
            }
            if layout.has_headers {
                out.put_u16_le(message.headers.encoded().len() as u16);
                out.put_slice(message.headers.encoded());
            }
            out.put_u32_le(u32::try_from(message.body.len()).expect("a message has at most 1 GiB"));
            out.put_slice(&message.body);
        }
        out.into()
    }

    /// Checks a body completely, and never panics. Keys and bodies are slices of it.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(body: &Bytes) -> Result<Self, InvalidRequest> {
        let mut reader = Reader::new(body);
        if reader.take(MAGIC.len()) != Some(MAGIC) {
            return Err(InvalidRequest::Header);
        }
        let letter = reader
            .u8()
            .filter(|letter| b"frFR".contains(letter))
            .ok_or(InvalidRequest::Header)?;
        let layout = Layout {
            is_resend: letter.eq_ignore_ascii_case(&b'r'),
            has_headers: letter.is_ascii_uppercase(),
        };
        let run = reader.u64().ok_or(InvalidRequest::Header)?;
        let dead_letters = reader.u64().ok_or(InvalidRequest::Header)?;
        let newest = MessageMark {
            number: reader.u64().ok_or(InvalidRequest::Header)?,
            fingerprint: reader.u64().ok_or(InvalidRequest::Header)?,
        };
        let mut messages: Vec<ForwardedMessage> = Vec::new();
        while !reader.is_empty() {
            if messages.len() == MESSAGES_MAX {
                return Err(InvalidRequest::TooMany);
            }
            let place = messages.len() + 1;
            let message = ForwardedMessage::read(&mut reader, body, layout).ok_or(InvalidRequest::Truncated(place))?;
            let previous = messages.last().map_or(0, |last| last.number);
            // Ranges of numbers need room behind their last one.
            if message.number <= previous || message.number > u64::MAX / 2 {
                return Err(InvalidRequest::Number(place));
            }
            if message.body.is_empty() {
                return Err(InvalidRequest::Empty(place));
            }
            if crc32c::crc32c(&message.body) != message.crc32c {
                return Err(InvalidRequest::Checksum(place));
            }
            if !message.headers.is_valid() {
                return Err(InvalidRequest::MessageHeaders(place));
            }
            messages.push(message);
        }
        let request = Self {
            run,
            dead_letters,
            newest,
            messages,
            expected: Expected::default(),
        };
        if request.layout().letter() != letter {
            return Err(InvalidRequest::Header);
        }
        Ok(request)
    }

    /// The newest message that the cluster has of the run, once it has accepted this request but for `refused`.
    pub fn newest_after(&self, refused: &BTreeSet<u64>) -> MessageMark {
        let last_accepted = self.messages.iter().rfind(|message| !refused.contains(&message.number));
        match last_accepted {
            Some(last) if last.number > self.newest.number => MessageMark {
                number: last.number,
                fingerprint: last.fingerprint,
            },
            _ => self.newest,
        }
    }
}

impl RefusedMessage {
    /// The reason for a body of so many bytes, where the cluster takes only `max_msg_size`.
    pub fn too_big(bytes: usize, max_msg_size: u64) -> String {
        format!("message too big: {bytes} bytes, and the cluster's --max-msg-size is {max_msg_size}")
    }
}

impl ForwardedMessage {
    /// The bytes that it takes in a request, at most.
    pub fn encoded_len(&self) -> usize {
        let resend_bytes = match self.resend {
            None => 0,
            Some(Resend { original: None, .. }) => AGE_BYTES,
            Some(_) => AGE_BYTES + ORIGINAL_BYTES,
        };
        MESSAGE_HEADER_BYTES
            + resend_bytes
            + self.dedup_key.len()
            + self.order_key.len()
            + self.headers.encoded().len()
            + self.body.len()
    }

    fn read(reader: &mut Reader<'_>, whole: &Bytes, layout: Layout) -> Option<Self> {
        let number = reader.u64()?;
        let fingerprint = reader.u64()?;
        let resend = if layout.is_resend {
            Some(Resend::read(reader)?)
        } else {
            None
        };
        let defer_ms = reader.u32()?;
        let crc32c = reader.u32()?;
        let dedup_bytes = reader.u8()?.into();
        let dedup_key = whole.slice_ref(reader.take(dedup_bytes)?);
        let order_bytes = reader.u8()?.into();
        let order_key = whole.slice_ref(reader.take(order_bytes)?);
        let header_bytes = if layout.has_headers { reader.u16()?.into() } else { 0 };
        let headers = Headers::from_encoded(whole.slice_ref(reader.take(header_bytes)?));
        let body_bytes = reader.u32()? as usize;
        let body = whole.slice_ref(reader.take(body_bytes)?);
        Some(Self {
            number,
            fingerprint,
            resend,
            defer_ms,
            crc32c,
            dedup_key,
            order_key,
            headers,
            body,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(number: u64, body: &'static str) -> ForwardedMessage {
        ForwardedMessage {
            number,
            fingerprint: 11,
            resend: None,
            defer_ms: 7,
            crc32c: crc32c::crc32c(body.as_bytes()),
            dedup_key: "RE-17".into(),
            order_key: Bytes::new(),
            headers: Headers::default(),
            body: body.into(),
        }
    }

    fn encoded(messages: Vec<ForwardedMessage>) -> Bytes {
        let request = ForwardRequest {
            run: 9,
            dead_letters: 2,
            newest: MessageMark {
                number: 2,
                fingerprint: 5,
            },
            messages,
            expected: Expected::default(),
        };
        request.encode()
    }

    #[test]
    fn a_request_is_read_as_it_was_written() {
        let messages = vec![message(3, "a"), message(8, "bc")];
        let request = ForwardRequest::parse(&encoded(messages.clone())).unwrap();
        assert_eq!((request.run, request.dead_letters, request.messages), (9, 2, messages));
        assert_eq!((request.newest.number, request.newest.fingerprint), (2, 5));
    }

    #[test]
    fn a_resend_carries_the_age_the_first_verdict_and_the_original_of_each_message() {
        let resent = |number, age_ms, first_verdict, original| ForwardedMessage {
            resend: Some(Resend {
                age_ms,
                first_verdict,
                original,
            }),
            ..message(number, "a")
        };
        let messages = vec![
            resent(3, 60_000, FirstVerdict::Stored, None),
            resent(4, 0, FirstVerdict::Ignored, Some(17)),
        ];
        let body = encoded(messages.clone());
        assert_eq!(
            // Without headers, their lengths are left out.
            body.len() + 2 * 2,
            HEADER_BYTES + messages[0].encoded_len() + messages[1].encoded_len()
        );
        assert_eq!(ForwardRequest::parse(&body).unwrap().messages, messages);
    }

    #[test]
    fn a_bad_request_is_refused_with_its_cause_and_place() {
        let whole = encoded(vec![message(1, "a"), message(2, "b")]);
        let changed = ForwardedMessage {
            body: "x".into(),
            ..message(1, "a")
        };
        let too_many = (1..=MESSAGES_MAX as u64 + 1).map(|number| message(number, "a"));
        for (body, why) in [
            (
                Bytes::from("an invoice that is longer than a header"),
                InvalidRequest::Header,
            ),
            (whole.slice(..HEADER_BYTES - 1), InvalidRequest::Header),
            (whole.slice(..whole.len() - 1), InvalidRequest::Truncated(2)),
            (encoded(vec![message(0, "a")]), InvalidRequest::Number(1)),
            (encoded(vec![message(u64::MAX, "a")]), InvalidRequest::Number(1)),
            (
                encoded(vec![message(2, "a"), message(2, "b")]),
                InvalidRequest::Number(2),
            ),
            (encoded(vec![message(1, "")]), InvalidRequest::Empty(1)),
            (encoded(vec![changed]), InvalidRequest::Checksum(1)),
            (encoded(too_many.collect()), InvalidRequest::TooMany),
        ] {
            assert_eq!(ForwardRequest::parse(&body), Err(why));
        }
    }
}
