//! `nsquorum find`.

use clap::Args;
use nsquorum_api::Id;
use nsquorum_api::v1::{GetFound, GetMessage, Hit};
use nsquorum_display::{counted, shortened};

use super::output::{Common, print, table, time};
use super::reaching::if_supported;
use super::views;
use crate::complaint::complain;
use crate::exit::Exit;

/// Characters of a body in the table.
const SHOWN_CHARS_MAX: usize = 80;

/// Flags of `find`.
#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    /// The topic. Without TEXT, --key and --id: what to look for in all topics.
    topic: String,
    /// An id, a dedup key, text in a body, or /pointer=value for a field of JSON.
    #[arg(conflicts_with_all = ["key", "id"])]
    text: Option<String>,
    /// Show the message with this dedup key, and its state in each channel.
    #[arg(long, conflicts_with = "id")]
    key: Option<String>,
    /// Show the message with this id, and its state in each channel.
    #[arg(long)]
    id: Option<Id>,
    #[command(flatten)]
    common: Common,
}

/// Fails if nothing is found.
pub(crate) async fn run(args: FindArgs) -> anyhow::Result<Exit> {
    let FindArgs {
        topic,
        text,
        key,
        id,
        common,
    } = args;
    let nodes = common.nodes()?;
    if key.is_some() || id.is_some() {
        let detail = nodes.get(&GetMessage { topic, id, key }).await?;
        return common.say(&views::message(&detail), &detail).map(Exit::from);
    }
    let (topic, q) = match text {
        Some(text) => (Some(topic), text),
        None => (None, topic),
    };
    let found = nodes.get(&GetFound { q, topic }).await?;
    let scanned = counted(found.scanned, "message");
    common.list(&found.hits, &format!("not found in {scanned}"), hits)?;
    if let ([hit], false) = (&found.hits[..], common.json) {
        let (topic, id) = (hit.topic.clone(), Some(hit.message.id));
        // A consumer may have finished the message since the search, which has succeeded all the same.
        if let Some(detail) = if_supported(nodes.answer(&GetMessage { topic, id, key: None }).await) {
            print(&format!("\n{}", views::message(&detail.content)))?;
        }
    }
    if !found.complete {
        complain(&format!("the search ended after {scanned}, so there may be more"));
    }
    Ok(if found.hits.is_empty() { Exit::Failed } else { Exit::Ok })
}

fn hits(hits: &[Hit]) -> String {
    let row = |hit: &Hit| {
        [
            hit.topic.clone(),
            hit.message.id.to_string(),
            time(hit.message.timestamp),
            hit.by.to_string(),
            shortened(&String::from_utf8_lossy(&hit.message.body), SHOWN_CHARS_MAX).into_owned(),
        ]
    };
    table(["TOPIC", "ID", "PUBLISHED", "BY", "BODY"], hits.iter().map(row))
}
