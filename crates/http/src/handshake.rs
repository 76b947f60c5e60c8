//! The server's side of TLS handshakes.

use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::{Error, ServerConfig};
use tokio_rustls::{Accept, TlsAcceptor};

/// Performs handshakes with a configuration that can be replaced. Clones share it.
#[derive(Clone, Debug)]
pub struct RenewableAcceptor(Arc<RwLock<Arc<ServerConfig>>>);

impl RenewableAcceptor {
    /// Begins with this configuration.
    pub fn new(config: ServerConfig) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(config))))
    }

    /// Holds for handshakes that begin from now on.
    pub fn renew(&self, config: ServerConfig) {
        *self.0.write() = Arc::new(config);
    }

    /// One handshake.
    pub fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> Accept<S> {
        let config = Arc::clone(&self.0.read());
        TlsAcceptor::from(config).accept(stream)
    }
}

/// Tells the operator why a client was refused: the client itself sees only an alert.
pub fn log_failed_handshake(client: &str, error: &io::Error) {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(Error::NoCertificatesPresented) => tracing::info!(
            client,
            "a TLS handshake failed: the client sent no certificate. It has none, or none that this node accepts: \
             one of another authority, or with a P-521 key"
        ),
        Some(_) => tracing::info!(client, %error, "a TLS handshake failed"),
        // Health checks connect and leave.
        None => tracing::debug!(client, %error, "a TLS handshake failed"),
    }
}
