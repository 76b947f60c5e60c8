//! Why a request may not do what it wants.

use nsquorum_api::ErrorCode;
use nsquorum_api::v1::Role;

use crate::MissingRight;

/// Why a request may not do what it wants.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A browser sent it for a page of somebody else.
    #[error("a browser sent it for a page of somebody else")]
    ForeignPage,
    /// Administration, from elsewhere than allowed.
    #[error("--admin-networks names who may do this")]
    Network,
    /// A client without an account, from elsewhere than allowed.
    #[error("this machine is not in the node's --client-networks")]
    Outsider,
    /// A producer wants to register at the lookup service, from an address that is not enough for that.
    #[error("--admin-networks names who may register a producer")]
    Registration,
    /// Clients have to show a certificate.
    #[error("clients need a certificate")]
    NoCertificate {
        /// The port where they can show it, or 0.
        https_port: u16,
    },
    /// Clients have to AUTH, and there is no secret.
    #[error("clients have to send their secret: Authorization: Bearer ...")]
    NoSecret,
    /// The auth server does not allow it.
    #[error("the auth server does not allow it")]
    NotAllowed,
    /// No auth server has answered. The same request may succeed later.
    #[error("no auth server has answered")]
    AuthFailed,
    /// Bodies, under a host name that may be somebody else's.
    #[error("the host name of the request is not in --admin-hosts")]
    ForeignHost,
    /// Its token or certificate has a lower role.
    #[error("that needs the role {0}")]
    Role(Role),
    /// Its account has a lower role and no rights. Either would do.
    #[error("that needs the role {0}, or {rights}", rights = .1.in_words())]
    RoleOrRight(Role, MissingRight),
    /// Its account lacks this.
    #[error("{0}")]
    Right(MissingRight),
    /// Its account may not see this topic.
    #[error("the account has no right on the topic {0}; any right on it is enough to see it")]
    NoRightOnTopic(String),
    /// Accounts are required, and it has shown no token.
    #[error("that needs an account: sign in, or show a token")]
    NoAccount,
    /// Its token is not in the file.
    #[error("this node does not know the token")]
    UnknownToken,
    /// It cannot be recorded.
    #[error("the audit trail cannot be written")]
    Unaudited,
}

impl Refusal {
    /// The name in metrics.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::ForeignPage => "foreign_page",
            Self::Network => "network",
            Self::Outsider => "client_network",
            Self::Registration => "register",
            Self::NoCertificate { .. } => "certificate",
            Self::NoSecret | Self::NotAllowed => "auth",
            Self::AuthFailed => "auth_failed",
            Self::ForeignHost => "foreign_host",
            Self::Role(_) | Self::RoleOrRight(..) => "role",
            Self::Right(_) | Self::NoRightOnTopic(_) => "right",
            Self::NoAccount | Self::UnknownToken => "account",
            Self::Unaudited => "unaudited",
        }
    }

    /// Its code. Some have the status 401 where 403 would be right: NSQ's tools take every 403 for a wish to speak
    /// TLS, and would show that the connection to port 0 failed.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::NoCertificate { https_port: 1.. } => ErrorCode::TlsRequired,
            Self::ForeignPage => ErrorCode::ForeignPage,
            Self::Network | Self::Registration => ErrorCode::NotInAdminNetworks,
            Self::Outsider => ErrorCode::NotInClientNetworks,
            Self::NoCertificate { .. } => ErrorCode::CertificateRequired,
            Self::Right(_) | Self::NoRightOnTopic(_) => ErrorCode::MissingRight,
            Self::UnknownToken => ErrorCode::UnknownToken,
            Self::NoAccount | Self::NoSecret => ErrorCode::AuthRequired,
            Self::NotAllowed => ErrorCode::Unauthorized,
            Self::AuthFailed => ErrorCode::AuthFailed,
            Self::ForeignHost => ErrorCode::ForeignHost,
            Self::Role(_) | Self::RoleOrRight(..) => ErrorCode::RoleTooLow,
            Self::Unaudited => ErrorCode::AuditUnavailable,
        }
    }
}
