//! How late a heartbeat may be: it has waited in the network, or for this process while that was paused.
//!
//! A heartbeat says when it was sent, by the monotonic clock of its sender. That clock and this node's began at
//! different times, so nobody knows how long a heartbeat travelled. But one can tell whether it took longer than those
//! before it. Setting a wall clock does not change that.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{NodeId, NodeIncarnation};
use nsquorum_links::PeerIdentity;

/// A heartbeat is on time if its travel time is within this of the usual one.
const JITTER_NANOS: i128 = 50_000_000;
/// The usual travel time rises by this much at most with each heartbeat. It is a tenth of the heartbeat interval:
/// chrony lets a monotonic clock run up to 8.3 % fast or slow while it corrects the time.
const DRIFT_NANOS: i128 = 15_000_000;
/// After so many late heartbeats in a row (10 s at most), their travel time is the usual one. A paused process finds
/// fewer than this waiting, because peers close a silent link.
const LATE_HEARTBEATS_MAX: u32 = 64;

/// What the heartbeats of one incarnation of a peer were like.
struct UsualTravelTime {
    incarnation: NodeIncarnation,
    /// Arrival minus departure in nanoseconds, each by its own clock.
    nanos: i128,
    late_in_a_row: u32,
}

/// How long the heartbeats of each peer usually travel.
#[derive(Default)]
pub(crate) struct TravelTimes {
    peers: BTreeMap<NodeId, UsualTravelTime>,
}

/// How a heartbeat compares with the earlier ones of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// It took as long as usual.
    OnTime,
    /// It waited for this long at most.
    Late(Duration),
    /// Its delay is unknown: it is the first of an incarnation, or much faster than usual. It may be part of a backlog,
    /// in which each heartbeat has waited less than the one before.
    Unknown,
}

impl TravelTimes {
    /// Notes a heartbeat that was `sent` by the peer's clock, and has `arrived` by this node's.
    pub(crate) fn note(&mut self, from: PeerIdentity, sent: Monotonic, arrived: Monotonic) -> Arrival {
        let travel_time = i128::from(arrived.as_nanos()) - i128::from(sent.as_nanos());
        let this_one = UsualTravelTime {
            incarnation: from.incarnation,
            nanos: travel_time,
            late_in_a_row: 0,
        };
        let is_comparable = |usual: &&mut UsualTravelTime| {
            usual.incarnation == from.incarnation && usual.late_in_a_row < LATE_HEARTBEATS_MAX
        };
        let Some(usual) = self.peers.get_mut(&from.node).filter(is_comparable) else {
            self.peers.insert(from.node, this_one);
            return Arrival::Unknown;
        };
        let longer_by = travel_time - usual.nanos;
        if longer_by > JITTER_NANOS {
            usual.late_in_a_row += 1;
            let waited = u64::try_from(longer_by + JITTER_NANOS).unwrap_or(u64::MAX);
            return Arrival::Late(Duration::from_nanos(waited));
        }
        usual.nanos += longer_by.min(DRIFT_NANOS);
        usual.late_in_a_row = 0;
        if longer_by < -JITTER_NANOS {
            Arrival::Unknown
        } else {
            Arrival::OnTime
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Arrival::{Late, OnTime, Unknown};
    use super::*;

    fn peer(node: u64, incarnation: u64) -> PeerIdentity {
        PeerIdentity {
            cluster: None,
            node: NodeId::new(node),
            incarnation: NodeIncarnation::new(incarnation),
        }
    }

    fn ms(millis: u64) -> Monotonic {
        Monotonic::START + Duration::from_millis(millis)
    }

    /// Judges heartbeats that are sent every 150 ms and arrive at these times.
    fn arrivals(arrived: impl IntoIterator<Item = u64>) -> Vec<Arrival> {
        let mut times = TravelTimes::default();
        let note = |(arrived, beat): (u64, u64)| times.note(peer(2, 1), ms(9_000 + beat * 150), ms(arrived));
        arrived.into_iter().zip(0..).map(note).collect()
    }

    #[test]
    fn heartbeats_that_piled_up_are_not_on_time() {
        let late = |millis| Late(Duration::from_millis(millis));
        let after_usual_ones = arrivals([0, 150, 700, 700, 700, 750]);
        assert_eq!(after_usual_ones[1..], [OnTime, late(450), late(300), late(150), OnTime]);
        let first_ones = arrivals([300, 300, 300, 450]);
        assert_eq!(first_ones, [Unknown, Unknown, Unknown, OnTime]);
    }

    #[test]
    fn a_heartbeat_is_compared_with_those_of_the_same_incarnation_only() {
        let mut times = TravelTimes::default();
        for from in [peer(2, 1), peer(3, 1), peer(2, 2)] {
            assert_eq!(times.note(from, ms(0), ms(0)), Unknown);
            assert_eq!(times.note(from, ms(0), ms(0)), OnTime);
        }
    }

    #[test]
    fn a_clock_that_is_8_percent_fast_or_slow_makes_no_heartbeat_late() {
        for interval in [138, 162] {
            assert_eq!(arrivals((0..100).map(|beat| beat * interval))[1..], [OnTime; 99]);
        }
    }

    #[test]
    fn a_link_that_stays_slower_becomes_the_usual() {
        let arrivals = arrivals([0].into_iter().chain((1..100).map(|beat| beat * 150 + 500)));
        assert_eq!(arrivals[1..65], [Late(Duration::from_millis(550)); 64]);
        assert_eq!(arrivals[66..], [OnTime; 34]);
    }
}
