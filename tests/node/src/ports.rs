//! Ports that neither the kernel nor another test gives to anybody else.
//!
//! The ports lie outside the range that the kernel uses for port 0 and for outgoing connections. They come in blocks,
//! and a test owns a block while it listens on the block's last port. `tests/harness/ports.py` follows the same rules.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::{Range, RangeInclusive};

use anyhow::{Context, Result, bail};
use rand::seq::SliceRandom as _;

const PORTS: Range<u16> = 10_000..24_000;
const BLOCK_SIZE: u16 = 30;
/// From one node's block to the next node's, as `nsquorum up` counts. Three blocks fit into that distance.
const NODE_DISTANCE: u16 = 100;
const KERNEL_RANGE: &str = "/proc/sys/net/ipv4/ip_local_port_range";

/// One block of ports on 127.0.0.1 for each node. Dropping it gives them up.
#[derive(Debug)]
pub struct Ports {
    base: u16,
    _claims: Vec<TcpListener>,
}

impl Ports {
    /// Claims blocks for so many nodes.
    ///
    /// # Errors
    /// If there are no free ones.
    pub fn claim(nodes: u16) -> Result<Self> {
        let mut bases = usable_bases(nodes, &kernel_range()?);
        // A late client of an earlier test then seldom reaches the next test's node.
        bases.shuffle(&mut rand::rng());
        for base in bases {
            if let Ok(ports) = Self::claim_at(base, nodes) {
                return Ok(ports);
            }
        }
        bail!(
            "no free ports for {nodes} nodes in {PORTS:?}. \
             If {KERNEL_RANGE} includes them, set it to Linux's default, 32768 60999."
        )
    }

    fn claim_at(base: u16, nodes: u16) -> io::Result<Self> {
        let mut claims = Vec::new();
        for node in 0..nodes {
            let first = base + node * NODE_DISTANCE;
            let last = first + BLOCK_SIZE - 1;
            claims.push(TcpListener::bind(("127.0.0.1", last))?);
            // A program that is no test may listen here. A bound socket that does not listen stands in nobody's way.
            for port in first..last {
                let probe = tokio::net::TcpSocket::new_v4()?;
                probe.set_reuseaddr(true)?;
                probe.bind((Ipv4Addr::UNSPECIFIED, port).into())?;
            }
        }
        Ok(Self { base, _claims: claims })
    }

    /// The first port of a node's block. `node` counts from 0.
    #[must_use]
    pub fn first_of(&self, node: u16) -> u16 {
        self.base + node * NODE_DISTANCE
    }
}

fn kernel_range() -> Result<RangeInclusive<u16>> {
    let text = std::fs::read_to_string(KERNEL_RANGE).context(KERNEL_RANGE)?;
    let (lowest, highest) = text.trim().split_once('\t').context(KERNEL_RANGE)?;
    Ok(lowest.parse()?..=highest.parse()?)
}

fn usable_bases(nodes: u16, kernel: &RangeInclusive<u16>) -> Vec<u16> {
    let mut bases = Vec::new();
    for hundred in PORTS.step_by(NODE_DISTANCE.into()) {
        let end = hundred + nodes * NODE_DISTANCE;
        if end <= PORTS.end && (end <= *kernel.start() || hundred > *kernel.end()) {
            bases.extend([hundred, hundred + BLOCK_SIZE, hundred + 2 * BLOCK_SIZE]);
        }
    }
    bases
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_has_one_owner_even_while_its_node_is_stopped() {
        let owned = Ports::claim(3).unwrap();
        for node in 0..3 {
            assert!(Ports::claim_at(owned.first_of(node), 1).is_err());
        }
    }

    #[test]
    fn a_block_with_a_foreign_server_is_passed_over() {
        for address in ["127.0.0.1", "127.0.0.2"] {
            let owned = Ports::claim(1).unwrap();
            let base = owned.first_of(0);
            let _foreign = TcpListener::bind((address, base + 20)).unwrap();
            drop(owned);
            assert!(Ports::claim_at(base, 1).is_err(), "{address}");
        }
    }

    #[test]
    fn no_port_lies_in_the_range_of_the_kernel() {
        let bases = usable_bases(3, &(10_350..=23_649));
        assert_eq!(bases, [10_000, 10_030, 10_060, 23_700, 23_730, 23_760]);
    }
}
