//! What is counted and printed: one `heading: name: value` a line, for all nodes together.

use std::alloc::System;

use anyhow::Result;
use stats_alloc::{Region, StatsAlloc};

use crate::world::steady_cluster::SteadyCluster;

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

/// Runs `phase` and prints the work that it caused, divided by the number that it returns.
pub(super) fn print_work(
    cluster: &mut SteadyCluster,
    heading: &str,
    phase: impl FnOnce(&mut SteadyCluster) -> Result<f64>,
) -> Result<()> {
    let (syncs, entries) = (cluster.syncs, cluster.entries()?);
    cluster.meter.take();
    let region = Region::new(&ALLOCATOR);
    let units = phase(cluster)?;
    let (heap, traffic) = (region.change(), cluster.meter.take());
    let print = |name: &str, count: u64| println!("{heading}: {name}: {:.1}", count as f64 / units);
    print("syncs", cluster.syncs - syncs);
    print("entries", cluster.entries()? - entries);
    print("allocations", (heap.allocations + heap.reallocations) as u64);
    print("frames", traffic.values().map(|volume| volume.frames).sum());
    for (kind, volume) in traffic {
        print(&format!("{kind} frames"), volume.frames);
        print(&format!("{kind} bytes"), volume.bytes);
    }
    Ok(())
}

/// What the nodes hold at one moment.
pub(super) struct Footprint([(&'static str, usize); 4]);

impl Footprint {
    pub(super) fn of(cluster: &SteadyCluster) -> Self {
        let (heap, metadata) = (ALLOCATOR.stats(), cluster.metadata());
        Self([
            (
                "replicas",
                metadata.members().map(|node| metadata.topic_count_on(node)).sum(),
            ),
            (
                "tasks",
                cluster.nodes.iter().map(|node| node.running.task_count()).sum(),
            ),
            ("heap bytes", heap.bytes_allocated - heap.bytes_deallocated),
            // As in a checkpoint.
            ("metadata bytes at each node", metadata.encode().len()),
        ])
    }

    pub(super) fn print_growth(&self, before: &Self, heading: &str, units: f64) {
        for ((name, now), (_, before)) in self.0.into_iter().zip(before.0) {
            println!("{heading}: {name}: {:.1}", (now as f64 - before as f64) / units);
        }
    }
}
