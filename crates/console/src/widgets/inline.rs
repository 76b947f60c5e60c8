//! What stands within a line: text, links, buttons and small pictures.

use std::ops::Add;

use askama::Template;
use nsquorum_display::{Piece, pieces, visible};

use super::plot::Plot;

/// Any text. Hidden characters appear as marks.
#[derive(Clone, Template)]
#[template(path = "text.html", whitespace = "suppress")]
pub(crate) struct Text(pub String);

impl Text {
    fn pieces(&self) -> Vec<Piece<'_>> {
        pieces(&self.0)
    }
}

/// The attribute `class` with a space before it, or nothing if there are no classes.
#[derive(Clone, Template)]
#[template(
    ext = "html",
    source = r#"{% if !names.is_empty() %} class="{{ names }}"{% endif %}"#
)]
pub(crate) struct Classes {
    names: String,
}

impl Classes {
    pub(super) fn of(names: &str) -> Self {
        Self {
            names: names.to_owned(),
        }
    }

    pub(super) fn add(&mut self, names: &str) {
        self.names
            .extend((!self.names.is_empty() && !names.is_empty()).then_some(' '));
        self.names.push_str(names);
    }
}

#[derive(Clone)]
enum Shape {
    Text(Text),
    /// Without an element of its own.
    Bare(Text),
    Code(Text),
    /// Without spaces between its parts.
    Joined(Vec<Inline>),
    Wrapped(Line),
    /// The URL, whether it is the open one, and the content.
    Link(String, bool, Line),
    /// The label, the URL of a preview, and why it is disabled.
    Button(Text, String, Option<String>),
    /// The label, and the text for the clipboard.
    Copy(&'static str, String),
    /// A checkbox for the message with this id.
    Pick(String),
    SignOut,
    Menu(Line),
    Icon(&'static str),
    /// Percent.
    Meter(u64),
    Spark(Plot),
}

#[derive(Clone, Template)]
#[template(path = "inline.html", whitespace = "suppress")]
pub(crate) struct Inline {
    class: Classes,
    shape: Shape,
}

/// Parts with spaces between them. `+` joins lines.
#[derive(Clone, Default, Template)]
#[template(
    ext = "html",
    source = "{% for part in parts %}{% if !loop.first %} {% endif %}{{ part }}{% endfor %}"
)]
pub(crate) struct Line {
    parts: Vec<Inline>,
}

impl Line {
    fn of(class: &str, shape: Shape) -> Self {
        let class = Classes::of(class);
        Self {
            parts: vec![Inline { class, shape }],
        }
    }

    /// Adds CSS classes to the first part.
    pub(crate) fn class(mut self, class: &str) -> Self {
        if let Some(first) = self.parts.first_mut() {
            first.class.add(class);
        }
        self
    }

    /// A lone plain or grey text needs no element inside a table's cell: the cell takes its class.
    pub(super) fn merged_into(mut self, cell: &mut Classes) -> Self {
        if let [Inline { class, shape }] = &mut self.parts[..]
            && let ("" | "dim", Shape::Text(text)) = (class.names.as_str(), &*shape)
        {
            cell.add(&class.names);
            *shape = Shape::Bare(text.clone());
        }
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }
}

impl Add for Line {
    type Output = Self;

    fn add(mut self, other: Self) -> Self {
        self.parts.extend(other.parts);
        self
    }
}

impl Add<Option<Self>> for Line {
    type Output = Self;

    fn add(self, other: Option<Self>) -> Self {
        self + other.unwrap_or_default()
    }
}

impl FromIterator<Self> for Line {
    fn from_iter<I: IntoIterator<Item = Self>>(lines: I) -> Self {
        lines.into_iter().fold(Self::default(), Add::add)
    }
}

pub(crate) fn styled(class: &str, text: impl Into<String>) -> Line {
    Line::of(class, Shape::Text(Text(text.into())))
}

pub(crate) fn text(text: impl Into<String>) -> Line {
    styled("", text)
}

pub(crate) fn dim(text: impl Into<String>) -> Line {
    styled("dim", text)
}

pub(crate) fn bold(text: impl Into<String>) -> Line {
    styled("b", text)
}

pub(crate) fn small(text: impl Into<String>) -> Line {
    styled("small", text)
}

pub(crate) fn tag(colour: &str, text: impl Into<String>) -> Line {
    styled("tag", text).class(colour)
}

pub(crate) fn code(text: impl Into<String>) -> Line {
    Line::of("", Shape::Code(Text(text.into())))
}

/// Sentences in which commands stand between backticks.
pub(crate) fn prose(sentences: &str) -> Line {
    let parts = sentences.split('`').enumerate();
    joined(
        parts
            .map(|(place, part)| if place % 2 == 0 { text(part) } else { code(part) })
            .collect(),
    )
}

pub(crate) fn joined(line: Line) -> Line {
    Line::of("", Shape::Joined(line.parts))
}

pub(crate) fn wrapped(class: &str, line: Line) -> Line {
    Line::of(class, Shape::Wrapped(line))
}

pub(crate) fn link(href: String, content: Line) -> Line {
    nav_link(href, false, content)
}

pub(crate) fn nav_link(href: String, is_current: bool, content: Line) -> Line {
    Line::of("", Shape::Link(href, is_current, content))
}

/// Links side by side, from URL, label and whether it is the chosen one.
pub(crate) fn choices<'a>(options: impl Iterator<Item = (String, &'a str, bool)>) -> Line {
    let links = options.map(|(href, label, is_chosen)| nav_link(href, is_chosen, text(label)));
    wrapped("seg", links.collect())
}

pub(crate) fn button(label: &str, preview: String, refusal: Option<String>) -> Line {
    let refusal = refusal.map(|why| visible(&why).into_owned());
    Line::of("btn", Shape::Button(Text(label.to_owned()), preview, refusal))
}

/// A button that copies the text as it is shown.
pub(crate) fn copy(label: &'static str, copied: &str) -> Line {
    Line::of("btn", Shape::Copy(label, visible(copied).into_owned()))
}

pub(crate) fn pick(id: String) -> Line {
    Line::of("pick", Shape::Pick(id))
}

pub(crate) fn sign_out() -> Line {
    Line::of("plain", Shape::SignOut)
}

/// A page has at most one.
pub(crate) fn menu(items: Line) -> Line {
    Line::of("btn", Shape::Menu(items))
}

pub(crate) fn icon(name: &'static str) -> Line {
    Line::of("i", Shape::Icon(name))
}

pub(crate) fn meter(part: u64, whole: u64) -> Line {
    let percent = part as f64 / whole.max(1) as f64 * 100.0;
    Line::of("meter", Shape::Meter((percent.round() as u64).min(100)))
}

pub(crate) fn spark(plot: Plot) -> Line {
    Line::of("spark", Shape::Spark(plot))
}
