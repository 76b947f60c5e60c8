//! Checks an export. That needs no cluster.

use std::time::Duration;

use serde::Serialize;

use super::chain::{Contents, ExportFile, ReadFile, file_name};
use crate::target::Target;

/// After this time the target is checked as a backup, which reports the bucket's error.
const LIST_TIME_MAX: Duration = Duration::from_secs(20);

/// What an export holds.
#[derive(Debug, Default, Serialize)]
pub struct CheckedExport {
    /// `None` if it is damaged, as is `digest`.
    pub topic: Option<String>,
    /// How many files it has.
    pub files: u64,
    /// How many messages are in those up to the first damage.
    pub messages: u64,
    /// Of its last file.
    pub digest: Option<String>,
    /// The number of its first message.
    pub first: Option<u64>,
    /// The first damage.
    pub damage: Option<String>,
    /// About gaps, foreign files, and files that the given digest does not cover.
    pub warnings: Vec<String>,
}

/// Not if the target also has backups, whose damage must not go unnoticed.
pub async fn is_export(address: &str) -> bool {
    let is_backup = |name: &String| name.as_bytes().get(8) == Some(&b'T') && name.as_bytes().get(15) == Some(&b'Z');
    let contents = tokio::time::timeout(LIST_TIME_MAX, async { Contents::of(&Target::open(address)?).await });
    matches!(contents.await, Ok(Ok(Contents { count: 1.., others, .. })) if !others.iter().any(is_backup))
}

/// The file, if it is whole and continues `last`. Otherwise what is wrong with it.
fn continuing(last: Option<&ExportFile>, read: ReadFile, name: &str) -> Result<ExportFile, String> {
    let file = match read {
        ReadFile::Damaged(why) => return Err(why),
        ReadFile::Whole {
            has_checksum: false, ..
        } => return Err(format!("{name}.sha256 is missing")),
        ReadFile::Whole { file, .. } => *file,
    };
    let header = &file.header;
    if header.previous.as_ref() != last.map(|last| &last.digest) {
        return Err(format!("{name} does not name the digest of the file before"));
    }
    let continues = |last: &ExportFile| header.origin == last.header.origin && header.first == last.end();
    if header.gap.is_none() && !last.is_none_or(continues) {
        return Err(format!("{name} does not continue the messages before"));
    }
    Ok(file)
}

/// Reads all files. `digest` is one that `export` has printed.
pub async fn check(target: &Target, digest: Option<&str>) -> anyhow::Result<CheckedExport> {
    let Contents { count, others, .. } = Contents::of(target).await?;
    let mut checked = CheckedExport {
        files: count,
        warnings: others
            .iter()
            .map(|name| format!("{name} is no part of the export"))
            .collect(),
        ..CheckedExport::default()
    };
    let mut last = None;
    let mut covered = None;
    for number in 1..=count.max(1) {
        let name = file_name(number);
        let file = match continuing(last.as_ref(), ExportFile::read(target, number).await?, &name) {
            Ok(file) => file,
            Err(damage) => {
                checked.damage = Some(damage);
                break;
            }
        };
        if let Some(why) = &file.header.gap {
            checked
                .warnings
                .push(format!("a gap was accepted before {name}: {why}"));
        }
        checked.first.get_or_insert(file.header.first);
        checked.messages += file.end() - file.header.first;
        if digest == Some(&file.digest) {
            covered = Some(number);
        }
        last = Some(file);
    }
    match covered {
        Some(number) if number < count => {
            let name = file_name(number);
            checked
                .warnings
                .push(format!("the files after {name} were added since that digest"));
        }
        None if digest.is_some() && checked.damage.is_none() => {
            checked.damage = Some("no file has that digest: the export was changed or shortened".to_owned());
        }
        _ => {}
    }
    if let Some(last) = last
        && checked.damage.is_none()
    {
        checked.topic = Some(last.header.origin.topic);
        checked.digest = Some(last.digest);
    }
    Ok(checked)
}
