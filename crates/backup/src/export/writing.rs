//! Adds files to an export.

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::Bytes;
use nsquorum_api::export::ExportedMessage;
use serde::Serialize;

use super::chain::{Contents, ExportFile, FORMAT, Header, Origin, ReadFile, checksum_file, digest_of, file_name};
use crate::target::Target;

/// A file ends with the message that reaches it. It is in memory until then.
const FILE_BYTES: usize = 64 << 20;
const BUCKET_NEEDS: &str = "An export needs a bucket with conditional writes (If-None-Match), a link of at least \
                            1 Mbit/s, and no archiving or expiry under its prefix";

pub(super) struct Writer {
    target: Target,
    pub(super) files: u64,
    /// The last file. While it is `open`, it has no digest.
    pub(super) file: Option<ExportFile>,
    open: Vec<u8>,
    pub(super) added: u64,
}

impl Writer {
    /// Goes on behind what the target has.
    pub(super) async fn resume(target: Target) -> anyhow::Result<Self> {
        let Contents { count, missing, .. } = Contents::of(&target).await?;
        if let Some(number) = missing {
            bail!("the export is damaged: {} is missing", file_name(number));
        }
        if let Target::Folder(folder) = &target {
            folder.remove_temporary().await?;
        }
        let mut writer = Self {
            target,
            files: count,
            file: None,
            open: Vec::new(),
            added: 0,
        };
        if count > 0 {
            let read = ExportFile::read(&writer.target, count).await;
            let (file, has_checksum) = match read.map_err(|error| writer.with_needs(error))? {
                ReadFile::Whole { file, has_checksum } => (*file, has_checksum),
                ReadFile::Damaged(why) => bail!("the export is damaged: {why}"),
            };
            // The last run was interrupted after the file and before its checksum.
            if !has_checksum {
                writer.put_checksum(&file.digest).await?;
            }
            writer.file = Some(file);
        }
        Ok(writer)
    }

    fn line(&mut self, content: &impl Serialize) -> anyhow::Result<()> {
        serde_json::to_writer(&mut self.open, content)?;
        self.open.push(b'\n');
        Ok(())
    }

    pub(super) async fn begin_file(&mut self, origin: Origin, first: u64, gap: Option<String>) -> anyhow::Result<()> {
        self.end_file().await?;
        let header = Header {
            format: FORMAT,
            origin,
            previous: self.file.take().map(|file| file.digest),
            first,
            gap,
        };
        self.line(&header)?;
        self.file = Some(ExportFile {
            header,
            digest: String::new(),
            last: None,
        });
        Ok(())
    }

    pub(super) async fn add(&mut self, message: ExportedMessage) -> anyhow::Result<()> {
        let file = self.file.as_ref().context("no file was begun")?;
        ensure!(
            message.number == file.end(),
            "message {} came in place of {}",
            message.number,
            file.end()
        );
        if !(1..FILE_BYTES).contains(&self.open.len()) {
            self.begin_file(file.header.origin.clone(), message.number, None)
                .await?;
        }
        self.line(&message)?;
        self.file = self.file.take().map(|file| ExportFile {
            last: Some(message),
            ..file
        });
        self.added += 1;
        Ok(())
    }

    pub(super) async fn end_file(&mut self) -> anyhow::Result<()> {
        let Some(file) = self.file.take_if(|_| !self.open.is_empty()) else {
            return Ok(());
        };
        let digest = digest_of(&self.open);
        let content = Bytes::from(std::mem::take(&mut self.open));
        self.files += 1;
        self.target
            .writing(async || self.target.put(&file_name(self.files), content.clone(), true).await)
            .await
            .map_err(|error| self.with_needs(error))?;
        self.put_checksum(&digest).await?;
        self.file = Some(ExportFile { digest, ..file });
        Ok(())
    }

    fn with_needs(&self, error: anyhow::Error) -> anyhow::Error {
        if matches!(self.target, Target::Folder(_)) {
            return error;
        }
        anyhow!("{error:#}. {BUCKET_NEEDS}")
    }

    async fn put_checksum(&self, digest: &str) -> anyhow::Result<()> {
        let (name, content) = checksum_file(self.files, digest);
        self.target
            .writing(async || self.target.put(&name, content.clone().into(), false).await)
            .await
    }
}
