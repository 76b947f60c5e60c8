//! One channel: how far it is, who consumes it, and what each consumer holds.

use futures_util::future::join;
use nsquorum_api::v1::{ActionKind as Kind, Channel, ChannelDetail, ChannelState, Failure, GetChannel, GetHistory};
use nsquorum_display::shell_word;

use super::parts::{self, channel_href, count, figure, message_link, per_second, topic_href};
use super::{channels, clients, settings};
use crate::context::{Context, href};
use crate::source::fetch;
use crate::widgets::block::{Block, View};
use crate::widgets::inline::{Line, dim, link, menu, small, tag, text};
use crate::widgets::table::Table;

pub(super) async fn view(context: &Context<'_>) -> Result<View, Failure> {
    let (topic, name) = (context.query.text("topic"), context.query.text("channel"));
    let detail = GetChannel {
        topic: topic.to_owned(),
        channel: name.to_owned(),
    };
    let history = context.get(GetHistory {
        topic: Some(topic.to_owned()),
        channel: Some(name.to_owned()),
        node: None,
        range: Some(context.range()),
    });
    let (answer, history) = join(fetch(context.source, detail), history).await;
    let answer = answer?;
    let (detail, channel) = (&answer.content, &answer.content.channel);
    let action = |label, kind| context.action(label, kind, &[("topic", topic), ("channel", name)]);

    let mut blocks = Vec::from_iter(parts::problems(context, &detail.problems, None));
    let figures = vec![
        figure(text("Oldest unfinished"), channels::oldest(channel), ""),
        figure(text("Waiting"), count(channel.waiting), ""),
        figure(text("In flight"), count(channel.in_flight), ""),
        figure(text("Deferred"), count(channel.deferred), ""),
        figure(text("Finished"), per_second(channel.finished_per_second), "/s"),
        figure(text("Dead letters"), channels::dead(channel), ""),
    ];
    blocks.push(Block::Group(
        if channel.current {
            "card figures six"
        } else {
            "card figures six old"
        },
        figures,
    ));
    blocks.push(parts::charts(&history));
    blocks.push(Block::Card(
        "Consumers",
        clients::missing(&answer.origin),
        vec![consumers(context, detail)],
    ));
    let change = action("Change…", Kind::ConfigureChannel).class("flat accent end");
    let cards = vec![
        progress(context, channel),
        Block::Card("Settings", change, vec![settings::table(detail.settings.as_ref())]),
    ];
    blocks.push(Block::Group("split even", cards));

    let pause = match channel.paused {
        true => action("Unpause…", Kind::UnpauseChannel),
        false if channel.state == ChannelState::Paused => {
            context.action("Unpause the topic…", Kind::UnpauseTopic, &[("topic", topic)])
        }
        false => action("Pause…", Kind::PauseChannel),
    };
    let peek = href("topic", &[("topic", topic), ("tab", "messages"), ("channel", name)]);
    let destroy =
        action("Empty…", Kind::EmptyChannel).class("bad") + action("Delete…", Kind::DeleteChannel).class("bad");
    let state = channels::state(context, channel) + detail.protected.then(|| tag("dim", "Protected"));
    Ok(View {
        heading: link(topic_href(topic, ""), text(topic)).class("dim light") + dim("/").class("light") + text(name),
        tools: context.range_choice()
            + link(peek, text("Peek")).class("btn")
            + pause
            + action("Seek…", Kind::Seek)
            + menu(destroy),
        ..View::new(&format!("{topic} / {name}"), state, blocks)
    })
}

fn progress(context: &Context<'_>, channel: &Channel) -> Block {
    let oldest = channel.oldest_id.map(|id| {
        let fields = [
            ("topic", channel.topic.as_str()),
            ("channel", &channel.channel),
            ("id", &id.to_string()),
        ];
        // The oldest may only wait behind a dead letter.
        let remedy = match channel.parked {
            Some(0) => context.action("Cancel…", Kind::Finish, &fields),
            _ => link(
                channel_href("dead", &channel.topic, &channel.channel),
                text("Review dead letters"),
            )
            .class("btn"),
        };
        message_link(&channel.topic, id) + remedy.class("flat accent")
    });
    let none = || if channel.current { dim("none") } else { parts::unknown() };
    let finish = channel
        .last_finish
        .map(|time| text(context.moment(time)) + small(format!("{} ago", context.age(time))));
    let retries = (channel.retrying > Some(0)).then(|| {
        let [topic, name] = [("topic", channel.topic.as_str()), ("channel", &channel.channel)];
        link(href("topic", &[topic, name, ("tab", "scheduled")]), text("Due times")).class("btn flat accent")
            + context
                .action("Retry now…", Kind::Retry, &[topic, name])
                .class("flat accent")
    });
    let facts = vec![
        ("Oldest message", oldest.unwrap_or_else(none)),
        ("Last finish", finish.unwrap_or_else(|| dim("not known"))),
        (
            "Last consumer",
            channel.last_consumer.as_ref().map_or_else(|| dim("none seen"), text),
        ),
        ("Retrying", count(channel.retrying) + retries),
        ("Parked", count(channel.parked)),
        ("Given up", count(channel.given_up)),
        ("Withdrawn", count(channel.withdrawn)),
        ("In sync", parts::in_sync(channel.in_sync, channel.replicas)),
    ];
    let audit = parts::more(channel_href("audit", &channel.topic, &channel.channel), "Audit");
    Block::Card("Progress", audit, vec![Block::Facts(facts)])
}

fn consumers(context: &Context<'_>, detail: &ChannelDetail) -> Block {
    let Channel { topic, channel, .. } = &detail.channel;
    let headings = "Consumer|~Library|~Node|>Holds|Oldest held|>~Finished|>~Requeued|>~Connected";
    let mut table = Table::new("Consumers", headings);
    for client in &detail.consumers {
        let cells: Vec<Line> = vec![
            clients::name(client),
            text(&client.user_agent).class("free"),
            text(&client.node.name),
            clients::holds(client),
            client
                .oldest_held
                .map_or_else(|| dim("none"), |id| message_link(topic, id)),
            count(client.finished),
            count(client.requeued),
            text(context.age(client.connected_at)),
        ];
        table.row(clients::key(client), "", cells);
    }
    let command = format!("nsquorum peek {} {}", shell_word(topic), shell_word(channel));
    Block::table_or_empty(
        table,
        "No consumer is connected, and no HTTP worker waits. This shows the messages without consuming them:",
        &command,
    )
}
