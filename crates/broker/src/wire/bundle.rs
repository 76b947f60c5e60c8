//! Frames that travel as one.
//!
//! A node that publishes for many connections, or delivers to many consumers, says hundreds of small things to one
//! other node in one step. Each as a frame of the link costs both ends more than what it says (a queue, a credit, a
//! message of the transport): without bundles, three nodes stored a fifth fewer publishes through a node that does not
//! lead than through the one that does, and delivered 40 % fewer messages.
//!
//! The head of a frame says where it ends, so a bundle is its frames and nothing else. One that is lost is so many lost
//! frames: each has its own counter.

use std::collections::BTreeMap;

use bytes::Bytes;
use nsquorum_ids::NodeId;
use nsquorum_links::{Class, Frame};

use super::head::append;
use super::{TopicFrame, WireError};

/// A bundle with more bytes gets no further frame, so that it takes the room of one frame and no more. Longer frames go
/// alone.
const BUNDLE_BYTES_MAX: usize = 128 << 10;

/// A frame of the link, ready to go.
#[derive(Debug)]
pub(crate) struct Parcel {
    pub(crate) to: NodeId,
    pub(crate) class: Class,
    pub(crate) frame: Frame,
}

/// Frames that go together, and their bytes.
#[derive(Debug, Default)]
struct Open {
    frames: Vec<Frame>,
    bytes: usize,
}

/// What one step sends, gathered by node and class. Frames to a node keep their order within their class, which is all
/// the order that the links keep.
#[derive(Debug, Default)]
pub(crate) struct Bundles {
    open: BTreeMap<(NodeId, Class), Open>,
    full: Vec<Parcel>,
}

impl Bundles {
    /// Adds a frame behind all others to this node in this class.
    pub(crate) fn push(&mut self, to: NodeId, class: Class, frame: Frame) {
        let open = self.open.entry((to, class)).or_default();
        if !open.frames.is_empty() && open.bytes + frame.len() > BUNDLE_BYTES_MAX {
            let frame = bundle(std::mem::take(open).frames);
            self.full.push(Parcel { to, class, frame });
        }
        open.bytes += frame.len();
        open.frames.push(frame);
    }

    /// Everything, in an order in which it can be sent.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = Parcel> + use<> {
        let open = std::mem::take(&mut self.open)
            .into_iter()
            .map(|((to, class), open)| Parcel {
                to,
                class,
                frame: bundle(open.frames),
            });
        std::mem::take(&mut self.full).into_iter().chain(open)
    }
}

fn bundle(mut frames: Vec<Frame>) -> Frame {
    if frames.len() == 1
        && let Some(alone) = frames.pop()
    {
        return alone;
    }
    let (mut pieces, mut gathered) = (Vec::new(), Vec::new());
    for frame in &frames {
        append(&mut pieces, &mut gathered, frame.pieces().iter());
    }
    pieces.push(Bytes::from(gathered));
    Frame::from(pieces)
}

/// The frames that came together. The first that cannot be read is the last: nobody knows where the next one begins.
pub(crate) fn unbundle(mut bytes: Bytes) -> impl Iterator<Item = Result<TopicFrame, WireError>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let frame = TopicFrame::take(&mut bytes);
        if frame.is_err() {
            bytes.clear();
        }
        Some(frame)
    })
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::Term;
    use nsquorum_topic::{Attempts, ChannelIncarnation, LogTime, Seq};

    use super::super::{Framed, FromLeader, Header};
    use super::*;
    use crate::consuming::leases::{Delivery, DeliveryToken};
    use crate::consuming::subscription::SubscriptionId;

    const ONE: NodeId = NodeId::new(1);
    const TWO: NodeId = NodeId::new(2);

    /// A delivery of so many bytes.
    fn frame(byte: u8, bytes: usize) -> Frame {
        let token = DeliveryToken {
            channel: ChannelIncarnation::new(1),
            seq: Seq::new(1),
            attempts: Attempts::new(1),
            term: Term::new(1),
            delivery: 1,
        };
        let delivery = Delivery {
            token,
            published_at: LogTime::new(1),
            body: vec![byte; bytes].into(),
            crc32c: 0,
            attempts_max: None,
            allows_prefetch: false,
            is_last_attempt: false,
            keys: None,
        };
        let content = FromLeader::Deliver {
            subscription: SubscriptionId(1),
            delivery,
        };
        let header = Header::default();
        Framed { header, content }.encode()
    }

    fn body(frame: TopicFrame) -> Bytes {
        let TopicFrame::FromLeader(Framed {
            content: FromLeader::Deliver { delivery, .. },
            ..
        }) = frame
        else {
            panic!("only deliveries were sent");
        };
        delivery.body
    }

    fn bodies(bytes: Bytes) -> Result<Vec<Bytes>, WireError> {
        unbundle(bytes).map(|frame| frame.map(body)).collect()
    }

    /// What was sent, as the bodies of the deliveries.
    fn sent(bundles: &mut Bundles) -> Vec<(NodeId, Class, Vec<Bytes>)> {
        let parcels = bundles.take().map(|parcel| {
            let frames = bodies(parcel.frame.slice(0, usize::MAX)).unwrap();
            (parcel.to, parcel.class, frames)
        });
        parcels.collect()
    }

    #[test]
    fn frames_of_one_node_and_class_travel_together_and_come_apart_in_order() {
        let mut bundles = Bundles::default();
        for byte in 0..100 {
            bundles.push(ONE, Class::Bulk, frame(byte, 10 + usize::from(byte)));
        }
        bundles.push(ONE, Class::Control, frame(200, 28));
        bundles.push(TWO, Class::Bulk, frame(201, 28));
        let sent = sent(&mut bundles);
        assert_eq!(sent.len(), 3);
        for (to, class, frames) in sent {
            match (to, class) {
                (ONE, Class::Bulk) => {
                    assert_eq!(frames.len(), 100);
                    for (frame, byte) in frames.iter().zip(0u8..) {
                        assert_eq!(*frame, vec![byte; 10 + usize::from(byte)]);
                    }
                }
                (ONE, Class::Control) => assert_eq!(frames, [Bytes::from(vec![200; 28])]),
                (TWO, Class::Bulk) => assert_eq!(frames, [Bytes::from(vec![201; 28])]),
                other => panic!("nothing was sent to {other:?}"),
            }
        }
        assert_eq!(bundles.take().count(), 0, "what was taken is gone");
    }

    #[test]
    fn a_frame_alone_is_sent_as_it_is() {
        let mut bundles = Bundles::default();
        let alone = frame(1, BUNDLE_BYTES_MAX * 2);
        bundles.push(ONE, Class::Bulk, alone.clone());
        let parcels: Vec<Parcel> = bundles.take().collect();
        assert_eq!(parcels.len(), 1);
        assert_eq!(parcels[0].frame, alone);
    }

    #[test]
    fn a_bundle_is_bounded_and_order_holds_over_several() {
        let mut bundles = Bundles::default();
        let sizes = [
            1,
            100_000,
            100_000,
            1,
            BUNDLE_BYTES_MAX * 3,
            1,
            1,
            65_536,
            65_536,
            65_536,
        ];
        for (byte, size) in sizes.iter().enumerate() {
            bundles.push(ONE, Class::Bulk, frame(u8::try_from(byte).unwrap(), *size));
        }
        let parcels = sent(&mut bundles);
        assert!(parcels.len() > 3);
        for (_, _, frames) in &parcels {
            let bytes: usize = frames.iter().map(Bytes::len).sum();
            assert!(
                bytes <= BUNDLE_BYTES_MAX || frames.len() == 1,
                "{bytes} in {}",
                frames.len()
            );
        }
        let all: Vec<Bytes> = parcels.into_iter().flat_map(|(_, _, frames)| frames).collect();
        assert_eq!(all.len(), sizes.len());
        for ((frame, size), byte) in all.iter().zip(sizes).zip(0u8..) {
            assert_eq!(*frame, vec![byte; size]);
        }
    }

    #[test]
    fn cut_and_changed_bundles_are_refused() {
        let mut bundles = Bundles::default();
        bundles.push(ONE, Class::Bulk, frame(1, 30));
        bundles.push(ONE, Class::Bulk, frame(2, 30));
        let bytes = bundles.take().next().unwrap().frame.slice(0, usize::MAX);
        let whole = bodies(bytes.clone()).unwrap();
        assert_eq!(whole.len(), 2);
        for cut in 1..bytes.len() {
            // Between two frames a cut cannot be seen; the counters of the frames tell.
            if let Ok(frames) = bodies(bytes.slice(..cut)) {
                assert_eq!((frames.len(), cut), (1, bytes.len() / 2), "cut at {cut}");
            }
        }
        // The length of the head, and the first field's tag.
        for place in [0, 1] {
            let mut changed = bytes.to_vec();
            changed[place] ^= 0x80;
            assert!(bodies(changed.into()).is_err(), "byte {place}");
        }
    }
}
