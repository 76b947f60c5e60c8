//! Lists of topics.

use nsquorum_api::v1::{ActionKind, Failure, GetTopics, Sort, Topic, TopicState as State};
use nsquorum_display::{bytes, counted};

use super::parts::{self, as_of, count, known, per_second, row_class, seconds, topic_href};
use crate::context::{Context, href};
use crate::widgets::block::{Block, View};
use crate::widgets::inline::{Line, bold, dim, link, tag, text};
use crate::widgets::table::Table;

pub(super) fn state(context: &Context<'_>, topic: &Topic) -> Line {
    let state = match topic.state {
        State::NoLeader => tag("bad", "No leader"),
        State::Unknown => tag("dim", "Unknown"),
        State::Paused => tag("dim", "Paused"),
        State::NoChannel => tag("warn", "No channel"),
        State::Attention => tag("warn", "Needs attention"),
        State::Ok => dim("OK"),
    };
    state + topic.protected.then(|| tag("dim", "Protected")) + as_of(context, topic.current, topic.measured_at)
}

pub(super) fn table(context: &Context<'_>, topics: &[Topic]) -> Table {
    let headings = "Topic|State|>Oldest|>~Waiting|>~Published /s|>~Channels|>~Dead|>~Size|~Leader|~In sync";
    let mut table = Table::new("Topics", headings);
    for topic in topics {
        let cells = vec![
            link(topic_href(&topic.topic, ""), bold(&topic.topic)),
            state(context, topic),
            seconds(topic.oldest_seconds),
            count(topic.waiting),
            per_second(topic.published_per_second),
            count(topic.channels),
            parts::dead_count(topic.dead, topic_href(&topic.topic, "dead")),
            known(topic.bytes, bytes),
            topic
                .leader
                .as_ref()
                .map_or_else(|| dim("none"), |node| text(&node.name)),
            parts::in_sync(topic.in_sync, topic.nodes.len() as u64),
        ];
        table.row(&topic.topic, row_class(topic.current), cells);
    }
    table
}

pub(super) async fn view(context: &Context<'_>) -> Result<View, Failure> {
    let query = &context.query;
    let sort = query.get("sort").unwrap_or(Sort::Name);
    let list = context.get(GetTopics {
        q: query.get("q"),
        limit: query.get("limit"),
        after: query.get("after"),
        state: query.get("state"),
        sort: Some(sort),
    });
    let list = list.await?;
    let mut table = table(context, &list.items);
    let columns = [
        ("Topic", Sort::Name),
        ("Oldest", Sort::Oldest),
        ("Waiting", Sort::Waiting),
        ("Published /s", Sort::Rate),
        ("Dead", Sort::Dead),
        ("Size", Sort::Bytes),
    ];
    parts::sortable(context, &mut table, sort, &columns);
    let states = ["no_leader", "unknown", "paused", "no_channel", "attention", "ok"];
    let table = Block::table_or_empty(
        table,
        "No topic fits. The first message makes one:",
        "echo hello | nsquorum pub TOPIC",
    );
    let card = parts::filtered_list(context, list, &states, table);
    let totals = &context.overview.totals;
    let topics = counted(totals.topics, "topic");
    let lead = format!("{topics} with {}.", counted(totals.channels, "channel"));
    Ok(View {
        tools: link(href("channels", &[]), text("All channels")).class("btn")
            + context.action("Create topic…", ActionKind::CreateTopic, &[]),
        ..View::new("Topics", text(lead) + parts::caveat(context), vec![card])
    })
}
