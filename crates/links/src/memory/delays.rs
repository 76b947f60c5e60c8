//! Frames that take time to arrive.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_environment::{Monotonic, Random, SeededRandom};
use nsquorum_ids::NodeId;

use crate::{Class, Lane, LinkEpoch};

/// Frames of one route arrive in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    /// Sender and receiver.
    pub(super) pair: (NodeId, NodeId),
    pub(super) class: Class,
    pub(super) lane: Lane,
}

/// A frame under way.
pub(super) struct Flight {
    pub(super) route: Route,
    pub(super) epoch: LinkEpoch,
    pub(super) bytes: Bytes,
}

/// What is wrong with the bulk connection of a link. Control frames pass as usual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BulkFault {
    /// A frame with more bytes never arrives. As in TCP, neither does any frame behind it, until the link breaks.
    DropsAbove(usize),
    /// It carries so many bytes a second.
    Narrow(u32),
    /// Each frame takes this much longer.
    Delay(Duration),
}

/// Longer than any test runs.
const NEVER: Duration = Duration::from_secs(3600);

/// All frames under way.
pub(super) struct Delays {
    /// `None`: every frame takes the longest delay.
    random: Option<SeededRandom>,
    delay_max: Duration,
    now: Monotonic,
    /// By arrival, then in the order of sending.
    under_way: BTreeMap<(Monotonic, u64), Flight>,
    /// When the last frame of a route arrives.
    last: BTreeMap<Route, Monotonic>,
    sent: u64,
    faults: BTreeMap<(NodeId, NodeId), BulkFault>,
    /// When a faulty connection has carried all that it was given.
    busy_until: BTreeMap<(NodeId, NodeId), Monotonic>,
}

impl Delays {
    pub(super) fn new(seed: Option<u64>, delay_max: Duration) -> Self {
        Self {
            random: seed.map(SeededRandom::new),
            delay_max,
            now: Monotonic::START,
            under_way: BTreeMap::new(),
            last: BTreeMap::new(),
            sent: 0,
            faults: BTreeMap::new(),
            busy_until: BTreeMap::new(),
        }
    }

    pub(super) fn advance(&mut self, by: Duration) {
        self.now = self.now + by;
    }

    pub(super) fn set_fault(&mut self, pair: (NodeId, NodeId), fault: Option<BulkFault>) {
        match fault {
            Some(fault) => self.faults.insert(pair, fault),
            None => self.faults.remove(&pair),
        };
    }

    /// When the frame has got past its link's fault.
    fn pass_fault(&mut self, flight: &Flight) -> Monotonic {
        if flight.route.class == Class::Control {
            return self.now;
        }
        let bytes = flight.bytes.len();
        let takes = match self.faults.get(&flight.route.pair) {
            None => return self.now,
            Some(BulkFault::Delay(delay)) => return self.now + *delay,
            Some(BulkFault::DropsAbove(limit)) if bytes > *limit => NEVER,
            Some(BulkFault::DropsAbove(_)) => Duration::ZERO,
            Some(BulkFault::Narrow(rate)) => Duration::from_secs(bytes as u64) / *rate,
        };
        let busy_until = self.busy_until.entry(flight.route.pair).or_insert(self.now);
        *busy_until = self.now.max(*busy_until) + takes;
        *busy_until
    }

    pub(super) fn send(&mut self, flight: Flight) {
        let due = self.pass_fault(&flight) + self.delay();
        let last = self.last.entry(flight.route).or_insert(due);
        *last = due.max(*last);
        self.sent += 1;
        self.under_way.insert((*last, self.sent), flight);
    }

    /// Most frames take a small part of the longest delay; one in fifty takes any.
    fn delay(&self) -> Duration {
        let Some(random) = &self.random else {
            return self.delay_max;
        };
        let longest = u64::try_from(self.delay_max.as_nanos()).unwrap_or(u64::MAX);
        let usual = longest / 32;
        Duration::from_nanos(random.below(if random.below(50) == 0 { longest } else { usual }))
    }

    /// The next frame that has arrived and is not held.
    pub(super) fn receive(&mut self, is_held: impl Fn(&Route) -> bool) -> Option<Flight> {
        let due = self.under_way.range(..=(self.now, u64::MAX));
        let key = due
            .into_iter()
            .find(|(_, flight)| !is_held(&flight.route))
            .map(|(key, _)| *key)?;
        self.under_way.remove(&key)
    }

    pub(super) fn is_idle(&self, is_held: impl Fn(&Route) -> bool) -> bool {
        self.under_way
            .range(..=(self.now, u64::MAX))
            .all(|(_, flight)| is_held(&flight.route))
    }

    /// The link is gone, and what was under way with it.
    pub(super) fn lose(&mut self, pair: (NodeId, NodeId)) {
        self.under_way.retain(|_, flight| flight.route.pair != pair);
        self.last.retain(|route, _| route.pair != pair);
        self.busy_until.remove(&pair);
    }
}
