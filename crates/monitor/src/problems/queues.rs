//! Problems of topics and channels. All are warnings.

use std::collections::BTreeMap;

use nsquorum_api::v1::{Channel, ChannelState};
use nsquorum_api::{Problem, ProblemCode as Code, Severity, Subject, Timestamp};
use nsquorum_broker::{ChannelFigures, Incident, RefusedPublishes, TopicFigures};
use nsquorum_display::{bytes, counted, duration, number, visible};

use super::problem;
use crate::rows::{Known, idle_since, judged_by, time_of};
use crate::wire::Observed;

/// So long messages may wait for a consumer or a channel: a deployment restarts them within this time.
const GRACE_SECONDS: f64 = 60.0;
/// So that what happened at night is seen in the morning.
const INCIDENT_SHOWN_SECONDS: f64 = 24.0 * 3600.0;

fn warning(
    code: Code,
    (topic, channel): (&str, Option<&str>),
    since: Option<Timestamp>,
    text: String,
    advice: String,
) -> Problem {
    let subject = Subject {
        node: None,
        topic: Some(topic.to_owned()),
        channel: channel.map(str::to_owned),
        id: None,
    };
    Problem {
        subject,
        since,
        ..problem(code, Severity::Warning, text, advice)
    }
}

fn waiting(count: u64) -> String {
    format!(
        "{} wait{}",
        counted(count, "message"),
        if count == 1 { "s" } else { "" }
    )
}

/// `channels` are the rows of the topic's channels.
pub(crate) fn of_topic(known: &Known<'_>, channels: &[Channel]) -> Vec<Problem> {
    let Some(entry) = known.entry.filter(|_| known.is_current) else {
        return Vec::new();
    };
    let (topic, figures, mut problems) = (known.name, &entry.row.figures, Vec::new());
    let is_exempt = known.settings.audit_topic.as_deref() == Some(topic) || known.may_be_late("");
    let is_exempt = is_exempt && !known.settings.forwards();
    if let Some(since) = time_of(figures.oldest).filter(|_| !is_exempt) {
        let (age, wait) = (known.now.age_of(since), waiting(figures.held));
        let is_only_watched = !figures.paused && channels.iter().all(|row| row.channel.ends_with("#ephemeral"));
        if (channels.is_empty() || is_only_watched) && age > GRACE_SECONDS {
            let kind = if channels.is_empty() { "" } else { "lasting " };
            let text = format!("topic {topic} has had no {kind}channel for {}", duration(age));
            let advice = format!(
                "{wait}. Start a consumer, or delete the topic if its name is a mistake. \
                 `nsquorum topic empty {topic}` drops them."
            );
            problems.push(warning(Code::NoChannel, (topic, None), Some(since), text, advice));
        } else if figures.paused && known.settings.forwards() && age > GRACE_SECONDS {
            let text = format!(
                "messages of {topic} have not reached the cluster for {}: it is paused",
                duration(age)
            );
            let advice = format!("{wait} on this node's disk alone. `nsquorum topic unpause {topic}` lets them go on.");
            problems.push(warning(Code::NotForwarding, (topic, None), Some(since), text, advice));
        } else if figures.paused && age > known.settings.late_after.as_secs_f64() {
            let text = format!(
                "topic {topic} is paused, and its oldest message is {} old",
                duration(age)
            );
            let advice = format!("{wait}. `nsquorum topic unpause {topic}` lets them go on.");
            problems.push(warning(Code::Late, (topic, None), Some(since), text, advice));
        }
    }
    problems.extend(of_size_limit(topic, figures).into_iter().chain(of_keys(known, figures)));
    if figures.ignored_conflicts > 0 {
        let count = figures.ignored_conflicts;
        let text = format!("topic {topic} has dropped {count} messages whose key was stored with another body");
        let advice = "That is dedup_conflict=ignore. If a producer gives different messages one key, they are lost.";
        problems.push(warning(
            Code::IgnoredConflicts,
            (topic, None),
            None,
            text,
            advice.to_owned(),
        ));
    }
    for ((figures, observed, _), row) in entry.channels().zip(channels) {
        let (channel, names) = (row.channel.as_str(), (topic, Some(row.channel.as_str())));
        if known.settings.forwards() {
            problems.extend(of_forwarding(known, row, figures));
        } else {
            problems.extend(lateness(known, row, figures, observed));
        }
        if figures.is_full {
            let text = format!("channel {channel} of topic {topic} reads no further");
            let advice =
                format!("Too many messages wait behind their keys. `nsquorum peek {topic} {channel}` shows what for.");
            problems.push(warning(Code::KeysFull, names, None, text, advice));
        }
        if figures.dead > 0 {
            let text = format!(
                "channel {channel} of topic {topic} has dead letters ({})",
                number(figures.dead)
            );
            let parked = (figures.parked > 0).then(|| format!(" {} behind them.", waiting(figures.parked)));
            let given_up = figures.given_up.map(|count| {
                format!(
                    " {} of them may have been handled: a client's limit of attempts looks like a late success.",
                    number(count)
                )
            });
            let advice = format!(
                "`nsquorum dead list {topic} {channel}` shows them.{}{}",
                parked.unwrap_or_default(),
                given_up.unwrap_or_default()
            );
            problems.push(warning(Code::DeadLetters, names, None, text, advice));
        }
    }
    problems
}

fn of_keys(known: &Known<'_>, figures: &TopicFigures) -> impl Iterator<Item = Problem> {
    let (topic, is_recent) = (known.name, |last: &Incident| {
        known.now.age_of(last.at) < INCIDENT_SHOWN_SECONDS
    });
    let doubtful = figures.doubtful_key.filter(is_recent).map(|Incident { id, at }| {
        let text = format!("topic {topic} takes keys from ambiguous or malformed XML, the last from message {id}");
        let advice = "One invoice could be stored twice, or taken for another. `nsquorum key test` says why; the rules \
                      xpath: and einvoice never guess.";
        warning(Code::DoubtfulKeys, (topic, None), Some(at), text, advice.to_owned())
    });
    doubtful.into_iter().chain(of_key_faults(known, figures))
}

fn of_key_faults(known: &Known<'_>, figures: &TopicFigures) -> Option<Problem> {
    let faults = figures.key_faults.as_ref()?;
    if known.now.age_of(faults.last_at) >= INCIDENT_SHOWN_SECONDS {
        return None;
    }
    let topic = known.name;
    let last = *faults.recent.first()?;
    let text = format!(
        "topic {topic} has stored {} that `refuse` would have refused (last cause: {})",
        counted(faults.count, "message"),
        faults.last_cause
    );
    let recent: Vec<String> = faults.recent.iter().map(ToString::to_string).collect();
    let advice = format!(
        "Fix the producers before you set `refuse`. `nsquorum peek {topic} --id {last}` shows the last one, \
         while it is unfinished or kept. The latest ids: {}.",
        recent.join(", ")
    );
    let mut problem = warning(Code::KeyFaults, (topic, None), Some(faults.last_at), text, advice);
    problem.subject.id = Some(last);
    Some(problem)
}

/// At a forwarding node: why a backlog does not leave. No flag excuses that, since its messages are on one disk only.
fn of_forwarding(known: &Known<'_>, row: &Channel, figures: &ChannelFigures) -> Option<Problem> {
    let topic = known.name;
    let oldest = time_of(figures.oldest_due()).filter(|oldest| known.now.age_of(*oldest) > GRACE_SECONDS);
    let failure = known.not_forwarding(figures);
    let since = failure.map(|failure| failure.since).or(oldest)?;
    let cause = match failure {
        _ if row.state == ChannelState::Paused => "forwarding is paused".to_owned(),
        Some(failure) => visible(&failure.cause).into_owned(),
        None => "they arrive faster than the cluster takes them".to_owned(),
    };
    let text = format!(
        "messages of {topic} have not reached the cluster for {}: {cause}",
        duration(known.now.age_of(since))
    );
    let what_to_do = if figures.paused {
        format!("`nsquorum channel unpause {topic} {}` lets them go on.", row.channel)
    } else {
        "The node keeps trying.".to_owned()
    };
    let advice = format!(
        "{} on this node's disk alone. {what_to_do}",
        waiting(figures.waiting + figures.deferred)
    );
    let names = (topic, Some(row.channel.as_str()));
    Some(warning(Code::NotForwarding, names, Some(since), text, advice))
}

fn of_size_limit(topic: &str, figures: &TopicFigures) -> Option<Problem> {
    figures.max_bytes.filter(|max| figures.bytes >= max / 5 * 4).map(|max| {
        let text = format!(
            "topic {topic} has {} of its max_bytes of {}",
            bytes(figures.bytes),
            bytes(max)
        );
        let advice = "When it is full it refuses new messages. Finish some, dead and deferred ones too, shorten keep, \
                      or raise the limit.";
        warning(Code::TopicFull, (topic, None), None, text, advice.to_owned())
    })
}

/// One problem for each topic, from the refusals of all nodes.
pub(crate) fn of_refusals<'a>(all: impl Iterator<Item = &'a RefusedPublishes>) -> Vec<Problem> {
    let mut topics = BTreeMap::new();
    for refused in all {
        let (count, last) = topics.entry(refused.topic.as_str()).or_insert((0, refused));
        *count += refused.count;
        *last = std::cmp::min_by_key(*last, refused, |refused| refused.age_seconds);
    }
    let problems = topics.into_iter().map(|(topic, (count, last))| {
        let to = if topic.is_empty() {
            "invalid or further topics"
        } else {
            topic
        };
        let text = format!(
            "publishes to {to} are refused ({}), the last from {}: {}",
            number(count),
            visible(&last.producer),
            visible(&last.cause)
        );
        let what_to_do = if last.is_forwarded {
            "That is a forwarding node, which keeps them: see `nsquorum status` there."
        } else {
            "They are not stored: fix the cause, and publish them again."
        };
        let advice = format!("That was {} s ago. {what_to_do}", last.age_seconds);
        let mut problem = warning(Code::ProducerRefused, (topic, None), None, text, advice);
        problem.subject.topic.take_if(|topic| topic.is_empty());
        problem
    });
    problems.collect()
}

/// The first reason for which a channel's messages grow old.
fn lateness(known: &Known<'_>, row: &Channel, figures: &ChannelFigures, observed: &Observed) -> Option<Problem> {
    let (topic, channel, oldest) = (known.name, row.channel.as_str(), time_of(judged_by(figures)));
    let retrying = figures.retrying;
    if figures.waiting + figures.in_flight + retrying == 0 || known.may_be_late(channel) {
        return None;
    }
    // A worker over HTTP is no consumer between its requests.
    let unread_since = time_of(figures.oldest_due())
        .max(Some(observed.consumers_changed))
        .max(observed.last_finish)?;
    let (names, wait) = ((topic, Some(channel)), waiting(figures.waiting));
    let time = |since| duration(known.now.age_of(since));
    let look = format!("`nsquorum channel show {topic} {channel}` shows what each consumer holds.");
    let failed = format!(
        "{} failed and will be tried again. `nsquorum peek {topic} {channel}` shows when, and the reasons.",
        counted(retrying, "message")
    );
    if let Some((since, count)) = known
        .failing(figures, observed)
        .filter(|_| row.state == ChannelState::Stuck)
    {
        let text = format!(
            "all {} deliveries of {topic} / {channel} have failed for {}",
            number(count),
            time(since)
        );
        return Some(warning(Code::Failing, names, Some(since), text, failed));
    }
    match row.state {
        ChannelState::NoConsumer if known.now.age_of(unread_since) > GRACE_SECONDS => {
            let text = format!("nobody has read {topic} / {channel} for {}", time(unread_since));
            let last = observed
                .last_consumer
                .as_deref()
                .map(|name| format!(" The last one was {}.", visible(name)));
            let advice = format!("{wait}. Start a consumer.{}", last.unwrap_or_default());
            Some(warning(Code::NoConsumer, names, Some(unread_since), text, advice))
        }
        ChannelState::Stuck => idle_since(figures, observed).map(|since| {
            let text = format!(
                "the consumers of {topic} / {channel} have finished nothing for {}",
                time(since)
            );
            warning(Code::Stuck, names, Some(since), text, format!("{wait}. {look}"))
        }),
        state => oldest.filter(|_| known.is_late(figures)).map(|since| {
            let text = format!("{topic} / {channel} is {} late", time(since));
            let advice = match (state, row.done_in_seconds) {
                (ChannelState::Paused, _) if figures.paused => "It is paused; unpause it.".to_owned(),
                (ChannelState::Paused, _) => format!("Its topic is paused: `nsquorum topic unpause {topic}`."),
                (ChannelState::NoConsumer, _) => "Start a consumer.".to_owned(),
                _ if judged_by(figures) == figures.oldest_failed => {
                    return warning(Code::Late, names, Some(since), text, failed);
                }
                _ if judged_by(figures) == figures.oldest_blocked => format!(
                    "The oldest is behind an earlier message of its key. `nsquorum peek {topic} {channel}` shows which."
                ),
                (_, Some(seconds)) => format!("It catches up in {}.", duration(seconds)),
                (_, None) if figures.is_limited => "Its rate or max_in_flight holds them back.".to_owned(),
                (_, None) => format!("Add consumers. {look}"),
            };
            warning(Code::Late, names, Some(since), text, format!("{wait}. {advice}"))
        }),
    }
}
