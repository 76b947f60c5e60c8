//! Keys of messages, and the rules that find them in bodies.
//!
//! A *dedup key* says which publishes are the same message. An *order key* says which messages must be consumed one
//! after the other. Everything here is a pure function of a rule and a body, and never panics, whatever the body.

mod einvoice;
mod extraction;
mod json;
mod key;
mod rule;
mod search;
mod spelling;
mod text;
mod xml;
mod xpath;

pub use extraction::{Caution, Extracted, extract};
pub use key::{KEY_BYTES_MAX, Key, KeyError, NESTING_MAX, NoKey, join_parts};
pub use rule::{InvalidRule, KeyRule};
pub use search::{SearchText, key_as_printed};
pub use spelling::AnySpelling;
pub use text::as_utf8;
