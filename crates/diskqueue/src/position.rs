//! Places in a queue.

use serde::{Deserialize, Serialize};

/// A place in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display)]
#[display("{file:06}:{offset}")]
pub struct Position {
    /// Number of the file.
    pub file: u64,
    /// Bytes before the place in it.
    pub offset: u64,
}
