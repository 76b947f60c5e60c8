//! Between the values of [`layout`] and what an encrypted directory stores. Directory and key decide whether a value is
//! encrypted, never its bytes.
//!
//! Of a topic, entries and checkpoint chunks become an envelope with a checksum. A dedup key's row lies under the group
//! and a hash, and is its entry's index, an envelope of row and key, and a checksum.
//!
//! An envelope's associated data are the family's name and the stored key. The hash is the HMAC of the plain key. All
//! other values, and the metadata group, stay plain. Once the data key has opened, a wrong tag is damage.

use std::borrow::Cow;
use std::path::Path;

use nsquorum_ids::GroupId;

use super::layout::{self, KEYS, LOG, STATE, StateKey};
use crate::encryption::{Cipher, EncryptionKeys, WrappedKey};
use crate::error::StorageError;
use crate::log::KeyRow;

/// Of a group in a key, and of an index in a row.
const NUMBER_BYTES: usize = 8;
const KEY_ROW_BYTES: usize = 36;

#[derive(Clone, Debug, Default)]
pub(crate) enum Vault {
    #[default]
    Plain,
    Open(Box<Cipher>),
    /// For checking files without their key: a value is read as its envelope.
    Locked,
}

fn is_secret(family: &str, key: &[u8]) -> bool {
    match family {
        LOG => layout::parse_entry_key(key).is_some_and(|(group, _)| group != GroupId::METADATA),
        STATE => matches!(StateKey::parse(key), Some(StateKey::Chunk { group, .. }) if group != GroupId::METADATA),
        _ => false,
    }
}

fn place(family: &str, key: &[u8]) -> Vec<u8> {
    [family.as_bytes(), key].concat()
}

/// The row, followed by its key.
fn open_key_row(cipher: &Cipher, at: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
    cipher.open(&place(KEYS, at), layout::unseal(at, stored)?.get(NUMBER_BYTES..)?)
}

impl Vault {
    pub(crate) fn of(
        data_key: Option<&WrappedKey>,
        keys: &EncryptionKeys,
        directory: &Path,
    ) -> Result<Self, StorageError> {
        data_key.map_or(Ok(Self::Plain), |wrapped| {
            Ok(Self::Open(Box::new(keys.open(wrapped, directory)?)))
        })
    }

    pub(crate) fn encode<'a>(&self, family: &str, key: &[u8], value: &'a [u8]) -> Cow<'a, [u8]> {
        match self {
            Self::Open(cipher) if is_secret(family, key) => {
                layout::seal(key, cipher.seal(&place(family, key), value, Vec::new())).into()
            }
            _ => value.into(),
        }
    }

    /// `None` if it is damaged.
    pub(crate) fn decode<'a>(&self, family: &str, key: &[u8], stored: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        match self {
            Self::Open(cipher) if is_secret(family, key) => cipher
                .open(&place(family, key), layout::unseal(key, stored)?)
                .map(Cow::from),
            Self::Locked if is_secret(family, key) => layout::unseal(key, stored).map(|_| stored.into()),
            _ => Some(stored.into()),
        }
    }

    /// A value of the state family, checked and without its checksum.
    pub(crate) fn state_value(&self, key: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
        layout::unseal(key, &self.decode(STATE, key, stored)?).map(<[u8]>::to_vec)
    }

    /// Where the row of a [`layout::row_key`] lies.
    pub(crate) fn row_key<'a>(&self, key: &'a [u8]) -> Cow<'a, [u8]> {
        match self {
            Self::Open(cipher) => [&key[..NUMBER_BYTES], cipher.hash(key).as_ref()].concat().into(),
            _ => key.into(),
        }
    }

    pub(crate) fn encode_key_row<'a>(&self, key: &'a [u8], row: &'a [u8]) -> [Cow<'a, [u8]>; 2] {
        let (Self::Open(cipher), at) = (self, self.row_key(key)) else {
            return [key.into(), row.into()];
        };
        let stored = layout::seal(
            &at,
            cipher.seal(&place(KEYS, &at), &[row, key].concat(), row[..NUMBER_BYTES].to_vec()),
        );
        [at, stored.into()]
    }

    /// The row that lies there, if its dedup key `fits`. The outer `None` is damage.
    pub(crate) fn key_row(&self, at: &[u8], stored: &[u8], fits: &dyn Fn(&[u8]) -> bool) -> Option<Option<KeyRow>> {
        let Self::Open(cipher) = self else {
            return if fits(at.get(NUMBER_BYTES..)?) {
                layout::decode_key_row(at, stored).map(|(_, row)| Some(row))
            } else {
                Some(None)
            };
        };
        let plain = open_key_row(cipher, at, stored)?;
        let (row, key) = plain.split_at_checked(KEY_ROW_BYTES)?;
        Self::Plain.key_row(key, row, fits)
    }

    /// Calls back with the dedup key and the row that lie there. `None` is damage.
    pub(crate) fn visit_key_row(&self, at: &[u8], stored: &[u8], visit: &mut dyn FnMut(&[u8], KeyRow)) -> Option<()> {
        let Self::Open(cipher) = self else {
            let (_, row) = layout::decode_key_row(at, stored)?;
            visit(&at[NUMBER_BYTES..], row);
            return Some(());
        };
        let plain = open_key_row(cipher, at, stored)?;
        let (row, key) = plain.split_at_checked(KEY_ROW_BYTES)?;
        Self::Plain.visit_key_row(key, row, visit)
    }
}
