//! TLS towards auth servers, and of commands towards nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio_rustls::TlsConnector;
use x509_cert::der::oid::db::rfc5280::ID_KP_SERVER_AUTH;

use super::files::{certificates, is_pipe, roots_of, system_roots};
use super::settings::{MinVersion, TlsError, versions};
use super::trust::Roots;

/// A TLS client; clones share it.
#[derive(Clone, derive_more::Debug)]
#[debug("ClientTls")]
pub struct ClientTls {
    root_ca: Option<PathBuf>,
    min_version: MinVersion,
    /// The system's roots are read on first use: a node whose auth servers have no TLS needs none.
    in_use: Arc<Mutex<Option<Trusted>>>,
}

struct Trusted {
    roots: Vec<CertificateDer<'static>>,
    connector: TlsConnector,
}

impl ClientTls {
    /// Trusts the roots in a file, or, without one, those of the system.
    ///
    /// # Errors
    /// The file is missing or has no roots.
    pub fn load(root_ca: Option<&Path>, min_version: MinVersion) -> Result<Self, TlsError> {
        let trusted = root_ca
            .map(|path| Trusted::new(certificates(path)?, min_version))
            .transpose()?;
        Ok(Self {
            root_ca: root_ca.map(Path::to_owned),
            min_version,
            in_use: Arc::new(Mutex::new(trusted)),
        })
    }

    /// Trusts the roots that the file has now, so this touches the disk.
    pub(crate) fn connector(&self) -> Result<TlsConnector, TlsError> {
        let mut in_use = self.in_use.lock();
        let trusted = match &mut *in_use {
            Some(trusted) => trusted,
            none => none.insert(Trusted::new(system_roots()?, self.min_version)?),
        };
        if let Some(path) = self.root_ca.as_deref().filter(|path| !is_pipe(path))
            && let Err(error) = trusted.reload(path, self.min_version)
        {
            tracing::warn!(%error, "auth servers are still verified by the previous roots");
        }
        Ok(trusted.connector.clone())
    }
}

impl Trusted {
    fn new(roots: Vec<CertificateDer<'static>>, min_version: MinVersion) -> Result<Self, TlsError> {
        let provider = Arc::new(ring::default_provider());
        let verifier = ServerVerifier::new(&roots)?;
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(min_version))
            .map_err(TlsError::Key)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        Ok(Self {
            roots,
            connector: Arc::new(config).into(),
        })
    }

    fn reload(&mut self, path: &Path, min_version: MinVersion) -> Result<(), TlsError> {
        let roots = certificates(path)?;
        if roots != self.roots {
            *self = Self::new(roots, min_version)?;
        }
        Ok(())
    }
}

/// Trusts the roots in a file, or without one those of the system.
///
/// # Errors
/// There are none, or one in the file cannot be used.
pub fn server_verifier(path: Option<&Path>) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
    Ok(Arc::new(ServerVerifier::new(
        &path.map_or_else(system_roots, certificates)?,
    )?))
}

/// What a command knows of the node on its own machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalServer {
    /// Where the command reaches it, beside 127.0.0.1.
    pub host: ServerName<'static>,
    /// What its certificate may name in place of that.
    pub certified_name: ServerName<'static>,
    /// Its own file of roots. They may be meant only for its clients.
    pub roots: Option<PathBuf>,
}

/// As [`server_verifier`], and knows the local node. Without `path` it trusts that node's roots beside the system's.
///
/// # Errors
/// There are no roots, or one in a file cannot be used.
pub fn local_server_verifier(
    path: Option<&Path>,
    local: &LocalServer,
) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
    let of_node = local.roots.as_deref().and_then(|path| certificates(path).ok());
    let roots = match (path, of_node) {
        (Some(path), _) => certificates(path)?,
        (None, Some(of_node)) => [of_node, system_roots().unwrap_or_default()].concat(),
        (None, None) => system_roots()?,
    };
    let mut verifier = ServerVerifier::new(&roots)?;
    verifier.local = Some(local.clone());
    Ok(Arc::new(verifier))
}

#[derive(Debug)]
struct ServerVerifier {
    algorithms: WebPkiSupportedAlgorithms,
    roots: Roots,
    local: Option<LocalServer>,
}

impl ServerVerifier {
    fn new(roots: &[CertificateDer<'static>]) -> Result<Self, TlsError> {
        Ok(Self {
            algorithms: ring::default_provider().signature_verification_algorithms,
            roots: roots_of(roots)?,
            local: None,
        })
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.roots
            .verify(end_entity, intermediates, ID_KP_SERVER_AUTH, self.algorithms.all, now)?;
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let mut named = verify_server_name(&certificate, name);
        if named.is_err()
            && let Some(local) = &self.local
            && (local.host == *name || name.to_str() == "127.0.0.1")
        {
            named = verify_server_name(&certificate, &local.certified_name);
        }
        named?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
