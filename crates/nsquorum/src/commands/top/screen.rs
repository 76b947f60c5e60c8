//! What `top` shows, and what its keys do.

use nsquorum_api::v1::{Channel, ChannelDetail, List, Overview, Sort};
use nsquorum_display::{counted, number, rate, visible};
use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Style, Stylize as _};
use ratatui::text::{Line, Text};
use ratatui::widgets::{self, ListState, Paragraph};

use crate::commands::output::{cut, figure, paragraphs};
use crate::commands::views;

/// The channels need the rest of the screen.
const PROBLEMS_MAX: usize = 3;
const FILTER_BYTES_MAX: usize = 200;
const SORTS: [Sort; 5] = [Sort::Oldest, Sort::Waiting, Sort::Dead, Sort::Rate, Sort::Name];

/// What the nodes are asked for.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) filter: String,
    pub(super) sort: Sort,
    /// A topic and a channel.
    pub(super) opened: Option<(String, String)>,
}

impl Default for Wanted {
    fn default() -> Self {
        Self {
            filter: String::new(),
            sort: SORTS[0],
            opened: None,
        }
    }
}

/// What they have answered.
pub(super) struct Figures {
    pub(super) overview: Overview,
    pub(super) channels: List<Channel>,
    pub(super) opened: Option<ChannelDetail>,
}

impl Figures {
    /// Everything above the channels. The first line is the verdict.
    fn head(&self) -> String {
        let Overview { totals, problems, .. } = &self.overview;
        let name = self.overview.cluster_name.as_ref().map(|name| format!("{name}: "));
        let verdict = format!("{}{}", name.unwrap_or_default(), self.overview.verdict);
        let shown = &problems[..problems.len().min(PROBLEMS_MAX)];
        let more = self.overview.problem_count.saturating_sub(shown.len() as u64);
        let mut lines = vec![visible(&verdict).into_owned()];
        lines.extend((!shown.is_empty()).then(|| views::problems(shown)));
        lines.extend((more > 0).then(|| format!("  … and {more} more; `nsquorum status` lists them")));
        let sums = format!(
            "{}, {}: {} published/s, {} finished/s, {} waiting, {} dead",
            counted(totals.topics, "topic"),
            counted(totals.channels, "channel"),
            figure(totals.published_per_second, rate),
            figure(totals.finished_per_second, rate),
            figure(totals.waiting, number),
            figure(totals.dead, number),
        );
        let caveat = totals.caveat().unwrap_or_default();
        paragraphs([lines.join("\n"), sums, caveat, views::nodes(&self.overview.nodes)])
    }

    /// The page for a pipe.
    pub(super) fn text(&self) -> String {
        let more = self.channels.total.saturating_sub(self.channels.items.len() as u64);
        let more = (more > 0).then(|| format!("… and {more} more; `nsquorum channel list` lists them"));
        paragraphs([
            self.head(),
            views::channels(&self.channels.items),
            more.unwrap_or_default(),
        ])
    }
}

/// What follows a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Draw,
    Fetch,
    Quit,
}

#[derive(Default)]
pub(super) struct Screen {
    pub(super) wanted: Wanted,
    figures: Option<Figures>,
    /// Why the figures are old.
    failure: Option<String>,
    is_typing: bool,
    cursor: ListState,
}

impl Screen {
    /// The cursor stays on its channel when the order changes.
    pub(super) fn show(&mut self, answer: Result<Figures, String>) {
        match answer {
            Ok(figures) => {
                let selected = self.selected();
                let mut channels = figures.channels.items.iter();
                let row = channels.position(|channel| Some(name_of(channel)) == selected);
                self.cursor.select(row.or(Some(0)));
                (self.figures, self.failure) = (Some(figures), None);
            }
            Err(why) => self.failure = Some(why),
        }
    }

    fn selected(&self) -> Option<(String, String)> {
        let channels = &self.figures.as_ref()?.channels.items;
        channels.get(self.cursor.selected()?).map(name_of)
    }

    pub(super) fn press(&mut self, key: KeyEvent) -> Step {
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return Step::Quit,
            KeyCode::Char(typed) if self.is_typing => {
                let has_room = self.wanted.filter.len() < FILTER_BYTES_MAX;
                self.wanted.filter.extend(has_room.then_some(typed));
            }
            KeyCode::Backspace if self.is_typing => _ = self.wanted.filter.pop(),
            KeyCode::Enter if self.is_typing => self.is_typing = false,
            KeyCode::Esc | KeyCode::Enter if self.wanted.opened.is_some() => self.wanted.opened = None,
            KeyCode::Esc => (self.is_typing, self.wanted.filter) = (false, String::new()),
            KeyCode::Enter => self.wanted.opened = self.selected(),
            KeyCode::Char('q') => return Step::Quit,
            KeyCode::Char('/') => (self.is_typing, self.wanted.opened) = (true, None),
            KeyCode::Char('s') => {
                let mut later = SORTS.into_iter().skip_while(|sort| *sort != self.wanted.sort);
                self.wanted.sort = later.nth(1).unwrap_or(SORTS[0]);
            }
            other => {
                match other {
                    KeyCode::Down | KeyCode::Char('j') => self.cursor.select_next(),
                    KeyCode::Up | KeyCode::Char('k') => self.cursor.select_previous(),
                    _ => {}
                }
                return Step::Draw;
            }
        }
        Step::Fetch
    }

    /// Without colours, so it needs no regard for `NO_COLOR`.
    pub(super) fn draw(&mut self, frame: &mut Frame<'_>) {
        let [page, foot] = Layout::vertical([Constraint::Fill(1), Constraint::Length(1)]).areas(frame.area());
        frame.render_widget(Line::from(self.foot()).reversed(), foot);
        let Some(figures) = &self.figures else { return };
        if let Some(opened) = figures.opened.as_ref().filter(|_| self.wanted.opened.is_some()) {
            let text = Paragraph::new(views::channel(opened));
            return frame.render_widget(text.wrap(widgets::Wrap { trim: false }), page);
        }
        let channels = views::channels(&figures.channels.items);
        let mut rows = channels.lines().map(|line| cut(line, page.width.into()));
        let mut head: Text<'_> = figures
            .head()
            .lines()
            .map(|line| cut(line, page.width.into()))
            .collect();
        if let Some(verdict) = head.lines.first_mut() {
            verdict.style = Style::new().bold();
        }
        head.extend([Line::default(), Line::from(rows.next().unwrap_or_default()).bold()]);
        let height = u16::try_from(head.height()).unwrap_or(u16::MAX);
        let [upper, lower] = Layout::vertical([Constraint::Length(height), Constraint::Fill(1)]).areas(page);
        frame.render_widget(head, upper);
        let list = widgets::List::new(rows).highlight_style(Style::new().reversed());
        frame.render_stateful_widget(list, lower, &mut self.cursor);
    }

    fn foot(&self) -> String {
        let (filter, sort) = (visible(&self.wanted.filter), self.wanted.sort);
        match &self.failure {
            _ if self.is_typing => format!("/{filter}_   Enter keeps the filter, Esc drops it"),
            Some(why) => format!("THESE FIGURES ARE OLD: {why}"),
            None if self.wanted.opened.is_some() => "Esc back   q quit".to_owned(),
            None => format!("/ filter {filter}   s sort by {sort}   ↑↓ choose   Enter open   q quit"),
        }
    }
}

fn name_of(channel: &Channel) -> (String, String) {
    (channel.topic.clone(), channel.channel.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_commands_unless_a_filter_is_typed() {
        let mut screen = Screen::default();
        for letter in "s/sq".chars() {
            assert_eq!(screen.press(KeyCode::Char(letter).into()), Step::Fetch);
        }
        screen.press(KeyCode::Enter.into());
        assert_eq!(
            (screen.wanted.filter.as_str(), screen.wanted.sort),
            ("sq", Sort::Waiting)
        );
        assert_eq!(screen.press(KeyCode::Char('q').into()), Step::Quit);
    }
}
