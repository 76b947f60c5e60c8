//! The administrators' requests that took effect lately, so that no leader carries one out again.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BufMut;
use nsquorum_ids::NodeId;

use crate::format::{FormatError, Reader};
use crate::{LogTime, Seq};

/// Nodes repeat a request for five seconds, and commands once at each node.
const REMEMBERED_FOR: Duration = Duration::from_secs(300);
/// More than a leader carries out in five seconds.
const REMEMBERED_MAX: usize = 65_536;
/// Of one encoded request.
const ENCODED_BYTES_MAX: u64 = 150;

/// Says for which request the next event of a batch is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestMark {
    /// The same each time that the request is sent; 0 if the sender gave none.
    pub id: u64,
    /// The node that was asked.
    pub node: NodeId,
    /// Whether this is the request's last event.
    pub is_complete: bool,
    /// The same for all requests of one click in nsqadmin, at most 255 bytes. Empty for other requests.
    pub click: Box<str>,
}

/// What an event does to messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Impact {
    /// Unfinished messages that it acts on, once for each channel. Of a seek: those that the channel then has.
    pub messages: u64,
    /// Unfinished messages that a seek passes over.
    pub dropped: u64,
    /// At most so many messages cease to be kept for their age.
    pub kept: u64,
    /// At most so many dedup keys are forgotten.
    pub keys: u64,
    /// None of `messages` lies before it. Of a seek: where the channel begins.
    pub first: Seq,
    /// All of `messages` lie before it.
    pub end: Seq,
}

/// A request that took effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    /// Of its latest event.
    pub mark: RequestMark,
    /// The log clock at its first event.
    pub at: LogTime,
    /// Of all its events.
    pub impact: Impact,
}

/// Executed requests, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requests(VecDeque<Executed>);

impl RequestMark {
    /// `u64 id, u64 node, u8 1 if it is complete, u8 length of the click, the click`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.id);
        out.put_u64_le(self.node.get());
        out.put_u8(u8::from(self.is_complete));
        out.put_u8(u8::try_from(self.click.len()).expect("a word and a channel's name"));
        out.put_slice(self.click.as_bytes());
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "request";
        let (id, node, is_complete) = (reader.u64(what)?, NodeId::new(reader.u64(what)?), reader.flag(what)?);
        let length = reader.u8(what)?.into();
        let click = reader.text(length, what)?.into();
        Ok(Self {
            id,
            node,
            is_complete,
            click,
        })
    }
}

impl Impact {
    /// With a further event of the same request, which is about later messages.
    #[must_use]
    pub const fn followed_by(self, next: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(next.messages),
            first: if self.messages == 0 { next.first } else { self.first },
            end: if next.messages == 0 && self.messages > 0 {
                self.end
            } else {
                next.end
            },
            ..next
        }
    }
}

impl Requests {
    /// The request with this id.
    pub fn get(&self, id: u64) -> Option<&Executed> {
        self.0.iter().rfind(|executed| executed.mark.id == id)
    }

    /// The id of the latest, if it has one. Of a topic that was deleted on request, that is the deletion.
    pub fn latest_id(&self) -> Option<u64> {
        self.0.back().map(|executed| executed.mark.id).filter(|id| *id != 0)
    }

    /// Those that are younger than `age`, newest first.
    pub fn within(&self, age: Duration, now: LogTime) -> impl Iterator<Item = &Executed> {
        self.0.iter().rev().take_while(move |executed| executed.age(now) < age)
    }

    /// Notes an event of a request.
    pub fn record(&mut self, mark: RequestMark, at: LogTime, impact: Impact) {
        self.expire(at);
        let is_begun = |begun: &&mut Executed| begun.mark.id == mark.id && !begun.mark.is_complete;
        match self.0.iter_mut().rfind(is_begun) {
            Some(begun) => (begun.mark, begun.impact) = (mark, begun.impact.followed_by(impact)),
            None => self.0.push_back(Executed { mark, at, impact }),
        }
        self.0.drain(..self.0.len().saturating_sub(REMEMBERED_MAX));
    }

    pub(crate) fn expire(&mut self, now: LogTime) {
        while self
            .0
            .pop_front_if(|oldest| oldest.age(now) >= REMEMBERED_FOR)
            .is_some()
        {}
    }

    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        self.0.len() as u64 * ENCODED_BYTES_MAX
    }

    /// `u32 requests, each its mark, u64 log time, and the six u64 of its impact`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.0.len() as u32);
        for Executed { mark, at, impact } in &self.0 {
            mark.encode(out);
            let (first, end) = (impact.first.get(), impact.end.get());
            for number in [
                at.get(),
                impact.messages,
                impact.dropped,
                impact.kept,
                impact.keys,
                first,
                end,
            ] {
                out.put_u64_le(number);
            }
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let (what, mut requests) = ("executed requests", Self::default());
        for _ in 0..reader.u32(what)? {
            requests.0.push_back(Executed {
                mark: RequestMark::decode(reader)?,
                at: LogTime::new(reader.u64(what)?),
                impact: Impact {
                    messages: reader.u64(what)?,
                    dropped: reader.u64(what)?,
                    kept: reader.u64(what)?,
                    keys: reader.u64(what)?,
                    first: Seq::new(reader.u64(what)?),
                    end: Seq::new(reader.u64(what)?),
                },
            });
        }
        Ok(requests)
    }
}

impl Executed {
    const fn age(&self, now: LogTime) -> Duration {
        Duration::from_nanos(now.get().saturating_sub(self.at.get()))
    }
}
