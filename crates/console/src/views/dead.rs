//! Dead letters, and the messages that are parked behind them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use futures_util::future::{OptionFuture, join, join3};
use nsquorum_api::v1::{
    ActionKind as Kind, Channel, Failure, GetAudit, GetChannel, GetChannels, GetMessage, GetMessages, MessageDetail,
    Messages, Sort,
};
use nsquorum_api::{Message, StateFilter};
use nsquorum_display::{counted, number, shell_word};

use super::parts::{self, channel_href, channel_name, count, message_id, row_class};
use super::{audit, channels, message, messages};
use crate::context::{Context, href};
use crate::letters::{self, FILTER, cause};
use crate::widgets::block::{Block, View};
use crate::widgets::form::Field;
use crate::widgets::inline::{Line, bold, code, dim, link, nav_link, pick, small, tag, text, wrapped};
use crate::widgets::table::Table;

const LETTERS_SHOWN: usize = 50;
const REASONS_SHOWN: usize = 8;
const PARKED_SHOWN: u64 = 5;
const AUDIT_RECORDS_SHOWN: u64 = 5;

fn redrive_all(context: &Context<'_>, channel: &Channel) -> Option<Line> {
    let dead = number(channel.dead.filter(|dead| *dead > 0)?);
    let fields = [("topic", channel.topic.as_str()), ("channel", &channel.channel)];
    Some(context.action(&format!("Redrive all {dead}…"), Kind::Redrive, &fields))
}

/// Those of the channels that have dead letters.
pub(super) fn channel_table(context: &Context<'_>, list: &[Channel]) -> Block {
    let mut table = Table::new(
        "Channels with dead letters",
        "Channel|~State|>Dead letters|>~Parked|>Actions",
    );
    for channel in list.iter().filter(|channel| channel.dead != Some(0)) {
        let (topic, name) = (&channel.topic, &channel.channel);
        let cells = vec![
            link(channel_href("dead", topic, name), channel_name(topic, name)),
            channels::state(context, channel),
            channels::dead(channel),
            count(channel.parked),
            link(channel_href("dead", topic, name), text("Review")).class("btn wide") + redrive_all(context, channel),
        ];
        table.row(format!("{topic}/{name}"), row_class(channel.current), cells);
    }
    let sentence = "There are no dead letters. With a limit on its attempts, a channel sets failing messages aside:";
    Block::table_or_empty(
        table,
        sentence,
        "nsquorum channel set TOPIC CHANNEL max_attempts=5 retry=10s,1m,1h",
    )
}

pub(super) async fn channel_list(context: &Context<'_>) -> Result<View, Failure> {
    let list = context.get(GetChannels {
        dead: Some(true),
        sort: Some(Sort::Dead),
        after: context.query.get("after"),
        ..GetChannels::default()
    });
    let list = list.await?;
    let pager = parts::pager(context, counted(list.total, "channel"), "after", list.next);
    let card = Block::untitled(vec![channel_table(context, &list.items), pager]);
    let lead = "Messages that have used up their attempts, or that a client has given up. They stay until they are \
                redriven or discarded.";
    Ok(View::new("Dead letters", text(lead), vec![card]))
}

pub(super) async fn view(context: &Context<'_>) -> Result<View, Failure> {
    let query = &context.query;
    let (topic, name) = (query.text("topic"), query.text("channel"));
    let of_channel = GetMessages {
        topic: topic.to_owned(),
        channel: Some(name.to_owned()),
        ..GetMessages::default()
    };
    let letters = letters::find(query, context.source);
    let detail = context.get(GetChannel {
        topic: topic.to_owned(),
        channel: name.to_owned(),
    });
    let trail = context.get(GetAudit {
        topic: Some(topic.to_owned()),
        channel: Some(name.to_owned()),
        limit: Some(AUDIT_RECORDS_SHOWN),
        ..GetAudit::default()
    });
    let (letters, detail, trail) = join3(letters, detail, trail).await;
    let (mut letters, channel) = (letters?, detail?.channel);
    let reasons = reasons(context, &letters);
    letters.messages.retain(|letter| letters::is_chosen(query, letter));
    let tools = tools(context, &channel, letters.messages.len() as u64);
    let ticked =
        (!letters.messages.is_empty()).then(|| Block::Row("bar row", picked_actions(context, "ticked", "selected")));
    letters.next = letters.messages.get(LETTERS_SHOWN).map(|next| next.id).or(letters.next);
    letters.messages.truncate(LETTERS_SHOWN);
    let wanted = letters
        .messages
        .iter()
        .find(|letter| Some(letter.id) == query.get("id"));
    let open = wanted.or(letters.messages.first());
    let (whole, parked) = match open {
        Some(letter) => fetch_open(context, letter, of_channel).await,
        None => (None, Vec::new()),
    };

    let mut list = vec![Block::Filter(vec![
        Field::hidden("topic", topic),
        Field::hidden("channel", name),
        Field::hidden("why", query.text("why")),
        Field::text(
            "match",
            "Contains",
            "Text, a key, a reason or /field=value",
            query.text("match"),
        ),
    ])];
    let rows = letters.messages.iter().map(|letter| {
        let is_open = open.is_some_and(|open| open.id == letter.id);
        letter_rows(context, letter, is_open.then_some(&parked))
    });
    let command = format!(
        "nsquorum channel set {} {} max_attempts=5 retry=10s,1m,1h",
        shell_word(topic),
        shell_word(name)
    );
    list.push(match open {
        Some(_) => Block::Row("letters", rows.collect()),
        None => messages::unfinished(&letters).unwrap_or_else(|| {
            Block::empty(
                "No dead letter fits. With a limit on its attempts, a channel sets failing messages aside:",
                &command,
            )
        }),
    });
    list.extend(ticked);
    list.push(messages::pager(context, &letters));
    let mut cards = vec![Block::Group("card open", list)];
    cards.extend(open.zip(whole).map(|(letter, whole)| match whole {
        Ok(whole) => open_letter(context, letter, &whole),
        Err(failure) => Block::untitled(vec![parts::failed(&failure)]),
    }));

    let layout = if open.is_some() { "mail" } else { "" };
    let blocks = reasons
        .into_iter()
        .chain([Block::Group(layout, cards)])
        .chain(audit::card(context, trail, channel_href("audit", topic, name)))
        .collect();

    let subject = link(
        channel_href("channel", topic, name),
        text(format!("of {topic} / {name}")),
    );
    Ok(View {
        heading: text("Dead letters") + subject.class("dim light"),
        tools,
        is_live: false,
        ..View::new("Dead letters", lead(&channel), blocks)
    })
}

/// The most frequent reasons, each a filter.
fn reasons(context: &Context<'_>, letters: &Messages) -> Option<Block> {
    let mut counts = BTreeMap::<Cow<'_, str>, u64>::new();
    letters
        .messages
        .iter()
        .for_each(|letter| *counts.entry(letters::why(letter)).or_default() += 1);
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let choice = |why: &str, label: &str, count| {
        nav_link(
            context.query.with("why", why),
            context.query.text("why") == why,
            text(label).class("free") + bold(number(count)),
        )
        .class("reason")
    };
    let all = letters.messages.len() as u64;
    let shown = counts
        .iter()
        .take(REASONS_SHOWN)
        .map(|(why, count)| choice(&letters::digest(why), why, *count));
    let rest = (counts.len() > REASONS_SHOWN).then(|| small(format!("and {} more", counts.len() - REASONS_SHOWN)));
    let is_part = letters.next.is_some() || !context.query.text("from").is_empty();
    let note = is_part.then(|| small(format!("of the next {} from this page on", number(all))));
    let row = Block::Row("reasons row", choice("", "All", all) + shown.collect::<Line>() + rest);
    (all > 0).then(|| Block::Card("Reasons", note.unwrap_or_default(), vec![row]))
}

/// The buttons at the top. Under a filter they act on the `fitting` letters, and never on all.
fn tools(context: &Context<'_>, channel: &Channel, fitting: u64) -> Line {
    let query = &context.query;
    let is_filtered = !(query.text("match").is_empty() && query.text("why").is_empty());
    if is_filtered && fitting == 0 {
        return Line::default();
    }
    if is_filtered {
        return picked_actions(context, "filter", &format!("the {} found", number(fitting)));
    }
    let discard = channel.dead.filter(|dead| *dead > 0).map(|dead| {
        let fields = [("topic", channel.topic.as_str()), ("channel", &channel.channel)];
        let label = format!("Discard all {}…", number(dead));
        context.action(&label, Kind::Discard, &fields).class("bad")
    });
    discard.unwrap_or_default() + redrive_all(context, channel)
}

/// `pick` tells the dialog whether they are for the ticked letters, or for those of the filter.
fn picked_actions(context: &Context<'_>, pick: &str, which: &str) -> Line {
    let named = ["topic", "channel"].into_iter().chain(FILTER);
    let mut fields = Vec::from_iter(named.map(|name| (name, context.query.text(name))));
    fields.push(("pick", pick));
    let action = |verb, kind| context.action(&format!("{verb} {which}…"), kind, &fields);
    action("Discard", Kind::Discard).class("bad") + action("Redrive", Kind::Redrive)
}

fn lead(channel: &Channel) -> Line {
    let dead = channel
        .dead
        .map(|dead| format!("{} failed for good.", counted(dead, "message")));
    let parked = channel.parked.filter(|parked| *parked > 0).map(|parked| {
        text(format!(
            "Parked behind them, in order: {}. All other keys go on.",
            counted(parked, "message")
        ))
    });
    text(dead.as_deref().unwrap_or("Their number is unknown.")) + parked
}

/// The whole of a letter, and the first messages that are parked behind it.
async fn fetch_open(
    context: &Context<'_>,
    letter: &Message,
    of_channel: GetMessages,
) -> (Option<Result<MessageDetail, Failure>>, Vec<Message>) {
    let whole = context.get(GetMessage {
        topic: of_channel.topic.clone(),
        id: Some(letter.id),
        ..GetMessage::default()
    });
    let parked = (letter.parked > Some(0)).then(|| {
        context.get(GetMessages {
            state: Some(StateFilter::Waiting),
            from: Some(letter.id.to_string()),
            order_key: letter.order_key.clone(),
            limit: Some(PARKED_SHOWN),
            ..of_channel
        })
    });
    let (whole, parked) = join(whole, OptionFuture::from(parked)).await;
    (
        Some(whole),
        parked
            .and_then(Result::ok)
            .map(|list| list.messages)
            .unwrap_or_default(),
    )
}

/// `parked` is given for the open letter.
fn letter_rows(context: &Context<'_>, letter: &Message, parked: Option<&Vec<Message>>) -> Line {
    let cells = |message: &Message, last: Line| {
        let name = message
            .dedup_key
            .as_deref()
            .map_or_else(|| parts::excerpt(message), parts::key);
        name.class("subject")
            + message_id(message.id).class("wide")
            + code(context.moment(message.timestamp)).class("dim")
            + wrapped("n", last)
    };
    let behind = letter
        .parked
        .filter(|parked| *parked > 0)
        .map(|parked| small(format!("{} parked behind it", counted(parked, "message"))));
    let key = letter
        .order_key
        .as_ref()
        .map(|key| wrapped("group row", parts::key(key).class("b") + behind));
    let cause = tag("bad", letter.death.as_ref().map_or("Failed", cause));
    let own = nav_link(
        context.query.with("id", &letter.id.to_string()),
        parked.is_some(),
        cells(letter, cause)
            + letter
                .failure
                .as_ref()
                .map(|failure| small(&failure.reason).class("clip why")),
    );
    let followers = parked.into_iter().flatten().map(|message| {
        let target = href(
            "message",
            &[("topic", context.query.text("topic")), ("id", &message.id.to_string())],
        );
        link(target, cells(message, small("Parked"))).class("letter parked")
    });
    let unlisted = parked
        .zip(letter.parked)
        .map(|(listed, all)| all.saturating_sub(listed.len() as u64));
    let unlisted = unlisted
        .filter(|rest| *rest > 0)
        .map(|rest| small(format!("and {} more", number(rest))));
    key.unwrap_or_default()
        + wrapped("pickable", pick(letter.id.to_string()) + own.class("letter"))
        + followers.collect::<Line>()
        + unlisted.map(|rest| rest.class("rest"))
}

fn open_letter(context: &Context<'_>, letter: &Message, whole: &MessageDetail) -> Block {
    let (channel, id) = (context.query.text("channel"), letter.id.to_string());
    let step = |title: String, detail: Line| Block::Row("step", bold(title) + wrapped("small block", detail));
    let when = |time| text(format!("{}, {} ago", context.moment(time), context.age(time)));
    let tried = letter.attempts.map_or("Tried".to_owned(), |count| {
        format!("Tried {}", counted(count.into(), "time"))
    });
    let last = letter.death.as_ref().map(|death| {
        text(cause(death))
            + death
                .consumer
                .as_ref()
                .map(|consumer| text(format!("at consumer {consumer}")))
    });
    let steps = vec![
        step("Published".to_owned(), when(letter.timestamp)),
        step(tried, last.unwrap_or_else(|| dim("cause unknown"))),
        step(
            "Dead letter".to_owned(),
            letter
                .death
                .as_ref()
                .map_or_else(|| dim("time unknown"), |death| when(death.time)),
        ),
    ];
    let others = whole
        .channels
        .iter()
        .filter(|place| place.channel != channel)
        .map(|place| {
            let (colour, state) = message::state_words(place.state, place.history.outcome);
            tag(colour, format!("{} {state}", place.channel))
        });
    let others: Line = others.collect();
    let title = letter
        .dedup_key
        .as_deref()
        .map(|key| parts::key(key).class("title free"))
        .unwrap_or_default()
        + parts::message_link(&whole.topic, letter.id).class("title")
        + tag("bad", "Dead letter");
    let mut blocks = vec![Block::Row("head row", title), Block::Group("steps", steps)];
    blocks.extend(
        letter
            .failure
            .iter()
            .map(|failure| Block::Row("bar row", small("Reason") + text(&failure.reason).class("free"))),
    );
    blocks.extend((!others.is_empty()).then(|| Block::Row("bar row", small("Other channels") + others)));
    blocks.extend(message::body(context, &whole.topic, &whole.message));
    let action = |label, kind| {
        context.action(
            label,
            kind,
            &[("topic", &whole.topic), ("channel", channel), ("id", &id)],
        )
    };
    let actions = action("Discard this one…", Kind::Discard).class("bad")
        + action("Redrive this one…", Kind::Redrive).class("main end");
    blocks.push(Block::Row("bar row", actions));
    Block::Group("card open reading", blocks)
}
