//! The files of an export. Each has a header and then a message on each line, and names the digest of the one before.

use anyhow::{Context as _, ensure};
use nsquorum_api::export::ExportedMessage;
use nsquorum_storage::refuse_later_version;
use serde::{Deserialize, Serialize};

use crate::place::Place;

pub const FORMAT: u32 = 1;

/// The exported topic. Message numbers are comparable only within one origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub cluster: String,
    pub topic: String,
    pub group: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Header {
    pub format: u32,
    #[serde(flatten)]
    pub origin: Origin,
    pub previous: Option<String>,
    /// The number of its first message, or of the next one if it has none.
    pub first: u64,
    /// Why it does not continue the file before.
    pub gap: Option<String>,
}

/// A file whose lines were checked.
#[derive(Debug)]
pub struct ExportFile {
    pub header: Header,
    pub digest: String,
    pub last: Option<ExportedMessage>,
}

/// Files are numbered from 1.
pub fn file_name(number: u64) -> String {
    format!("{number:08}.jsonl")
}

/// The name and the content of the file for `sha256sum -c`.
pub fn checksum_file(number: u64, digest: &str) -> (String, String) {
    let name = file_name(number);
    (format!("{name}.sha256"), format!("{digest}  {name}\n"))
}

pub fn digest_of(content: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, content))
}

/// What a place has.
#[derive(Default)]
pub struct Contents {
    /// The highest number of a file.
    pub count: u64,
    /// The first number whose file is missing.
    pub missing: Option<u64>,
    pub others: Vec<String>,
}

impl Contents {
    pub async fn of(place: &Place) -> anyhow::Result<Self> {
        let (names, mut found) = (place.list("").await?, Self::default());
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
    pub fn end(&self) -> u64 {
        self.last
            .as_ref()
            .map_or(self.header.first, |last| last.number.saturating_add(1))
    }

    /// With whether its checksum file is there. The inner error is damage.
    pub async fn read(place: &Place, number: u64) -> anyhow::Result<anyhow::Result<(Self, bool)>> {
        let name = file_name(number);
        let Some(content) = place.get(&name).await? else {
            return Ok(Err(anyhow::anyhow!("{name} is missing")));
        };
        let digest = digest_of(&content);
        let (beside, expected) = checksum_file(number, &digest);
        let checksum = place.get(&beside).await?;
        if checksum
            .as_ref()
            .is_some_and(|found| found.trim_ascii_end() != expected.trim_end().as_bytes())
        {
            return Ok(Err(anyhow::anyhow!("{name} does not have the checksum in {beside}")));
        }
        refuse_later_version(
            content.split(|byte| *byte == b'\n').next().unwrap_or_default(),
            FORMAT,
            &name,
        )?;
        Ok(Self::parse(&content, digest)
            .map(|file| (file, checksum.is_some()))
            .context(name))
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
