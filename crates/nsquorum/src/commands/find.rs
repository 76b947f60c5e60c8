//! `nsquorum find`.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail};
use clap::Args;
use indicatif::ProgressBar;
use nsquorum_api::v1::{Found, FoundBy, GetFound, GetMessage, Hit, Suggestion};
use nsquorum_api::{ErrorCode, Id, Peek, Position};
use nsquorum_display::{counted, lossy_text, shortened, visible};
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;
use nsquorum_protocol::TopicName;

use super::listing::next_page;
use super::output::{Common, json_line, print_to_reader, table, time};
use super::reaching::or_unknown;
use super::reaching::{Nodes, code_of};
use super::reading::settings_of;
use super::{history, views};

/// Characters of a body in the table.
const SHOWN_CHARS_MAX: usize = 80;

/// Messages that are suggested for their ids. Every topic has a message 17.
const SHORT_IDS_MAX: usize = 5;

/// Hits that are shown in full.
const DETAILS_MAX: usize = 5;

/// Flags of `find`.
#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    /// The topic. Without TEXT, --key and --id: what to look for in all topics.
    topic: String,
    /// An id, a dedup key or one of its parts, text in a body, or /pointer=value for a field of JSON.
    #[arg(conflicts_with_all = ["key", "id"])]
    text: Option<String>,
    /// Show the message with this dedup key, and what became of it in each channel.
    #[arg(long, alias = "dedup-key", conflicts_with = "id")]
    key: Option<String>,
    /// Show the message with this id, and what became of it in each channel.
    #[arg(long, value_parser = Id::typed)]
    id: Option<Id>,
    /// Search every body, and read histories to their end. Without it the search stops after 20 hits, or with the page
    /// that has a hit by key or whole id.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    common: Common,
}

/// Fails if nothing is found.
pub(crate) async fn run(args: FindArgs) -> anyhow::Result<Exit> {
    let nodes = args.common.nodes()?;
    let is_for_people = !args.common.json;
    let is_by_key = args.key.is_some();
    let names_topic = args.text.is_some() || args.key.is_some() || args.id.is_some();
    let topic = if names_topic {
        args.topic.parse::<TopicName>().ok()
    } else {
        None
    };
    let outcome = search(args, &nodes).await;
    let is_missing = match &outcome {
        Ok(exit) => *exit != Exit::Ok,
        Err(error) => matches!(
            code_of(error),
            Some(ErrorCode::MessageNotFound | ErrorCode::TopicNotFound)
        ),
    };
    if is_missing && is_for_people && is_by_key {
        complain("--key takes a whole key here; for a part of one, leave --key out");
    }
    if is_missing
        && is_for_people
        && let Ok(reach) = reach(topic.as_ref(), &nodes).await
    {
        complain(&reach);
    }
    if is_missing
        && is_for_people
        && let Ok(report) = nodes.report().await
        && let Some(cluster) = report.forward_to.first()
    {
        complain(&format!(
            "this node only forwards; search its cluster with --server {}",
            visible(cluster)
        ));
    }
    outcome
}

/// How far back a search of this topic, or of all, has looked.
async fn reach(topic: Option<&TopicName>, nodes: &Nodes) -> anyhow::Result<String> {
    let Some(topic) = topic else {
        return Ok(format!("{}; `find TOPIC TEXT` says since when", Found::REACH));
    };
    let settings = settings_of(nodes, topic).await?;
    let Some(oldest) = settings.oldest_kept_id else {
        return Ok(format!(
            "{topic} keeps no finished messages now, so none of those can be found"
        ));
    };
    let mut first = Peek {
        from: Position::Id(oldest),
        count: 1,
        ..Peek::default()
    };
    let found = next_page(nodes, topic, &mut first, false).await?;
    let since = time(found.first().context("the oldest message has just expired")?.timestamp);
    Ok(if oldest.is_first_of_topic() {
        format!("the search goes back to {since}, when {topic} got its first message")
    } else {
        format!("the search goes back to {since}: {topic} has no older messages, unless they are unfinished")
    })
}

async fn search(args: FindArgs, nodes: &Nodes) -> anyhow::Result<Exit> {
    let FindArgs {
        topic,
        text,
        key,
        id,
        all,
        common,
    } = args;
    if key.is_some() || id.is_some() {
        let mut detail = nodes
            .get(&GetMessage {
                topic,
                id,
                key,
                after: None,
            })
            .await?;
        if all {
            history::read_on(nodes, &mut detail).await;
        }
        return common.say(&views::message(&detail), &detail).map(Exit::from);
    }
    if text.is_some() && topic.parse::<TopicName>().is_err() {
        bail!("{topic:?} is no topic's name. To look for several words, put them in quotes");
    }
    let (topic, q) = match text {
        Some(text) => (Some(topic), text),
        None => (None, topic),
    };
    let mut query = GetFound { q, topic, after: None };
    let (mut shown, mut count, bar) = (BTreeSet::new(), 0, ProgressBar::new_spinner());
    let mut by_short_id = Vec::new();
    let mut named = BTreeSet::new();
    let found = loop {
        let mut found = nodes
            .answer(&query)
            .await
            .inspect_err(|_| bar.finish_and_clear())?
            .content;
        // For a script that asks for invoice 17, message 17 is no answer.
        by_short_id.extend(found.hits.extract_if(.., |hit| hit.is_by_short_id(&query.q)));
        by_short_id.truncate(SHORT_IDS_MAX);
        found
            .hits
            .retain(|hit| shown.insert((hit.topic.clone(), hit.message.id)));
        if !found.hits.is_empty() {
            let heading_lines = usize::from(shown.len() > found.hits.len());
            let lines: Vec<String> = match common.json {
                true => found.hits.iter().map(json_line).collect::<Result<_, _>>()?,
                false => hits(&found.hits)
                    .lines()
                    .skip(heading_lines)
                    .map(str::to_owned)
                    .collect(),
            };
            if !bar.suspend(|| print_to_reader(&lines.join("\n")))? {
                return Ok(Exit::Ok);
            }
        }
        for hit in found.hits.iter().filter(|hit| hit.is_named_by(&query.q)) {
            named.insert((hit.topic.clone(), hit.message.id));
        }
        count += found.hits.iter().filter(|hit| hit.by != FoundBy::Id).count();
        let has_enough = count >= Found::HITS_MAX || found.hits.iter().any(|hit| hit.is_named_by(&query.q));
        if found.next.is_none() || has_enough && !all {
            break found;
        }
        bar.set_message(progress_text(&found));
        query.after = found.next;
    };
    bar.finish_and_clear();
    if !common.json {
        // Hits by text are shown in full if no topic has two, as for one invoice that has passed through several.
        let topics = BTreeSet::from_iter(shown.iter().map(|(topic, _)| topic));
        let are_all_meant = topics.len() == shown.len() && shown.len() <= DETAILS_MAX;
        print_details(if are_all_meant { &shown } else { &named }, all, nodes).await?;
    }
    let scanned = counted(found.scanned, "message");
    note_incompleteness(&found, &scanned);
    if !shown.is_empty() {
        return Ok(Exit::Ok);
    }
    if !common.json {
        if found.complete {
            complain(&format!("not found in {scanned}; the spelling must be exact"));
        }
        suggest(&found, &by_short_id);
    }
    Ok(Exit::Failed)
}

fn progress_text(found: &Found) -> String {
    let place = visible(found.progress.as_deref().unwrap_or_default());
    let mut text = format!("searching {place}\n  ");
    if found.scanned > 0 {
        text += &format!("Looked at {}. ", counted(found.scanned, "message"));
    }
    text + "Ctrl-C ends the search.\n  `find TOPIC --key KEY` finds a whole dedup key at once; \\n joins its parts."
}

async fn print_details(hits: &BTreeSet<(String, Id)>, all: bool, nodes: &Nodes) -> anyhow::Result<()> {
    if hits.len() > DETAILS_MAX {
        return Ok(());
    }
    for (topic, id) in hits {
        let query = GetMessage {
            topic: topic.clone(),
            id: Some(*id),
            ..GetMessage::default()
        };
        // A consumer may have finished the message since the search, which has succeeded all the same.
        if let Some(mut answer) = or_unknown(nodes.answer(&query).await) {
            if all {
                history::read_on(nodes, &mut answer.content).await;
            }
            if !print_to_reader(&format!("\n{}", views::message(&answer.content)))? {
                break;
            }
        }
    }
    Ok(())
}

fn note_incompleteness(found: &Found, scanned: &str) {
    found
        .gap
        .iter()
        .for_each(|gap| complain(&format!("not everything could be searched. {}", visible(gap))));
    if !found.complete {
        let advice = found.next.as_ref().map_or("", |_| "; --all goes on to the end");
        complain(&format!(
            "the search ended after {scanned}, so there may be more{advice}"
        ));
    }
}

fn suggest(found: &Found, by_short_id: &[Hit]) {
    for Suggestion { topic, id, key } in &found.suggestions {
        let key = key.replace('\n', "\\n");
        complain(&visible(&format!(
            "did you mean the key {key}? nsquorum find {topic} --id {id}"
        )));
    }
    for Hit { topic, message, .. } in by_short_id {
        let id = message.id;
        complain(&visible(&format!(
            "did you mean an id? nsquorum find {topic} --id {id}"
        )));
    }
}

fn hits(hits: &[Hit]) -> String {
    let row = |hit: &Hit| {
        [
            hit.topic.clone(),
            hit.message.id.to_string(),
            time(hit.message.timestamp),
            hit.by.to_string(),
            shortened(&lossy_text(&hit.message.body), SHOWN_CHARS_MAX).into_owned(),
        ]
    };
    table(["TOPIC", "ID", "PUBLISHED", "BY", "BODY"], hits.iter().map(row))
}
