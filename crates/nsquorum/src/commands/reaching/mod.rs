//! How the client commands reach the nodes: addresses, TLS, tokens, and what a refusal means.

mod configured_node;
mod flags;
mod link;
mod nodes;
mod tcp;
mod trouble;

pub(super) use configured_node::configuration_note;
pub(super) use flags::{AskedArgs, LinkArgs, NodeArgs, ServerArgs};
pub(super) use link::Link;
pub(super) use nodes::{Nodes, PAGE_ROWS, Repeat, or_unknown, parse};
pub(super) use nsquorum_node::cli::node_address::in_query;
pub(super) use tcp::{TcpNodes, with_advice};
pub(super) use trouble::{Refusal, Trouble, Unreached, code_of, has_declined};
