//! Bodies, names and figures as text for people. The console and the commands share it, so both show the same.
//!
//! Whatever a client wrote is untrusted: it passes [`visible`] or [`pieces`] before a page, a terminal or a
//! log gets it.

mod body;
mod units;
mod visible;

pub use body::{Body, BodyForm, Token, TokenKind, hex_dump, lossy_text};
pub use units::{bytes, counted, duration, number, rate};
pub use visible::{Piece, pieces, shell_word, shortened, visible, visible_json};
