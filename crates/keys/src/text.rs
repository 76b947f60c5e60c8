//! A body as text.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use quick_xml::Reader;
use quick_xml::events::Event;

use crate::KeyError;

/// White space in JSON and in XML.
pub(crate) const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// How writers spell encodings that agree with ASCII and that the library does not know, without punctuation.
const ASCII_LABEL_STARTS: [&str; 10] = [
    "ascii", "usascii", "ansix34", "iso646us", "iso8859", "latin", "cp125", "cp437", "cp850", "utf8",
];

/// Whether bytes below 128 mean what they do in ASCII under this label.
pub(crate) fn agrees_with_ascii(label: &[u8]) -> bool {
    let letters = label.iter().filter(|byte| byte.is_ascii_alphanumeric());
    let letters: Vec<u8> = letters.map(u8::to_ascii_lowercase).collect();
    let mut starts = ASCII_LABEL_STARTS.iter();
    Encoding::for_label(label).is_some_and(Encoding::is_ascii_compatible)
        || starts.any(|start| letters.starts_with(start.as_bytes()))
}

/// The body without a byte order mark.
pub(crate) fn of(body: &[u8]) -> Result<&str, KeyError> {
    // ASCII in UTF-16 or UTF-32 without a byte order mark is valid UTF-8, with zeros in between.
    if body.iter().take(2).any(|byte| *byte == 0) {
        return Err(KeyError::NotUtf8);
    }
    let text = std::str::from_utf8(body).map_err(|_| KeyError::NotUtf8)?;
    Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
}

/// The text of XML that has a known encoding other than UTF-8, and keeps to it.
pub(crate) fn decoded(body: &[u8]) -> Option<Cow<'_, str>> {
    let encoding = other_encoding(body)?;
    let (text, has_errors) = encoding.decode_with_bom_removal(body);
    // The library takes a bare UTF-16 for little-endian.
    let agrees = |label: Vec<u8>| label == b"utf-16" || Encoding::for_label(&label) == Some(encoding);
    (!has_errors && label(text.as_bytes()).is_none_or(agrees)).then_some(text)
}

/// For showing and searching a body, which may be cut off. One that names no known encoding stays as it is.
pub fn as_utf8(body: &[u8]) -> Cow<'_, [u8]> {
    match other_encoding(body).map(|encoding| encoding.decode_with_bom_removal(body).0) {
        Some(Cow::Owned(text)) if !is_mislabelled(body) => text.into_bytes().into(),
        _ => body.into(),
    }
}

/// Whether it declares a single-byte encoding but is valid UTF-8 beyond ASCII, which hardly happens by chance.
pub(crate) fn is_mislabelled(body: &[u8]) -> bool {
    other_encoding(body).is_some_and(Encoding::is_single_byte) && !body.is_ascii() && str::from_utf8(body).is_ok()
}

/// Whether the label and the bytes disagree in a way that [`is_mislabelled`] does not tell.
pub(crate) fn contradicts_label(body: &[u8]) -> bool {
    let content = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let Some(label) = label(content) else {
        return false;
    };
    if label.ends_with(b"ascii") {
        return !content.is_ascii();
    }
    let Some(encoding) = other_encoding(body).filter(|_| !body.is_ascii()) else {
        return false;
    };
    if str::from_utf8(body).is_ok() {
        return !encoding.is_single_byte();
    }
    // ISO 8859 has only control characters there, and Windows has letters.
    let is_iso = label.starts_with(b"iso") || label.starts_with(b"latin");
    is_iso && body.iter().any(|byte| (0x80..0xa0).contains(byte))
}

fn other_encoding(body: &[u8]) -> Option<&'static Encoding> {
    match body {
        [0xff, 0xfe, 1..0x80, 0, ..] | [b'<', 0, b'?', 0, ..] => Some(UTF_16LE),
        [0xfe, 0xff, 0, 1..0x80, ..] | [0, b'<', 0, b'?', ..] => Some(UTF_16BE),
        _ => {
            // The library takes ASCII for Windows-1252, but such files hold UTF-8.
            let label = label(body).filter(|label| !label.ends_with(b"ascii") && !label.starts_with(b"ansi"))?;
            let families = ["ISO-8859-", "windows-", "GBK", "gb18030"];
            Encoding::for_label(&label).filter(|found| families.iter().any(|family| found.name().starts_with(family)))
        }
    }
}

/// The declared encoding, in lower case.
fn label(body: &[u8]) -> Option<Vec<u8>> {
    let body = Some(body.trim_ascii_start()).filter(|body| body.starts_with(b"<?xml"))?;
    let Event::Decl(declaration) = Reader::from_reader(body).read_event().ok()? else {
        return None;
    };
    Some(declaration.encoding()?.ok()?.trim_ascii().to_ascii_lowercase())
}
