//! Copies a topic's new messages into its export.

use anyhow::{Context as _, ensure};
use nsquorum_api::Id;
use nsquorum_api::export::{Page, PageStart};
use nsquorum_display::visible;
use nsquorum_protocol::TopicName;

use super::chain::{ExportFile, Origin};
use super::writing::Writer;
use crate::target::Target;

/// The topic, as the nodes show it.
pub trait Pages {
    /// Asks for the messages from `start` on.
    fn page(&self, start: PageStart) -> impl Future<Output = anyhow::Result<Page>>;
}

/// What `export` was told.
pub struct Export<'a, P> {
    /// What is exported.
    pub topic: &'a TopicName,
    /// Where it is read.
    pub pages: P,
    /// Where a new export begins, and one of a restored or recreated topic goes on.
    pub from: Option<Id>,
    /// Whether to go on although messages are missing.
    pub accepts_gap: bool,
    /// Tells the operator what stops nothing.
    pub note: fn(&str),
}

/// What an export has afterwards.
#[derive(Debug)]
pub struct Exported {
    /// How many messages were added.
    pub added: u64,
    /// How many files it has.
    pub files: u64,
    /// Of its last file.
    pub digest: String,
}

/// Why the topic is not the one that was exported. The page begins at the last exported message, if that is kept.
fn difference(file: &ExportFile, page: &Page) -> Option<&'static str> {
    let mut again = file.last.iter().zip(&page.messages);
    if page.cluster != file.header.origin.cluster {
        Some("this is another cluster, or a restored one")
    } else if page.group != file.header.origin.group {
        Some("the topic was deleted and created again")
    } else if page.end < file.end() || again.any(|(last, now)| last.number == now.number && last != now) {
        Some("the topic does not have the last exported message")
    } else {
        None
    }
}

impl<P: Pages> Export<'_, P> {
    /// Begins an export in the target, or continues the one that is there.
    pub async fn run(&self, target: Target) -> anyhow::Result<Exported> {
        let address = target.path_of("");
        let mut writer = Writer::resume(target).await?;
        if let Some(file) = &writer.file {
            let topic = &file.header.origin.topic;
            ensure!(
                topic == self.topic.as_str(),
                "{address} has an export of {}",
                visible(topic)
            );
            if self.from.is_some() && !self.accepts_gap {
                (self.note)("--from is ignored: this export has begun already");
            }
        }
        let copied = Box::pin(self.copy(&mut writer)).await;
        // What was read before an error may expire before the next run.
        writer.end_file().await?;
        copied?;
        Ok(Exported {
            added: writer.added,
            files: writer.files,
            digest: writer.file.context("nothing was written")?.digest,
        })
    }

    async fn copy(&self, writer: &mut Writer) -> anyhow::Result<()> {
        let beginning = PageStart {
            id: self.from,
            ..PageStart::default()
        };
        let mut start = match &writer.file {
            Some(file) => PageStart::at(file.last.as_ref().map_or(file.end(), |last| last.number)),
            None => beginning,
        };
        let mut end = u64::MAX;
        while start.number.unwrap_or(0) < end {
            let mut page = self.whole_page(start).await?;
            let broken = writer.file.as_ref().and_then(|file| difference(file, &page));
            if broken.is_some() {
                page = self.whole_page(beginning).await?;
                end = u64::MAX;
            }
            // Later messages are left to the next run: reading the audit topic adds to it.
            end = end.min(page.end);
            self.add_page(writer, page, broken).await?;
            start = PageStart::at(writer.file.as_ref().map_or(end, ExportFile::end));
        }
        Ok(())
    }

    /// `broken` says why the page does not continue the export, if it is of another topic of the name.
    async fn add_page(&self, writer: &mut Writer, page: Page, broken: Option<&str>) -> anyhow::Result<()> {
        let wanted = match &writer.file {
            Some(file) if broken.is_none() => file.end(),
            _ => page.asked,
        };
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
                self.accepts_gap,
                "{why}. To record that in the export and go on, add --accept-gap"
            );
            (self.note)(&format!("the export records a gap: {why}"));
        }
        if writer.file.is_none() {
            (self.note)(&format!("the export begins with the topic's message number {first}"));
        }
        if gap.is_some() || writer.file.is_none() {
            let origin = Origin {
                cluster: page.cluster,
                topic: self.topic.to_string(),
                group: page.group,
            };
            writer.begin_file(origin, first, gap).await?;
        }
        for message in page.messages.into_iter().filter(|message| message.number >= first) {
            writer.add(message).await?;
        }
        Ok(())
    }

    /// A long body comes in several answers.
    async fn whole_page(&self, start: PageStart) -> anyhow::Result<Page> {
        let mut page = self.pages.page(start).await?;
        while page.is_cut
            && let [message] = &mut page.messages[..]
        {
            let behind = PageStart {
                offset: message.body.len() as u64,
                ..PageStart::at(message.number)
            };
            let more = self.pages.page(behind).await?;
            let is_same_topic = more.cluster == page.cluster && more.group == page.group;
            let rest = more
                .messages
                .first()
                .filter(|rest| is_same_topic && rest.id == message.id);
            let rest = rest.with_context(|| format!("message {} has gone while it was read", message.id))?;
            message.body.extend(&rest.body);
            page.is_cut = more.is_cut;
        }
        Ok(page)
    }
}
