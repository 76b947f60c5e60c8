//! Settings, and the guarantees that follow from them.

use nsquorum_api::SettingValues;
use nsquorum_api::v1::{ActionKind, TopicDetail};
use nsquorum_display::counted;
use nsquorum_topic::SettingSpec;

use super::parts::{more, topic_href, unknown};
use crate::context::Context;
use crate::widgets::block::Block;
use crate::widgets::inline::{Line, bold, code, dim, prose, small};
use crate::widgets::table::Table;

/// `None` also for `off`.
fn value<'a>(settings: &'a SettingValues, name: &str) -> Option<&'a str> {
    settings.get(name)?.as_deref().filter(|value| *value != "off")
}

fn key_words(rule: &str) -> String {
    match rule {
        "given" => "the producer's key".to_owned(),
        _ => format!("`{rule}`"),
    }
}

/// In the largest unit that needs no fraction, so that `7 days` is exact.
fn span_words(seconds: u64) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let whole = units.into_iter().find(|(unit, _)| seconds.is_multiple_of(*unit));
    let (unit, name) = whole.unwrap_or((1, "second"));
    counted(seconds / unit, name)
}

pub(super) fn table(settings: Option<&SettingValues>) -> Block {
    let Some(settings) = settings else {
        return Block::Row("bar", unknown());
    };
    let mut table = Table::new("Settings", "Setting|Value|~Meaning");
    for (name, value) in settings {
        let meaning = SettingSpec::named(name).map_or("", |spec| spec.meaning);
        let value = value.as_ref().map_or_else(|| dim("not set"), code);
        table.row(name, "", vec![bold(name), value, dim(meaning).class("free")]);
    }
    Block::Table(table)
}

pub(super) fn tab(context: &Context<'_>, detail: &TopicDetail) -> Vec<Block> {
    let topic = detail.topic.topic.as_str();
    let change = context.action("Change…", ActionKind::ConfigureTopic, &[("topic", topic)]);
    let mut channels = Table::new(
        "Settings of channels",
        "Channel|Attempts|Order|Fair|~Retry|~Rate|~In flight|>Actions",
    );
    for (channel, settings) in &detail.channel_settings {
        let shown = |name| code(value(settings, name).unwrap_or("off"));
        let change = context.action(
            "Change…",
            ActionKind::ConfigureChannel,
            &[("topic", topic), ("channel", channel)],
        );
        channels.row(
            channel,
            "",
            vec![
                bold(channel),
                shown("max_attempts"),
                shown("order"),
                shown("fair"),
                shown("retry"),
                shown("rate"),
                shown("max_in_flight"),
                change,
            ],
        );
    }
    let mut cards = vec![Block::Card(
        "Topic",
        change.class("end"),
        vec![table(detail.settings.as_ref())],
    )];
    cards
        .extend((!channels.is_empty()).then(|| Block::Card("Channels", Line::default(), vec![Block::Table(channels)])));
    cards
}

pub(super) fn guarantees(detail: &TopicDetail) -> Block {
    let change = more(topic_href(&detail.topic.topic, "settings"), "Change");
    let Some(settings) = &detail.settings else {
        return Block::Card("Guarantees", change, vec![Block::Row("bar", unknown())]);
    };
    let channels_with = |name: &str, show: fn(&str, &str) -> String| {
        let channels = detail.channel_settings.iter();
        let found = channels.filter_map(|(channel, settings)| Some(show(channel, value(settings, name)?)));
        Some(found.collect::<Vec<_>>().join(", ")).filter(|list| !list.is_empty())
    };
    let once = value(settings, "dedup_key").map(|rule| {
        let window = detail
            .dedup_window_seconds
            .map_or_else(|| "its `dedup_window`".to_owned(), span_words);
        let duplicates = detail
            .duplicates
            .map(|count| small(format!("· {} under the present leader", counted(count, "duplicate"))));
        prose(&format!("by {} for {window}", key_words(rule))) + duplicates
    });
    let order = channels_with("order", |channel, _| channel.to_owned()).map(|channels| {
        let keys = value(settings, "order_key").map(|rule| format!("by {}, ", key_words(rule)));
        prose(&format!("{}on {channels}", keys.unwrap_or_default()))
    });
    let dead = channels_with("max_attempts", |channel, limit| {
        format!("after attempt {limit} on {channel}")
    });
    let kept = match detail.kept_seconds {
        Some(seconds) => prose(&format!("for {} after publication", span_words(seconds))),
        None => dim("until every channel has finished it"),
    };
    let facts = vec![
        (
            "Stored once",
            once.unwrap_or_else(|| dim("no: a repeated publish is stored again")),
        ),
        ("In order", order.unwrap_or_else(|| dim("on no channel"))),
        (
            "Dead letter",
            dead.map_or_else(|| dim("never: attempts have no limit"), |dead| prose(&dead)),
        ),
        ("Kept", kept),
    ];
    Block::Card("Guarantees", change, vec![Block::Facts(facts)])
}
