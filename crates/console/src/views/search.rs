//! Topics and channels by name, and messages by id, key or text.

use futures_util::future::join3;
use nsquorum_api::v1::{Failure, Found, FoundBy, GetChannels, GetFound, GetTopics, Suggestion};
use nsquorum_display::{counted, number};

use super::parts::{self, topic_href};
use super::{channels, topics};
use crate::context::{Context, href};
use crate::widgets::block::{Block, View};
use crate::widgets::inline::{Line, bold, code, dim, link, small, tag, text};
use crate::widgets::table::Table;

const NAMES_SHOWN: u64 = 10;

/// One page of a search. `search.mjs` follows its link, and adds the rows of the next pages.
pub(super) fn hits(context: &Context<'_>, q: &str, found: &Found) -> Block {
    let mut table = Table::new("Messages", "Message|Topic|~Found by|~Published|~Keys|Body");
    for hit in &found.hits {
        let by = match hit.by {
            FoundBy::Id => tag("ok", "its id"),
            FoundBy::Key => tag("ok", "its key"),
            FoundBy::Text => tag("dim", "its text"),
        };
        // With its zeros also on a phone: commands that remove a message need all of it.
        let id = hit.message.id.to_string();
        let cells = vec![
            link(href("message", &[("topic", &hit.topic), ("id", &id)]), code(&id)).class("id")
                + hit
                    .message
                    .dedup_key
                    .as_deref()
                    .map(|key| parts::key(key).class("free narrow")),
            link(topic_href(&hit.topic, ""), bold(&hit.topic)),
            by,
            dim(context.moment(hit.message.timestamp)),
            parts::keys(&hit.message),
            parts::excerpt(&hit.message),
        ];
        table.row(format!("{} {}", hit.topic, hit.message.id), "", cells);
    }
    let had_hits = if table.is_empty() {
        context.query.text("found")
    } else {
        "true"
    };
    let scanned = counted(found.scanned, "message");
    let mut status = match &found.progress {
        Some(progress) => small(format!(
            "Looked at {scanned} so far, and there may be more. The search is {progress}."
        )),
        None if found.complete && had_hits.is_empty() => {
            dim("No message was found. The spelling must be exact.")
                + small(format!("Searched all that is stored: {scanned}."))
                + small(format!("But {}.", Found::REACH)).class("warn")
        }
        None if found.complete => small(format!("Searched all that is stored: {scanned}.")),
        None => small(format!("Looked at {scanned}.")),
    };
    status = status
        + found
            .gap
            .as_ref()
            .map(|gap| small(format!("Not everything could be searched. {gap}.")).class("warn"));
    if let Some(after) = &found.next {
        let next = href(
            "search",
            &[
                ("q", q),
                ("topic", context.query.text("topic")),
                ("found", had_hits),
                ("after", after),
            ],
        );
        let pauses = had_hits != context.query.text("found") && found.hits.iter().any(|hit| hit.is_named_by(q));
        status = status
            + link(next, text("Search further")).class(if pauses {
                "btn end further pauses"
            } else {
                "btn end further"
            });
    }
    for Suggestion { topic, id, key } in &found.suggestions {
        let page = href("message", &[("topic", topic), ("id", &id.to_string())]);
        status = status + small(format!("In {topic}, did you mean")) + link(page, code(key.replace('\n', " ")));
    }
    let table = (!table.is_empty()).then_some(Block::Table(table));
    Block::Group(
        "hits",
        table.into_iter().chain([Block::Row("bar row", status)]).collect(),
    )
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
        after: context.query.get("after"),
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
    let messages = found.as_ref().map_or_else(
        |failure| Block::Group("no-hits", vec![parts::failed(failure)]),
        |found| hits(context, q, found),
    );
    blocks.push(Block::Card("Messages", Line::default(), vec![messages]));
    let hits = found
        .as_ref()
        .ok()
        .filter(|found| found.complete && context.query.text("after").is_empty())
        .map(|found| counted(found.hits.len() as u64, "message") + ", ");
    let is_whole = hits.is_some() || found.is_err();
    let names = format!(
        "Found {}{} and {} for",
        hits.unwrap_or_default(),
        counted(topics.total, "topic"),
        counted(channels.total, "channel")
    );
    let names = if is_whole { names } else { "Results for".to_owned() };
    Ok(View {
        is_live: false,
        is_refusal: found.is_err_and(|failure| parts::is_refusal(&failure)),
        ..View::new("Search", text(names) + code(q), blocks)
    })
}
