//! The crate's integration tests. They are one program, so that they are linked once.

mod conformance;
mod disk;
mod freezing;
mod power;
mod random_histories;
mod support;
