//! Has no code. It depends on everything that any crate of the workspace depends on, and the tests of every crate
//! depend on it.
//!
//! Cargo enables only the features that the selected packages need. Without this crate `cargo test -p X` would compile
//! most dependencies again for each X.
