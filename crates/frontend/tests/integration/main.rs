//! The servers over real sockets, a real broker and real groups; only the disk is in memory, and runs when a test says
//! so.

mod access;
mod auth;
mod calls;
mod consuming;
mod greedy;
mod headers;
mod http;
mod keys;
mod node;
mod publishing;
mod receiving;
mod rights;
mod sockets;
mod statsd;
mod transports;
mod zones;
