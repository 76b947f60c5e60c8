//! `peek --outcomes`: what has become of each message of a range on one channel, and totals.

mod gaps;
mod rows;

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write as _};

use anyhow::Context as _;
use nsquorum_api::v1::{GetOverview, MessageOutcome};
use nsquorum_api::{ErrorCode, Id, Peek, Position};
use nsquorum_display::{counted, number};
use nsquorum_node::process::complaint::complain;
use nsquorum_protocol::TopicName;
use serde::Serialize;

use self::gaps::Gaps;
pub(super) use self::rows::Form;
use self::rows::Row;
use super::listing::{Listing, Period, Wanted, next_page};
use super::output::{Common, json_line, print, table};
use super::reaching::{Nodes, code_of};
use super::reading::settings_of;
use super::typed;

/// The end of a listing.
#[derive(Default, Serialize)]
struct Summary {
    /// By outcome, and unfinished messages by their state.
    totals: BTreeMap<String, u64>,
    /// The first border, as it was read. It belongs to the list.
    from: String,
    /// The second one, which does not.
    until: String,
    /// Whether messages that are published from now on may belong to it.
    open: bool,
    complete: bool,
    /// Why it is not complete, for people.
    incomplete_because: Vec<String>,
}

/// Returns whether the list is complete, or nobody reads it any more.
pub(super) async fn run(common: &Common, wanted: Wanted, form: Form) -> anyhow::Result<bool> {
    let nodes = common.nodes()?;
    let summary = match list(&nodes, wanted, form).await {
        Err(error) if error.downcast_ref().is_some_and(has_no_reader) => return Ok(true),
        listed => listed?,
    };
    match form {
        Form::Json => print(&json_line(&summary)?)?,
        Form::Line => print(&format!("\n{}", summary.text()))?,
        Form::Csv => complain(&summary.text()),
    }
    Ok(summary.complete)
}

fn border(place: Position) -> String {
    place.to_string().replace(".000000000Z", "Z")
}

fn has_no_reader(error: &std::io::Error) -> bool {
    error.kind() == ErrorKind::BrokenPipe
}

/// Whether a border is a time that lies ahead, by the clock of this machine or that of the nodes.
async fn ends_later(nodes: &Nodes, until: Position) -> anyhow::Result<bool> {
    /// A node's overview may be this old, in nanoseconds.
    const OVERVIEW_AGE_MAX: u64 = 2_000_000_000;
    let Position::Time(until) = until else {
        return Ok(false);
    };
    let of_nodes = nodes.answer(&GetOverview {}).await?.content.time;
    Ok(until > typed::now() || until.0 > of_nodes.0 + OVERVIEW_AGE_MAX)
}

async fn list(nodes: &Nodes, wanted: Wanted, form: Form) -> anyhow::Result<Summary> {
    let is_open_in_time = ends_later(nodes, wanted.until).await?;
    let next_id = settings_of(nodes, &wanted.topic).await?.next_id;
    let (start, until, period) = (Start::of(&wanted), wanted.until, Period::of(&wanted));
    let mut summary = Summary {
        from: border(wanted.peek.from),
        until: border(until),
        open: match until {
            Position::Begin => false,
            Position::End => true,
            Position::Id(id) => id > next_id,
            Position::Time(_) => is_open_in_time,
        },
        ..Summary::default()
    };
    let mut listing = Listing::new(nodes, wanted);
    let mut gaps: Option<Gaps> = None;
    let mut heading = form.heading()?;
    let mut is_at_end = false;
    let end = match until {
        Position::Id(until) => until.min(next_id),
        Position::Begin => Id::LOWEST,
        Position::End | Position::Time(_) => next_id,
    };
    while !is_at_end
        && !listing.has_surplus()
        && let Some(mut page) = listing.next_scanned().await?
    {
        // A busy topic would never let the listing end.
        is_at_end = page.last().is_some_and(|last| last.id >= next_id);
        page.retain(|message| message.id < next_id);
        let gaps = match &mut gaps {
            Some(gaps) => gaps,
            None => {
                let first = page.first().map_or(end, |first| first.id);
                gaps.insert(start.gaps(nodes, first, next_id).await?)
            }
        };
        let mut text = std::mem::take(&mut heading);
        for message in &page {
            gaps.meet(message.id, period.ends_before(message));
        }
        for message in listing.chosen(page) {
            let row = Row::from(message);
            *summary.totals.entry(row.word()).or_default() += 1;
            text.extend(form.line(&row)?);
        }
        listing.print(|| std::io::stdout().lock().write_all(&text))?;
    }
    let mut gaps = gaps.context("the listing has read nothing")?;
    if listing.has_surplus() {
        summary.incomplete_because.push("--count has cut the list".to_owned());
    } else {
        gaps.end_before(end);
    }
    summary.conclude(&gaps);
    Ok(summary)
}

/// Where a listing was asked to begin.
struct Start {
    topic: TopicName,
    peek: Peek,
    unaudited: bool,
}

impl Start {
    fn of(wanted: &Wanted) -> Self {
        Self {
            topic: wanted.topic.clone(),
            peek: wanted.peek.clone(),
            unaudited: wanted.unaudited,
        }
    }

    /// `found` is the first message that the topic still has from there on, or else its next id.
    async fn gaps(&self, nodes: &Nodes, found: Id, next_id: Id) -> anyhow::Result<Gaps> {
        let expected = match self.peek.from {
            Position::End => next_id,
            _ if found.is_first_of_topic() => found,
            Position::Begin => Id::LOWEST,
            Position::Id(id) => id.max(Id::LOWEST),
            Position::Time(_) if found < Id::LOWEST => found,
            // The search has passed over the message before it, if that is still there. Otherwise that one may have
            // been of the range too.
            Position::Time(_) => {
                let before = Id(found.0 - 1);
                if self.has(nodes, before).await? { found } else { before }
            }
        };
        Ok(Gaps::from(expected))
    }

    async fn has(&self, nodes: &Nodes, id: Id) -> anyhow::Result<bool> {
        let mut one = Peek {
            from: Position::Begin,
            id: Some(id),
            count: 1,
            ..self.peek.clone()
        };
        match next_page(nodes, &self.topic, &mut one, self.unaudited).await {
            Err(error) if code_of(&error) == Some(ErrorCode::MessageNotFound) => Ok(false),
            found => Ok(!found?.is_empty()),
        }
    }
}

impl Summary {
    fn conclude(&mut self, gaps: &Gaps) {
        self.incomplete_because.extend(gaps.words());
        if let Some(unknown) = self.totals.get(&MessageOutcome::Unknown.to_string()) {
            let why = format!(
                "the outcome of {} is unknown; `find --id` may still tell it",
                counted(*unknown, "message")
            );
            self.incomplete_because.push(why);
        }
        self.complete = self.incomplete_because.is_empty();
    }

    fn text(&self) -> String {
        let all = ["all".to_owned(), number(self.totals.values().sum())];
        let rows = self.totals.iter().map(|(word, count)| [word.clone(), number(*count)]);
        let mut lines = vec![table(["OUTCOME", ">MESSAGES"], rows.chain([all]))];
        lines.push(format!(
            "The period runs from {} to just before {}.",
            self.from, self.until
        ));
        match (self.complete, self.open) {
            (true, false) => lines.push("The list is complete.".to_owned()),
            (true, true) => lines.push("The list is complete so far: the period is still open.".to_owned()),
            (false, true) => lines.push("The period is still open.".to_owned()),
            (false, false) => {}
        }
        for why in &self.incomplete_because {
            lines.push(format!("The list is not complete: {why}."));
        }
        lines.join("\n")
    }
}
