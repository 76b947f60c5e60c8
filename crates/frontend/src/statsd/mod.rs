//! Figures pushed to a statsd server, under nsqd's names.
//!
//! In a cluster the figures of a topic come from the node that leads it, so that a sum over all nodes counts everything
//! once. Each node tells the others what it has pushed, and whoever becomes the leader goes on from there.

mod figures;
mod handed_over;
mod packets;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use nsquorum_broker::{Broker, TopicStats};
use nsquorum_http::StopSignal;
use nsquorum_monitor::Monitor;
use nsquorum_protocol::{TopicName, join_host_port};
use tokio::net::UdpSocket;
use tokio::time::{Instant, MissedTickBehavior};

use crate::http::memory::Memory;
use figures::Collected;
use handed_over::OwnGauges;

/// Packets are spread over the interval but for this rest, as in nsqd.
const REST: Duration = Duration::from_secs(1);
/// Other nodes take a push for sent, so a kill loses the increases that still wait.
const PAUSE_BEFORE_INCREASES: Duration = Duration::from_millis(2);
/// A stop waits so long for statsd at most.
const LAST_PUSH_WITHIN: Duration = Duration::from_millis(300);

/// Where figures are pushed, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatsdSettings {
    /// `HOST:PORT` of the server; a name is resolved for every push.
    pub address: String,
    /// Time between pushes.
    pub interval: Duration,
    /// What stands before every name; see [`StatsdSettings::prefix_of`].
    pub prefix: String,
    /// Whether no other node can have this prefix. Otherwise its zeros would replace the gauges of a topic's leader.
    pub is_own_prefix: bool,
    /// Whether memory is pushed, too.
    pub memory: bool,
    /// Longest packet in bytes; a single figure that is longer goes alone.
    pub packet_bytes_max: usize,
    /// Whether topics and channels that end with `#ephemeral` are left out.
    pub exclude_ephemeral: bool,
}

impl StatsdSettings {
    /// The prefix that a pattern means on this node: `%s` is the node's `host:port` with `_` for dots and colons, and
    /// unless the pattern is empty a dot stands at the end.
    pub fn prefix_of(pattern: &str, host: &str, http_port: u16) -> String {
        let host = join_host_port(host, http_port).replace(['.', ':'], "_");
        let prefix = pattern.replace("%s", &host);
        match prefix.chars().last() {
            None | Some('.') => prefix,
            Some(_) => prefix + ".",
        }
    }
}

/// Pushes figures until it is told to stop.
#[derive(Debug)]
pub struct StatsdPusher {
    settings: StatsdSettings,
    /// Of the topics that were there at the start.
    old_groups: BTreeSet<u64>,
    own_gauges: OwnGauges,
    /// Pushes that were refused. Each moves on to the next address of the name.
    refusals: usize,
}

impl StatsdPusher {
    /// A pusher that has pushed nothing. Topics that `broker` has now count from their present counts, later ones from
    /// zero.
    pub fn new(broker: &Broker, settings: StatsdSettings) -> Self {
        let old_groups: BTreeSet<u64> = groups_of(broker).into_values().collect();
        Self {
            settings,
            own_gauges: OwnGauges::new(old_groups.clone()),
            old_groups,
            refusals: 0,
        }
    }

    /// Pushes until `stop`. What cannot be sent is lost, as always with statsd; the next push goes on from there.
    pub async fn run(mut self, broker: Broker, monitor: Monitor, mut stop: StopSignal) -> Self {
        let interval = self.settings.interval;
        let mut ticks = tokio::time::interval_at(Instant::now() + interval, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        tokio::select! {
            () = stop.stopped() => {}
            _ = self.look(&broker, &monitor, broker.stats(None, None)) => {}
        }
        loop {
            let next_look = async {
                ticks.tick().await;
                self.look(&broker, &monitor, broker.stats(None, None)).await
            };
            let collected = tokio::select! {
                () = stop.stopped() => break,
                collected = next_look => collected,
            };
            self.push(&collected, &broker, &monitor, &mut stop).await;
        }
        self.push_last(&broker, &monitor, stop).await;
        self
    }

    /// Pushes what has come since the last push, at once. No other node may be left to do that. `stop` has come.
    pub async fn push_last(&mut self, broker: &Broker, monitor: &Monitor, mut stop: StopSignal) {
        let last_push = async {
            let collected = self.look(broker, monitor, broker.led_stats()).await;
            self.push(&collected, broker, monitor, &mut stop).await;
            // A node that has just started may not have heard of the other topics yet.
            monitor.share_pushed(monitor.pushed_counts());
        };
        drop(tokio::time::timeout(LAST_PUSH_WITHIN, last_push).await);
    }

    async fn look(
        &mut self,
        broker: &Broker,
        monitor: &Monitor,
        stats: impl Future<Output = Vec<TopicStats>>,
    ) -> Collected {
        let mut groups = groups_of(broker);
        let topics = stats.await;
        // A topic may have been made anew meanwhile.
        groups.retain(|name, group| broker.cluster().group_of(name).is_some_and(|now| now.get() == *group));
        let collected = Collected { groups, topics };
        monitor.share_pushed(collected.beginnings(&self.old_groups, &monitor.pushed_counts()));
        collected
    }

    async fn push(&mut self, collected: &Collected, broker: &Broker, monitor: &Monitor, stop: &mut StopSignal) {
        let memory = self.settings.memory.then(Memory::of_process);
        let known = monitor.pushed_counts();
        let push = collected.push(&known, memory, self.settings.exclude_ephemeral);
        let mut lines = push.lines;
        if self.settings.is_own_prefix {
            self.own_gauges.note_push(push.counts.keys().copied());
            let is_led_elsewhere = |topic: &TopicName| broker.cluster().is_led_elsewhere(topic);
            let mut zeros = self.own_gauges.clear(&collected.groups, &known, is_led_elsewhere);
            zeros.retain(|line| !(self.settings.exclude_ephemeral && line.contains("#ephemeral")));
            lines.append(&mut zeros);
        }
        monitor.share_pushed(push.counts);
        let packets = packets::pack(&self.settings.prefix, &lines, self.settings.packet_bytes_max);
        if let Err(error) = self.send(&packets, stop).await {
            let address = &self.settings.address;
            tracing::warn!(address, %error, "cannot push to statsd");
        }
    }

    /// Sends the packets spread over the interval; once the node stops, the rest at once.
    async fn send(&mut self, packets: &[Vec<u8>], stop: &mut StopSignal) -> io::Result<()> {
        let given_up = async {
            stop.stopped().await;
            tokio::time::sleep(LAST_PUSH_WITHIN).await;
        };
        let addresses = tokio::select! {
            biased;
            addresses = nsquorum_dial::resolve_or_last(&self.settings.address) => addresses?,
            () = given_up => return Ok(()),
        };
        let socket = connect_any(addresses, self.refusals).await?;
        let count = u32::try_from(packets.len()).unwrap_or(u32::MAX).max(1);
        let pause = self.settings.interval.saturating_sub(REST) / count;
        let (mut is_stopping, mut was_refused) = (false, false);
        let last_increase = packets.iter().rposition(|packet| has_increase(packet));
        for (place, packet) in packets.iter().enumerate() {
            match socket.send(packet).await {
                // Nobody listened there when an earlier packet arrived; that is no reason to withhold this one.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => was_refused = true,
                result => drop(result?),
            }
            if !is_stopping {
                let pause = if Some(place) < last_increase {
                    pause.min(PAUSE_BEFORE_INCREASES)
                } else {
                    pause
                };
                is_stopping = tokio::time::timeout(pause, stop.stopped()).await.is_ok();
            }
        }
        if was_refused || socket.take_error()?.is_some() {
            self.refusals += 1;
        }
        Ok(())
    }
}

fn has_increase(packet: &[u8]) -> bool {
    packet
        .split(|byte| *byte == b'\n')
        .any(|line| line.ends_with(b"|c") && !line.ends_with(b":0|c"))
}

fn groups_of(broker: &Broker) -> BTreeMap<TopicName, u64> {
    let with_group = |name| broker.cluster().group_of(&name).map(|group| (name, group.get()));
    broker.cluster().topics().into_iter().filter_map(with_group).collect()
}

/// A socket for the first address that has a route, after `skipped` others.
async fn connect_any(mut addresses: Vec<SocketAddr>, skipped: usize) -> io::Result<UdpSocket> {
    // The same order at every push, and IPv4 first: UDP does not always tell that nobody listens.
    addresses.sort_unstable();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for place in 0..addresses.len() {
        match connect(addresses[(skipped + place) % addresses.len()]).await {
            Ok(socket) => return Ok(socket),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn connect(address: SocketAddr) -> io::Result<UdpSocket> {
    let any: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(address).await?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_names_the_node() {
        let of = |pattern, host| StatsdSettings::prefix_of(pattern, host, 4151);
        assert_eq!(of("nsq.%s", "a.example"), "nsq.a_example_4151.");
        assert_eq!(of("nsq.%s.", "10.0.0.1"), "nsq.10_0_0_1_4151.");
        assert_eq!(of("%s/%s", "::1"), "[__1]_4151/[__1]_4151.");
        assert_eq!(of("plain", "a"), "plain.");
        assert_eq!(of("", "a"), "");
    }
}
