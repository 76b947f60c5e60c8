//! The crate's integration tests. They are one program, so that they are linked once.

mod compression;
mod decoder;
mod errors;
mod http_mpub;
mod identify;
