//! Bodies of requests. They count against the node's bound for publishes before they have arrived.

use bytes::Bytes;
use hyper::body::Body as _;
use nsquorum_broker::Arriving;
use nsquorum_http::{BodyError, ClientMachine, Request, read_body, read_body_with};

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
        let expected = announced.map_or(bytes_max, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        if expected <= BODY_BYTES_FREE || expected > bytes_max {
            let bytes = read_body(request, bytes_max).await?;
            return Ok(ArrivedBody { bytes, room: None });
        }
        let client = request.extensions().get().copied().map_or(0, ClientMachine::number);
        let mut room = self.broker.admission().admit_arriving(client, expected).await;
        let bytes = tokio::select! {
            biased;
            bytes = read_body_with(request, bytes_max, room.progress()) => bytes?,
            () = room.displaced() => return Err(BodyError::Broken),
        };
        Ok(ArrivedBody {
            bytes,
            room: Some(room),
        })
    }
}
