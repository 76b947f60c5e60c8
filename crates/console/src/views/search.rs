//! Topics and channels by name, and messages by id, key or text.

use futures_util::future::join3;
use nsquorum_api::v1::{Failure, Found, FoundBy, GetChannels, GetFound, GetTopics};
use nsquorum_display::{counted, number};

use super::parts::{self, message_link, topic_href};
use super::{channels, messages, topics};
use crate::context::{Context, href};
use crate::widgets::block::{Block, View};
use crate::widgets::inline::{Line, bold, code, dim, link, small, tag, text};
use crate::widgets::table::Table;

const NAMES_SHOWN: u64 = 10;

fn hits(context: &Context<'_>, found: &Found) -> Vec<Block> {
    let mut table = Table::new("Messages", "Message|Topic|~Found by|~Published|~Keys|Body");
    for hit in &found.hits {
        let by = match hit.by {
            FoundBy::Id => tag("ok", "its id"),
            FoundBy::Key => tag("ok", "its key"),
            FoundBy::Text => tag("dim", "its text"),
        };
        let cells = vec![
            message_link(&hit.topic, hit.message.id),
            link(topic_href(&hit.topic, ""), bold(&hit.topic)),
            by,
            dim(context.moment(hit.message.timestamp)),
            messages::keys(&hit.message),
            messages::excerpt(&hit.message),
        ];
        table.row(format!("{} {}", hit.topic, hit.message.id), "", cells);
    }
    let rest = (!found.complete).then(|| small("There may be more: the tab Messages of a topic searches all of it."));
    let summary = small(format!("Looked at {}.", counted(found.scanned, "message"))) + rest;
    let table = match table.is_empty() {
        true => Block::Row("bar", dim("No message was found.")),
        false => Block::Table(table),
    };
    vec![table, Block::Row("bar", summary)]
}

pub(super) async fn view(context: &Context<'_>) -> Result<View, Failure> {
    let q = context.query.text("q").trim();
    if q.is_empty() {
        let lead = "Type the name of a topic or channel, a message id, a key, text or /field=value.";
        return Ok(View::new("Search", text(lead), Vec::new()));
    }
    let topics = context.get(GetTopics {
        q: Some(q.to_owned()),
        limit: Some(NAMES_SHOWN),
        ..GetTopics::default()
    });
    let channels = context.get(GetChannels {
        q: Some(q.to_owned()),
        limit: Some(NAMES_SHOWN),
        trend: Some(true),
        ..GetChannels::default()
    });
    let found = context.get(GetFound {
        q: q.to_owned(),
        topic: context.query.get("topic"),
    });
    let (topics, channels, found) = join3(topics, channels, found).await;
    let (topics, channels) = (topics?, channels?);
    let mut blocks = Vec::new();
    for (title, view, total, table) in [
        ("Topics", "topics", topics.total, topics::table(context, &topics.items)),
        (
            "Channels",
            "channels",
            channels.total,
            channels::table(context, &channels.items),
        ),
    ] {
        let all = parts::more(href(view, &[("q", q)]), &format!("All {}", number(total)));
        blocks.extend((total > 0).then(|| Block::Card(title, all, vec![Block::Table(table)])));
    }
    let messages = found
        .as_ref()
        .map_or_else(|failure| vec![parts::failed(failure)], |found| hits(context, found));
    blocks.push(Block::Card("Messages", Line::default(), messages));
    let hits = found
        .as_ref()
        .map(|found| counted(found.hits.len() as u64, "message") + ", ");
    let names = format!(
        "Found {}{} and {} for",
        hits.unwrap_or_default(),
        counted(topics.total, "topic"),
        counted(channels.total, "channel")
    );
    Ok(View {
        is_live: false,
        is_refusal: found.is_err_and(|failure| parts::is_refusal(&failure)),
        ..View::new("Search", text(names) + code(q), blocks)
    })
}
