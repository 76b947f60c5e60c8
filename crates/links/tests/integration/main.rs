//! The crate's integration tests. They are one program, so that they are linked once.

mod conformance;
mod mesh;
mod sockets;
mod strangers;
mod support;
