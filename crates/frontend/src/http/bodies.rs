//! Bodies of requests. They count against the node's bound for publishes before they have arrived.
//! A body without a length takes its room as it arrives, each time twice as much.

use bytes::Bytes;
use hyper::body::Body as _;
use nsquorum_broker::Arriving;
use nsquorum_http::{BodyError, BodyReader, ClientMachine, Request};

use super::HttpFrontend;

/// A body of more bytes needs room before it is read.
const BODY_BYTES_FREE: usize = 16 * 1024;

/// A whole body, and the room that it was given, if it needed any.
pub(super) struct ArrivedBody {
    pub(super) bytes: Bytes,
    pub(super) room: Option<Arriving>,
}

impl HttpFrontend {
    /// Reads the body of a request, at most `bytes_max` bytes. Waits while there is no room for it.
    pub(super) async fn body(&self, request: &mut Request, bytes_max: usize) -> Result<ArrivedBody, BodyError> {
        let revoked = self.config.access.revocation(request);
        tokio::select! {
            biased;
            () = revoked => Err(BodyError::Broken),
            body = self.arrived_body(request, bytes_max) => body,
        }
    }

    async fn arrived_body(&self, request: &mut Request, bytes_max: usize) -> Result<ArrivedBody, BodyError> {
        let announced = request.body().size_hint().exact();
        let announced = announced.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let mut reader = BodyReader::new(bytes_max);
        let needs_room = announced.is_some_and(|bytes| bytes > BODY_BYTES_FREE && bytes <= bytes_max);
        if !needs_room && reader.read(request, BODY_BYTES_FREE, |_| {}).await? {
            let bytes = reader.into_bytes();
            return Ok(ArrivedBody { bytes, room: None });
        }
        let next_room = |reader: &BodyReader| announced.unwrap_or(bytes_max.min(2 * reader.bytes()));
        let client = request.extensions().get().copied().map_or(0, ClientMachine::number);
        let mut room = self.broker.admission().admit_arriving(client, next_room(&reader)).await;
        loop {
            let has_ended = tokio::select! {
                biased;
                has_ended = reader.read(request, room.bytes(), room.progress()) => has_ended?,
                () = room.displaced() => return Err(BodyError::Broken),
            };
            if has_ended {
                return Ok(ArrivedBody {
                    bytes: reader.into_bytes(),
                    room: Some(room),
                });
            }
            room.grow_to(next_room(&reader)).await;
        }
    }
}
