//! `nsquorum verify` of an export. It needs no cluster.

use std::time::Duration;

use anyhow::ensure;
use nsquorum_display::{counted, visible};

use crate::commands::output::print;
use crate::complaint::complain;
use crate::exit::Exit;
use nsquorum_backup::export::chain::{Contents, ExportFile, file_name};
use nsquorum_backup::place::Place;

/// After this time the place is checked as a backup, which reports the bucket's error.
const LIST_TIME_MAX: Duration = Duration::from_secs(20);

pub(crate) fn parse_digest(text: &str) -> Result<String, &'static str> {
    hex::decode(text.trim())
        .ok()
        .filter(|bytes| bytes.len() == 32)
        .map(hex::encode)
        .ok_or("a digest has 64 hex digits")
}

/// Not if the place also has backups, whose damage must not go unnoticed.
pub(crate) async fn is_export(address: &str) -> bool {
    let is_backup = |name: &String| name.as_bytes().get(8) == Some(&b'T') && name.as_bytes().get(15) == Some(&b'Z');
    let contents = tokio::time::timeout(LIST_TIME_MAX, async { Contents::of(&Place::open(address)?).await });
    matches!(contents.await, Ok(Ok(Contents { count: 1.., others, .. })) if !others.iter().any(is_backup))
}

fn follows(
    last: Option<&ExportFile>,
    (file, has_checksum): (ExportFile, bool),
    name: &str,
) -> anyhow::Result<ExportFile> {
    let header = &file.header;
    ensure!(has_checksum, "{name}.sha256 is missing");
    ensure!(
        header.previous.as_ref() == last.map(|last| &last.digest),
        "{name} does not name the digest of the file before"
    );
    let continues = |last: &ExportFile| (&header.origin, header.first) == (&last.header.origin, last.end());
    ensure!(
        header.gap.is_some() || last.is_none_or(continues),
        "{name} does not continue the messages before"
    );
    Ok(file)
}

/// `Exit::Degraded` if there are gaps, or files that `digest` does not cover.
pub(crate) async fn verify(address: &str, digest: Option<&str>, json: bool) -> anyhow::Result<Exit> {
    let place = Place::open(address)?;
    let Contents { count, others, .. } = Contents::of(&place).await?;
    let mut warnings = Vec::from_iter(others.iter().map(|name| format!("{name} is no part of the export")));
    let (mut last, mut messages, mut covered, mut damage) = (None, 0, None, None);
    let mut first = None;
    for number in 1..=count.max(1) {
        let name = file_name(number);
        let file = ExportFile::read(&place, number)
            .await?
            .and_then(|read| follows(last.as_ref(), read, &name));
        let Ok(file) = file.inspect_err(|error| damage = Some(format!("{error:#}"))) else {
            break;
        };
        warnings.extend(
            file.header
                .gap
                .iter()
                .map(|why| format!("a gap was accepted before {name}: {why}")),
        );
        first = first.or(Some(file.header.first));
        messages += file.end() - file.header.first;
        covered = covered.or((digest == Some(&file.digest)).then_some(number));
        last = Some(file);
    }
    match (digest, covered) {
        (Some(_), None) => {
            _ = damage.get_or_insert("no file has that digest: the export was changed or shortened".to_owned())
        }
        (_, Some(number)) if number < count => warnings.push(format!(
            "the files after {} were added since that digest",
            file_name(number)
        )),
        (None, _) => complain("without --digest, a removed end or a rewritten chain is not detected"),
        _ => {}
    }
    warnings.iter().for_each(|warning| complain(&visible(warning)));
    let (topic, digest) = last
        .filter(|_| damage.is_none())
        .map(|last| (last.header.origin.topic, last.digest))
        .unzip();
    print(&match &damage {
        _ if json => serde_json::json!({
            "topic": topic, "files": count, "messages": messages, "digest": digest,
            "first": first, "damage": damage, "warnings": warnings,
        })
        .to_string(),
        Some(damage) => format!("DAMAGED: {}", visible(damage)),
        None => format!(
            "{}: {} in {}, from number {} on\ndigest {}",
            visible(&topic.unwrap_or_default()),
            counted(messages, "message"),
            counted(count, "file"),
            first.unwrap_or_default(),
            digest.unwrap_or_default()
        ),
    })?;
    Ok(match damage {
        Some(_) => Exit::ImpossibleData,
        None if warnings.is_empty() => Exit::Ok,
        None => Exit::Degraded,
    })
}
