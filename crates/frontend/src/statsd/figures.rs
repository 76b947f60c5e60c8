//! What is pushed: gauges as they are, counters as what has come since the last push.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use nsquorum_broker::{ChannelStats, LatencySummary, TopicStats};
use nsquorum_monitor::{ChannelCounts, CountsSource, PushedCounts, TopicCounts};
use nsquorum_protocol::TopicName;

use crate::http::memory::Memory;

/// One look at all topics.
#[derive(Debug, Default)]
pub(super) struct Collected {
    /// The topics that there are, with the numbers of their groups.
    pub(super) groups: BTreeMap<TopicName, u64>,
    /// Those of them whose leader has answered. Only the leader's node has the counts.
    pub(super) topics: Vec<TopicStats>,
}

/// What to send to statsd, without prefix, and what to tell the other nodes.
pub(super) struct Push {
    pub(super) lines: Vec<String>,
    pub(super) counts: PushedCounts,
}

fn counts_of(topic: &TopicStats, source: CountsSource) -> TopicCounts {
    let of_channel = |channel: &ChannelStats| ChannelCounts {
        incarnation: channel.incarnation,
        messages: channel.message_count,
        requeues: channel.requeue_count,
        timeouts: channel.timeout_count,
    };
    TopicCounts {
        source,
        messages: topic.message_count,
        bytes: topic.message_bytes,
        channels: topic
            .channels
            .iter()
            .map(|channel| (channel.name.to_string(), of_channel(channel)))
            .collect(),
    }
}

impl Collected {
    fn led(&self) -> impl Iterator<Item = (u64, &TopicStats)> {
        let led = self.topics.iter().filter(|topic| topic.is_leader);
        led.filter_map(|topic| Some((*self.groups.get(&topic.name)?, topic)))
    }

    /// Where counting begins for topics of which nothing is known: at zero, or for `old` ones at their present counts.
    pub(super) fn beginnings(&self, old: &BTreeSet<u64>, known: &PushedCounts) -> PushedCounts {
        let mut counts = PushedCounts::new();
        for (group, topic) in self.led() {
            counts.insert(group, counts_of(topic, CountsSource::FirstLook));
        }
        for group in self.groups.values().filter(|group| !old.contains(group)) {
            counts.insert(*group, TopicCounts::default());
        }
        counts.retain(|group, counts| known.get(group).is_none_or(|known| known.source < counts.source));
        counts
    }

    pub(super) fn push(&self, known: &PushedCounts, memory: Option<Memory>, exclude_ephemeral: bool) -> Push {
        let mut lines = Lines(Vec::new());
        let mut counts = PushedCounts::new();
        for (group, topic) in self.led() {
            let Some(before) = known.get(&group) else { continue };
            if !(exclude_ephemeral && topic.name.is_ephemeral()) {
                lines.topic(topic, before, exclude_ephemeral);
            }
            let number = match before.source {
                CountsSource::Push(number) => number.saturating_add(1),
                CountsSource::FirstLook | CountsSource::Creation => 1,
            };
            counts.insert(group, counts_of(topic, CountsSource::Push(number)));
        }
        if let Some(memory) = memory {
            lines.memory(&memory);
        }
        Push { lines: lines.0, counts }
    }
}

struct Lines(Vec<String>);

impl Lines {
    /// A leader that was deposed, and does not know it yet, has lower counts.
    fn counter(&mut self, name: impl Display, now: u64, before: u64) {
        let more = now.saturating_sub(before);
        self.0.push(format!("{name}:{more}|c"));
    }

    fn gauge(&mut self, name: impl Display, value: u64) {
        self.0.push(format!("{name}:{value}|g"));
    }

    fn latency(&mut self, of: &str, summary: Option<&LatencySummary>) {
        for percentile in summary.iter().flat_map(|summary| &summary.percentiles) {
            let quantile = percentile.quantile.get() * 100.0;
            // Latencies are not negative, and fit by far.
            self.gauge(
                format_args!("{of}.e2e_processing_latency_{quantile:.0}"),
                percentile.nanos as u64,
            );
        }
    }

    fn topic(&mut self, topic: &TopicStats, before: &TopicCounts, exclude_ephemeral: bool) {
        let of = format!("topic.{}", topic.name);
        self.counter(format_args!("{of}.message_count"), topic.message_count, before.messages);
        self.counter(format_args!("{of}.message_bytes"), topic.message_bytes, before.bytes);
        self.gauge(format_args!("{of}.depth"), topic.depth);
        self.gauge(format_args!("{of}.backend_depth"), topic.depth);
        self.latency(&of, topic.latency.as_ref());
        let channels = topic.channels.iter();
        for channel in channels.filter(|channel| !(exclude_ephemeral && channel.name.is_ephemeral())) {
            // A channel that was deleted and made again counts from zero.
            let is_same = |counts: &ChannelCounts| counts.incarnation == channel.incarnation;
            let before = before
                .channels
                .get(channel.name.as_str())
                .copied()
                .filter(is_same)
                .unwrap_or_default();
            self.channel(&format!("{of}.channel.{}", channel.name), channel, before);
        }
    }

    fn channel(&mut self, of: &str, channel: &ChannelStats, before: ChannelCounts) {
        self.counter(
            format_args!("{of}.message_count"),
            channel.message_count,
            before.messages,
        );
        self.gauge(format_args!("{of}.depth"), channel.depth);
        self.gauge(format_args!("{of}.backend_depth"), channel.depth);
        self.gauge(format_args!("{of}.in_flight_count"), channel.in_flight_count);
        self.gauge(format_args!("{of}.deferred_count"), channel.deferred_count);
        self.counter(
            format_args!("{of}.requeue_count"),
            channel.requeue_count,
            before.requeues,
        );
        self.counter(
            format_args!("{of}.timeout_count"),
            channel.timeout_count,
            before.timeouts,
        );
        self.gauge(format_args!("{of}.clients"), channel.consumer_count);
        self.latency(of, channel.latency.as_ref());
    }

    fn memory(&mut self, memory: &Memory) {
        for (name, figure) in memory.figures() {
            match name {
                // A counter under another name; without a collector it never grows.
                "gc_total_runs" => self.counter("mem.gc_runs", figure, figure),
                name => self.gauge(format_args!("mem.{name}"), figure),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_broker::{DeliveriesByNearness, LatencyPercentile, Quantile};
    use nsquorum_monitor::merge_pushed;

    use super::*;

    fn channel(name: &str, messages: u64) -> ChannelStats {
        ChannelStats {
            name: name.parse().expect("a name"),
            depth: 3,
            in_flight_count: 2,
            deferred_count: 1,
            message_count: messages,
            requeue_count: messages / 10,
            timeout_count: messages / 20,
            suspect_finish_count: 0,
            incarnation: 0,
            deliveries: DeliveriesByNearness::default(),
            paused: false,
            consumer_count: 4,
            clients: Vec::new(),
            latency: None,
            blocked_count: None,
        }
    }

    fn topic(name: &str, messages: u64, channels: Vec<ChannelStats>) -> TopicStats {
        TopicStats {
            is_leader: true,
            name: name.parse().expect("a name"),
            depth: 7,
            message_count: messages,
            message_bytes: 10 * messages,
            paused: false,
            channels,
            latency: None,
            keys: None,
        }
    }

    fn name(name: &str) -> TopicName {
        name.parse().expect("a name")
    }

    fn group(name: &TopicName) -> u64 {
        name.as_str().bytes().map(u64::from).sum()
    }

    /// Everything answers and is led here.
    fn all(topics: Vec<TopicStats>) -> Collected {
        let groups = topics
            .iter()
            .map(|topic| (topic.name.clone(), group(&topic.name)))
            .collect();
        Collected { groups, topics }
    }

    /// What one node knows.
    struct Figures {
        old: BTreeSet<u64>,
        known: PushedCounts,
    }

    impl Figures {
        fn new(old: impl IntoIterator<Item = TopicName>) -> Self {
            let old = old.into_iter().map(|name| group(&name)).collect();
            Self {
                old,
                known: PushedCounts::new(),
            }
        }

        fn begin(&mut self, collected: &Collected) {
            let beginnings = collected.beginnings(&self.old, &self.known);
            merge_pushed(&mut self.known, beginnings);
        }

        fn lines(&mut self, collected: &Collected, memory: Option<Memory>, exclude_ephemeral: bool) -> Vec<String> {
            self.begin(collected);
            let push = collected.push(&self.known, memory, exclude_ephemeral);
            merge_pushed(&mut self.known, push.counts);
            push.lines
        }
    }

    fn counters(figures: &mut Figures, collected: &Collected) -> Vec<String> {
        let lines = figures.lines(collected, None, false).into_iter();
        lines.filter(|line| line.contains("message_count")).collect()
    }

    #[test]
    fn names_and_order_are_nsqds() {
        let mut figures = Figures::new([]);
        let mut measured = topic("t", 40, vec![channel("c", 40)]);
        measured.latency = Some(LatencySummary {
            count: 1,
            percentiles: vec![LatencyPercentile {
                quantile: Quantile::new(0.99).expect("a share"),
                nanos: 1500.7,
            }],
        });
        measured.channels[0].latency.clone_from(&measured.latency);
        let memory = Memory {
            heap_in_use_bytes: 5,
            ..Memory::default()
        };
        let lines = figures.lines(&all(vec![measured]), Some(memory), false);
        assert_eq!(
            lines,
            [
                "topic.t.message_count:40|c",
                "topic.t.message_bytes:400|c",
                "topic.t.depth:7|g",
                "topic.t.backend_depth:7|g",
                "topic.t.e2e_processing_latency_99:1500|g",
                "topic.t.channel.c.message_count:40|c",
                "topic.t.channel.c.depth:3|g",
                "topic.t.channel.c.backend_depth:3|g",
                "topic.t.channel.c.in_flight_count:2|g",
                "topic.t.channel.c.deferred_count:1|g",
                "topic.t.channel.c.requeue_count:4|c",
                "topic.t.channel.c.timeout_count:2|c",
                "topic.t.channel.c.clients:4|g",
                "topic.t.channel.c.e2e_processing_latency_99:1500|g",
                "mem.heap_objects:0|g",
                "mem.heap_idle_bytes:0|g",
                "mem.heap_in_use_bytes:5|g",
                "mem.heap_released_bytes:0|g",
                "mem.gc_pause_usec_100:0|g",
                "mem.gc_pause_usec_99:0|g",
                "mem.gc_pause_usec_95:0|g",
                "mem.next_gc_bytes:0|g",
                "mem.gc_runs:0|c",
            ]
        );
    }

    #[test]
    fn counters_are_differences() {
        let mut figures = Figures::new([]);
        let first = all(vec![topic("t", 5, vec![channel("c", 4)])]);
        assert_eq!(
            counters(&mut figures, &first),
            ["topic.t.message_count:5|c", "topic.t.channel.c.message_count:4|c"]
        );
        let second = all(vec![topic("t", 8, vec![channel("c", 4), channel("d", 2)])]);
        assert_eq!(
            counters(&mut figures, &second),
            [
                "topic.t.message_count:3|c",
                "topic.t.channel.c.message_count:0|c",
                "topic.t.channel.d.message_count:2|c"
            ]
        );
        let made_anew = ChannelStats {
            incarnation: 7,
            ..channel("d", 3)
        };
        assert_eq!(
            counters(&mut figures, &all(vec![topic("t", 11, vec![made_anew])]))[1],
            "topic.t.channel.d.message_count:3|c"
        );
        for (group, messages) in [(1000, 2), (1001, 20)] {
            let mut made_anew = all(vec![topic("t", messages, vec![])]);
            made_anew.groups.insert(name("t"), group);
            assert_eq!(
                counters(&mut figures, &made_anew),
                [format!("topic.t.message_count:{messages}|c")]
            );
        }
    }

    #[test]
    fn a_restarted_node_does_not_count_the_past_again() {
        let mut figures = Figures::new([name("old"), name("leaderless")]);
        figures.begin(&all(vec![topic("old", 100, vec![]), topic("new", 1, vec![])]));
        let both = all(vec![
            topic("leaderless", 50, vec![channel("c", 50)]),
            topic("new", 3, vec![]),
            topic("old", 101, vec![]),
        ]);
        assert_eq!(
            counters(&mut figures, &both),
            [
                "topic.leaderless.message_count:0|c",
                "topic.leaderless.channel.c.message_count:0|c",
                "topic.new.message_count:3|c",
                "topic.old.message_count:1|c",
            ]
        );
    }

    #[test]
    fn only_the_leader_pushes_and_the_next_one_goes_on() {
        let led = |messages| all(vec![topic("t", messages, vec![])]);
        let mut followed = led(0);
        followed.topics[0].is_leader = false;
        let mut first = Figures::new([]);
        assert_eq!(counters(&mut first, &led(10)), ["topic.t.message_count:10|c"]);
        let mut follower = Figures::new([]);
        assert!(counters(&mut follower, &followed).is_empty());
        let mut restarted = Figures::new([name("t")]);
        restarted.begin(&led(11));
        for mut next in [follower, restarted] {
            merge_pushed(&mut next.known, first.known.clone());
            assert_eq!(counters(&mut next, &led(12)), ["topic.t.message_count:2|c"]);
            merge_pushed(&mut next.known, first.known.clone());
            assert_eq!(counters(&mut next, &led(12)), ["topic.t.message_count:0|c"]);
            for messages in [11, 12] {
                assert_eq!(
                    counters(&mut next, &led(messages)),
                    ["topic.t.message_count:0|c"],
                    "a stale count"
                );
            }
        }
    }

    #[test]
    fn ephemeral_ones_can_be_left_out() {
        let mut figures = Figures::new([]);
        let channels = vec![channel("c", 1), channel("c#ephemeral", 1)];
        let collected = all(vec![topic("t", 1, channels), topic("t#ephemeral", 1, vec![])]);
        let lines = figures.lines(&collected, None, true);
        assert!(lines.iter().all(|line| !line.contains("#ephemeral")), "{lines:?}");
        assert!(lines.iter().any(|line| line.starts_with("topic.t.channel.c.")));
        assert!(
            figures
                .lines(&collected, None, false)
                .iter()
                .any(|line| line.contains("c#ephemeral"))
        );
    }
}
