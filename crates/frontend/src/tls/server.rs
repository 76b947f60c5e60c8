//! The node's certificate and its clients' roots, which may be renewed while it serves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nsquorum_http::RenewableAcceptor;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::client_auth::ClientVerifier;
use super::files::{certificates, certified_key, is_pipe};
use super::settings::{ClientAuth, TlsError, TlsSettings, versions};
use super::trust::parse;

/// A TLS server; clones share it.
#[derive(Clone, derive_more::Debug)]
#[debug("ServerTls")]
pub struct ServerTls(Arc<Shared>);

struct Shared {
    settings: TlsSettings,
    acceptor: RenewableAcceptor,
    in_use: Mutex<Contents>,
}

/// What the files hold.
struct Contents {
    own: Arc<CertifiedKey>,
    /// Only if clients are verified.
    roots: Option<Vec<CertificateDer<'static>>>,
}

impl ServerTls {
    /// Reads the files.
    ///
    /// # Errors
    /// A file is missing, has not what it should have, or contradicts another.
    pub fn load(settings: &TlsSettings) -> Result<Self, TlsError> {
        let contents = Contents::read(settings)?;
        Ok(Self(Arc::new(Shared {
            settings: settings.clone(),
            acceptor: RenewableAcceptor::new(contents.config(settings)?),
            in_use: Mutex::new(contents),
        })))
    }

    /// Reads the files again, for all later handshakes. Returns whether anything has changed.
    ///
    /// # Errors
    /// As [`ServerTls::load`]. The server then keeps all that it had.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let Shared {
            settings,
            acceptor,
            in_use,
        } = &*self.0;
        if is_pipe(&settings.certificate) || is_pipe(&settings.key) || settings.root_ca.as_deref().is_some_and(is_pipe)
        {
            return Ok(false);
        }
        let contents = Contents::read(settings)?;
        let mut in_use = in_use.lock();
        if contents.own.cert == in_use.own.cert && contents.roots == in_use.roots {
            return Ok(false);
        }
        acceptor.renew(contents.config(settings)?);
        *in_use = contents;
        Ok(true)
    }

    /// What performs handshakes. It follows every reload.
    pub fn acceptor(&self) -> RenewableAcceptor {
        self.0.acceptor.clone()
    }

    /// When the certificate in use is valid, in seconds since 1970; `None` if that cannot be read.
    pub fn certificate_validity(&self) -> Option<std::ops::Range<u64>> {
        let validity = parse(self.0.in_use.lock().own.cert.first()?).ok()?.validity;
        Some(validity.not_before.to_unix_duration().as_secs()..validity.not_after.to_unix_duration().as_secs())
    }

    /// Equal on nodes that verify clients against the same authorities, in any order. `None` if they verify none.
    pub fn client_authorities_checksum(&self) -> Option<u32> {
        let in_use = self.0.in_use.lock();
        let authorities: BTreeSet<&[u8]> = in_use.roots.as_ref()?.iter().map(|root| &root[..]).collect();
        Some(authorities.into_iter().fold(0, crc32c::crc32c_append))
    }

    /// The name of the authority that expires first, among the clients' roots and the node's own chain, and when.
    /// Of several certificates with one name the latest counts, because it is the renewal.
    pub fn authority_end(&self) -> Option<(String, u64)> {
        let (in_use, mut ends) = (self.0.in_use.lock(), BTreeMap::new());
        let authorities = in_use.own.cert.iter().skip(1).chain(in_use.roots.iter().flatten());
        for authority in authorities.filter_map(|encoded| parse(encoded).ok()) {
            let end = ends.entry(authority.subject.to_string()).or_default();
            *end = authority.validity.not_after.to_unix_duration().as_secs().max(*end);
        }
        ends.into_iter().min_by_key(|(_, end)| *end)
    }
}

impl Contents {
    fn read(settings: &TlsSettings) -> Result<Self, TlsError> {
        Ok(Self {
            own: Arc::new(certified_key(&settings.certificate, &settings.key)?),
            roots: match settings.client_auth {
                ClientAuth::Verified => Some(certificates(settings.root_ca.as_deref().ok_or(TlsError::NoRoots)?)?),
                ClientAuth::NotAsked | ClientAuth::Any => None,
            },
        })
    }

    fn config(&self, settings: &TlsSettings) -> Result<ServerConfig, TlsError> {
        let provider = Arc::new(ring::default_provider());
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions(settings.min_version))
            .map_err(TlsError::Key)?;
        let builder = match settings.client_auth {
            ClientAuth::NotAsked => builder.with_no_client_auth(),
            ClientAuth::Any | ClientAuth::Verified => {
                builder.with_client_cert_verifier(Arc::new(ClientVerifier::new(&provider, self.roots.as_deref())?))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&self.own))));
        // NSQ's connections are few and long: tickets would only be more bytes to write and to keep.
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(config)
    }
}
