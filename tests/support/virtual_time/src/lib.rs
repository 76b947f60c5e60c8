//! Nodes without sockets, in one thread and in virtual time.
//!
//! Each node has a [`PausedRuntime`], so that a kill ends all of its tasks. The simulated cluster steps these runtimes
//! itself, in an order that its seed chooses. A test runs under [`in_virtual_time`], which steps every [`Process`] that
//! the test starts.

mod lockstep;
mod paused_runtime;
mod process;

pub use lockstep::{environment, in_virtual_time};
pub use paused_runtime::PausedRuntime;
pub use process::Process;
