//! What the commands print: text for people, or JSON for programs.

use std::io::{ErrorKind, Write as _};

use clap::Args;
use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Table};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use nsquorum_api::Timestamp;
use nsquorum_display::{shortened, visible, visible_json};
use nsquorum_node::process::complaint::complain;
use serde::Serialize;

use super::reaching::{AskedArgs, Nodes};

/// Stands for a figure that is not known.
pub(super) const UNKNOWN: &str = "?";

/// The flags of most commands.
#[derive(Debug, Args)]
pub(crate) struct Common {
    /// Print JSON, an object a line.
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    asked: AskedArgs,
}

impl Common {
    pub(super) fn nodes(&self) -> anyhow::Result<Nodes> {
        self.asked.nodes()
    }

    /// Prints what has happened, for people or for programs.
    pub(super) fn say(&self, text: &str, json: &impl Serialize) -> anyhow::Result<()> {
        match self.json {
            true => print(&json_line(json)?),
            false => print(text),
        }
    }

    /// Prints a list: as `text` makes it, or an object a line. People are told `none` instead of an empty table.
    pub(super) fn list<Row: Serialize>(
        &self,
        rows: &[Row],
        none: &str,
        text: impl FnOnce(&[Row]) -> String,
    ) -> anyhow::Result<()> {
        if self.json {
            return rows.iter().try_for_each(|row| self.say("", row));
        }
        if rows.is_empty() {
            complain(none);
            return Ok(());
        }
        print(&text(rows))
    }
}

/// The value as one line of JSON in which no character acts on a terminal.
pub(super) fn json_line(value: &impl Serialize) -> serde_json::Result<String> {
    Ok(visible_json(&serde_json::to_string(value)?).into_owned())
}

/// Prints the text and a newline. A reader that has had enough is no error.
pub(super) fn print(text: &str) -> anyhow::Result<()> {
    print_to_reader(text).map(drop)
}

/// False if the reader has gone, as `head` does.
pub(super) fn print_to_reader(text: &str) -> anyhow::Result<bool> {
    match writeln!(std::io::stdout().lock(), "{text}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        written => Ok(written.is_ok()),
    }
}

/// A line for the headings and one for each row. A heading that begins with `>` is that of numbers. Cells may be
/// anybody's text.
pub(super) fn table<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    if headings.iter().any(|heading| !heading.is_empty()) {
        table.set_header(headings.map(|heading| heading.trim_start_matches('>')));
    }
    table.add_rows(rows.into_iter().map(|row| row.map(|cell| visible(&cell).into_owned())));
    for (column, heading) in table.column_iter_mut().zip(headings) {
        column.set_padding((0, 2));
        if heading.starts_with('>') {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.trim_fmt()
}

/// Names and values, one pair on a line.
pub(super) fn facts<'a>(pairs: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let rows = pairs.into_iter().map(|(name, value)| [format!("  {name}"), value]);
    table(["", ""], rows)
}

/// The parts that are not empty, with an empty line between two.
pub(super) fn paragraphs(parts: impl IntoIterator<Item = String>) -> String {
    let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join("\n\n")
}

pub(super) fn figure<T>(value: Option<T>, form: impl FnOnce(T) -> String) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), form)
}

/// For what may not exist, which is not the same as unknown.
pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// The visible text in at most `width` characters. It ends with `…` if there was more, so that nobody reads the first
/// digits of a number as the number.
pub(super) fn cut(text: &str, width: usize) -> String {
    let text = visible(text);
    if text.chars().count() <= width {
        return text.into_owned();
    }
    shortened(&text, width.saturating_sub(1)).into_owned()
}

/// To the second.
pub(super) fn time(time: Timestamp) -> String {
    format!("{:.19}Z", time.to_string())
}

/// Counts bytes on standard error, and is hidden unless that is a terminal.
pub(super) fn progress_bar() -> ProgressBar {
    let style = ProgressStyle::with_template("{wide_bar} {bytes} of {total_bytes}, {eta} left");
    let bar = ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::stderr());
    bar.with_style(style.expect("the template is valid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_that_the_screen_cuts_is_marked() {
        assert_eq!(cut("billing  12,345", 15), "billing  12,345");
        assert_eq!(cut("billing  12,345", 14), "billing  12,3…");
    }

    #[test]
    fn cells_stay_text_on_one_line() {
        let rows = [["a\u{1b}[2J\nb".to_owned(), "7".to_owned()]];
        assert_eq!(
            table(["NAME", ">COUNT"], rows),
            "NAME                   COUNT\na<U+001B>[2J<U+000A>b      7"
        );
    }
}
