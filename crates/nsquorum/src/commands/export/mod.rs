//! `nsquorum export`: a topic's messages in a [`chain`] of files. Whoever holds the last digest detects any change.

mod checking;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use nsquorum_api::Id;
use nsquorum_api::export::{Page, PageStart};
use nsquorum_display::{counted, visible};
use nsquorum_protocol::TopicName;

use super::output::Common;
use super::reaching::{Nodes, Refusal, Unreached, lacks_route, parse};
use crate::complaint::complain;
use crate::privacy::write_for_owner_only;
pub(super) use checking::{is_export, parse_digest, verify};
use nsquorum_backup::export::chain::{ExportFile, Origin};
use nsquorum_backup::export::writing::Writer;
use nsquorum_backup::place::Place;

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
    /// Where a new export begins, and one of a restored or recreated topic goes on. Without it: at the oldest kept
    /// message.
    #[arg(long, value_name = "ID", value_parser = Id::typed)]
    from: Option<Id>,
    /// Go on although messages have expired, or the topic was restored or recreated. The export records that.
    #[arg(long)]
    accept_gap: bool,
    #[command(flatten)]
    common: Common,
}

pub(crate) async fn run(args: ExportArgs) -> anyhow::Result<()> {
    write_for_owner_only();
    let (nodes, mut writer) = (args.common.nodes()?, Writer::resume(Place::open(&args.to)?).await?);
    let copied = Box::pin(args.copy(&nodes, &mut writer)).await;
    // What was read before an error may expire before the next run.
    writer.end_file().await?;
    copied?;
    let digest = writer.file.context("nothing was written")?.digest;
    let text = format!(
        "{}: {} added\ndigest {digest}",
        args.to,
        counted(writer.added, "message")
    );
    args.common.say(
        &text,
        &serde_json::json!({"path": args.to, "added": writer.added, "files": writer.files, "digest": digest}),
    )
}

/// Why the topic is not the one that was exported. The page begins at the last exported message, if that is kept.
fn difference(file: &ExportFile, origin: &Origin, page: &Page) -> Option<&'static str> {
    let mut again = file.last.iter().zip(&page.messages);
    if origin.cluster != file.header.origin.cluster {
        Some("this is another cluster, or a restored one")
    } else if origin.group != file.header.origin.group {
        Some("the topic was deleted and created again")
    } else {
        (page.end < file.end() || again.any(|(last, now)| last.number == now.number && last != now))
            .then_some("the topic does not have the last exported message")
    }
}

impl ExportArgs {
    async fn copy(&self, nodes: &Nodes, writer: &mut Writer) -> anyhow::Result<()> {
        let beginning = PageStart {
            id: self.from,
            ..PageStart::default()
        };
        let (mut start, mut end) = (beginning, u64::MAX);
        if let Some(file) = &writer.file {
            let topic = &file.header.origin.topic;
            ensure!(
                topic == self.topic.as_str(),
                "{} has an export of {}",
                self.to,
                visible(topic)
            );
            if self.from.is_some() && !self.accept_gap {
                complain("--from is ignored: this export has begun already");
            }
            start = PageStart::at(file.last.as_ref().map_or(file.end(), |last| last.number));
        }
        while start.number.unwrap_or(0) < end {
            let (mut origin, mut page) = self.page(nodes, start).await?;
            let broken = writer.file.as_ref().and_then(|file| difference(file, &origin, &page));
            if broken.is_some() {
                ((origin, page), end) = (self.page(nodes, beginning).await?, u64::MAX);
            }
            // Later messages are left to the next run: reading the audit topic adds to it.
            end = end.min(page.end);
            let wanted = writer
                .file
                .as_ref()
                .filter(|_| broken.is_none())
                .map_or(page.asked, ExportFile::end);
            ensure!(wanted <= page.end, "--from is beyond the topic's last message");
            let first = page
                .messages
                .first()
                .map_or(page.end, |message| message.number)
                .max(wanted);
            let expired = (first > wanted).then(|| format!("messages {wanted} to {} are no longer kept", first - 1));
            let gap = broken.map(str::to_owned).or(expired);
            if let Some(why) = &gap {
                ensure!(
                    self.accept_gap,
                    "{why}. To record that in the export and go on, add --accept-gap"
                );
                complain(&format!("the export records a gap: {why}"));
            }
            if writer.file.is_none() {
                complain(&format!("the export begins with the topic's message number {first}"));
            }
            if gap.is_some() || writer.file.is_none() {
                writer.begin_file(origin, first, gap).await?;
            }
            for message in page.messages.into_iter().filter(|message| message.number >= first) {
                writer.add(message).await?;
            }
            start = PageStart::at(writer.file.as_ref().map_or(end, ExportFile::end));
        }
        Ok(())
    }

    /// With whole bodies.
    async fn page(&self, nodes: &Nodes, start: PageStart) -> anyhow::Result<(Origin, Page)> {
        let mut page = self.ask(nodes, start).await?;
        while let (true, [message]) = (page.is_cut, &mut page.messages[..]) {
            let more = self
                .ask(
                    nodes,
                    PageStart {
                        offset: message.body.len() as u64,
                        ..PageStart::at(message.number)
                    },
                )
                .await?;
            let rest = more
                .messages
                .first()
                .filter(|rest| (&more.cluster, more.group, rest.id) == (&page.cluster, page.group, message.id));
            message.body.extend(
                &rest
                    .with_context(|| format!("message {} has gone while it was read", message.id))?
                    .body,
            );
            page.is_cut = more.is_cut;
        }
        Ok((
            Origin {
                cluster: page.cluster.clone(),
                topic: self.topic.to_string(),
                group: page.group,
            },
            page,
        ))
    }

    async fn ask(&self, nodes: &Nodes, start: PageStart) -> anyhow::Result<Page> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            match nodes.read(&start.path(&self.topic)).await {
                Err(error) if lacks_route(&error) => return Err(error.context("an export needs nodes of this release")),
                Err(error) if !error.is::<Refusal>() && !error.is::<Unreached>() && attempts.next().is_some() => {
                    tokio::time::sleep(AGAIN_AFTER).await
                }
                answer => return parse(answer?.1),
            }
        }
    }
}
