//! A delivery, as it travels to a subscription or in the answer to a poll.

use bytes::Bytes;
use nsquorum_protocol::Headers;
use nsquorum_topic::{Attempts, Key, Keys, LogTime};

use super::parts::{token_from_wire, token_to_wire};
use super::{WireError, messages};
use crate::consuming::leases::Delivery;

/// Without its subscription and its body.
pub(super) fn delivery_to_wire(delivery: &Delivery) -> messages::Deliver {
    messages::Deliver {
        subscription: 0,
        token: Some(token_to_wire(&delivery.token)),
        published_at: delivery.published_at.get(),
        keys: delivery.keys.as_deref().map(keys_to_wire),
        crc32c: delivery.crc32c,
        forbids_prefetch: !delivery.allows_prefetch,
        is_last_attempt: delivery.is_last_attempt,
        attempts_max: delivery.attempts_max.map(|max| max.get().into()),
    }
}

pub(super) fn delivery_from_wire(deliver: messages::Deliver, body: Bytes) -> Result<Delivery, WireError> {
    Ok(Delivery {
        token: token_from_wire(deliver.token)?,
        published_at: LogTime::new(deliver.published_at),
        body,
        keys: deliver.keys.map(keys_from_wire).map(Box::new),
        crc32c: deliver.crc32c,
        attempts_max: deliver
            .attempts_max
            .map(|max| Attempts::new(max.try_into().unwrap_or(u16::MAX))),
        allows_prefetch: !deliver.forbids_prefetch,
        is_last_attempt: deliver.is_last_attempt,
    })
}

fn keys_to_wire(keys: &Keys) -> messages::DeliveredKeys {
    let bytes = |key: &Option<Key>| key.as_ref().map(Key::bytes).cloned().unwrap_or_default();
    messages::DeliveredKeys {
        dedup: bytes(&keys.dedup),
        order: bytes(&keys.order),
        headers: Bytes::from(&keys.headers),
    }
}

fn keys_from_wire(keys: messages::DeliveredKeys) -> Keys {
    Keys {
        dedup: Key::new(keys.dedup).ok(),
        order: Key::new(keys.order).ok(),
        headers: Headers::from_encoded(keys.headers),
    }
}
