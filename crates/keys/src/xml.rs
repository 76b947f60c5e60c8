//! One pass over an XML document, which checks it and shows its elements to a listener.

use std::borrow::Cow;

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesDecl, BytesRef, BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use crate::text::{self, SPACE};
use crate::{KeyError, NESTING_MAX, NoKey};

pub(crate) trait Listener {
    /// Returns whether the element's content matters. If not, its end may come next.
    fn start(&mut self, element: &BytesStart<'_>) -> bool;
    fn wants_text(&self) -> bool;
    /// `None` is a reference that stands for nothing.
    fn text(&mut self, text: Option<&str>);
    fn end(&mut self);
}

impl<First: Listener, Second: Listener> Listener for (First, Second) {
    fn start(&mut self, element: &BytesStart<'_>) -> bool {
        self.0.start(element) | self.1.start(element)
    }

    fn wants_text(&self) -> bool {
        self.0.wants_text() || self.1.wants_text()
    }

    fn text(&mut self, text: Option<&str>) {
        self.0.text(text);
        self.1.text(text);
    }

    fn end(&mut self) {
        self.0.end();
        self.1.end();
    }
}

/// The one value that a document should have for something.
#[derive(Clone, Debug, Default)]
pub(crate) struct Value {
    /// The first that is not empty.
    pub(crate) text: String,
    pub(crate) is_ambiguous: bool,
}

impl Value {
    pub(crate) fn add(&mut self, text: &str) {
        match text.trim_matches(SPACE) {
            text if self.text.is_empty() => self.text.push_str(text),
            text => self.is_ambiguous |= !text.is_empty() && text != self.text,
        }
    }

    pub(crate) fn only(&self, name: &str) -> Result<String, NoKey> {
        (!self.is_ambiguous)
            .then(|| self.text.clone())
            .ok_or_else(|| KeyError::Ambiguous.at(name))
    }
}

/// Reads the whole document, so that one that was cut off is refused wherever its key stands. Returns a flaw that
/// quick-xml lets pass, and so does the rule `xml:`.
pub(crate) fn read(body: &[u8], listener: &mut impl Listener) -> Result<Option<&'static str>, NoKey> {
    let decoded = text::decoded(body);
    let text = decoded.as_deref().map_or_else(|| text::of(body), Ok)?;
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let mut flaw = has_control(text).then_some("a control character");
    let (mut depth, mut has_root, mut may_declare) = (0_usize, false, text.starts_with('<'));
    // Open elements whose content matters to nobody.
    let mut ignored = 0_usize;
    loop {
        // A third of all events would be indentation.
        let wants_text = ignored == 0 && listener.wants_text();
        reader.config_mut().trim_text_start = !wants_text;
        match reader.read_event().map_err(malformed)? {
            Event::Start(_) if depth == NESTING_MAX => return Err(KeyError::TooDeep.into()),
            Event::Start(_) if depth == 0 && has_root => return Err(malformed("a second root")),
            Event::Start(element) => {
                if !has_sound_attributes(&element) {
                    flaw = Some("a malformed or repeated attribute");
                }
                ignored += usize::from(ignored > 0 || !listener.start(&element));
                (depth, has_root) = (depth + 1, true);
            }
            Event::End(_) => {
                depth = depth.checked_sub(1).ok_or(KeyError::Malformed)?;
                ignored = ignored.saturating_sub(1);
                if ignored == 0 {
                    listener.end();
                }
            }
            Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) if depth == 0 => {
                flaw = Some("text outside the root")
            }
            Event::Text(part) if wants_text => listener.text(part.xml10_content().ok().as_deref()),
            Event::CData(part) if wants_text => listener.text(part.xml10_content().ok().as_deref()),
            Event::GeneralRef(reference) => {
                let character = resolve(&reference);
                if character.as_deref().is_none_or(has_control) {
                    flaw = Some("an unknown entity, or a reference to a control character");
                }
                listener.text(character.as_deref());
            }
            Event::Decl(declaration) if decoded.is_none() && !is_utf8(&declaration, body)? => {
                return Err(KeyError::NotUtf8.into());
            }
            Event::Decl(_) if !may_declare => flaw = Some("something stands before the XML declaration"),
            Event::DocType(_) => return Err(KeyError::Dtd.into()),
            Event::Eof if depth > 0 => return Err(malformed("it is cut off")),
            Event::Eof if !has_root => return Err(malformed("it has no element")),
            Event::Eof => return Ok(flaw),
            _ => {}
        }
        may_declare = false;
    }
}

/// The values of an element's attributes with this local name. Declarations of namespaces are none.
pub(crate) fn attribute<'a>(element: &'a BytesStart<'_>, name: &'a str) -> impl Iterator<Item = Cow<'a, str>> {
    let mut all = element.attributes();
    all.with_checks(false);
    all.map_while(Result::ok)
        .filter(move |found| {
            found.key.local_name().as_ref() == name.as_bytes() && found.key.as_namespace_binding().is_none()
        })
        .filter_map(|found| found.normalized_value(XmlVersion::Implicit1_0).ok())
}

fn has_sound_attributes(element: &BytesStart<'_>) -> bool {
    let written = element.attributes_raw();
    if written.is_empty() {
        return true;
    }
    let is_plain = memchr::memchr2(b'<', b'&', written).is_none();
    let mut all = element.attributes();
    // Looking for repeats allocates, and most elements have one attribute.
    all.with_checks(memchr::memchr_iter(b'=', written).nth(1).is_some());
    (is_plain || !written.contains(&b'<'))
        && all.all(|found| {
            found.is_ok_and(|found| {
                is_plain
                    || found
                        .normalized_value(XmlVersion::Implicit1_0)
                        .is_ok_and(|value| !has_control(&value))
            })
        })
}

/// Without an early exit the compiler vectorises it.
fn has_control(text: &str) -> bool {
    let is_control = |byte: u8| (byte < b' ') & (byte != b'\t') & (byte != b'\n') & (byte != b'\r');
    text.bytes().fold(0, |found, byte| found | u8::from(is_control(byte))) != 0
}

pub(crate) fn resolve(reference: &BytesRef<'_>) -> Option<Cow<'static, str>> {
    match reference.resolve_char_ref().ok()? {
        Some(character) => Some(character.to_string().into()),
        None => resolve_xml_entity(&reference.decode().ok()?).map(Cow::Borrowed),
    }
}

/// Whether the declaration allows reading this body as UTF-8.
fn is_utf8(declaration: &BytesDecl<'_>, body: &[u8]) -> Result<bool, NoKey> {
    let Some(label) = declaration.encoding().transpose().map_err(malformed)? else {
        return Ok(true);
    };
    let names = ["utf-8", "utf8", "us-ascii"];
    if names.iter().any(|name| label.eq_ignore_ascii_case(name.as_bytes())) {
        return Ok(true);
    }
    Ok(body.is_ascii() && text::agrees_with_ascii(&label))
}

fn malformed(why: impl std::fmt::Display) -> NoKey {
    KeyError::Malformed.at(why)
}
