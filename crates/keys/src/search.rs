//! Whether a key or a body has what somebody looks for. The time is linear in its length, whatever it holds.

use memchr::memmem::Finder;
use quick_xml::events::BytesRef;

use crate::json::{self, Pointer};
use crate::{text, xml};

/// `&#x0010FFFF;`
const REFERENCE_BYTES_MAX: usize = 12;

/// The key that commands print like this, with `\n` or `<U+000A>` between its parts.
pub fn key_as_printed(printed: &str) -> Vec<u8> {
    let escapes: [(u8, Escape); 2] = [
        (b'\\', |text| {
            code_point(text, br"\u{", b'}').or_else(|| json_escape(text))
        }),
        (b'<', |text| code_point(text, b"<U+", b'>')),
    ];
    // No command prints a line feed in both ways.
    let escapes = &escapes[usize::from(printed.contains("<U+000A>"))..];
    escapes.iter().fold(printed.into(), |text: Vec<u8>, (sign, escape)| {
        Some(unescaped(&text, *sign, *escape))
            .filter(|plain| !plain.is_empty())
            .unwrap_or(text)
    })
}

/// Text, or `/pointer=value` for a field of JSON.
#[derive(Clone, Debug)]
pub struct SearchText {
    finder: Finder<'static>,
    key: Vec<u8>,
    field: Option<(Pointer, String)>,
}

impl SearchText {
    /// As it was typed.
    pub fn new(text: &str) -> Self {
        let field = text.split_once('=').filter(|_| text.starts_with('/'));
        Self {
            finder: Finder::new(text).into_owned(),
            key: key_as_printed(text),
            field: field.map(|(pointer, value)| (Pointer::new(pointer), value.to_owned())),
        }
    }

    /// Whether a key or a reason has it.
    pub fn is_in_key(&self, key: &[u8]) -> bool {
        self.is_in(key) || self.is_key(key)
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        self.finder.find(bytes).is_some()
    }

    /// Whether it is this key, also as commands print it, or with spaces between its parts as browsers paste it.
    pub fn is_key(&self, key: &[u8]) -> bool {
        let (typed, fits) = (self.finder.needle(), |pair: (&u8, &u8)| {
            pair.0 == pair.1 || pair == (&b'\n', &b' ')
        });
        key == self.key || key.len() == typed.len() && key.iter().zip(typed).all(fits)
    }

    /// Whether it is a whole part of this key, or what follows a colon there, as in `vat:DE123456789`.
    pub fn is_part_of(&self, key: &[u8]) -> bool {
        self.is_key(key)
            || self.finder.find_iter(key).any(|start| {
                matches!(key[..start].last(), None | Some(b'\n' | b':'))
                    && matches!(key.get(start + self.finder.needle().len()), None | Some(b'\n'))
            })
    }

    /// Whether a key ends with it as a whole number, as in `380` and `RE-380`. `einvoice` ends with the invoice's.
    pub fn is_last_number_of(&self, key: &[u8]) -> bool {
        let before = key.strip_suffix(self.finder.needle());
        before.is_some_and(|before| !before.last().is_some_and(u8::is_ascii_digit))
    }

    /// Whether a body has it, in any of the encodings of XML, and however JSON or XML may escape it.
    pub fn is_in_body(&self, body: &[u8]) -> bool {
        let text = text::as_utf8(body);
        let has_field = |(pointer, wanted): &(Pointer, String)| {
            let found = json::find(text::of(&text).ok()?, &[pointer])?
                .pop()
                .filter(|found| !found.is_empty())?;
            Some(found == wanted || serde_json::from_str::<String>(found).is_ok_and(|plain| plain == *wanted))
        };
        let escapes: [(u8, Escape); 2] = [(b'\\', json_escape), (b'&', xml_reference)];
        self.is_in(body)
            || *text != *body && self.is_in(&text)
            || self.field.as_ref().and_then(has_field) == Some(true)
            || escapes
                .into_iter()
                .any(|(sign, escape)| self.is_in(&unescaped(&text, sign, escape)))
    }
}

/// The character for which the beginning of these bytes stands, and the length of that beginning.
type Escape = fn(&[u8]) -> Option<(char, usize)>;

/// Empty if nothing is escaped. What is no escape stays, since the body may be neither JSON nor XML.
fn unescaped(text: &[u8], sign: u8, escape: Escape) -> Vec<u8> {
    let (mut plain, mut copied) = (Vec::new(), 0);
    for start in memchr::memchr_iter(sign, text) {
        if start >= copied
            && let Some((character, length)) = escape(&text[start..])
        {
            plain.extend_from_slice(&text[copied..start]);
            plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            copied = start + length;
        }
    }
    if copied > 0 {
        plain.extend_from_slice(&text[copied..]);
    }
    plain
}

fn code_point(text: &[u8], opening: &[u8], closing: u8) -> Option<(char, usize)> {
    let rest = text.strip_prefix(opening)?;
    let end = rest
        .iter()
        .take(REFERENCE_BYTES_MAX)
        .position(|byte| *byte == closing)?;
    let number = u32::from_str_radix(str::from_utf8(&rest[..end]).ok()?, 16).ok()?;
    Some((char::from_u32(number)?, opening.len() + end + 1))
}

fn json_escape(text: &[u8]) -> Option<(char, usize)> {
    if let Some(place) = memchr::memchr(*text.get(1)?, br#""\/bfnrt"#) {
        return Some((b"\"\\/\x08\x0c\n\r\t"[place].into(), 2));
    }
    let unit = |escape: &[u8]| u16::from_str_radix(str::from_utf8(escape.strip_prefix(br"\u")?).ok()?, 16).ok();
    let character = char::decode_utf16(text.chunks_exact(6).map_while(unit)).next()?.ok()?;
    Some((character, 6 * character.len_utf16()))
}

fn xml_reference(text: &[u8]) -> Option<(char, usize)> {
    let end = text.iter().take(REFERENCE_BYTES_MAX).position(|byte| *byte == b';')?;
    let character = xml::resolve(&BytesRef::new(str::from_utf8(&text[1..end]).ok()?))?
        .chars()
        .next()?;
    Some((character, end + 1))
}
