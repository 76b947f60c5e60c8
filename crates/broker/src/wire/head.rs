//! The head of a frame, and the bodies behind it.

use bytes::Bytes;
use nsquorum_ids::Term;
use nsquorum_links::Frame;
use prost::Message as _;

use super::messages::Head;
use super::messages::head::Content;
use super::{Framed, FromLeader, Header, ToLeader, WireError};

/// Bodies up to this many bytes are gathered into one piece; larger ones stay where they are.
const GATHERED_BODY_BYTES_MAX: usize = 4096;

/// A frame of either direction.
#[derive(Debug)]
pub(crate) enum TopicFrame {
    ToLeader(Framed<ToLeader>),
    FromLeader(Framed<FromLeader>),
}

impl TopicFrame {
    /// Reads the next of the frames that came together. Bodies are slices of it.
    ///
    /// # Errors
    /// If it is not a frame of this protocol.
    pub(super) fn take(input: &mut Bytes) -> Result<Self, WireError> {
        let head = Head::decode_length_delimited(&mut *input)?;
        let header = Header {
            term: Term::new(head.term),
            association: head.association,
            counter: head.counter,
        };
        let body_bytes = usize::try_from(head.body_bytes).map_err(|_| WireError::Length("bodies"))?;
        if body_bytes > input.len() {
            return Err(WireError::Length("bodies"));
        }
        let mut bodies = input.split_to(body_bytes);
        let content = head.content.ok_or(WireError::Missing("content"))?;
        let frame = if is_from_leader(&content) {
            let content = FromLeader::from_wire(content, &mut bodies)?;
            Self::FromLeader(Framed { header, content })
        } else {
            let content = ToLeader::from_wire(content, &mut bodies)?;
            Self::ToLeader(Framed { header, content })
        };
        if bodies.is_empty() {
            Ok(frame)
        } else {
            Err(WireError::Length("bodies"))
        }
    }
}

const fn is_from_leader(content: &Content) -> bool {
    match content {
        Content::Deliver(_)
        | Content::PublishAnswer(_)
        | Content::AnswerWaits(_)
        | Content::EventsStored(_)
        | Content::Lead(_)
        | Content::Subscribed(_)
        | Content::Emptied(_)
        | Content::Ended(_)
        | Content::Reply(_) => true,
        Content::Publish(_)
        | Content::Events(_)
        | Content::Ready(_)
        | Content::Ask(_)
        | Content::Overdue(_)
        | Content::Claim(_)
        | Content::Subscribe(_)
        | Content::Unsubscribe(_)
        | Content::Question(_) => false,
    }
}

/// The frame of a head and the bodies behind it.
pub(super) fn frame<'a>(header: Header, content: Content, bodies: impl Iterator<Item = &'a Bytes> + Clone) -> Frame {
    let head = Head {
        term: header.term.get(),
        association: header.association,
        counter: header.counter,
        body_bytes: bodies.clone().map(|body| body.len() as u64).sum(),
        content: Some(content),
    };
    let head_bytes = head.encoded_len();
    let gathered_bytes: usize = bodies.clone().map(Bytes::len).filter(|bytes| is_gathered(*bytes)).sum();
    let mut gathered = Vec::with_capacity(prost::length_delimiter_len(head_bytes) + head_bytes + gathered_bytes);
    head.encode_length_delimited(&mut gathered).expect("a vector has room");
    let mut pieces = Vec::new();
    append(&mut pieces, &mut gathered, bodies);
    if pieces.is_empty() {
        return Frame::from(gathered);
    }
    pieces.push(Bytes::from(gathered));
    Frame::from(pieces)
}

const fn is_gathered(bytes: usize) -> bool {
    bytes <= GATHERED_BODY_BYTES_MAX
}

/// Appends bytes to those that are gathered; long ones become pieces of their own.
pub(super) fn append<'a>(pieces: &mut Vec<Bytes>, gathered: &mut Vec<u8>, bodies: impl Iterator<Item = &'a Bytes>) {
    for body in bodies {
        if is_gathered(body.len()) {
            gathered.extend_from_slice(body);
        } else {
            pieces.push(Bytes::from(std::mem::take(gathered)));
            pieces.push(body.clone());
        }
    }
}
