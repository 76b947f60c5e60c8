//! `nsquorum topic set` and `channel set`.

use nsquorum_api::v1::Action;
use nsquorum_api::{Read, SettingValues, TopicSettings};
use nsquorum_display::visible;

use super::changing::Changing;
use super::reaching::parse;
use super::reading::ask;
use super::views;
use crate::complaint::complain;

/// What `--help` says about them.
pub(super) const TOPIC_SETTINGS: &str = "\
Settings (NAME= removes one):
  dedup_key=RULE           store a message once, however often it is published
  dedup_window=168h        for how long
  dedup_conflict=refuse    another body under a known key: refuse, ignore, or store it once too
  order_key=RULE           which messages ordered channels deliver one after the other
  missing_key=refuse       a message without a key: refuse; accept it if the key is absent; or store it always
  keep=720h                keep finished messages, to replay them
  max_bytes=50GiB          refuse new messages while the topic needs so much log
  max_defer=45d            the longest delay of a deferred publish, up to 49d
  compression=off          or on; auto compresses a topic that keeps its log
  max_attempts=8, order=on for all channels, as every other setting of `channel set`
  protect=on               refuse to delete, empty, seek, finish and configure

A RULE is `einvoice`, `einvoice:buyer`, `json:/seller,json:/number`, `xpath:/*/ID,or://Header/@id`, `xml:/*/ID`, `given`
or `body`. With `,or:body` at its end, a message without the key gets one of its own. `nsquorum key test` tries a rule.";

/// The same for a channel.
pub(super) const CHANNEL_SETTINGS: &str = "\
Settings (NAME= goes back to the topic's):
  max_attempts=8       after so many deliveries a message is a dead letter: 1 to 1000, or off
  retry=10s,1m,1h      the wait after the first, second and each further failure; needs max_attempts
  last_attempt=alone   after a timeout, give the last attempt to a consumer that holds nothing else; or shared
  order=on             send a message only when all earlier ones of its order key are finished
  rate=25/s            send no faster, to all consumers together: /s, /m or /h
  max_in_flight=10     send nothing while all consumers together hold so many
  http_receive=on      let workers use /receive and /settle";

/// Reads `NAME=VALUE`.
pub(super) fn parse_setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("a setting is written NAME=VALUE")?;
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
    let Some(outcome) = changing.change(action.clone()).await? else {
        return Ok(());
    };
    if let (true, Some(topic)) = (outcome.details.created, &action.topic) {
        complain(&format!("there was no topic {topic}; it was created"));
    }
    let all = match outcome.settings {
        Some(all) => all,
        // Earlier releases do not send them along.
        None => parse(
            ask(
                &changing.common.nodes()?,
                &action.topic.unwrap_or_default().parse()?,
                Read::Settings,
            )
            .await?,
        )?,
    };
    match action.channel.map(|name| all.of_channel(&name)) {
        Some(one) => changing.common.say(&channel_line(&one.channel, &one.settings), &one),
        None => changing.common.say(&topic_text(&all), &all),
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
