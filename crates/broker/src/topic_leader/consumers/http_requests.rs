//! The requests of consumers over HTTP that wait at the leader.

use std::collections::BTreeMap;

use nsquorum_environment::Monotonic;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::ChannelIncarnation;
use tokio::sync::oneshot;

use crate::operation::{Consumption, OperationResult};
use crate::topic_leader::delivery::Schedule;
use crate::topic_leader::operations::Asker;

/// With a reason each they make an entry of 5 MiB.
const ITEMS_MAX: usize = 16_384;

/// A request that is carried out, and is answered when that is in the log.
#[derive(Debug)]
pub(in crate::topic_leader) struct Storing {
    pub(in crate::topic_leader) asker: Asker,
    pub(in crate::topic_leader) channel: Option<ChannelIncarnation>,
    pub(in crate::topic_leader) result: OperationResult,
    pub(in crate::topic_leader) items: usize,
    /// Whether its events are in the log.
    pub(in crate::topic_leader) is_stored: bool,
    /// Also an answer without events is true only if this node still led.
    pub(in crate::topic_leader) confirmed: oneshot::Receiver<()>,
}

#[derive(Debug, Default)]
pub(in crate::topic_leader) struct HttpRequests {
    pub(in crate::topic_leader) arrived: Vec<(ChannelName, Consumption, Asker)>,
    /// By their numbers.
    pub(in crate::topic_leader) storing: BTreeMap<u64, Storing>,
    pub(in crate::topic_leader) last_number: u64,
    /// Of all requests here.
    pub(in crate::topic_leader) items: usize,
    /// When the next lease of each channel may run out.
    pub(in crate::topic_leader) deadlines: Schedule<Monotonic>,
}

impl HttpRequests {
    /// Gives the asker back if there is no room.
    pub(in crate::topic_leader) fn add(
        &mut self,
        channel: ChannelName,
        said: Consumption,
        asker: Asker,
    ) -> Option<Asker> {
        if self.items >= ITEMS_MAX {
            return Some(asker);
        }
        self.items += said.items();
        self.arrived.push((channel, said, asker));
        None
    }

    pub(in crate::topic_leader) fn stored(&mut self, number: u64) {
        self.storing
            .entry(number)
            .and_modify(|storing| storing.is_stored = true);
    }

    /// The oldest request, if it can be answered.
    pub(in crate::topic_leader) fn pop_stored(&mut self) -> Option<Storing> {
        let mut first = self.storing.first_entry().filter(|first| first.get().is_stored)?;
        first.get_mut().confirmed.try_recv().ok()?;
        self.items -= first.get().items;
        Some(first.remove())
    }
}
