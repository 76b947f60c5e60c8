//! Verifies two kinds of certificates that nsqd accepts and webpki does not.
//!
//! `openssl x509 -req` without extensions makes version 1 before OpenSSL 3.2. `openssl req -x509` marks a self-signed
//! certificate as an authority's, and people use it as its own root.

use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime,
};
use rustls::{CertificateError, Error, RootCertStore};
use webpki::{RawPublicKeyEntity, anchor_from_trusted_cert, spki_for_anchor};
use x509_cert::der::oid::{AssociatedOid as _, ObjectIdentifier, db::rfc5280::ID_KP_CLIENT_AUTH};
use x509_cert::der::{AnyRef, Decode as _, Encode};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAltName};
use x509_cert::{Certificate, TbsCertificate, Version};

/// Bounds the signatures that one client can make the node verify.
const INTERMEDIATES_MAX: u8 = 4;
/// A certificate with another critical extension is refused.
const UNDERSTOOD: [ObjectIdentifier; 4] = [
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

/// Verifies a certificate that stands in the file of roots, and so needs no issuer.
pub(super) fn verify_own_root(certificate: &[u8], purpose: ObjectIdentifier, now: UnixTime) -> Result<(), Error> {
    verify_use(
        &Certificate::from_der(certificate).map_err(malformed)?.tbs_certificate,
        purpose,
        now,
    )
}

pub(super) fn is_version_1(certificate: &[u8]) -> bool {
    Certificate::from_der(certificate).is_ok_and(|certificate| certificate.tbs_certificate.version == Version::V1)
}

/// Verifies a client's chain, in the order in which it was sent, up to the first certificate that a root has signed.
pub(super) fn verify_version_1(
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    algorithms: Algorithms<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let mut issuers = (0..INTERMEDIATES_MAX).zip(intermediates);
    let mut encoded: &[u8] = end_entity;
    let mut certificate = Certificate::from_der(encoded).map_err(malformed)?;
    loop {
        verify_use(&certificate.tbs_certificate, ID_KP_CLIENT_AUTH, now)?;
        let issuer_name = content(&certificate.tbs_certificate.issuer)?;
        let mut failure = CertificateError::UnknownIssuer.into();
        // While a root is being replaced, two roots have one name.
        for root in roots.roots.iter().filter(|root| *root.subject == *issuer_name) {
            match verify_issuer(encoded, &certificate, root, algorithms) {
                Ok(()) => return Ok(()),
                Err(error) => failure = error,
            }
        }
        let (authorities_below, next) = issuers.next().ok_or(failure)?;
        let issuer = anchor_from_trusted_cert(next).map_err(malformed)?;
        require(*issuer.subject == *issuer_name, CertificateError::UnknownIssuer)?;
        verify_issuer(encoded, &certificate, &issuer, algorithms)?;
        encoded = next;
        certificate = Certificate::from_der(encoded).map_err(malformed)?;
        verify_authority(&certificate.tbs_certificate, authorities_below)?;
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
        purposes.is_none_or(|(_, purposes)| purposes.0.contains(&purpose)),
        CertificateError::InvalidPurpose,
    )
}

fn verify_authority(certificate: &TbsCertificate, authorities_below: u8) -> Result<(), Error> {
    let constraints = certificate.get::<BasicConstraints>().map_err(malformed)?;
    let is_authority = constraints
        .is_some_and(|(_, basic)| basic.ca && basic.path_len_constraint.is_none_or(|max| authorities_below <= max));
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
