//! The requests of consumers over HTTP that wait at the leader.

use std::collections::BTreeMap;

use nsquorum_environment::Monotonic;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::ChannelIncarnation;
use tokio::sync::oneshot;

use super::operations::Asker;
use super::schedule::Schedule;
use crate::operation::{Consumption, OperationResult};

/// With a reason each they make an entry of 5 MiB.
const ITEMS_MAX: usize = 16_384;

/// A request that is carried out, and is answered when that is in the log.
#[derive(Debug)]
pub(super) struct Storing {
    pub(super) asker: Asker,
    pub(super) channel: Option<ChannelIncarnation>,
    pub(super) result: OperationResult,
    pub(super) items: usize,
    /// Whether its events are in the log.
    pub(super) is_stored: bool,
    /// Also an answer without events is true only if this node still led.
    pub(super) confirmed: oneshot::Receiver<()>,
}

#[derive(Debug, Default)]
pub(super) struct Settlements {
    pub(super) arrived: Vec<(ChannelName, Consumption, Asker)>,
    /// By their numbers.
    pub(super) storing: BTreeMap<u64, Storing>,
    pub(super) last_number: u64,
    /// Of all requests here.
    pub(super) items: usize,
    /// When the next lease of each channel may run out.
    pub(super) deadlines: Schedule<Monotonic>,
}

impl Settlements {
    /// Gives the asker back if there is no room.
    pub(super) fn add(&mut self, channel: ChannelName, said: Consumption, asker: Asker) -> Option<Asker> {
        if self.items >= ITEMS_MAX {
            return Some(asker);
        }
        self.items += said.items();
        self.arrived.push((channel, said, asker));
        None
    }

    pub(super) fn stored(&mut self, number: u64) {
        self.storing
            .entry(number)
            .and_modify(|storing| storing.is_stored = true);
    }

    /// The oldest request, if it can be answered.
    pub(super) fn pop_stored(&mut self) -> Option<Storing> {
        let mut first = self.storing.first_entry().filter(|first| first.get().is_stored)?;
        first.get_mut().confirmed.try_recv().ok()?;
        self.items -= first.get().items;
        Some(first.remove())
    }
}
