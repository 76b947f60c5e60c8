//! A walk through a topic's messages, a page at a time. `peek`, `dead` and the changes by `--contains` share it.

use clap::Args;
use indicatif::ProgressBar;
use nsquorum_api::{Id, MESSAGES_MAX, Message, Peek, Position, Read, Timestamp, checked_match};
use nsquorum_display::counted;
use nsquorum_keys::SearchText;
use nsquorum_node::process::complaint::complain;
use nsquorum_protocol::TopicName;

use super::output::time;
use super::reaching::{Nodes, parse};

/// `u64::MAX` as the text of a default for `--count`.
pub(super) const NO_LIMIT: &str = "18446744073709551615";

/// The flags that select messages by a text.
#[derive(Clone, Debug, Args)]
#[group(id = "text", multiple = false)]
pub(super) struct TextFlags {
    /// Only messages whose last failure has this text in its reason. reason=TEXT selects one line of --groups.
    #[arg(long = "match", value_name = "TEXT", value_parser = reason_text)]
    pub(super) matching: Option<String>,
    /// Only messages with this text in their body, keys or headers. /pointer=value matches a field of JSON.
    #[arg(long, value_name = "TEXT", value_parser = content_text)]
    pub(super) contains: Option<Box<SearchText>>,
}

impl TextFlags {
    pub(super) const fn are_given(&self) -> bool {
        self.matching.is_some() || self.contains.is_some()
    }
}

fn reason_text(typed: &str) -> Result<String, String> {
    checked_match(typed).map_err(|error| error.detail)
}

fn content_text(typed: &str) -> Result<Box<SearchText>, &'static str> {
    if typed.trim().is_empty() {
        return Err("it is blank, and would match everything");
    }
    Ok(Box::new(SearchText::new(typed)))
}

/// The next messages that are wanted, as many as one answer holds. Moves `wanted` on behind them.
pub(super) async fn next_page(
    nodes: &Nodes,
    topic: &TopicName,
    wanted: &mut Peek,
    unaudited: bool,
) -> anyhow::Result<Vec<Message>> {
    let asked = Peek {
        count: wanted.count.min(MESSAGES_MAX),
        ..wanted.clone()
    };
    let path = Read::Messages(asked).path(topic) + if unaudited { "&unaudited=true" } else { "" };
    let (_, text) = nodes.read(&path).await?;
    let messages: Vec<Message> = String::from_utf8_lossy(&text)
        .lines()
        .map(parse)
        .collect::<Result<_, _>>()?;
    wanted.count = wanted.count.saturating_sub(messages.len() as u64);
    if let Some(last) = messages.last() {
        wanted.from = Position::Id(Id(last.id.0.saturating_add(1)));
    }
    Ok(messages)
}

/// Which messages a [`Listing`] has.
pub(super) struct Wanted {
    pub(super) topic: TopicName,
    /// Its count is that of the matches, and may exceed a page.
    pub(super) peek: Peek,
    /// An id ends it. A time does not: timestamps come from many clocks, so earlier ones may follow.
    pub(super) until: Position,
    pub(super) contains: Option<Box<SearchText>>,
    pub(super) unaudited: bool,
}

/// The borders of a listing that are times. Each message is in the period of its own timestamp.
#[derive(Clone, Copy)]
pub(super) struct Period {
    from: Option<Timestamp>,
    until: Option<Timestamp>,
}

impl Period {
    pub(super) fn of(wanted: &Wanted) -> Self {
        let [from, until] = [wanted.peek.from, wanted.until].map(|place| match place {
            Position::Time(time) => Some(time),
            Position::Begin | Position::End | Position::Id(_) => None,
        });
        Self { from, until }
    }

    pub(super) fn has(self, message: &Message) -> bool {
        self.from.is_none_or(|from| message.timestamp >= from) && !self.ends_before(message)
    }

    pub(super) fn ends_before(self, message: &Message) -> bool {
        self.until.is_some_and(|until| message.timestamp >= until)
    }
}

/// Shows its progress on a terminal, and holds one page.
pub(super) struct Listing<'a> {
    nodes: &'a Nodes,
    wanted: Wanted,
    period: Period,
    has_ended: bool,
    /// The last page had more matches than the count allows.
    has_surplus: bool,
    scanned: u64,
    /// Messages that do not match as far as their bodies were shown.
    cut_bodies: u64,
    bar: ProgressBar,
}

impl<'a> Listing<'a> {
    pub(super) fn new(nodes: &'a Nodes, wanted: Wanted) -> Self {
        Self {
            nodes,
            period: Period::of(&wanted),
            wanted,
            has_ended: false,
            has_surplus: false,
            scanned: 0,
            cut_bodies: 0,
            bar: ProgressBar::new_spinner(),
        }
    }

    /// The wanted messages of the next page, which may be none. `None` at the end.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Vec<Message>>> {
        if self.wanted.peek.count == 0 {
            self.bar.finish_and_clear();
            return Ok(None);
        }
        Ok(self.next_scanned().await?.map(|page| self.chosen(page)))
    }

    /// The next page before anything is [chosen](Self::chosen) from it, also when the count is reached.
    pub(super) async fn next_scanned(&mut self) -> anyhow::Result<Option<Vec<Message>>> {
        let wanted = &mut self.wanted;
        if self.has_ended {
            self.bar.finish_and_clear();
            return Ok(None);
        }
        let mut asked = wanted.peek.clone();
        if wanted.contains.is_some() || self.period.until.is_some() || asked.count == 0 {
            asked.count = MESSAGES_MAX;
        }
        let mut page = next_page(self.nodes, &wanted.topic, &mut asked, wanted.unaudited).await?;
        wanted.peek.from = asked.from;
        self.has_ended = page.is_empty() || asked.id.is_some() || asked.dedup_key.is_some();
        if let Some(place) = page.iter().position(|message| has_reached(message, wanted.until)) {
            self.has_ended = true;
            page.truncate(place);
        }
        self.note_scanned(&page);
        Ok(Some(page))
    }

    fn note_scanned(&mut self, page: &[Message]) {
        let is_first = self.scanned == 0;
        self.scanned += page.len() as u64;
        // A listing of one page needs no progress.
        if !is_first && let Some(last) = page.last() {
            let scanned = counted(self.scanned, "message");
            self.bar
                .set_message(format!("{scanned}, up to {}", time(last.timestamp)));
        }
    }

    /// The wanted messages of a page. They count against the count.
    pub(super) fn chosen(&mut self, mut page: Vec<Message>) -> Vec<Message> {
        page.retain(|message| self.period.has(message));
        if let Some(text) = &self.wanted.contains {
            for other in page.extract_if(.., |message| message.place_of(text).is_none()) {
                self.cut_bodies += u64::from(other.size > other.body.len() as u64);
            }
        }
        let left = &mut self.wanted.peek.count;
        if page.len() as u64 > *left {
            self.has_surplus = true;
            page.truncate(*left as usize);
        }
        *left -= page.len() as u64;
        page
    }

    /// Whether a page has had a wanted message beyond the count.
    pub(super) const fn has_surplus(&self) -> bool {
        self.has_surplus
    }

    /// After the end: whether the count has left messages out.
    pub(super) async fn has_more(&mut self) -> anyhow::Result<bool> {
        if self.has_surplus {
            return Ok(true);
        }
        self.wanted.peek.count = 1;
        while let Some(page) = self.next().await? {
            if !page.is_empty() {
                self.bar.finish_and_clear();
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Keeps the progress out of what is printed.
    pub(super) fn print<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }

    /// Says why a search may lack messages.
    pub(super) fn note_blind_spots(&self) {
        self.bar.finish_and_clear();
        if self.cut_bodies > 0 {
            complain(&format!(
                "only the beginning of a very long body was searched, in {}",
                counted(self.cut_bodies, "message")
            ));
        }
    }
}

impl Drop for Listing<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn has_reached(message: &Message, until: Position) -> bool {
    match until {
        Position::Begin => true,
        Position::End | Position::Time(_) => false,
        Position::Id(id) => message.id >= id,
    }
}
