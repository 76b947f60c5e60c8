//! A key, and why a message has none.

use std::fmt;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

/// The longest key.
pub const KEY_BYTES_MAX: usize = 255;

/// What a second key has of the first one. A line feed and 64 hexadecimal digits fill the rest.
const SECOND_KEY_PREFIX_BYTES: usize = KEY_BYTES_MAX - 65;

/// How deep the arrays, objects or elements of a body may be nested if a rule reads it.
pub const NESTING_MAX: usize = 128;

/// 1 to [`KEY_BYTES_MAX`] bytes of any kind. Where it is shown as text, bytes that are not UTF-8 are replaced.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", String::from_utf8_lossy(_0))]
pub struct Key(Bytes);

impl Key {
    /// The key with these bytes, which are shared and not copied.
    pub fn new(bytes: Bytes) -> Result<Self, KeyError> {
        match bytes.len() {
            0 => Err(KeyError::Missing),
            1..=KEY_BYTES_MAX => Ok(Self(bytes)),
            _ => Err(KeyError::TooLong),
        }
    }

    /// The key with a copy of these bytes.
    pub fn copied(bytes: &[u8]) -> Result<Self, KeyError> {
        Self::new(Bytes::copy_from_slice(&bytes[..bytes.len().min(KEY_BYTES_MAX + 1)]))
    }

    /// A key for bytes of any length: those that are too long keep their beginning and end in their digest.
    /// `None` if there are none.
    pub fn fitted(bytes: &[u8]) -> Option<Self> {
        if bytes.len() <= KEY_BYTES_MAX {
            return Self::copied(bytes).ok();
        }
        let mut fitted = bytes[..SECOND_KEY_PREFIX_BYTES].to_vec();
        fitted.extend(format!(" {:x}", Sha256::digest(bytes)).bytes());
        Some(Self(fitted.into()))
    }

    /// Its bytes.
    pub const fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// The same key in memory of its own: one that was read from the log keeps its whole entry alive.
    pub fn detached(&self) -> Self {
        Self(Bytes::copy_from_slice(&self.0))
    }

    /// Under which the index has a message that was written into the log again. It is a row of its own, so that it
    /// never replaces the row of a later message with this key.
    #[must_use]
    pub fn of_rewritten(&self) -> Self {
        let mut bytes = self.0[..self.0.len().min(SECOND_KEY_PREFIX_BYTES)].to_vec();
        bytes.extend(format!("\n{:X}", Sha256::digest(&self.0)).bytes());
        Self(bytes.into())
    }

    /// The dedup key for a message that reuses this one with another body. It begins like this key, so a search for
    /// this key finds both messages.
    #[must_use]
    pub fn second(&self, given_order: Option<&Self>, body: &[u8]) -> Self {
        let mut hasher = Sha256::new();
        for key in [&self.0[..], given_order.map_or(&[], |order| &order.0[..])] {
            hasher.update([key.len() as u8]);
            hasher.update(key);
        }
        hasher.update(body);
        let mut bytes = self.0[..self.0.len().min(SECOND_KEY_PREFIX_BYTES)].to_vec();
        bytes.extend(format!("\n{:x}", hasher.finalize()).bytes());
        Self(bytes.into())
    }
}

/// The bytes of the key that has these parts, joined by line feeds. Within one of several parts a line feed becomes
/// the byte 255, which UTF-8 never has, so that different parts never give the same key.
pub fn join_parts(parts: &[String]) -> Vec<u8> {
    let escaped = |byte| if byte == b'\n' && parts.len() > 1 { 0xff } else { byte };
    let parts: Vec<Vec<u8>> = parts.iter().map(|part| part.bytes().map(escaped).collect()).collect();
    parts.join(&b'\n')
}

/// Why a message has no key. The same message would be refused again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The producer gave none, or the rule finds nothing. A topic says this only of the dedup key.
    #[error("key missing: the topic's rule dedup_key finds none")]
    Missing,
    /// The same of the order key.
    #[error("key missing: the topic's rule order_key finds none")]
    OrderMissing,
    /// More than [`KEY_BYTES_MAX`] bytes.
    #[error("key too long: more than {KEY_BYTES_MAX} bytes")]
    TooLong,
    /// The producer gave one, and the topic's rule is not `given`.
    #[error("key not expected: the topic's key rule is not `given`")]
    NotExpected,
    /// The body is not the JSON or XML that the rule reads.
    #[error("key missing: the body is not well-formed JSON or XML")]
    Malformed,
    /// JSON in another encoding, or XML that is not in a known encoding which it declares.
    #[error("the body is not UTF-8, or declares another encoding that is unknown or not its own")]
    NotUtf8,
    /// The rule cannot tell which value is meant.
    #[error("key ambiguous: a rule finds several different values, or an element with children")]
    Ambiguous,
    /// A DTD could define entities, and so change a key.
    #[error("the body has a DTD")]
    Dtd,
    /// Beyond [`NESTING_MAX`].
    #[error("the body is nested more than {NESTING_MAX} levels deep")]
    TooDeep,
}

/// A [`KeyError`] with what helps to mend the body or the rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoKey {
    /// What a producer is told.
    pub error: KeyError,
    /// The part of the rule, or the flaw of the body. May be empty, and may quote the body.
    pub detail: String,
}

impl From<KeyError> for NoKey {
    fn from(error: KeyError) -> Self {
        error.at("")
    }
}

impl fmt::Display for NoKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.error, self.detail.as_str()) {
            (error, "") => error.fmt(f),
            (KeyError::Missing | KeyError::OrderMissing, part) => write!(f, "key missing: no value for {part}"),
            (error, detail) => write!(f, "{error}: {detail}"),
        }
    }
}

impl KeyError {
    pub(crate) fn at(self, detail: impl fmt::Display) -> NoKey {
        NoKey {
            error: self,
            detail: format!("{:.300}", detail.to_string()),
        }
    }

    /// Whether there is no key, as opposed to one that cannot be read or used.
    pub const fn is_absence(self) -> bool {
        matches!(self, Self::Missing | Self::OrderMissing | Self::Malformed)
    }
}
