//! The bytes below the protocol: plain TCP, or TLS over it.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// What a connection shows to the server. It is not `Debug`, so that no log gets the secret.
#[derive(Clone, Default)]
pub struct Credentials {
    /// Demands TLS: a server that does not offer it gets nothing but IDENTIFY.
    pub tls: Option<Arc<ClientConfig>>,
    /// Sent with AUTH if the server asks for that.
    pub secret: Option<String>,
    /// Whether the secret may go to another machine without TLS.
    pub allows_clear_text: bool,
}

pub(crate) trait Transport: AsyncRead + AsyncWrite + Debug + Unpin + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Debug + Unpin + Send + Sync> Transport for T {}

pub(crate) type Stream = Box<dyn Transport>;

/// The server's certificate must be valid for the host of `address`.
pub(crate) async fn encrypt(stream: Stream, address: &str, config: Arc<ClientConfig>) -> io::Result<Stream> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
    Ok(Box::new(
        Box::pin(TlsConnector::from(config).connect(name, stream)).await?,
    ))
}
