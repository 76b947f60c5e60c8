//! The files of an export. Each has a header and then a message on each line, and names the digest of the one before.

use anyhow::{Context as _, ensure};
use nsquorum_api::export::ExportedMessage;
use nsquorum_storage::refuse_later_version;
use serde::{Deserialize, Serialize};

use crate::target::Target;

pub(super) const FORMAT: u32 = 1;

/// The exported topic. Message numbers are comparable only within one origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) cluster: String,
    pub(super) topic: String,
    pub(super) group: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) format: u32,
    #[serde(flatten)]
    pub(super) origin: Origin,
    pub(super) previous: Option<String>,
    /// The number of its first message, or of the next one if it has none.
    pub(super) first: u64,
    /// Why it does not continue the file before.
    pub(super) gap: Option<String>,
}

/// A file whose lines were checked.
#[derive(Debug)]
pub(super) struct ExportFile {
    pub(super) header: Header,
    pub(super) digest: String,
    pub(super) last: Option<ExportedMessage>,
}

/// What a file turns out to be.
pub(super) enum ReadFile {
    Whole { file: Box<ExportFile>, has_checksum: bool },
    Damaged(String),
}

/// Files are numbered from 1.
pub(super) fn file_name(number: u64) -> String {
    format!("{number:08}.jsonl")
}

/// The name and the content of the file for `sha256sum -c`.
pub(super) fn checksum_file(number: u64, digest: &str) -> (String, String) {
    let name = file_name(number);
    (format!("{name}.sha256"), format!("{digest}  {name}\n"))
}

pub(super) fn digest_of(content: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, content))
}

/// What a target has.
#[derive(Default)]
pub(super) struct Contents {
    /// The highest number of a file.
    pub(super) count: u64,
    /// The first number whose file is missing.
    pub(super) missing: Option<u64>,
    pub(super) others: Vec<String>,
}

impl Contents {
    pub(super) async fn of(target: &Target) -> anyhow::Result<Self> {
        let names = target.list("").await?;
        let mut found = Self::default();
        for name in names.keys() {
            let number = name.split('.').next().and_then(|digits| digits.parse().ok());
            match number
                .filter(|number| *number > 0 && name.strip_suffix(".sha256").unwrap_or(name) == file_name(*number))
            {
                Some(number) => found.count = found.count.max(number),
                None => found.others.push(name.clone()),
            }
        }
        found.missing = (1..=found.count).find(|number| !names.contains_key(&file_name(*number)));
        Ok(found)
    }
}

impl ExportFile {
    /// The number of the message that follows it.
    pub(super) fn end(&self) -> u64 {
        self.last
            .as_ref()
            .map_or(self.header.first, |last| last.number.saturating_add(1))
    }

    /// Reads and checks one file. An error says that the target cannot be read, or that the file is of a later release.
    pub(super) async fn read(target: &Target, number: u64) -> anyhow::Result<ReadFile> {
        let name = file_name(number);
        let Some(content) = target.get(&name).await? else {
            return Ok(ReadFile::Damaged(format!("{name} is missing")));
        };
        let digest = digest_of(&content);
        let (beside, expected) = checksum_file(number, &digest);
        let checksum = target.get(&beside).await?;
        if checksum
            .as_ref()
            .is_some_and(|found| found.trim_ascii_end() != expected.trim_end().as_bytes())
        {
            return Ok(ReadFile::Damaged(format!(
                "{name} does not have the checksum in {beside}"
            )));
        }
        refuse_later_version(
            content.split(|byte| *byte == b'\n').next().unwrap_or_default(),
            FORMAT,
            &name,
        )?;
        Ok(match Self::parse(&content, digest) {
            Ok(file) => ReadFile::Whole {
                file: Box::new(file),
                has_checksum: checksum.is_some(),
            },
            Err(error) => ReadFile::Damaged(format!("{name}: {error:#}")),
        })
    }

    fn parse(content: &[u8], digest: String) -> anyhow::Result<Self> {
        let mut lines = content.split_inclusive(|byte| *byte == b'\n');
        let header = serde_json::from_slice(lines.next().unwrap_or_default()).context("line 1")?;
        let mut file = Self {
            header,
            digest,
            last: None,
        };
        for (line, at) in lines.zip(2..) {
            let message: ExportedMessage = serde_json::from_slice(line).with_context(|| format!("line {at}"))?;
            ensure!(
                message.number == file.end(),
                "line {at} has message {}, not {}",
                message.number,
                file.end()
            );
            file.last = Some(message);
        }
        Ok(file)
    }
}
