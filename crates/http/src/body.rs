//! Reading a request's body up to a limit.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use tokio::time::{Instant, timeout_at};

use crate::Request;
use crate::disconnects::ClientFault;

/// So much of a refused body is read and dropped, so that the client gets to see the refusal: closing a socket with
/// unread bytes makes the kernel reset it, which may destroy the answer on its way.
pub const DRAIN_BYTES_MAX: usize = 128 << 20;
const DRAIN_TIME_MIN: Duration = Duration::from_secs(1);
const DRAIN_TIME_MAX: Duration = Duration::from_secs(30);
/// A slower client does not keep its connection by sending on.
const DRAIN_BYTES_PER_SECOND: f64 = 100_000.0;

/// For how long a refused body is read, when so many bytes of it have been dropped.
pub fn drain_time(dropped: usize) -> Duration {
    (DRAIN_TIME_MIN + Duration::from_secs_f64(dropped as f64 / DRAIN_BYTES_PER_SECOND)).min(DRAIN_TIME_MAX)
}

/// Why a body could not be had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// It is longer than the limit.
    #[error("the body is longer than the limit")]
    TooLong,
    /// The connection broke or the body was malformed.
    #[error("the body could not be read")]
    Broken,
}

/// Reads the body if it has at most `bytes_max` bytes. A body that arrives in one piece is not copied. A body that
/// announces too great a length is refused before it is read.
pub async fn read_body(request: &mut Request, bytes_max: usize) -> Result<Bytes, BodyError> {
    let mut reader = BodyReader::new(bytes_max);
    reader.read(request, bytes_max, |_| {}).await?;
    Ok(reader.into_bytes())
}

/// Reads a body as [`read_body`] does, in steps.
#[derive(Debug)]
pub struct BodyReader {
    bytes_max: usize,
    first: Bytes,
    whole: BytesMut,
}

impl BodyReader {
    /// For a body of at most `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            first: Bytes::new(),
            whole: BytesMut::new(),
        }
    }

    /// How many bytes have arrived.
    pub fn bytes(&self) -> usize {
        self.first.len() + self.whole.len()
    }

    /// Reads until the body ends, or has more than `room_bytes`. Returns whether it has ended. `progress` is told the
    /// size of each piece that arrives.
    pub async fn read(
        &mut self,
        request: &mut Request,
        room_bytes: usize,
        progress: impl Fn(usize),
    ) -> Result<bool, BodyError> {
        let expected = usize::try_from(request.body().size_hint().lower()).unwrap_or(usize::MAX);
        if expected > self.bytes_max {
            return Err(BodyError::TooLong);
        }
        while self.bytes() <= room_bytes {
            let frame = match request.body_mut().frame().await {
                None => return Ok(true),
                Some(Ok(frame)) => frame,
                Some(Err(error)) => {
                    note_fault(request, &error);
                    return Err(BodyError::Broken);
                }
            };
            if let Ok(data) = frame.into_data() {
                progress(data.len());
                self.add(data, expected)?;
            }
        }
        Ok(false)
    }

    fn add(&mut self, data: Bytes, expected: usize) -> Result<(), BodyError> {
        if self.bytes() + data.len() > self.bytes_max {
            return Err(BodyError::TooLong);
        }
        if self.bytes() == 0 {
            self.first = data;
            return Ok(());
        }
        // Copied at once: pieces of a byte each would take much more memory than they have bytes.
        if self.whole.is_empty() {
            self.whole.reserve(expected.max(self.first.len() + data.len()));
            self.whole.extend_from_slice(&std::mem::take(&mut self.first));
        }
        self.whole.extend_from_slice(&data);
        Ok(())
    }

    /// What has arrived.
    pub fn into_bytes(self) -> Bytes {
        if self.whole.is_empty() {
            self.first
        } else {
            self.whole.freeze()
        }
    }
}

/// Reads and drops what is left of a body, within bounds. Whether all of it was read: otherwise the connection cannot
/// go on.
pub(crate) async fn drain(request: &mut Request) -> bool {
    let began = Instant::now();
    let mut dropped = 0;
    while dropped <= DRAIN_BYTES_MAX {
        match timeout_at(began + drain_time(dropped), request.body_mut().frame()).await {
            Ok(Some(Ok(frame))) => dropped += frame.data_ref().map_or(0, Bytes::len),
            Ok(None) => return true,
            Ok(Some(Err(error))) => {
                note_fault(request, &error);
                break;
            }
            Err(_) => break,
        }
    }
    false
}

fn note_fault(request: &mut Request, error: &hyper::Error) {
    if let Some(fault) = ClientFault::of(error) {
        request.extensions_mut().insert(fault);
    }
}
