//! The crate's integration tests. They are one program, so that they are linked once.

mod format;
mod histories;
mod retaining;
mod rules;
mod sessions;
