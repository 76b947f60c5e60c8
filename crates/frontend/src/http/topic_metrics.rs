//! Metrics per topic and channel, made for each scrape of /metrics from the leaders on this node.
//!
//! They are no counters of the process: the numbers are those of the replicated state, so they go on over a change of
//! leaders (but for deliveries by nearness, which begin again), and only the node that leads a topic shows it: sums
//! over nodes are right, and nothing stale stays behind. The number of lines is bounded.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};

use nsquorum_broker::{ChannelFigures, ChannelStats, KeyCounts, TopicStats};
use nsquorum_monitor::{Affected, Snapshot};

/// Topics and channels that are shown, by name; beyond it they are counted. Those with problems are always shown.
const SHOWN_MAX: usize = 1000;

/// One metric of a topic or channel.
struct Metric<T> {
    name: &'static str,
    help: &'static str,
    kind: &'static str,
    value: fn(&T) -> u64,
}

const fn gauge<T>(name: &'static str, help: &'static str, value: fn(&T) -> u64) -> Metric<T> {
    Metric {
        name,
        help,
        kind: "gauge",
        value,
    }
}

const fn counter<T>(name: &'static str, help: &'static str, value: fn(&T) -> u64) -> Metric<T> {
    Metric {
        name,
        help,
        kind: "counter",
        value,
    }
}

const OF_TOPICS: [Metric<TopicStats>; 3] = [
    counter("nsquorum_topic_messages_total", "Messages ever published.", |topic| {
        topic.message_count
    }),
    counter(
        "nsquorum_topic_message_bytes_total",
        "Bytes of the messages ever published.",
        |topic| topic.message_bytes,
    ),
    gauge(
        "nsquorum_topic_depth",
        "Messages that have not reached a channel yet.",
        |topic| topic.depth,
    ),
];

/// Of topics with a key rule. They begin again with each leader.
const OF_KEYS: [Metric<KeyCounts>; 6] = [
    counter(
        "nsquorum_topic_duplicates_total",
        "Messages answered OK and not stored again, since the election.",
        |keys| keys.duplicates,
    ),
    counter(
        "nsquorum_topic_ignored_conflicts_total",
        "Duplicates with another body, dropped.",
        |keys| keys.ignored_conflicts,
    ),
    counter(
        "nsquorum_topic_missing_keys_total",
        "Messages stored without a key, since the election.",
        |keys| keys.without_key,
    ),
    counter(
        "nsquorum_topic_doubtful_keys_total",
        "Messages keyed from ambiguous or malformed XML, since the election.",
        |keys| keys.doubtful,
    ),
    counter(
        "nsquorum_topic_mislabelled_bodies_total",
        "Messages keyed from XML whose declared encoding disagrees with its bytes, since the election.",
        |keys| keys.mislabelled,
    ),
    counter(
        "nsquorum_topic_weak_seller_keys_total",
        "Messages whose einvoice key has a seller id that others may share, since the election.",
        |keys| keys.weak_sellers,
    ),
];

const OF_ORDERED: [Metric<u64>; 1] = [gauge(
    "nsquorum_channel_blocked",
    "Messages that wait behind an earlier one of their key.",
    |blocked| *blocked,
)];

const OF_CHANNELS: [Metric<ChannelStats>; 11] = [
    gauge(
        "nsquorum_channel_depth",
        "Messages that wait for a consumer.",
        |channel| channel.depth,
    ),
    gauge(
        "nsquorum_channel_in_flight",
        "Messages that consumers hold.",
        |channel| channel.in_flight_count,
    ),
    gauge(
        "nsquorum_channel_deferred",
        "Messages that wait for their time.",
        |channel| channel.deferred_count,
    ),
    gauge("nsquorum_channel_consumers", "Consumers on all nodes.", |channel| {
        channel.consumer_count
    }),
    counter(
        "nsquorum_channel_messages_total",
        "Messages that have reached the channel.",
        |channel| channel.message_count,
    ),
    counter(
        "nsquorum_channel_requeues_total",
        "Messages requeued by REQ.",
        |channel| channel.requeue_count,
    ),
    counter(
        "nsquorum_channel_timeouts_total",
        "Messages requeued by timeout.",
        |channel| channel.timeout_count,
    ),
    counter(
        "nsquorum_channel_late_finishes_total",
        "Messages finished at their sixth delivery or later.",
        |channel| channel.suspect_finish_count,
    ),
    counter(
        "nsquorum_channel_zone_deliveries_total",
        "Deliveries within the consumer's zone.",
        |channel| channel.deliveries.zone,
    ),
    counter(
        "nsquorum_channel_region_deliveries_total",
        "Deliveries within the consumer's region.",
        |channel| channel.deliveries.region,
    ),
    counter(
        "nsquorum_channel_global_deliveries_total",
        "Deliveries elsewhere.",
        |channel| channel.deliveries.global,
    ),
];

const OF_FIGURES: [Metric<ChannelFigures>; 5] = [
    counter("nsquorum_channel_finishes_total", "Messages finished.", |channel| {
        channel.finishes
    }),
    gauge("nsquorum_channel_dead", "Dead letters.", |channel| channel.dead),
    gauge(
        "nsquorum_channel_retrying",
        "Unfinished messages that have failed, and are not dead.",
        |channel| channel.retrying,
    ),
    gauge(
        "nsquorum_channel_withdrawn",
        "Kept messages that a seek would skip.",
        |channel| channel.withdrawn,
    ),
    gauge(
        "nsquorum_channel_limited",
        "1 while messages wait because of rate or max_in_flight.",
        |channel| channel.is_limited.into(),
    ),
];

/// The lines for these topics, which this node leads. Without a snapshot nothing is known of ages and problems.
pub(super) fn text(topics: &[TopicStats], snapshot: Option<&Snapshot>) -> String {
    let subjects = snapshot
        .iter()
        .flat_map(|snapshot| &snapshot.problems)
        .map(|problem| &problem.subject);
    let troubled = subjects
        .filter_map(|subject| Some((subject.topic.as_deref()?, subject.channel.as_deref())))
        .collect();
    let Shown {
        topics,
        channels,
        left_out,
    } = Shown::of(topics, &troubled);
    let mut text = String::new();
    // Names have no characters that would have to be escaped.
    let of_topics = || topics.iter().map(|topic| (*topic, format!("topic=\"{}\"", topic.name)));
    let labels = |(topic, channel): &(&TopicStats, &ChannelStats)| {
        format!("topic=\"{}\",channel=\"{}\"", topic.name, channel.name)
    };
    write(&mut text, &OF_TOPICS, of_topics);
    write(&mut text, &OF_KEYS, || {
        of_topics().filter_map(|(topic, labels)| Some((topic.keys.as_ref()?, labels)))
    });
    write(&mut text, &OF_CHANNELS, || {
        channels.iter().map(|pair| (pair.1, labels(pair)))
    });
    write(&mut text, &OF_ORDERED, || {
        channels
            .iter()
            .filter_map(|pair| Some((pair.1.blocked_count.as_ref()?, labels(pair))))
    });
    if let Some(snapshot) = snapshot {
        let bytes =
            of_topics().filter_map(|(topic, labels)| Some((labels, snapshot.figures(topic.name.as_str())?.bytes)));
        family(
            &mut text,
            ("nsquorum_topic_bytes", "gauge"),
            "About how long the log of the topic is.",
            bytes,
        );
        let figures = || {
            channels.iter().filter_map(|pair| {
                Some((
                    labels(pair),
                    snapshot.channel(pair.0.name.as_str(), pair.1.name.as_str())?,
                ))
            })
        };
        let ages = figures().filter_map(|(labels, (row, _))| Some((labels, row.oldest_seconds?)));
        family(
            &mut text,
            ("nsquorum_channel_oldest_seconds", "gauge"),
            "Age of the oldest unfinished message.",
            ages,
        );
        write(&mut text, &OF_FIGURES, || {
            figures().map(|(labels, (_, figures))| (figures, labels))
        });
        let limits =
            of_topics().filter_map(|(topic, labels)| Some((labels, snapshot.figures(topic.name.as_str())?.max_bytes?)));
        family(
            &mut text,
            ("nsquorum_topic_max_bytes", "gauge"),
            "With so many bytes the topic refuses new messages.",
            limits,
        );
        of_cluster(&mut text, snapshot);
        of_affected(&mut text, snapshot);
    }
    let help = "Topics and channels that are not shown.";
    family(
        &mut text,
        ("nsquorum_topic_metrics_left_out", "gauge"),
        help,
        [(String::new(), left_out)],
    );
    text
}

fn of_affected(text: &mut String, snapshot: &Snapshot) {
    let mut counts_by_code = BTreeMap::new();
    let mut series = BTreeSet::new();
    for Affected {
        code,
        topic,
        channel,
        host,
    } in snapshot.affected()
    {
        let count = counts_by_code.entry(code).or_insert(0);
        *count += 1;
        if *count <= SHOWN_MAX {
            let host = host.replace(|sign: char| sign.is_control() || sign == '"' || sign == '\\', "_");
            series.insert(format!(
                "code=\"{code}\",topic=\"{topic}\",channel=\"{channel}\",host=\"{host}\""
            ));
        }
    }
    let help = "1 for each topic, channel or forwarding node that a problem or advice is about.";
    family(
        text,
        ("nsquorum_affected", "gauge"),
        help,
        series.into_iter().map(|labels| (labels, 1)),
    );
}

fn of_cluster(text: &mut String, snapshot: &Snapshot) {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for problem in &snapshot.problems {
        *counts
            .entry(format!("code=\"{}\",severity=\"{}\"", problem.code, problem.severity))
            .or_default() += 1;
    }
    family(
        text,
        ("nsquorum_problems", "gauge"),
        "Problems of the whole cluster, as this node sees them.",
        counts,
    );
    let mut advice: BTreeMap<String, u64> = BTreeMap::new();
    for given in &snapshot.advice {
        *advice.entry(format!("code=\"{}\"", given.code)).or_default() += 1;
    }
    family(
        text,
        ("nsquorum_advice", "gauge"),
        "Advice for the whole cluster, as this node sees it.",
        advice,
    );
    let mut hosts: BTreeMap<String, u64> = BTreeMap::new();
    for state in snapshot.host_states() {
        *hosts.entry(format!("state=\"{state}\"")).or_default() += 1;
    }
    family(
        text,
        ("nsquorum_hosts", "gauge"),
        "Forwarding nodes of the whole cluster, as this node sees them.",
        hosts,
    );
    let backup = snapshot
        .last_backup()
        .map(|time| (String::new(), time.0 / 1_000_000_000));
    family(
        text,
        ("nsquorum_last_backup_timestamp_seconds", "gauge"),
        "When the last backup was complete.",
        backup,
    );
    family(
        text,
        ("nsquorum_last_restore_point_timestamp_seconds", "gauge"),
        "The time of the newest restore point.",
        snapshot
            .last_restore_point()
            .map(|time| (String::new(), time.0 / 1_000_000_000)),
    );
    let me = snapshot.origin().answered_by;
    let name = me.name.replace(['"', '\\'], "_");
    let labels = format!(
        "version=\"{}\",node=\"{name}\",id=\"{}\"",
        env!("CARGO_PKG_VERSION"),
        me.id
    );
    family(
        text,
        ("nsquorum_build_info", "gauge"),
        "Always 1; the labels name the node and its release.",
        [(labels, 1)],
    );
}

/// What is shown by name.
struct Shown<'a> {
    topics: Vec<&'a TopicStats>,
    channels: Vec<(&'a TopicStats, &'a ChannelStats)>,
    left_out: usize,
}

impl<'a> Shown<'a> {
    /// `troubled` are the topics and channels that have problems.
    fn of(topics: &'a [TopicStats], troubled: &BTreeSet<(&str, Option<&str>)>) -> Self {
        fn first<T>(all: impl Iterator<Item = T>, is_troubled: impl Fn(&T) -> bool, left_out: &mut usize) -> Vec<T> {
            let (mut shown, others): (Vec<T>, Vec<T>) = all.partition(is_troubled);
            let room = SHOWN_MAX.saturating_sub(shown.len());
            *left_out += others.len().saturating_sub(room);
            shown.extend(others.into_iter().take(room));
            shown
        }
        let channels = topics
            .iter()
            .flat_map(|topic| topic.channels.iter().map(move |channel| (topic, channel)));
        let mut left_out = 0;
        Self {
            topics: first(
                topics.iter(),
                |topic| troubled.contains(&(topic.name.as_str(), None)),
                &mut left_out,
            ),
            channels: first(
                channels,
                |(topic, channel)| troubled.contains(&(topic.name.as_str(), Some(channel.name.as_str()))),
                &mut left_out,
            ),
            left_out,
        }
    }
}

fn write<'a, T: 'a, I: Iterator<Item = (&'a T, String)>>(text: &mut String, metrics: &[Metric<T>], of: impl Fn() -> I) {
    for metric in metrics {
        let values = of().map(|(subject, labels)| (labels, (metric.value)(subject)));
        family(text, (metric.name, metric.kind), metric.help, values);
    }
}

fn family(
    text: &mut String,
    (name, kind): (&str, &str),
    help: &str,
    values: impl IntoIterator<Item = (String, impl Display)>,
) {
    // Writing to a String does not fail.
    _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    for (labels, value) in values {
        _ = match labels.is_empty() {
            true => writeln!(text, "{name} {value}"),
            false => writeln!(text, "{name}{{{labels}}} {value}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_broker::{DeliveriesByNearness, Nearness};

    use super::*;

    fn topic(name: &str, channels: usize) -> TopicStats {
        let channel = |number| ChannelStats {
            name: format!("channel-{number}").parse().expect("a name"),
            depth: 5,
            in_flight_count: 2,
            deferred_count: 1,
            message_count: 40,
            requeue_count: 3,
            timeout_count: 4,
            suspect_finish_count: 2,
            incarnation: 0,
            deliveries: DeliveriesByNearness::all(Some(Nearness::Zone), 30),
            paused: false,
            consumer_count: 6,
            clients: Vec::new(),
            latency: None,
            blocked_count: None,
        };
        TopicStats {
            name: name.parse().expect("a name"),
            is_leader: true,
            depth: 7,
            message_count: 50,
            message_bytes: 1000,
            paused: false,
            channels: (0..channels).map(channel).collect(),
            latency: None,
            keys: None,
        }
    }

    #[test]
    fn every_topic_and_channel_has_its_lines_under_one_type_each() {
        let text = text(&[topic("orders", 1), topic("bills", 0)], None);
        for expected in [
            "# TYPE nsquorum_topic_messages_total counter\nnsquorum_topic_messages_total{topic=\"orders\"} 50\n\
             nsquorum_topic_messages_total{topic=\"bills\"} 50\n",
            "nsquorum_topic_depth{topic=\"orders\"} 7\n",
            "# TYPE nsquorum_channel_depth gauge\nnsquorum_channel_depth{topic=\"orders\",channel=\"channel-0\"} 5\n",
            "nsquorum_channel_consumers{topic=\"orders\",channel=\"channel-0\"} 6\n",
            "nsquorum_channel_requeues_total{topic=\"orders\",channel=\"channel-0\"} 3\n",
            "nsquorum_channel_timeouts_total{topic=\"orders\",channel=\"channel-0\"} 4\n",
            "nsquorum_channel_late_finishes_total{topic=\"orders\",channel=\"channel-0\"} 2\n",
            "nsquorum_topic_metrics_left_out 0\n",
        ] {
            assert!(text.contains(expected), "{expected}\nin\n{text}");
        }
    }

    #[test]
    fn the_number_of_lines_is_bounded() {
        let topics: Vec<_> = (0..SHOWN_MAX + 3)
            .map(|number| topic(&format!("topic-{number}"), 2))
            .collect();
        let text = text(&topics, None);
        let of_all = OF_TOPICS.len() + OF_CHANNELS.len();
        let lines = SHOWN_MAX * of_all + of_all + OF_KEYS.len() + OF_ORDERED.len() + 2;
        assert_eq!(text.lines().filter(|line| !line.starts_with("# HELP")).count(), lines);
        let left_out = 3 + 2 * (SHOWN_MAX + 3) - SHOWN_MAX;
        assert!(text.ends_with(&format!("nsquorum_topic_metrics_left_out {left_out}\n")));
    }

    #[test]
    fn a_channel_with_a_problem_is_never_left_out() {
        let topics = [topic("bills", SHOWN_MAX), topic("orders", 1)];
        let last = topics[1].channels[0].name.as_str();
        let shown = Shown::of(&topics, &BTreeSet::from([("orders", Some(last))]));
        assert_eq!(
            (shown.channels[0].0.name.as_str(), shown.channels.len(), shown.left_out),
            ("orders", SHOWN_MAX, 1)
        );
    }
}
