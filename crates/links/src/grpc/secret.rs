//! The cluster's secret, from which follows the key of all its nodes.

use std::num::NonZeroU32;

use ring::{hmac, pbkdf2};
use thiserror::Error;

const SECRET_BYTES_MIN: usize = 16;
/// Whoever reaches the peer port sees the public key, and may try secrets until one leads to it. People choose secrets
/// that can be guessed, so each try has to take long. This many rounds take a node about a tenth of a second, once.
const ROUNDS: NonZeroU32 = NonZeroU32::new(50_000).expect("it is not 0");
/// Keeps the key from being that of another program with the same secret.
const SALT: &[u8] = b"nsquorum peer key 1";

/// The private half of an Ed25519 key.
pub(super) type KeySeed = [u8; 32];

/// What all nodes of a cluster know and nobody else does.
#[derive(Clone, derive_more::Debug)]
#[debug("ClusterSecret")]
pub struct ClusterSecret(KeySeed, Option<KeySeed>);

/// The secret has fewer than 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a cluster secret needs at least {SECRET_BYTES_MIN} bytes")]
pub struct SecretTooShort;

impl ClusterSecret {
    /// The secret of these bytes. Takes a tenth of a second of computing, on purpose.
    ///
    /// # Errors
    /// [`SecretTooShort`].
    pub fn new(bytes: &[u8]) -> Result<Self, SecretTooShort> {
        if bytes.len() < SECRET_BYTES_MIN {
            return Err(SecretTooShort);
        }
        let mut seed = KeySeed::default();
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, SALT, bytes, &mut seed);
        Ok(Self(seed, None))
    }

    /// The same, for a node that also links with those that use the other one.
    pub const fn also_accepting(self, other: &Self) -> Self {
        Self(self.0, Some(other.0))
    }

    /// A key for another purpose, which `label` names. Guessing the secret from it is as slow as from the links.
    pub fn derived_key(&self, label: &str) -> Vec<u8> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        hmac::sign(&key, label.as_bytes()).as_ref().to_vec()
    }

    /// Of the secret in use, and then of the other one. Nodes tell each other these.
    pub fn fingerprints(&self) -> Vec<u64> {
        let fingerprint = |seed: KeySeed| {
            let key = Self(seed, None).derived_key("fingerprint");
            key.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
        };
        std::iter::once(self.0).chain(self.1).map(fingerprint).collect()
    }

    pub(super) const fn other_seed(&self) -> Option<&KeySeed> {
        self.1.as_ref()
    }

    pub(super) const fn key_seed(&self) -> &KeySeed {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterSecret, SecretTooShort};

    #[test]
    fn equal_secrets_have_equal_keys_and_others_do_not() {
        let key = |text: &str| *ClusterSecret::new(text.as_bytes()).unwrap().key_seed();
        assert_eq!(key("sixteen bytes and more"), key("sixteen bytes and more"));
        assert_ne!(key("sixteen bytes and more"), key("sixteen bytes and more."));
    }

    #[test]
    fn short_secrets_are_refused_and_none_is_shown() {
        assert_eq!(ClusterSecret::new(b"fifteen bytes..").err(), Some(SecretTooShort));
        let secret = ClusterSecret::new(b"sixteen bytes...").unwrap();
        assert_eq!(format!("{secret:?}"), "ClusterSecret");
    }
}
