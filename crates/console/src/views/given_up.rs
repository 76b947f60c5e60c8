//! The ways to the messages that clients have probably given up.

use nsquorum_api::v1::{ActionKind, Channel, GetChannels};

use super::parts::{channel_href, channel_name, count};
use crate::context::{Context, href};
use crate::widgets::block::Block;
use crate::widgets::inline::{Line, link, small, text};
use crate::widgets::table::Table;

/// Empty if the channel has none.
pub(super) fn actions(context: &Context<'_>, channel: &Channel) -> Line {
    if channel.given_up.unwrap_or_default() == 0 {
        return Line::default();
    }
    let topic = ("topic", channel.topic.as_str());
    let name = ("channel", channel.channel.as_str());
    let list = href("topic", &[topic, name, ("tab", "messages"), ("state", "given_up")]);
    let redrive = context.action(
        "Redrive all…",
        ActionKind::Redrive,
        &[topic, name, ("given_up", "true")],
    );
    link(list, text("Review")).class("btn flat accent") + redrive.class("flat accent")
}

/// The channels that have some, if there are any.
pub(super) async fn card(context: &Context<'_>) -> Option<Block> {
    let list = context.get(GetChannels {
        given_up: Some(true),
        ..GetChannels::default()
    });
    let mut table = Table::new("Channels with given-up messages", "Channel|>Messages|>Actions");
    for row in &list.await.ok()?.items {
        let Channel { topic, channel, .. } = row;
        let name = link(channel_href("channel", topic, channel), channel_name(topic, channel));
        table.row(
            format!("{topic}/{channel}"),
            "",
            vec![name, count(row.given_up), actions(context, row)],
        );
    }
    if table.is_empty() {
        return None;
    }
    let note = small("Finished at their sixth delivery or later, and kept for up to a week.").class("wide");
    Some(Block::Card("Probably given up", note, vec![Block::Table(table)]))
}
