//! `nsquorum export`, and `nsquorum verify` of an export.

use std::time::Duration;

use clap::Args;
use nsquorum_api::Id;
use nsquorum_api::export::{Page, PageStart};
use nsquorum_backup::Target;
use nsquorum_backup::export::{self, Export, Exported, Pages};
use nsquorum_display::{counted, visible};
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;
use nsquorum_protocol::TopicName;

use super::output::{Common, json_line, print};
use super::reaching::{Nodes, Refusal, Unreached, parse};

/// For a page, while the topic has no leader.
const ATTEMPTS_MAX: usize = 4;
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Flags of `export`.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// A topic that keeps its messages.
    topic: TopicName,
    /// A folder for this topic alone, or s3://BUCKET/PREFIX. An export that is there is continued.
    #[arg(long, value_name = "DIR")]
    to: String,
    /// The first message to export, if the export is new or its topic was restored or recreated. Without it: the oldest
    /// retained one.
    #[arg(long, value_name = "ID", value_parser = Id::typed)]
    from: Option<Id>,
    /// Go on although messages have expired, or the topic was restored or recreated. The export records that.
    #[arg(long)]
    accept_gap: bool,
    #[command(flatten)]
    common: Common,
}

struct PagesOf<'a> {
    nodes: Nodes,
    topic: &'a TopicName,
}

impl Pages for PagesOf<'_> {
    async fn page(&self, start: PageStart) -> anyhow::Result<Page> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            match self.nodes.read(&start.path(self.topic)).await {
                Err(error) if !error.is::<Refusal>() && !error.is::<Unreached>() && attempts.next().is_some() => {
                    tokio::time::sleep(AGAIN_AFTER).await;
                }
                answer => return parse(answer?.1),
            }
        }
    }
}

pub(crate) async fn run(args: ExportArgs) -> anyhow::Result<()> {
    let export = Export {
        topic: &args.topic,
        pages: PagesOf {
            nodes: args.common.nodes()?,
            topic: &args.topic,
        },
        from: args.from,
        accepts_gap: args.accept_gap,
        note: complain,
    };
    let Exported { added, files, digest } = export.run(Target::open(&args.to)?).await?;
    let text = format!("{}: {} added\ndigest {digest}", args.to, counted(added, "message"));
    let json = serde_json::json!({"path": args.to, "added": added, "files": files, "digest": digest});
    args.common.say(&text, &json)
}

pub(crate) fn parse_digest(text: &str) -> Result<String, &'static str> {
    let bytes = hex::decode(text.trim()).ok().filter(|bytes| bytes.len() == 32);
    bytes.map(hex::encode).ok_or("a digest has 64 hex digits")
}

/// `Exit::Degraded` if there are gaps, or files that `digest` does not cover.
pub(crate) async fn verify(address: &str, digest: Option<&str>, json: bool) -> anyhow::Result<Exit> {
    let checked = export::check(&Target::open(address)?, digest).await?;
    if digest.is_none() {
        complain("without --digest, a removed end or a rewritten chain is not detected");
    }
    checked.warnings.iter().for_each(|warning| complain(&visible(warning)));
    print(&match &checked.damage {
        _ if json => json_line(&checked)?,
        Some(damage) => format!("DAMAGED: {}", visible(damage)),
        None => format!(
            "{}: {} in {}, from number {} on\ndigest {}",
            visible(checked.topic.as_deref().unwrap_or_default()),
            counted(checked.messages, "message"),
            counted(checked.files, "file"),
            checked.first.unwrap_or_default(),
            checked.digest.as_deref().unwrap_or_default()
        ),
    })?;
    Ok(match checked.damage {
        Some(_) => Exit::ImpossibleData,
        None if checked.warnings.is_empty() => Exit::Ok,
        None => Exit::Degraded,
    })
}
