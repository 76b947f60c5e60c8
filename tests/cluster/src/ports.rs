//! Ports for a whole cluster.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Result, bail};

/// From a port of one node to the same port of the next, as `nsquorum up` has them.
pub(crate) const PER_NODE: u16 = 100;
/// A node's ports, as distances from its first: those of `nsquorum up`, and the peer port of a [`crate::Place`].
const OF_NODE: [u16; 6] = [0, 1, 4, 10, 11, 20];
/// So many clusters fit between each other's ports, this far apart.
const INTERLEAVED: u16 = 3;
const APART: u16 = 30;
/// Below the range from which the kernel gives ports to clients.
const FIRST: u16 = 11_000;
const LAST: u16 = 31_000;

/// Places that this process has looked at: what is free now may be taken in a moment by the test that it was given to.
static LOOKED: AtomicU16 = AtomicU16::new(0);

/// A base port with free ports for so many nodes at this moment. Different processes begin to look at different places.
///
/// # Errors
/// If there is none.
pub(crate) fn free_base(nodes: u16) -> Result<u16> {
    let step = PER_NODE * nodes;
    let places = (LAST - FIRST) / step * INTERLEAVED;
    let start = u16::try_from(std::process::id() % u32::from(places))?;
    // The ports of a stopped node look free. So tests that nextest runs side by side keep to places of their own.
    let slot: Option<u16> = std::env::var("NEXTEST_TEST_GROUP_SLOT")
        .ok()
        .and_then(|slot| slot.parse().ok());
    for _ in 0..places {
        let place = (start + LOOKED.fetch_add(1, Ordering::Relaxed)) % places;
        if slot.is_some_and(|slot| slot % INTERLEAVED != place % INTERLEAVED) {
            continue;
        }
        let base = FIRST + place / INTERLEAVED * step + place % INTERLEAVED * APART;
        let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        if (0..nodes).all(|node| OF_NODE.iter().all(|port| is_free(base + PER_NODE * node + port))) {
            return Ok(base);
        }
    }
    bail!("no free ports for {nodes} nodes between {FIRST} and {LAST}")
}
