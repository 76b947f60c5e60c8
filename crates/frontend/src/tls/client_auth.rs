//! nsqd's policies `require` and `require-verify`.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, RootCertStore, SignatureScheme};
use x509_cert::der::oid::db::rfc5280::ID_KP_CLIENT_AUTH;

use super::files::store_of;
use super::settings::TlsError;
use super::trust::{is_version_1, public_key, verify_own_root, verify_signature, verify_version_1};

/// Demands a certificate whose key the client has. With roots, the certificate must also lead to one of them.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    algorithms: WebPkiSupportedAlgorithms,
    roots: Option<Roots>,
}

#[derive(Debug)]
struct Roots {
    certificates: Vec<CertificateDer<'static>>,
    store: Arc<RootCertStore>,
    webpki: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    pub(super) fn new(
        provider: Arc<CryptoProvider>,
        roots: Option<&[CertificateDer<'static>]>,
    ) -> Result<Self, TlsError> {
        let algorithms = provider.signature_verification_algorithms;
        let roots = roots.map(|certificates| {
            let store = Arc::new(store_of(certificates)?);
            let webpki = WebPkiClientVerifier::builder_with_provider(Arc::clone(&store), provider).build();
            Ok(Roots {
                certificates: certificates.to_vec(),
                store,
                webpki: webpki.map_err(|error| TlsError::Root(error.to_string()))?,
            })
        });
        roots.transpose().map(|roots| Self { algorithms, roots })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.roots
            .as_ref()
            .map_or(&[], |roots| roots.webpki.root_hint_subjects())
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Some(roots) = &self.roots else {
            return Ok(ClientCertVerified::assertion());
        };
        let verdict = match roots.webpki.verify_client_cert(end_entity, intermediates, now) {
            Err(_) if roots.certificates.contains(end_entity) => verify_own_root(end_entity, ID_KP_CLIENT_AUTH, now),
            Err(_) if is_version_1(end_entity) => {
                verify_version_1(end_entity, intermediates, &roots.store, self.algorithms.all, now)
            }
            verdict => return verdict,
        };
        verdict.map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let offered = self
            .algorithms
            .mapping
            .iter()
            .find(|(scheme, _)| *scheme == signature.scheme);
        let (_, algorithms) = offered.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        verify_signature(&public_key(certificate)?, algorithms, message, signature.signature())?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
