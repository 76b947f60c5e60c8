//! Adds files to an export.

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use nsquorum_api::export::ExportedMessage;
use serde::Serialize;

use super::chain::{Contents, ExportFile, FORMAT, Header, Origin, checksum_file, digest_of, file_name};
use crate::place::Place;

/// A file ends with the message that reaches it. It is in memory until then.
const FILE_BYTES: usize = 64 << 20;

pub struct Writer {
    place: Place,
    pub files: u64,
    /// The last file. While it is `open`, it has no digest.
    pub file: Option<ExportFile>,
    open: Vec<u8>,
    pub added: u64,
}

impl Writer {
    /// Goes on behind what the place has.
    pub async fn resume(place: Place) -> anyhow::Result<Self> {
        let Contents { count, missing, .. } = Contents::of(&place).await?;
        if let Some(number) = missing {
            bail!("the export is damaged: {} is missing", file_name(number));
        }
        if let Place::Folder(folder) = &place {
            folder.remove_temporary().await?;
        }
        let mut writer = Self {
            place,
            files: count,
            file: None,
            open: Vec::new(),
            added: 0,
        };
        if count > 0 {
            let (file, has_checksum) = ExportFile::read(&writer.place, count)
                .await?
                .context("the export is damaged")?;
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

    pub async fn begin_file(&mut self, origin: Origin, first: u64, gap: Option<String>) -> anyhow::Result<()> {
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

    pub async fn add(&mut self, message: ExportedMessage) -> anyhow::Result<()> {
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

    pub async fn end_file(&mut self) -> anyhow::Result<()> {
        let Some(file) = self.file.take_if(|_| !self.open.is_empty()) else {
            return Ok(());
        };
        let (digest, content) = (digest_of(&self.open), Bytes::from(std::mem::take(&mut self.open)));
        self.files += 1;
        self.place
            .writing(async || self.place.put(&file_name(self.files), content.clone(), true).await)
            .await?;
        self.put_checksum(&digest).await?;
        self.file = Some(ExportFile { digest, ..file });
        Ok(())
    }

    async fn put_checksum(&self, digest: &str) -> anyhow::Result<()> {
        let (name, content) = checksum_file(self.files, digest);
        self.place
            .writing(async || self.place.put(&name, content.clone().into(), false).await)
            .await
    }
}
