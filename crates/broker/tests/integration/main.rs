//! The crate's integration tests. They are one program, so that they are linked once.

mod one_node;
mod three_nodes;
