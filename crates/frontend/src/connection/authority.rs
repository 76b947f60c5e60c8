//! The identity and permissions of a client, by an auth server or by its account.

use std::sync::Arc;

use bytes::Bytes;
use nsquorum_access::Account;
use nsquorum_access::ServerGrants;
use nsquorum_environment::Monotonic;
use nsquorum_protocol::ProtocolError;

use super::request::Request;

/// What is known of the client.
#[derive(Debug)]
pub(super) enum Authority {
    /// It has not said who it is.
    Unknown,
    /// It has shown a token or a certificate of the tokens file.
    Account(Arc<Account>),
    /// The auth server knows it.
    Known {
        secret: Bytes,
        grants: Box<ServerGrants>,
        until: Monotonic,
    },
}

/// What the auth server is being asked for.
#[derive(Debug)]
pub(super) enum Asking {
    /// An AUTH.
    Auth(Bytes),
    /// The permissions have expired, and a command needs them.
    Renewal(Bytes),
}

/// Whether a command may run.
pub(super) enum Judgement {
    Allowed,
    /// The shell has to act first, for example to ask again for what has expired.
    Stale(Request),
    Refused(ProtocolError),
}
