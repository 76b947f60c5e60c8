//! The files and rules of TLS, and what can be wrong with them.

use std::path::PathBuf;

use rustls::SupportedProtocolVersion;

/// What clients must show (`tls-client-auth-policy`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked for a certificate.
    #[default]
    NotAsked,
    /// Any certificate whose key they have (`require`).
    Any,
    /// One that the roots have signed (`require-verify`).
    Verified,
}

/// The oldest version that is spoken (`tls-min-version`). Versions before 1.2 are broken and do not exist here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MinVersion {
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// The files and rules of a TLS server.
#[derive(Clone, Debug)]
pub struct TlsSettings {
    /// The certificate, and those that lead to its root, as PEM.
    pub certificate: PathBuf,
    /// Its key as PEM.
    pub key: PathBuf,
    /// The roots of clients' certificates as PEM.
    pub root_ca: Option<PathBuf>,
    /// What clients must show.
    pub client_auth: ClientAuth,
    /// The oldest version.
    pub min_version: MinVersion,
}

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {cause}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        cause: std::io::Error,
    },
    /// A file is not PEM, or lacks what it should have. The parser's own error may quote a private key.
    #[error("cannot read {}: {why}", path.display())]
    Pem {
        /// Which.
        path: PathBuf,
        /// What is wrong with it.
        why: &'static str,
    },
    /// A file has no certificates.
    #[error("there is no certificate in {}", .0.display())]
    NoCertificate(PathBuf),
    /// Certificate and key do not fit each other, or cannot be used.
    #[error("the certificate and the key cannot be used: {0}")]
    Key(rustls::Error),
    /// A root cannot be used.
    #[error("a root certificate cannot be used: {0}")]
    Root(String),
    /// Certificates are to be verified, but not by what.
    #[error("the policy require-verify needs a file of root certificates")]
    NoRoots,
    /// No file of roots is named, and the system has none.
    #[error("this machine has no root certificates{0}")]
    NoSystemRoots(String),
    /// The key is of a kind that is not supported.
    #[error(
        "the key in {} cannot be used: use RSA of 2,048 to 4,096 bits, P-256, P-384 or Ed25519, not P-521",
        .0.display()
    )]
    KeyKind(PathBuf),
}

pub(super) fn versions(min: MinVersion) -> Vec<&'static SupportedProtocolVersion> {
    match min {
        MinVersion::Tls12 => vec![&rustls::version::TLS13, &rustls::version::TLS12],
        MinVersion::Tls13 => vec![&rustls::version::TLS13],
    }
}
