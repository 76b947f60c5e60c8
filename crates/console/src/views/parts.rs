//! Figures, links and cards that several views show.

use nsquorum_api::v1::{Failure, History, List, Sort};
use nsquorum_api::{Id, Message, Problem, ProblemCode, Severity, Timestamp};
use nsquorum_display::{Body, BodyForm, duration, lossy_text, number, rate, shortened};

use crate::context::{Context, href};
use crate::widgets::block::Block;
use crate::widgets::chart::{Chart, Series, Unit};
use crate::widgets::form::Field;
use crate::widgets::inline::{Line, bold, code, dim, icon, joined, link, prose, small, styled, text, wrapped};
use crate::widgets::table::Table;

pub(super) const PUBLISHED: Series = ("published_per_second", "published /s", "accent");
pub(super) const FINISHED: Series = ("finished_per_second", "finished /s", "ok");
const RETURNED: Series = ("returned_per_second", "requeued or timed out /s", "amber");
const OLDEST: Series = ("oldest_seconds", "oldest", "amber");

pub(super) fn unknown() -> Line {
    styled("unknown", "unknown")
}

pub(super) fn known<T>(value: Option<T>, show: impl FnOnce(T) -> String) -> Line {
    value.map_or_else(unknown, |value| text(show(value)))
}

pub(super) fn count(value: Option<u64>) -> Line {
    known(value, number).class(if value == Some(0) { "dim" } else { "" })
}

pub(super) fn per_second(value: Option<f64>) -> Line {
    known(value, rate).class(if value == Some(0.0) { "dim" } else { "" })
}

pub(super) fn seconds(value: Option<f64>) -> Line {
    known(value, duration).class(if value == Some(0.0) { "dim" } else { "" })
}

/// The number of dead letters, as a link to them if there are any.
pub(super) fn dead_count(dead: Option<u64>, href: String) -> Line {
    match dead {
        Some(1..) => link(href, count(dead).class("b warn")),
        _ => count(dead),
    }
}

pub(super) fn in_sync(in_sync: Option<u64>, replicas: u64) -> Line {
    let Some(in_sync) = in_sync else { return unknown() };
    let pips = (0..replicas).map(|place| styled(if place < in_sync { "" } else { "off" }, ""));
    wrapped("pips", pips.collect()) + dim(format!("{in_sync} of {replicas}"))
}

/// The time of figures that are old.
pub(super) fn as_of(context: &Context<'_>, is_current: bool, time: Option<Timestamp>) -> Option<Line> {
    let time = time.filter(|_| !is_current)?;
    Some(small(format!("as of {}", context.moment(time))))
}

/// For a list that is made from the topics' metrics.
pub(super) fn caveat(context: &Context<'_>) -> Option<Line> {
    context.overview.totals.caveat().map(bold)
}

pub(super) const fn row_class(is_current: bool) -> &'static str {
    if is_current { "" } else { "old" }
}

pub(super) fn topic_href(topic: &str, tab: &str) -> String {
    href("topic", &[("topic", topic), ("tab", tab)])
}

/// The URL of a view that is about one channel.
pub(super) fn channel_href(view: &str, topic: &str, channel: &str) -> String {
    href(view, &[("topic", topic), ("channel", channel)])
}

pub(super) fn channel_name(topic: &str, channel: &str) -> Line {
    dim(format!("{topic} /")) + bold(channel)
}

/// With its leading zeros in grey.
pub(super) fn message_id(id: Id) -> Line {
    let id = id.to_string();
    let (zeros, rest) = id.split_at(id.len() - id.trim_start_matches('0').len());
    joined(code(zeros).class("dim zeros") + code(rest)).class("id")
}

/// A dedup key or an order key. Line feeds join the parts of a key, so they are no cause for a mark.
pub(super) fn key(key: &str) -> Line {
    wrapped("parts", key.split('\n').map(text).collect())
}

pub(super) fn message_link(topic: &str, id: Id) -> Line {
    link(
        href("message", &[("topic", topic), ("id", &id.to_string())]),
        message_id(id),
    )
}

/// A link at the right end of a card's header.
pub(super) fn more(href: String, label: &str) -> Line {
    link(href, text(label)).class("accent end")
}

/// With a full stop. The first letter stays, because it may belong to a name.
pub(super) fn sentence(words: &str) -> String {
    format!("{}.", words.trim_end_matches('.'))
}

pub(crate) fn failure_text(failure: &Failure) -> Line {
    prose(&sentence(&failure.text)) + prose(&failure.advice) + code(failure.code.to_string()).class("dim")
}

/// Whether another caller, or the same one on a page of this node, could get an answer.
pub(super) const fn is_refusal(failure: &Failure) -> bool {
    matches!(failure.code.status(), 401 | 403)
}

/// A part of a view that could not be fetched. The rest of the view is shown.
pub(super) fn failed(failure: &Failure) -> Block {
    Block::Row("bar dim", failure_text(failure))
}

/// Sortable columns, by their headings.
pub(super) fn sortable(context: &Context<'_>, table: &mut Table, sorted: Sort, columns: &[(&str, Sort)]) {
    for (name, sort) in columns {
        table.sortable(name, context.query.with("sort", &sort.to_string()), *sort == sorted);
    }
}

/// The last line of a list. `cursor` is the parameter that takes `next`.
pub(super) fn pager(context: &Context<'_>, summary: String, cursor: &str, next: Option<String>) -> Block {
    let step = |value: &str, label| link(context.query.with(cursor, value), text(label)).class("btn");
    let first = (!context.query.text(cursor).is_empty()).then(|| step("", "First page"));
    let steps = Line::default() + first + next.map(|next| step(&next, "Next page"));
    Block::Row("bar row", small(summary) + wrapped("row end", steps))
}

/// A page of topics or channels, between its filter and its pager.
pub(super) fn filtered_list<Row>(context: &Context<'_>, list: List<Row>, states: &[&str], table: Block) -> Block {
    let query = &context.query;
    let filter = Block::Filter(vec![
        Field::text("q", "Name", "A part of a name, or invoices.*", query.text("q")),
        Field::select("state", "State", query.text("state"), options("any", states)),
        Field::hidden("sort", query.text("sort")),
    ]);
    let summary = format!("{} of {}", list.items.len(), number(list.total));
    Block::untitled(vec![filter, table, pager(context, summary, "after", list.next)])
}

/// Values and labels for a filter, from the words of the API.
pub(super) fn options(any: &str, words: &[&str]) -> Vec<(String, String)> {
    let words = words.iter().map(|word| ((*word).to_owned(), word.replace('_', " ")));
    [(String::new(), any.to_owned())].into_iter().chain(words).collect()
}

pub(super) fn figure(label: Line, value: Line, unit: &str) -> Block {
    let value = Block::Row("big", value + small(unit));
    Block::Group("figure", vec![Block::Row("small row", label), value])
}

pub(super) fn legend(colour: &str, label: &str) -> Line {
    styled("key", "").class(colour) + text(label)
}

pub(super) fn chart(history: &Result<History, Failure>, unit: Unit, series: &[Series]) -> Block {
    let history = history.as_ref();
    history.map_or_else(failed, |history| Block::Chart(Chart::new(history, unit, series)))
}

/// Rates and age of a topic or channel.
pub(super) fn charts(history: &Result<History, Failure>) -> Block {
    let keys = legend("accent", "published") + legend("ok", "finished") + legend("amber", "requeued or timed out");
    let rates = chart(history, Unit::Count, &[PUBLISHED, FINISHED, RETURNED]);
    let age = chart(history, Unit::Seconds, &[OLDEST]);
    let cards = vec![
        Block::Card("Messages a second", wrapped("small row end", keys), vec![rates]),
        Block::Card("Oldest unfinished message", Line::default(), vec![age]),
    ];
    Block::Group("split even charts", cards)
}

/// The text of a problem as a sentence, with a capital letter unless it begins with a name.
fn headline(context: &Context<'_>, problem: &Problem) -> String {
    let nodes = context.overview.nodes.iter().map(|node| &node.node.name);
    let begins_with_name = nodes
        .chain(&problem.subject.topic)
        .any(|name| problem.text.starts_with(name));
    let mut headline = sentence(&problem.text);
    if let Some(first) = headline.get_mut(..1).filter(|_| !begins_with_name) {
        first.make_ascii_uppercase();
    }
    headline
}

/// A card with one row for each problem, or nothing.
pub(super) fn problems(context: &Context<'_>, problems: &[Problem], last: Option<Block>) -> Option<Block> {
    let rows = problems.iter().map(|problem| {
        let subject = &problem.subject;
        let target = match (&subject.topic, &subject.channel) {
            (Some(topic), Some(channel)) if problem.code == ProblemCode::DeadLetters => {
                (channel_href("dead", topic, channel), "Review")
            }
            (Some(topic), Some(channel)) => (channel_href("channel", topic, channel), "Open channel"),
            (Some(topic), None) if let Some(id) = subject.id => (
                href("message", &[("topic", topic), ("id", &id.to_string())]),
                "Open message",
            ),
            (Some(topic), None) => (topic_href(topic, ""), "Open topic"),
            _ => (href("nodes", &[]), "Open nodes"),
        };
        let is_here = target.0 == context.query.with("range", "");
        let sign = match problem.severity {
            Severity::Warning => icon("warn").class("warn"),
            Severity::Degraded | Severity::Unavailable => icon("stop").class("bad"),
        };
        let words = bold(headline(context, problem)) + prose(&problem.advice).class("dim");
        let open = (!is_here).then(|| link(target.0, text(target.1)).class("btn"));
        Block::Row("problem", sign + wrapped("", words) + open)
    });
    (!problems.is_empty()).then(|| Block::Group("card problems", rows.chain(last).collect()))
}

const EXCERPT_CHARS: usize = 120;

pub(super) fn excerpt(message: &Message) -> Line {
    let shown = match Body::raw(&message.body).form {
        BodyForm::Hex => message.body.iter().map(|byte| format!("{byte:02x} ")).collect(),
        _ => lossy_text(&message.body),
    };
    code(shortened(&shown, EXCERPT_CHARS)).class("excerpt")
}

pub(super) fn keys(message: &Message) -> Line {
    wrapped(
        "free",
        message.dedup_key.as_deref().map(key).unwrap_or_default()
            + message
                .order_key
                .as_deref()
                .map(|order_key| key(order_key).class("small block")),
    )
}
