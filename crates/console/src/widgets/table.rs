//! Tables.

use askama::Template;

use super::inline::{Classes, Line, link, text};

struct Column {
    name: &'static str,
    class: Classes,
    heading: Line,
    /// The value of `aria-sort`.
    order: Option<&'static str>,
}

struct Row {
    key: String,
    class: Classes,
    cells: Vec<(Classes, Line)>,
}

#[derive(Template)]
#[template(path = "table.html", whitespace = "suppress")]
pub(crate) struct Table {
    label: &'static str,
    columns: Vec<Column>,
    rows: Vec<Row>,
}

impl Table {
    /// `|` separates the headings. Before a heading, `>` aligns its column right and `~` hides it on a phone.
    pub(crate) fn new(label: &'static str, headings: &'static str) -> Self {
        let column = |heading: &'static str| {
            let classes = [('>', "n"), ('~', "wide")].into_iter();
            let classes: Vec<_> = classes
                .filter(|(sign, _)| heading.contains(*sign))
                .map(|class| class.1)
                .collect();
            let name = heading.trim_start_matches(['>', '~']);
            Column {
                name,
                class: Classes::of(&classes.join(" ")),
                heading: text(name),
                order: None,
            }
        };
        Self {
            label,
            columns: headings.split('|').map(column).collect(),
            rows: Vec::new(),
        }
    }

    /// Makes a heading the link that sorts by its column. Names, in the first column, ascend; figures descend.
    pub(crate) fn sortable(&mut self, name: &str, href: String, is_sorted: bool) {
        if let Some((place, column)) = self.columns.iter_mut().enumerate().find(|found| found.1.name == name) {
            column.heading = link(href, text(name));
            column.order = is_sorted.then_some(if place == 0 { "ascending" } else { "descending" });
        }
    }

    /// The key tells the row from the others when the page is updated.
    pub(crate) fn row(&mut self, key: impl Into<String>, class: &'static str, cells: Vec<Line>) {
        let key = nsquorum_display::visible(&key.into()).into_owned();
        let cells = cells.into_iter().zip(&self.columns).map(|(cell, column)| {
            let mut class = column.class.clone();
            let cell = cell.merged_into(&mut class);
            (class, cell)
        });
        let (class, cells) = (Classes::of(class), cells.collect());
        self.rows.push(Row { key, class, cells });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }
}
