//! The crate's integration tests. They are one program, so that they are linked once.

mod repository;
