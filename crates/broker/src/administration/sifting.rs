//! A search for a text goes in steps of bounded work. The topic's leader takes each, and keeps nothing between them.

use nsquorum_api::Id;
use serde::{Deserialize, Serialize};

/// Where a step begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SearchPlace {
    /// In the index of dedup keys, at this one. The text is a whole part of the keys that fit.
    Keys(Vec<u8>),
    /// The same, and the keys end with the text as a whole number.
    Numbers(Vec<u8>),
    /// The same, and the text is a whole part but for its spelling.
    Similar(Vec<u8>),
    /// In the log, backwards from below this id. The text is anywhere in the bodies or keys that fit.
    Bodies(Id),
}

/// What a step has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sifted {
    /// The newest messages that fit, a page of hits at most.
    pub ids: Vec<Id>,
    /// How many bodies it has looked at.
    pub scanned: u64,
    /// At most so many are left. Of an index, about so many keys; 0 if that is unknown.
    pub left: u64,
    /// `None` at the end.
    pub next: Option<SearchPlace>,
}

impl SearchPlace {
    /// The key at which it goes on, if it is in the index.
    pub(crate) fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Keys(from) | Self::Numbers(from) | Self::Similar(from) => Some(from),
            Self::Bodies(_) => None,
        }
    }

    /// The same kind of search, from this key on.
    pub(crate) fn at_key(&self, key: Vec<u8>) -> Self {
        match self {
            Self::Numbers(_) => Self::Numbers(key),
            Self::Similar(_) => Self::Similar(key),
            Self::Keys(_) | Self::Bodies(_) => Self::Keys(key),
        }
    }
}
