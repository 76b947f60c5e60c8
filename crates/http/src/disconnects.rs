//! What the log says of a client that is disconnected for an error.

use std::error::Error as _;
use std::io;

/// What a client has done wrong. As an extension of a request, it says why the body could not be read.
#[derive(Clone, Debug)]
pub(crate) struct ClientFault(pub(crate) String);

impl ClientFault {
    /// `None` if the client has merely gone. The errors of hyper and of TLS quote nothing of a request.
    pub(crate) fn of(error: &hyper::Error) -> Option<Self> {
        if error.is_parse() {
            return Some(Self(error.to_string()));
        }
        let cause = error.source()?.downcast_ref::<io::Error>()?;
        match cause.kind() {
            io::ErrorKind::TimedOut => Some(Self("it sends or reads too slowly".to_owned())),
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => Some(Self(cause.to_string())),
            _ => None,
        }
    }
}

/// TCP and HTTP use this one line, and so share its bounded rate. `error` must quote nothing private.
pub fn log_disconnect(client: &str, error: &str) {
    tracing::warn!(client, error, "a client is disconnected");
}
