//! nsqd's policies `require` and `require-verify`.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, UnixTime};

use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, SignatureScheme};
use x509_cert::der::oid::db::rfc5280::ID_KP_CLIENT_AUTH;

use super::files::roots_of;
use super::settings::TlsError;
use super::trust::{Roots, public_key, verify_signature};

/// Demands a certificate whose key the client has. With roots, the certificate must also lead to one of them.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    algorithms: WebPkiSupportedAlgorithms,
    roots: Option<Roots>,
    subjects: Vec<DistinguishedName>,
}

impl ClientVerifier {
    pub(super) fn new(provider: &CryptoProvider, roots: Option<&[CertificateDer<'static>]>) -> Result<Self, TlsError> {
        let algorithms = provider.signature_verification_algorithms;
        let roots = roots.map(roots_of).transpose()?;
        let subjects = roots.iter().flat_map(|roots| roots.store.subjects()).collect();
        Ok(Self {
            algorithms,
            roots,
            subjects,
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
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
        let verdict = roots.verify(end_entity, intermediates, ID_KP_CLIENT_AUTH, self.algorithms.all, now);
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
