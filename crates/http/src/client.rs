//! The other side: one request over a connection of its own.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::{HOST, HeaderMap};
use hyper::http::response::Parts;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// The longest answer of a server of others, in bytes: of nsqlookupds and auth servers.
pub const SMALL_ANSWER_BYTES_MAX: usize = 1 << 20;
/// The longest answer of a node, in bytes: the status and metrics of thousands of topics.
const NODE_ANSWER_BYTES_MAX: usize = 64 << 20;
/// How long a node may take for an answer.
const NODE_ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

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

/// Why a node did not do what it was asked.
#[derive(Debug, thiserror::Error)]
#[error("{request}")]
pub struct NodeError {
    /// The method and the address.
    request: String,
    /// What happened.
    #[source]
    pub cause: NodeErrorCause,
}

/// See [`NodeError`].
#[derive(Debug, thiserror::Error)]
pub enum NodeErrorCause {
    /// Nothing was sent.
    #[error("{0}")]
    Connect(#[source] io::Error),
    /// The path is none. Nothing was sent.
    #[error("{0}")]
    Path(#[from] hyper::http::Error),
    /// The request may have been carried out.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    /// The request may have been carried out.
    #[error("{0}")]
    Exchange(#[from] ExchangeError),
    /// An answer that is no success.
    #[error("status {}: {text}", status.as_u16())]
    Refused {
        /// Its status, never 200.
        status: StatusCode,
        /// Its body.
        text: String,
    },
}

/// Sends a request to the node at `address` and returns the text of its answer.
///
/// # Errors
/// If there is no answer within 10 s, or it has another status than 200.
pub async fn ask_node(address: &str, method: Method, path: &str, body: Bytes) -> Result<String, NodeError> {
    let answer = ask_node_within(NODE_ANSWER_TIME_MAX, address, method, path, body).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// The same with a limit of one's own, for an answer that may be any bytes.
///
/// # Errors
/// If there is no answer in time, or it has another status than 200.
pub async fn ask_node_within(
    time_max: Duration,
    address: &str,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<Bytes, NodeError> {
    let request = format!("{method} http://{address}{path}");
    let answer = match nsquorum_dial::resolve(address).await {
        Ok(at) => tokio::time::timeout(time_max, ask(address, &at, method, path, body))
            .await
            .unwrap_or(Err(NodeErrorCause::TimedOut(time_max))),
        Err(error) => Err(NodeErrorCause::Connect(error)),
    };
    answer.map_err(|cause| NodeError { request, cause })
}

async fn ask(
    address: &str,
    at: &[SocketAddr],
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<Bytes, NodeErrorCause> {
    let request = Request::builder().method(method).uri(path).header(HOST, address);
    let request = request.body(Full::new(body))?;
    let (stream, _) = nsquorum_dial::connect_any(at, Duration::MAX)
        .await
        .map_err(NodeErrorCause::Connect)?;
    let ServerAnswer { status, body, .. } = exchange(stream, request, NODE_ANSWER_BYTES_MAX).await?;
    match status {
        StatusCode::OK => Ok(body),
        status => Err(NodeErrorCause::Refused {
            status,
            text: String::from_utf8_lossy(&body).trim().to_owned(),
        }),
    }
}
