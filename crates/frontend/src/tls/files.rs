//! Certificates and keys from files in PEM. All of this touches the disk.

use std::io::{self, Read as _};
use std::path::Path;

use rustls::crypto::ring;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};

use super::settings::TlsError;
use super::trust::{Roots, public_key};

/// Many times a system's bundle of roots.
const FILE_BYTES_MAX: u64 = 16 << 20;

fn read<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, pem::Error>) -> Result<T, TlsError> {
    let bytes = read_bytes(path).map_err(|cause| TlsError::File {
        path: path.to_owned(),
        cause,
    })?;
    // Editors add a byte order mark, and pasting adds blanks around lines.
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    let lines: Vec<&[u8]> = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).collect();
    parse(&lines.join(&b'\n')).map_err(|error| TlsError::Pem {
        path: path.to_owned(),
        why: match error {
            pem::Error::NoItemsFound => "no items found",
            pem::Error::MissingSectionEnd { .. } => "a PEM section has no END line",
            _ => "it is not valid PEM",
        },
    })
}

fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

/// A pipe gives its content once, and a second read may wait for ever.
pub(super) fn is_pipe(path: &Path) -> bool {
    use std::os::unix::fs::FileTypeExt as _;
    path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo())
}

/// At least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Vec<_> = read(path, |bytes| CertificateDer::pem_slice_iter(bytes).collect())?;
    if certificates.is_empty() {
        return Err(TlsError::NoCertificate(path.to_owned()));
    }
    Ok(certificates)
}

/// A chain of certificates, of version 1 too, with the key of the first.
///
/// # Errors
/// A file cannot be used, or the key is another certificate's.
pub fn certified_key(certificate: &Path, key: &Path) -> Result<CertifiedKey, TlsError> {
    let chain = certificates(certificate)?;
    let signer = ring::sign::any_supported_type(&read(key, PrivateKeyDer::from_pem_slice)?);
    let signer = signer.map_err(|_| TlsError::KeyKind(key.to_owned()))?;
    if signer.public_key() != Some(public_key(&chain[0]).map_err(TlsError::Key)?) {
        return Err(TlsError::Key(InconsistentKeys::KeyMismatch.into()));
    }
    Ok(CertifiedKey::new(chain, signer))
}

pub(super) fn system_roots() -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let mut found = rustls_native_certs::load_native_certs();
    found.certs.retain(|root| public_key(root).is_ok());
    if found.certs.is_empty() {
        let cause = found.errors.first().map(|error| format!(" ({error})"));
        return Err(TlsError::NoSystemRoots(cause.unwrap_or_default()));
    }
    Ok(found.certs)
}

pub(super) fn roots_of(roots: &[CertificateDer<'static>]) -> Result<Roots, TlsError> {
    let mut store = RootCertStore::empty();
    for root in roots {
        store
            .add(root.clone())
            .map_err(|error| TlsError::Root(error.to_string()))?;
    }
    let certificates = roots.to_vec();
    Ok(Roots { certificates, store })
}
