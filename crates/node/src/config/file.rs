//! The configuration file of `serve`: TOML without sections.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, Read as _};
use std::path::Path;

use nsquorum_display::shortened;
use toml::de::{DeTable, DeValue};

use super::setting::Setting;
use super::sources::{Origin, Sources};

const FILE_BYTES_MAX: usize = 1 << 20;

/// The text of a configuration file, without its byte order mark.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(FILE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it has more than 1 MiB, so it is no configuration"));
    }
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text = String::from_utf16(&pairs.iter().copied().map(unit).collect::<Vec<_>>());
        text.ok().filter(|_| rest.is_empty())
    };
    let text = match bytes[..] {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => Some(String::from_utf8(bytes).map_err(|error| {
            let line = error.as_bytes()[..error.utf8_error().valid_up_to()]
                .split(|byte| *byte == b'\n')
                .count();
            io::Error::other(format!("line {line} is not UTF-8; save the file as UTF-8"))
        })?),
    };
    let text = text.ok_or_else(|| io::Error::other("its encoding is unknown; save it as UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Finds the line of a byte of the text.
pub fn line_finder(text: &str) -> impl Fn(usize) -> usize + use<> {
    let ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    move |at| ends.partition_point(|end| *end < at) + 1
}

/// Adds the file's settings and its mistakes.
pub(super) fn read(path: &Path, sources: &mut Sources) {
    let at = |line| Origin::File(path.to_owned(), line);
    let text = match read_text(path) {
        Ok(text) => text,
        Err(error) => return sources.mistakes.add(at(None), &format!("cannot read it: {error}")),
    };
    let line_of = line_finder(&text);
    let (table, errors) = DeTable::parse_recoverable(&text);
    // One slip makes the parser complain several times, and guess a value.
    let mut broken = BTreeSet::new();
    for error in errors {
        let line = error.span().map(|span| line_of(span.start));
        if broken.insert(line) {
            let hint = "texts stand in \"quotes\", lists in [brackets]";
            sources
                .mistakes
                .add(at(line), &format!("not TOML: {} ({hint})", error.message()));
        }
    }
    let mut lines = BTreeMap::new();
    for (key, value) in table.get_ref() {
        let line = line_of(key.span().start);
        let origin = at(Some(line));
        let mut refuse = |why: &str| {
            if !broken.contains(&Some(line)) {
                sources
                    .mistakes
                    .add(origin.clone(), &format!("{}: {why}", shortened(key.get_ref(), 64)));
            }
        };
        let Some(setting) = Setting::named(key.get_ref()) else {
            refuse(&match Setting::similar_to(key.get_ref()) {
                _ if value.get_ref().is_table() => "the file has no sections; write each key at the top".to_owned(),
                Some(meant) => format!("no such setting; did you mean {}?", meant.key()),
                None => "no such setting; `nsquorum config example` lists them".to_owned(),
            });
            continue;
        };
        if let Some(other) = lines.insert(setting.flag(), line) {
            refuse(&format!("line {other} has the same setting"));
        }
        let values = match value.get_ref() {
            _ if broken.contains(&Some(line)) => None,
            DeValue::Array(items) if setting.is_list() => items.iter().map(|item| scalar(item.get_ref())).collect(),
            other => scalar(other).map(|value| vec![value]),
        };
        match values {
            Some(values) => sources.give(setting, origin, values),
            None => {
                refuse(&format!(
                    "it takes {}, not this {}",
                    setting.placeholder(),
                    value.get_ref().type_str()
                ));
                sources.values.insert(setting.flag(), (origin, None));
            }
        }
    }
}

/// The value as it would stand behind its flag.
pub fn scalar(value: &DeValue<'_>) -> Option<OsString> {
    let text = match value {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix()).ok()?.to_string(),
        DeValue::Float(number) => number.as_str().to_owned(),
        DeValue::Boolean(switch) => switch.to_string(),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => return None,
    };
    Some(text.into())
}
