//! The identity and permissions of a client, by an auth server or by its account.

use std::sync::Arc;

use bytes::Bytes;
use nsquorum_access::Account;
use nsquorum_access::Refusal;
use nsquorum_access::ServerGrants;
use nsquorum_environment::Monotonic;
use nsquorum_http::AuditEntry;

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

/// A command that was refused. It is recorded when the connection has ended, which it does at once.
#[derive(Debug)]
pub(super) struct RefusedCommand {
    pub(super) entry: AuditEntry,
    pub(super) refusal: Refusal,
}
