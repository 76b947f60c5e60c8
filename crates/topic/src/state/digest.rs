//! The digest of a state.

use std::fmt;

use sha2::{Digest as _, Sha256};

/// SHA-256 over the canonical encoding of a state. Replicas that applied the same entries have the same digest;
/// shown as 64 lower-case hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Debug)]
#[debug("Digest({self})")]
pub struct Digest([u8; 32]);

impl Digest {
    /// The digest of an encoded state.
    pub fn of(state: &[u8]) -> Self {
        Self(Sha256::digest(state).into())
    }

    /// The reverse of [`Digest::as_bytes`].
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
