//! The other side: one request over a connection of its own.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::HeaderMap;
use hyper::http::response::Parts;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// The longest answer of a server of others, in bytes: of nsqlookupds and auth servers.
pub const SMALL_ANSWER_BYTES_MAX: usize = 1 << 20;

/// A complete answer to a request of ours.
#[derive(Clone, Debug)]
pub struct ServerAnswer {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its whole body.
    pub body: Bytes,
}

/// Why there is no answer. Asking again may help.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// The connection, or what came over it.
    #[error("{0}")]
    Http(#[from] hyper::Error),
    /// The body is too long, or its end never came.
    #[error("the answer cannot be read: {0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
}

/// Sends a request and reads its answer, the body up to `body_bytes_max`. It takes as long as the other end does: the
/// caller sets a limit.
pub async fn exchange<S>(
    stream: S,
    request: Request<Full<Bytes>>,
    body_bytes_max: usize,
) -> Result<ServerAnswer, ExchangeError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let exchanging = async {
        let (Parts { status, headers, .. }, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, body_bytes_max).collect().await;
        let body = body.map_err(ExchangeError::Body)?.to_bytes();
        Ok(ServerAnswer { status, headers, body })
    };
    // The connection's future moves the bytes; what goes wrong in it reaches the exchange too.
    let mut exchanging = std::pin::pin!(exchanging);
    tokio::select! {
        answer = exchanging.as_mut() => return answer,
        _ = connection => {}
    }
    exchanging.await
}
