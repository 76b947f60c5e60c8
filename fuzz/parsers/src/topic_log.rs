//! The log of a small topic.

use bytes::Bytes;
use nsquorum_ids::{FeatureLevel, NodeId, NodeIncarnation, Term};
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{
    Attempts, BatchBuilder, ChannelIncarnation, Event, LeaderStart, LogTime, MedianTime, NewMessage, Origin, RequeueCause, Seq,
    SeqRange,
};

const TERM: Term = Term::new(1);
const NODE: NodeId = NodeId::new(1);
const INCARNATION: NodeIncarnation = NodeIncarnation::of_start(1, 0);

/// The payloads of its entries: a leader starts, a channel is created, messages are published, and some of them are
/// finished and requeued. All are of term 1 and count when they are applied in this order.
pub fn topic_entries() -> Vec<Bytes> {
    let name = ChannelName::try_from("ledger").expect("valid");
    let channel = ChannelIncarnation::new(1);
    let start = LeaderStart {
        node: NODE,
        incarnation: INCARNATION,
        term: TERM,
        median: MedianTime::new(1_000),
        margin_ms: 250,
    };
    let finish = Event::Finish {
        channel,
        ranges: SeqRange::new(Seq::new(1), Seq::new(1)).into_iter().collect(),
    };
    let requeue = Event::Requeue {
        channel,
        seq: Seq::new(2),
        attempts: Attempts::new(1),
        not_before: Some(LogTime::new(5_000)),
        cause: RequeueCause::Requeue,
    };
    let batches = [
        batch(1, &[Event::CreateChannel { name }], &[]),
        batch(1, &[], &messages()),
        batch(4, &[finish, requeue, Event::PauseTopic], &[]),
    ];
    std::iter::once(start.encode(0).freeze()).chain(batches).collect()
}

/// A plain one, a deferred one, and one that came through a publish session.
fn messages() -> [NewMessage; 3] {
    let message = |body| NewMessage::new(Bytes::from_static(body), LogTime::new(2_000));
    let origin = Origin {
        node: NODE,
        incarnation: INCARNATION,
        number: 1,
        base: 1,
    };
    [
        message(b"plain"),
        NewMessage {
            defer_ms: 50,
            ..message(b"deferred")
        },
        NewMessage {
            origin: Some(origin),
            ..message(b"numbered")
        },
    ]
}

fn batch(first_seq: u64, events: &[Event], messages: &[NewMessage]) -> Bytes {
    let mut builder = BatchBuilder::with_header_room(0);
    events.iter().for_each(|event| builder.push_event(event));
    messages.iter().for_each(|message| builder.push_message(message));
    let batch = builder.finish(TERM, Seq::new(first_seq), LogTime::new(3_000), FeatureLevel::new(1));
    batch.freeze()
}
