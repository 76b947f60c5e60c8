//! `nsquorum topic set` and `channel set`.

use anyhow::Context as _;
use nsquorum_api::v1::Action;
use nsquorum_api::{SettingValues, TopicSettings};
use nsquorum_display::visible;
use nsquorum_node::process::complaint::complain;
use nsquorum_topic::{SETTINGS, SettingSpec};

use super::changing::Changing;
use super::order_advice::OrderSettings;
use super::views;

const RULES: &str = "\
A key rule is `einvoice`, `einvoice:buyer`, `json:/seller,json:/number`, `xpath:/*/ID,or://Header/@id`, `xml:/*/ID`,
`given` or `body`. With `,or:body` at its end, a message without the key gets one of its own. `nsquorum key test` tries
a rule.";

/// What `topic set --help` says about the settings.
pub(super) fn topic_help() -> String {
    let own = help_lines(|spec| !spec.is_of_channel());
    let inherited = "Each setting of `channel set` can be set here too, as the default of all channels.";
    format!("Settings (NAME= removes one):\n{own}\n{inherited}\n\n{RULES}")
}

/// What `channel set --help` says about the settings.
pub(super) fn channel_help() -> String {
    let own = help_lines(SettingSpec::is_of_channel);
    format!("Settings (NAME= goes back to the topic's):\n{}", own.trim_end())
}

fn help_lines(is_shown: impl Fn(&SettingSpec) -> bool) -> String {
    let shown = SETTINGS.into_iter().filter(|spec| is_shown(spec));
    let lines = shown.map(|spec| {
        let typed = format!("{}={}", spec.name, spec.example);
        format!("  {typed:26}{}\n  {:26}{}\n", spec.meaning, "", spec.plain_values())
    });
    lines.collect()
}

/// Reads `NAME=VALUE`.
pub(super) fn parse_setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("a setting is written NAME=VALUE")?;
    super::typed::note_duration(name, value);
    match name {
        // They would be taken for the request's own parameters.
        "topic" | "channel" | "force" | "reason" | "unaudited" => Err("there is no such setting"),
        _ => Ok((name.to_owned(), value.to_owned())),
    }
}

/// Changes these settings, and prints all.
pub(super) async fn set(
    changing: &Changing,
    mut action: Action,
    settings: Vec<(String, String)>,
) -> anyhow::Result<()> {
    for (name, value) in settings {
        let is_new = action.settings.insert(name.clone(), value).is_none();
        anyhow::ensure!(is_new, "{}: given twice (INVALID_SETTING)", name.escape_debug());
    }
    if action.channel.is_none() {
        action = changing.agree(action, |outcome| outcome.details.kept > 0).await?;
    }
    let Some(outcome) = changing.change(action.clone()).await? else {
        return Ok(());
    };
    if let (true, Some(topic)) = (outcome.details.created, &action.topic) {
        complain(&format!("there was no topic {topic}; it was created"));
    }
    for caution in outcome.details.key_cautions() {
        complain(&caution);
    }
    let all = outcome
        .settings
        .context("done, but the node does not show the settings")?;
    let changes_order = OrderSettings::NAMES
        .iter()
        .any(|name| action.settings.contains_key(*name));
    if changes_order && let Some(advice) = order_of(&all).advice() {
        complain(advice);
    }
    match action.channel.map(|name| all.of_channel(&name)) {
        Some(one) => changing.common.say(&channel_line(&one.channel, &one.settings), &one),
        None => changing.common.say(&topic_text(&all), &all),
    }
}

fn order_of(all: &TopicSettings) -> OrderSettings {
    let is_on =
        |settings: &SettingValues, name: &str| settings.get(name).is_some_and(|value| value.as_deref() == Some("on"));
    let has_channels = !all.channels.is_empty();
    let mut of_channels = Vec::from_iter(all.channels.values());
    if !has_channels {
        of_channels.push(&all.settings);
    }
    OrderSettings {
        has_key: all.settings.get("order_key").is_some_and(Option::is_some),
        has_order: of_channels.iter().any(|settings| is_on(settings, "order")),
        has_channels,
        is_fair_without_order: of_channels
            .iter()
            .any(|settings| is_on(settings, "fair") && !is_on(settings, "order")),
    }
}

pub(super) fn topic_text(answer: &TopicSettings) -> String {
    let mut lines = vec![format!("topic {}", answer.topic)];
    for (name, value) in &answer.settings {
        lines.push(format!("  {name:<15} {}", visible(value.as_deref().unwrap_or("-"))));
    }
    lines.extend(
        answer
            .oldest_kept_id
            .map(|id| format!("messages are kept from {id} on")),
    );
    lines.extend(
        answer
            .channels
            .iter()
            .map(|(name, settings)| channel_line(name, settings)),
    );
    if answer.settings.get("dedup_key").is_some_and(Option::is_some) && !answer.channels.is_empty() {
        lines.push("A dead letter that is published again is a duplicate: use `nsquorum dead redrive`.".to_owned());
    }
    lines.join("\n")
}

fn channel_line(channel: &str, settings: &SettingValues) -> String {
    format!("channel {channel}:{}", views::settings(settings))
}
