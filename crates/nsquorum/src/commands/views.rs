//! Tables and pages that several commands show.

use nsquorum_api::v1::{Channel, ChannelDetail, Client, MessageDetail, Node};
use nsquorum_api::{Problem, SettingValues, Timestamp};
use nsquorum_display::{Body, bytes, counted, duration, number, rate, shortened, visible};

use super::output::{UNKNOWN, facts, figure, or_dash, paragraphs, table, time};

/// Of what a client says of itself, in a table.
const CELL_CHARS_MAX: usize = 40;

/// A state for a page. Appends `(metrics from TIME)` if the page's metrics are old.
pub(super) fn dated(state: impl ToString, is_current: bool, measured_at: Option<Timestamp>) -> String {
    match measured_at {
        Some(measured) if !is_current => format!("{} (metrics from {})", state.to_string(), time(measured)),
        _ => state.to_string(),
    }
}

/// A figure for a table, which has no room for times. An old value is shown as unknown.
fn if_current<T>(is_current: bool, value: Option<T>, form: impl FnOnce(T) -> String) -> String {
    if is_current {
        figure(value, form)
    } else {
        UNKNOWN.to_owned()
    }
}

pub(super) fn channels(channels: &[Channel]) -> String {
    let headings = [
        "TOPIC",
        "CHANNEL",
        "STATE",
        ">OLDEST",
        ">WAITING",
        ">IN FLIGHT",
        ">DEFERRED",
        ">DEAD",
        ">CONSUMERS",
        ">DONE/S",
        ">DONE IN",
    ];
    let row = |channel: &Channel| {
        [
            channel.topic.clone(),
            channel.channel.clone(),
            channel.state.to_string(),
            if_current(channel.current, channel.oldest_seconds, duration),
            if_current(channel.current, channel.waiting, number),
            if_current(channel.current, channel.in_flight, number),
            if_current(channel.current, channel.deferred, number),
            if_current(channel.current, channel.dead, number),
            if_current(channel.current, channel.consumers, number),
            figure(channel.finished_per_second, rate),
            or_dash(channel.done_in_seconds.map(duration)),
        ]
    };
    table(headings, channels.iter().map(row))
}

/// Empty without clients.
pub(super) fn clients(clients: &[Client]) -> String {
    let headings = [
        "ADDRESS",
        "CLIENT",
        "IDENTITY",
        "NODE",
        "CONSUMES",
        ">READY",
        ">IN FLIGHT",
        ">FINISHED",
        ">PUBLISHED",
        "AGENT",
    ];
    let cut = |text: &str| shortened(text, CELL_CHARS_MAX).into_owned();
    let row = |client: &Client| {
        let consumed = client.topic.as_ref().zip(client.channel.as_ref());
        let of_consumer = |count: Option<u64>| consumed.map_or_else(|| "-".to_owned(), |_| figure(count, number));
        [
            client.address.clone(),
            cut(&client.client_id),
            or_dash(client.identity.as_deref().map(cut)),
            client.node.name.clone(),
            or_dash(consumed.map(|(topic, channel)| format!("{topic}/{channel}"))),
            of_consumer(client.ready),
            of_consumer(client.in_flight),
            of_consumer(client.finished),
            number(client.published),
            cut(&client.user_agent),
        ]
    };
    match clients.is_empty() {
        true => String::new(),
        false => table(headings, clients.iter().map(row)),
    }
}

pub(super) fn node_state(node: &Node) -> String {
    match nsquorum_api::v1::health_trouble(&node.health) {
        Some(trouble) => format!("{}, {trouble}", node.state),
        None if node.leaving => format!("{}, leaving", node.state),
        None if node.draining => format!("{}, draining", node.state),
        None => node.state.to_string(),
    }
}

pub(super) fn nodes(nodes: &[Node]) -> String {
    let headings = [
        "NODE",
        "STATE",
        ">LEADS",
        ">REPLICAS",
        ">DISK FREE",
        ">SYNC P99",
        ">CLIENTS",
        ">MEMORY",
    ];
    let row = |node: &Node| {
        [
            node.node.name.clone(),
            node_state(node),
            number(node.leads),
            number(node.replicas),
            if_current(node.current, node.disk_free_bytes, bytes),
            if_current(node.current, node.sync_p99_seconds, duration),
            if_current(node.current, node.connections, number),
            if_current(node.current, node.memory_bytes, bytes),
        ]
    };
    table(headings, nodes.iter().map(row))
}

/// A line for each.
pub(super) fn problems(problems: &[Problem]) -> String {
    let line = |problem: &Problem| format!("  - {}. {}", visible(&problem.text), visible(&problem.advice));
    problems.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// ` NAME=VALUE` for each setting that has a value.
pub(super) fn settings(settings: &SettingValues) -> String {
    let pair = |(name, value): (&String, &Option<String>)| Some(format!(" {name}={}", value.as_ref()?));
    // Of the many settings that most channels leave alone, only these are shown at their defaults.
    let is_shown = |(name, value): &(&String, &Option<String>)| match name.as_str() {
        "max_attempts" | "order" | "protect" => true,
        "http_receive" => value.as_deref() != Some("on"),
        _ => !matches!(value.as_deref(), Some("off" | "alone" | "keep")),
    };
    visible(&settings.iter().filter(is_shown).filter_map(pair).collect::<String>()).into_owned()
}

pub(super) fn channel(detail: &ChannelDetail) -> String {
    let channel = &detail.channel;
    let oldest = channel.oldest_id.map(|id| format!(", {id}")).unwrap_or_default();
    let mut figures = vec![
        ("oldest", figure(channel.oldest_seconds, duration) + &oldest),
        ("waiting", figure(channel.waiting, number)),
        ("in flight", figure(channel.in_flight, number)),
        ("deferred", figure(channel.deferred, number)),
        ("dead", figure(channel.dead, number)),
        ("parked", figure(channel.parked, number)),
        ("finished/s", figure(channel.finished_per_second, rate)),
        ("consumers", figure(channel.consumers, number)),
        (
            "in sync",
            format!("{}/{}", figure(channel.in_sync, number), channel.replicas),
        ),
        (
            "settings",
            figure(detail.settings.as_ref(), |all| settings(all).trim().to_owned()),
        ),
    ];
    figures.extend(channel.done_in_seconds.map(|seconds| ("done in", duration(seconds))));
    figures.extend(channel.last_finish.map(|finish| ("last finish", time(finish))));
    figures.extend(channel.last_consumer.clone().map(|name| ("last consumer", name)));
    for (name, count) in [
        ("retrying", channel.retrying),
        ("withdrawn", channel.withdrawn),
        ("given up", channel.given_up),
    ] {
        figures.extend(count.filter(|count| *count > 0).map(|count| (name, number(count))));
    }
    let state = dated(channel.state, channel.current, channel.measured_at);
    let title = format!("channel {}/{}: {state}", channel.topic, channel.channel);
    paragraphs([
        visible(&title).into_owned(),
        problems(&detail.problems),
        facts(figures),
        clients(&detail.consumers),
        oldest_held(&detail.consumers),
    ])
}

/// A line for each consumer that holds a message.
fn oldest_held(consumers: &[Client]) -> String {
    let line = |client: &Client| {
        let (name, id) = (shortened(&client.client_id, CELL_CHARS_MAX), client.oldest_held?);
        Some(visible(&format!("the oldest message of {name} at {} is {id}", client.address)).into_owned())
    };
    consumers.iter().filter_map(line).collect::<Vec<_>>().join("\n")
}

/// The free space of each node, and when it will be used up.
pub(super) fn disks(nodes: &[Node]) -> String {
    let row = |node: &Node| {
        [
            node.node.name.clone(),
            if_current(node.current, node.disk_free_bytes, bytes),
            node.disk_full_in_seconds
                .map_or_else(|| "no forecast".to_owned(), duration),
        ]
    };
    table(["NODE", ">DISK FREE", ">FULL IN"], nodes.iter().map(row))
}

/// A message with its state in each channel, and its body indented.
pub(super) fn message(detail: &MessageDetail) -> String {
    let message = &detail.message;
    let mut about = vec![
        ("published", time(message.timestamp)),
        ("size", counted(message.size, "byte")),
    ];
    about.extend(message.dedup_key.clone().map(|key| ("dedup key", key)));
    about.extend(message.order_key.clone().map(|key| ("order key", key)));
    about.extend(
        message
            .headers
            .iter()
            .map(|(name, value)| ("header", format!("{name}={value}"))),
    );
    about.extend(
        message
            .key_released
            .then(|| ("released", "its dedup key counts no more".to_owned())),
    );
    about.extend(message.failure.clone().map(|failure| ("reason", failure.reason)));
    let rows = detail.channels.iter().map(|place| {
        let death = place.death.as_ref();
        [
            place.channel.clone(),
            figure(place.state, |state| state.to_string()),
            or_dash(place.attempts),
            or_dash(death.map(|death| time(death.time))),
            or_dash(death.map(|death| &death.cause)),
            or_dash(
                death
                    .and_then(|death| death.consumer.as_ref())
                    .or(place.holder.as_ref()),
            ),
            or_dash(place.parked),
            or_dash(place.due.map(time)),
            or_dash(
                place
                    .failure
                    .as_ref()
                    .map(|failure| failure.reason.as_str())
                    .or(place.withdrawn.then_some("(withdrawn)")),
            ),
        ]
    });
    let places = table(
        [
            "CHANNEL",
            "STATE",
            ">ATTEMPTS",
            "DIED",
            "CAUSE",
            "CONSUMER",
            ">PARKED",
            "DUE",
            "REASON",
        ],
        rows,
    );
    let lines = Body::formatted(&message.body).lines.into_iter();
    let lines = lines.map(|line| line.iter().map(|token| visible(&token.text)).collect::<String>());
    let is_cut = (message.body.len() as u64) < message.size;
    let rest = is_cut.then(|| "… `nsquorum peek --raw --id` prints the whole body".to_owned());
    paragraphs([
        format!("message {} of {}\n{}", message.id, visible(&detail.topic), facts(about)),
        if detail.channels.is_empty() {
            String::new()
        } else {
            places
        },
        super::history::paragraph(detail),
        lines.chain(rest).collect::<Vec<_>>().join("\n"),
    ])
}
