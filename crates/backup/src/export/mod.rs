//! An export: a topic's messages in a chain of files. Whoever holds a digest detects any change up to its file.

mod chain;
mod checking;
mod copying;
mod writing;

pub use checking::{CheckedExport, check, is_export};
pub use copying::{Export, Exported, Pages};
