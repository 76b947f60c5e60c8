//! Verifies chains of certificates as nsqd does.
//!
//! webpki takes a root for a name and a key, whatever its validity and constraints are. It also refuses two kinds of
//! certificates that nsqd accepts:
//! `openssl x509 -req` without extensions makes version 1 before OpenSSL 3.2. `openssl req -x509` marks a self-signed
//! certificate as an authority's, and people use it as its own root.

use std::cell::Cell;
use std::sync::Arc;

use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime,
};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, RawPublicKeyEntity, VerifiedPath,
    anchor_from_trusted_cert, spki_for_anchor,
};
use x509_cert::der::oid::db::rfc5280::{ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH};
use x509_cert::der::oid::{AssociatedOid as _, ObjectIdentifier};
use x509_cert::der::{AnyRef, Decode as _, Encode};
use x509_cert::ext::pkix::{
    BasicConstraints, CertificatePolicies, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName,
};
use x509_cert::{Certificate, TbsCertificate, Version};

/// Bounds the signatures that one client can make the node verify.
const INTERMEDIATES_MAX: usize = 4;
/// A certificate with another critical extension is refused.
const UNDERSTOOD: [ObjectIdentifier; 6] = [
    CertificatePolicies::OID,
    NameConstraints::OID,
    BasicConstraints::OID,
    ExtendedKeyUsage::OID,
    KeyUsage::OID,
    SubjectAltName::OID,
];

type Algorithms<'a> = &'a [&'static dyn SignatureVerificationAlgorithm];

fn malformed(_: impl std::error::Error) -> Error {
    CertificateError::BadEncoding.into()
}

fn require(holds: bool, otherwise: CertificateError) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

/// The key in a certificate of any version. Nothing is verified.
pub(super) fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    Ok(spki_for_anchor(
        &anchor_from_trusted_cert(certificate).map_err(malformed)?,
    ))
}

/// Passes if `key` has signed `message` by one of the algorithms.
pub(super) fn verify_signature(
    key: &SubjectPublicKeyInfoDer<'_>,
    algorithms: Algorithms<'_>,
    message: &[u8],
    signature: &[u8],
) -> Result<(), Error> {
    let key = RawPublicKeyEntity::try_from(key).map_err(malformed)?;
    let is_signed = algorithms
        .iter()
        .any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok());
    require(is_signed, CertificateError::BadSignature)
}

/// The certificates that are trusted.
#[derive(Debug)]
pub(super) struct Roots {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The same, in the same order.
    pub(super) store: RootCertStore,
}

/// An extended key usage, which "any" includes.
struct Purpose(ObjectIdentifier);

impl ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, named: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let named = named.collect::<Result<Vec<_>, _>>()?;
        let has = |purpose: ObjectIdentifier| named.contains(&KeyPurposeId::new(purpose.as_bytes()));
        let is_allowed = named.is_empty() || has(self.0) || has(ANY_EXTENDED_KEY_USAGE);
        #[expect(deprecated, reason = "only webpki itself can make the successor")]
        is_allowed.then_some(()).ok_or(webpki::Error::RequiredEkuNotFound)
    }
}

impl Roots {
    /// Passes if the certificate is a root, or leads to one through authorities that are all valid for `purpose`.
    pub(super) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: ObjectIdentifier,
        algorithms: Algorithms<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.certificates.contains(end_entity) {
            return verify_use(&parse(end_entity)?, purpose, now);
        }
        if purpose == ID_KP_CLIENT_AUTH && parse(end_entity).is_ok_and(|own| own.version == Version::V1) {
            return verify_version_1(end_entity, intermediates, self, algorithms, now);
        }
        let refusal = Cell::new(None);
        // After an error webpki tries the next path, such as one to a renewed root.
        let verify_path = |path: &VerifiedPath<'_>| {
            let mut between = path.intermediate_certificates().enumerate();
            between
                .try_for_each(|(below, authority)| verify_authority(&parse(&authority.der())?, below))
                .and_then(|()| self.verify_root(path.anchor(), path.intermediate_certificates().count(), purpose, now))
                .map_err(|error| {
                    refusal.set(Some(error));
                    webpki::Error::UnknownIssuer
                })
        };
        let (own, roots) = (
            EndEntityCert::try_from(end_entity).map_err(of_webpki)?,
            &self.store.roots,
        );
        let path = own.verify_for_usage(
            algorithms,
            roots,
            intermediates,
            now,
            Purpose(purpose),
            None,
            Some(&verify_path),
        );
        path.map(drop)
            .map_err(|error| refusal.take().unwrap_or_else(|| of_webpki(error)))
    }

    /// A renewed root may have the name and the key of the old one. Either will do.
    fn verify_root(
        &self,
        anchor: &TrustAnchor<'_>,
        below: usize,
        purpose: ObjectIdentifier,
        now: UnixTime,
    ) -> Result<(), Error> {
        let verify = |encoded| {
            let root = parse(encoded)?;
            verify_use(&root, purpose, now)?;
            // Version 1 cannot say that it is an authority.
            if root.version == Version::V1 {
                Ok(())
            } else {
                verify_authority(&root, below)
            }
        };
        let same = self
            .store
            .roots
            .iter()
            .zip(&self.certificates)
            .filter(|(known, _)| *known == anchor);
        let verdict = same.map(|(_, root)| verify(root)).reduce(Result::or);
        verdict.unwrap_or_else(|| Err(CertificateError::UnknownIssuer.into()))
    }
}

pub(super) fn parse(certificate: &[u8]) -> Result<TbsCertificate, Error> {
    Ok(Certificate::from_der(certificate).map_err(malformed)?.tbs_certificate)
}

/// The usual causes have alerts of their own in TLS.
fn of_webpki(error: webpki::Error) -> Error {
    Error::from(match error {
        webpki::Error::CertExpired { .. } => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Verifies a client's chain, in the order in which it was sent, up to the first certificate that a root has signed.
fn verify_version_1(
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &Roots,
    algorithms: Algorithms<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let mut authorities_below = 0;
    let mut issuers = intermediates.iter().take(INTERMEDIATES_MAX);
    let mut encoded: &[u8] = end_entity;
    let mut certificate = Certificate::from_der(encoded).map_err(malformed)?;
    loop {
        verify_use(&certificate.tbs_certificate, ID_KP_CLIENT_AUTH, now)?;
        let issuer_name = content(&certificate.tbs_certificate.issuer)?;
        let mut failure = CertificateError::UnknownIssuer.into();
        // While a root is being replaced, two roots have one name.
        for root in roots.store.roots.iter().filter(|root| *root.subject == *issuer_name) {
            let signed = verify_issuer(encoded, &certificate, root, algorithms);
            match signed.and_then(|()| roots.verify_root(root, authorities_below, ID_KP_CLIENT_AUTH, now)) {
                Ok(()) => return Ok(()),
                Err(error) => failure = error,
            }
        }
        let next = issuers.next().ok_or(failure)?;
        let issuer = anchor_from_trusted_cert(next).map_err(malformed)?;
        require(*issuer.subject == *issuer_name, CertificateError::UnknownIssuer)?;
        verify_issuer(encoded, &certificate, &issuer, algorithms)?;
        encoded = next;
        certificate = Certificate::from_der(encoded).map_err(malformed)?;
        verify_authority(&certificate.tbs_certificate, authorities_below)?;
        authorities_below += 1;
    }
}

fn verify_use(certificate: &TbsCertificate, purpose: ObjectIdentifier, now: UnixTime) -> Result<(), Error> {
    let (validity, now) = (certificate.validity, now.as_secs());
    require(
        validity.not_before.to_unix_duration().as_secs() <= now,
        CertificateError::NotValidYet,
    )?;
    require(
        now <= validity.not_after.to_unix_duration().as_secs(),
        CertificateError::Expired,
    )?;
    let mut extensions = certificate.extensions.iter().flatten();
    let is_understood = extensions.all(|extension| !extension.critical || UNDERSTOOD.contains(&extension.extn_id));
    require(is_understood, CertificateError::UnhandledCriticalExtension)?;
    let purposes = certificate.get::<ExtendedKeyUsage>().map_err(malformed)?;
    require(
        purposes
            .is_none_or(|(_, purposes)| purposes.0.contains(&purpose) || purposes.0.contains(&ANY_EXTENDED_KEY_USAGE)),
        CertificateError::InvalidPurpose,
    )
}

fn verify_authority(certificate: &TbsCertificate, authorities_below: usize) -> Result<(), Error> {
    let constraints = certificate.get::<BasicConstraints>().map_err(malformed)?;
    let is_authority = constraints.is_some_and(|(_, basic)| {
        basic.ca
            && basic
                .path_len_constraint
                .is_none_or(|max| authorities_below <= max.into())
    });
    let usage = certificate.get::<KeyUsage>().map_err(malformed)?;
    let may_sign = usage.is_none_or(|(_, usage)| usage.key_cert_sign());
    require(is_authority && may_sign, CertificateError::InvalidPurpose)
}

fn verify_issuer(
    encoded: &[u8],
    certificate: &Certificate,
    issuer: &TrustAnchor<'_>,
    algorithms: Algorithms<'_>,
) -> Result<(), Error> {
    if issuer.name_constraints.is_some() {
        return Err(Error::General(
            "an authority with name constraints must issue certificates of version 3".to_owned(),
        ));
    }
    require(
        certificate.signature_algorithm == certificate.tbs_certificate.signature,
        CertificateError::BadEncoding,
    )?;
    let named = content(&certificate.signature_algorithm)?;
    let mut algorithms = algorithms.to_vec();
    algorithms.retain(|algorithm| *algorithm.signature_alg_id() == *named);
    if algorithms.is_empty() {
        let algorithm = certificate.signature_algorithm.oid;
        return Err(Error::General(format!(
            "the certificate's signature algorithm {algorithm} is not supported"
        )));
    }
    // The bytes as they were sent: the key for the handshake is read from them.
    let [signed, _, _] = <[AnyRef<'_>; 3]>::from_der(encoded).map_err(malformed)?;
    let signature = certificate.signature.as_bytes().ok_or(CertificateError::BadEncoding)?;
    verify_signature(
        &spki_for_anchor(issuer),
        &algorithms,
        &signed.to_der().map_err(malformed)?,
        signature,
    )
}

/// DER without the outer tag and length, which is how webpki keeps names and algorithms.
fn content(value: &impl Encode) -> Result<Vec<u8>, Error> {
    let encoded = value.to_der().map_err(malformed)?;
    Ok(AnyRef::from_der(&encoded).map_err(malformed)?.value().to_vec())
}
