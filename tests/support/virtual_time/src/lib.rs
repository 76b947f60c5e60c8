//! Nodes without sockets, in one thread and in virtual time.
//!
//! Each node has a [`PausedRuntime`], so that a kill ends all of its tasks. The simulated cluster steps these runtimes
//! itself, in an order that its seed chooses. A test runs under [`in_virtual_time`], which steps every [`Process`] that
//! the test starts.
//!
//! The test and each node take turns of a millisecond, so waiting for a lease or a timeout costs almost nothing.
//! Measure time with the clock of [`environment`], never with the system's. Time passes only while the test is pending,
//! so a loop must await something that yields.
//!
//! Under `#[tokio::test(flavor = "multi_thread")]` the same nodes get real threads and real time. The random histories
//! of `consensus` use that to find races between threads, and tests on RocksDB need it.

mod lockstep;
mod paused_runtime;
mod process;

pub use lockstep::{environment, in_virtual_time};
pub use paused_runtime::PausedRuntime;
pub use process::Process;
