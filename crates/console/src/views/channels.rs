//! Lists of channels.

use nsquorum_api::v1::{Channel, ChannelState as State, Failure, GetChannels, Sort};
use nsquorum_display::{duration, number};

use super::parts::{self, as_of, channel_href, channel_name, count, per_second, row_class};
use crate::context::Context;
use crate::widgets::block::{Block, View};
use crate::widgets::inline::{Line, dim, link, small, spark, tag, text};
use crate::widgets::plot::Plot;
use crate::widgets::table::Table;

/// A backlog below this stays near the bottom of its trend, so noise does not look like a peak.
const TREND_TOP_MIN: u64 = 100;

pub(super) fn state(context: &Context<'_>, channel: &Channel) -> Line {
    let state = match channel.state {
        State::NoLeader => tag("bad", "No leader"),
        State::Unknown => tag("dim", "Unknown"),
        State::Paused => tag("dim", "Paused"),
        State::NoConsumer => tag("warn", "No consumer"),
        State::Stuck => tag("bad", "Stuck"),
        State::Late => {
            let estimate = channel.done_in_seconds.map(duration);
            tag("warn", "Late") + estimate.map(|time| small(format!("catches up in {time}")))
        }
        State::Parked => tag(
            "warn",
            format!("{} parked", channel.parked.map_or("Some".to_owned(), number)),
        ),
        State::CatchingUp => match channel.done_in_seconds {
            Some(seconds) => tag("accent", format!("Catches up in {}", duration(seconds))),
            None => tag("accent", "Catches up"),
        },
        State::Behind => tag("accent", "Behind"),
        State::KeepsUp => dim("Keeps up"),
    };
    state + channel.limited.then(|| small("at its limit")) + as_of(context, channel.current, channel.measured_at)
}

const fn is_late(channel: &Channel) -> bool {
    matches!(channel.state, State::NoConsumer | State::Stuck | State::Late)
}

pub(super) fn oldest(channel: &Channel) -> Line {
    parts::seconds(channel.oldest_seconds).class(if is_late(channel) { "b warn" } else { "" })
}

pub(super) fn trend(channel: &Channel) -> Line {
    let colour = match channel.state {
        _ if is_late(channel) => "amber",
        State::CatchingUp | State::Behind => "accent",
        _ => "dim",
    };
    let top = channel
        .trend
        .iter()
        .flatten()
        .fold(TREND_TOP_MIN, |top, value| top.max(*value));
    let values: Vec<_> = channel
        .trend
        .iter()
        .map(|value| value.map(|value| value as f64))
        .collect();
    spark(Plot::new(&values, top as f64, colour))
}

pub(super) fn consumers(channel: &Channel) -> Line {
    match channel.state {
        State::NoConsumer => parts::known(channel.consumers, number).class("b warn"),
        _ => count(channel.consumers),
    }
}

pub(super) fn dead(channel: &Channel) -> Line {
    parts::dead_count(channel.dead, channel_href("dead", &channel.topic, &channel.channel))
}

pub(super) fn table(context: &Context<'_>, channels: &[Channel]) -> Table {
    let headings = "Channel|State|>Oldest|>~Waiting|~Last hour|>~Finished /s|>~Consumers|>~Dead|~In sync";
    let mut table = Table::new("Channels", headings);
    for channel in channels {
        let (topic, name) = (&channel.topic, &channel.channel);
        let cells = vec![
            link(channel_href("channel", topic, name), channel_name(topic, name)),
            state(context, channel),
            oldest(channel),
            count(channel.waiting),
            trend(channel),
            per_second(channel.finished_per_second),
            consumers(channel),
            dead(channel),
            parts::in_sync(channel.in_sync, channel.replicas),
        ];
        table.row(format!("{topic}/{name}"), row_class(channel.current), cells);
    }
    table
}

pub(super) async fn view(context: &Context<'_>) -> Result<View, Failure> {
    let query = &context.query;
    let sort = query.get("sort").unwrap_or(Sort::Oldest);
    let list = context.get(GetChannels {
        q: query.get("q"),
        after: query.get("after"),
        state: query.get("state"),
        sort: Some(sort),
        trend: Some(true),
        ..GetChannels::default()
    });
    let list = list.await?;
    let mut table = table(context, &list.items);
    let columns = [
        ("Channel", Sort::Name),
        ("Oldest", Sort::Oldest),
        ("Waiting", Sort::Waiting),
        ("Finished /s", Sort::Rate),
        ("Dead", Sort::Dead),
    ];
    parts::sortable(context, &mut table, sort, &columns);
    let states = [
        "no_leader",
        "unknown",
        "paused",
        "no_consumer",
        "stuck",
        "late",
        "parked",
        "catching_up",
        "behind",
        "keeps_up",
    ];
    let table = Block::table_or_empty(
        table,
        "No channel fits. A consumer makes one, and so does this:",
        "nsquorum channel create TOPIC NAME",
    );
    let card = parts::filtered_list(context, list, &states, table);
    Ok(View::new(
        "Channels",
        text("Each channel gets its own copy of a topic's messages.") + parts::caveat(context),
        vec![card],
    ))
}
