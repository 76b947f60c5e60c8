//! What holds for any bytes that a peer may send; asked by tests, and by the fuzzer (`fuzz/`), for which alone it is
//! public.

use bytes::Bytes;
use nsquorum_links::Frame;
use nsquorum_topic::{LogTime, NewMessage};

use super::{Framed, FromLeader, Header, PublishFrame, ToLeader, TopicFrame, unbundle};

/// Reads frames that came together. Whatever is accepted has one meaning only: what it encodes to says the same. The
/// bytes may differ, because fields of later versions are skipped.
pub fn frames(bytes: &[u8]) {
    for frame in unbundle(Bytes::copy_from_slice(bytes)) {
        let Ok(frame) = frame else { return };
        let again = only_frame(encoded(&frame)).expect("an own encoding");
        assert_eq!(
            format!("{again:?}"),
            format!("{frame:?}"),
            "it encodes to something else"
        );
    }
}

/// The one frame that these bytes are.
pub(super) fn only_frame(bytes: Bytes) -> Option<TopicFrame> {
    let mut frames = unbundle(bytes);
    let frame = frames.next()?.ok()?;
    frames.next().is_none().then_some(frame)
}

pub(super) fn encoded(frame: &TopicFrame) -> Bytes {
    let frame = match frame {
        TopicFrame::ToLeader(frame) => frame.encode(),
        TopicFrame::FromLeader(frame) => frame.encode(),
    };
    bytes_of(&frame)
}

fn bytes_of(frame: &Frame) -> Bytes {
    frame.slice(0, usize::MAX)
}

/// Frames with which a search begins: one of each direction, and both in a bundle.
pub fn frame_seeds() -> Vec<Bytes> {
    let header = Header::default();
    let publish = ToLeader::Publish(PublishFrame {
        forwarded: None,
        connection: Some(7),
        number: 8,
        base: 6,
        only: None,
        messages: vec![NewMessage::new(Bytes::from_static(b"body"), LogTime::new(6))],
        given: Default::default(),
    });
    let answer = FromLeader::Answer {
        number: 8,
        result: Ok(crate::Receipt::Checked {
            id: nsquorum_api::Id(7),
            duplicates: 1,
        }),
    };
    let frames = [
        Framed {
            header,
            content: publish,
        }
        .encode(),
        Framed {
            header,
            content: answer,
        }
        .encode(),
    ];
    let mut seeds = frames.map(|frame| bytes_of(&frame)).to_vec();
    seeds.push(seeds.concat().into());
    seeds
}
