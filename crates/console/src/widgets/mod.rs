//! The parts of which views are made. Each has a template.

pub(crate) mod block;
pub(crate) mod chart;
pub(crate) mod form;
pub(crate) mod inline;
pub(crate) mod plot;
pub(crate) mod table;

use askama::Template;
use askama::filters::HtmlSafe;

/// Lets templates embed these types. The bound admits only templates, which escape what they print.
macro_rules! embeddable {
    ($($widget:ty),*) => {$(
        impl HtmlSafe for $widget where $widget: Template {}
    )*};
}

embeddable!(
    block::Block,
    chart::Chart,
    form::Field,
    inline::Classes,
    inline::Inline,
    inline::Line,
    inline::Text,
    plot::Plot,
    table::Table
);
