//! Keys, and the envelope of an encrypted value: a version, a random salt, cipher text and tag.
//!
//! Each value has an AES-256-GCM key of its own, derived from the salt. A counter would not do as a nonce, because
//! copies of a directory repeat it.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version, 1 |
//! | 24 | salt |
//! | n | cipher text, with a nonce of zeros |
//! | 16 | tag |
//!
//! Keys are derived with HKDF-SHA256 and the fixed salt `nsquorum encryption 1`. The info is an envelope's first 25
//! bytes for its key, and `names` for the key of HMAC-SHA256. A key's fingerprint is the first 8 bytes of its HMAC of
//! `fingerprint`. The key file's key encrypts only the directory's data key, which is 32 random bytes.

use std::path::Path;
use std::str::FromStr;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{hkdf, hmac};
use serde::{Deserialize, Serialize};

use crate::error::StorageError;

const VERSION: u8 = 1;
const HEAD_BYTES: usize = 25;
const KEY_BYTES: usize = 32;
const WRAPPING: &[u8] = b"data key";

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .expect("the kernel gives random bytes");
    bytes
}

/// A key of the key file, or a directory's data key.
#[derive(Clone, Debug)]
pub(crate) struct Cipher {
    root: hkdf::Prk,
    of_names: hmac::Key,
}

impl Cipher {
    pub(crate) fn new(key: &[u8]) -> Self {
        let root = hkdf::Salt::new(hkdf::HKDF_SHA256, b"nsquorum encryption 1").extract(key);
        Self {
            of_names: root.expand(&[b"names"], hmac::HMAC_SHA256).expect("one block").into(),
            root,
        }
    }

    fn key_of(&self, head: &[u8]) -> (LessSafeKey, Nonce) {
        (
            LessSafeKey::new(self.root.expand(&[head], &AES_256_GCM).expect("one block").into()),
            Nonce::assume_unique_for_key([0; 12]),
        )
    }

    /// Appends the envelope of a value, which opens only for the same `place`.
    pub(crate) fn seal(&self, place: &[u8], value: &[u8], mut out: Vec<u8>) -> Vec<u8> {
        let mut head = random::<HEAD_BYTES>();
        head[0] = VERSION;
        let ((key, nonce), start) = (self.key_of(&head), out.len() + HEAD_BYTES);
        // With room for the tag and a checksum.
        out.reserve(HEAD_BYTES + value.len() + 20);
        out.extend(head);
        out.extend_from_slice(value);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(place), &mut out[start..]);
        out.extend(tag.expect("a value is shorter than 64 GiB").as_ref());
        out
    }

    pub(crate) fn open(&self, place: &[u8], envelope: &[u8]) -> Option<Vec<u8>> {
        let (head, rest) = envelope.split_at_checked(HEAD_BYTES)?;
        let ((key, nonce), mut value) = (self.key_of(head), rest.to_vec());
        let length = key.open_in_place(nonce, Aad::from(place), &mut value).ok()?.len();
        value.truncate(length);
        Some(value)
    }

    /// Stands for a name without revealing it.
    pub(crate) fn hash(&self, name: &[u8]) -> hmac::Tag {
        hmac::sign(&self.of_names, name)
    }

    fn fingerprint(&self) -> String {
        hex::encode(&self.hash(b"fingerprint").as_ref()[..8])
    }
}

/// The keys of a key file, or none. The first encrypts, and all decrypt. As text, they show their fingerprints.
#[derive(Clone, Debug, Default, derive_more::Display)]
#[display("{}", self.fingerprints().join(", "))]
pub struct EncryptionKeys(Vec<Cipher>);

/// A directory's data key, encrypted with a key of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrappedKey {
    /// Of that key.
    pub fingerprint: String,
    /// In hex.
    pub(crate) envelope: String,
}

impl EncryptionKeys {
    /// Whether there is no key.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Of all keys, in the order of the file.
    pub fn fingerprints(&self) -> Vec<String> {
        self.0.iter().map(Cipher::fingerprint).collect()
    }

    /// A new data key, if there is a key to wrap it.
    pub(crate) fn new_data_key(&self) -> Option<WrappedKey> {
        self.0.first().and_then(|_| self.wrap(&random::<KEY_BYTES>()))
    }

    fn wrap(&self, data_key: &[u8]) -> Option<WrappedKey> {
        self.0.first().map(|first| WrappedKey {
            fingerprint: first.fingerprint(),
            envelope: hex::encode(first.seal(WRAPPING, data_key, Vec::new())),
        })
    }

    fn unwrapped(&self, wrapped: &WrappedKey) -> Option<Vec<u8>> {
        let envelope = hex::decode(&wrapped.envelope).ok()?;
        self.0.iter().find_map(|key| key.open(WRAPPING, &envelope))
    }

    /// The same data key under the first key, if it is under a later one.
    pub(crate) fn rewrapped(&self, wrapped: &WrappedKey) -> Option<WrappedKey> {
        self.wrap(&self.unwrapped(wrapped)?)
            .filter(|new| new.fingerprint != wrapped.fingerprint)
    }

    pub(crate) fn open(&self, wrapped: &WrappedKey, directory: &Path) -> Result<Cipher, StorageError> {
        self.unwrapped(wrapped).map(|key| Cipher::new(&key)).ok_or_else(|| {
            let given = if self.is_empty() {
                "give it with --encryption-key-file".to_owned()
            } else {
                format!("--encryption-key-file has only {self}")
            };
            StorageError::Key {
                path: directory.into(),
                what: format!("is encrypted with the key {}; {given}", wrapped.fingerprint).into(),
            }
        })
    }
}

impl FromStr for EncryptionKeys {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let lines = text
            .lines()
            .flat_map(|line| line.split('\r'))
            .map(|line| line.split('#').next().unwrap_or_default().trim());
        let keys = lines
            .zip(1..)
            .filter(|(line, _)| !line.is_empty())
            .map(|(line, number)| {
                let key = hex::decode(line).ok().filter(|key| key.len() == KEY_BYTES);
                key.map(|key| Cipher::new(&key))
                    .ok_or(format!("line {number} is no key; `openssl rand -hex 32` makes one"))
            });
        Some(Self(keys.collect::<Result<_, _>>()?))
            .filter(|keys| !keys.is_empty())
            .ok_or("it has no key".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes are from another implementation of HKDF and AES-GCM.
    #[test]
    fn an_envelope_keeps_its_bytes_and_opens_only_whole_and_in_its_place() {
        let keys: EncryptionKeys = format!("# new\r\n {} \r\n", "07".repeat(32)).parse().unwrap();
        let pinned =
            hex::decode("0101010101010101010101010101010101010101010101010173510d7b117739ba371187fa9d363f9578d7b650");
        let (cipher, pinned) = (&keys.0[0], pinned.unwrap());
        assert_eq!(
            (cipher.open(b"place", &pinned).unwrap(), keys.to_string()),
            (b"body".to_vec(), "40e58c078a366baf".to_owned())
        );
        assert_eq!(cipher.open(b"other", &pinned), None);
        for bit in 0..pinned.len() * 8 {
            let mut flipped = pinned.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                cipher
                    .open(b"place", &flipped)
                    .or(cipher.open(b"place", &pinned[..bit / 8])),
                None
            );
        }
        assert_ne!(cipher.seal(b"", b"", Vec::new()), cipher.seal(b"", b"", Vec::new()));
        assert!(
            ["", "# none", "0707"]
                .iter()
                .all(|text| text.parse::<EncryptionKeys>().is_err())
        );
    }
}
