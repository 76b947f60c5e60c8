//! A record of what each event has done to each message, against which the real histories are held.
//!
//! It knows no rule of apply. It applies the events one by one to a state of its own, and looks at what has changed.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use nsquorum_ids::LogIndex;
use nsquorum_protocol::ChannelName;
use nsquorum_storage::{Entry, EntryKind};
use nsquorum_topic::{
    Attempts, BatchBuilder, BatchView, Channel, ChannelIncarnation, DropCause, Ending, EntryPosition, Event, History,
    NewMessage, Seq, StepKind, TopicState, Trace,
};

use crate::dice::Dice;

/// How a message stands on a channel.
#[derive(Clone, Copy, PartialEq)]
struct Standing {
    channel: ChannelIncarnation,
    is_finished: bool,
    is_dead: bool,
    is_listed: bool,
    attempts: Attempts,
}

#[derive(Default)]
struct Life {
    steps: Vec<StepKind>,
    /// Whether the channel began behind the message.
    was_never_there: bool,
}

pub(crate) struct Outcomes {
    state: TopicState,
    /// Earlier messages were published before the record began.
    recorded_from: Seq,
    lives: BTreeMap<ChannelName, BTreeMap<Seq, Life>>,
}

fn standing(seq: Seq, channel: &Channel, state: &TopicState) -> Standing {
    Standing {
        channel: channel.incarnation(),
        is_finished: channel.is_finished(seq),
        is_dead: state
            .dead_letters(channel)
            .is_some_and(|dead| dead.numbers().contains(seq)),
        is_listed: state.given_up().get(channel.incarnation(), seq).is_some(),
        attempts: channel.exception(seq).map(|logged| logged.attempts).unwrap_or_default(),
    }
}

fn findable(state: &TopicState) -> impl Iterator<Item = Seq> {
    std::iter::successors(state.queue.next_findable(Seq::default()), |seq| {
        state.queue.next_findable(seq.next())
    })
}

fn ending(event: &Event, old: Standing, new: Standing) -> Ending {
    match event {
        Event::Finish { .. } if new.is_listed => Ending::GivenUp,
        Event::Finish { .. }
        | Event::Drop {
            cause: DropCause::Handled,
            ..
        } => Ending::Consumed,
        Event::Drop { cause, .. } => Ending::Dropped(*cause),
        Event::Seek { .. } => Ending::SkippedBySeek,
        _ if old.is_dead => Ending::Discarded,
        Event::Withdraw { .. } => Ending::Cancelled,
        _ => Ending::Dropped(DropCause::Emptied),
    }
}

/// The steps that have led from one standing to the other, except for failures.
fn change(event: &Event, old: Standing, new: Standing) -> Option<StepKind> {
    let is_open = !new.is_finished && !new.is_dead;
    if new.is_finished && !old.is_finished {
        Some(StepKind::Ended(ending(event, old, new)))
    } else if old.is_listed
        && !new.is_listed
        && matches!(event, Event::DiscardGivenUp { .. } | Event::ReleaseKey { .. })
    {
        Some(StepKind::Ended(Ending::Discarded))
    } else if new.is_dead && !old.is_dead {
        Some(StepKind::Died)
    } else if is_open && new.channel != old.channel {
        Some(StepKind::Replayed)
    } else if is_open && (old.is_dead || old.is_finished) {
        Some(StepKind::Redriven)
    } else {
        None
    }
}

impl Outcomes {
    pub(crate) fn new(state: TopicState) -> Self {
        Self {
            recorded_from: state.next_seq(),
            state,
            lives: BTreeMap::new(),
        }
    }

    /// Takes a batch that the log has accepted.
    pub(crate) fn note(&mut self, batch: &BatchView) -> anyhow::Result<()> {
        for event in batch.events() {
            let before = self.state.clone();
            let mut alone = BatchBuilder::with_header_room(0);
            alone.push_event(&event);
            self.apply(alone, batch)?;
            self.note_changes(&event, &before);
        }
        let mut messages = BatchBuilder::with_header_room(0);
        for message in batch.messages() {
            messages.push_message(&NewMessage::new("body".into(), message.published_at));
        }
        self.apply(messages, batch)?;
        Ok(())
    }

    fn apply(&mut self, part: BatchBuilder, whole: &BatchView) -> anyhow::Result<()> {
        let header = whole.header();
        let index = self.state.applied().map_or(LogIndex::new(0), |(last, _)| last.next());
        let at = EntryPosition {
            index,
            term: header.term,
            encoded_bytes: 0,
        };
        let payload = part.finish(header.term, self.state.next_seq(), header.time, header.feature_level);
        _ = self.state.apply_batch(at, &BatchView::parse(payload.freeze())?)?;
        Ok(())
    }

    fn note_changes(&mut self, event: &Event, before: &TopicState) {
        self.lives.retain(|name, _| self.state.channel_by_name(name).is_some());
        for channel in self.state.channels().filter(|channel| channel.as_view().is_none()) {
            let earlier = before.channel_by_name(channel.name());
            if earlier == Some(channel) {
                continue;
            }
            let lives = self.lives.entry(channel.name().clone()).or_default();
            for seq in findable(before) {
                let life = lives.entry(seq).or_default();
                let new = standing(seq, channel, &self.state);
                let old = match earlier {
                    Some(earlier) => standing(seq, earlier, before),
                    None => {
                        let is_seek = matches!(event, Event::Seek { .. });
                        // A new channel may get the messages that nobody has begun to consume.
                        life.was_never_there = seq < before.readable_end() && (is_seek || new.is_finished);
                        let channel = if is_seek {
                            ChannelIncarnation::default()
                        } else {
                            new.channel
                        };
                        Standing {
                            channel,
                            is_finished: life.was_never_there,
                            ..new
                        }
                    }
                };
                if let Event::Requeue {
                    seq: failed,
                    attempts,
                    cause,
                    ..
                } = *event
                    && failed == seq
                    && (attempts > old.attempts || !new.is_dead)
                {
                    life.steps.push(StepKind::Failed {
                        attempt: attempts,
                        cause,
                    });
                }
                if let Some(step) = change(event, old, new) {
                    life.steps.push(step);
                }
            }
        }
    }

    /// Holds the histories and the stored endings of all messages against the record. Returns how many were complete.
    pub(crate) fn check(
        &self,
        state: &TopicState,
        log: &BTreeMap<LogIndex, Entry>,
        dice: &Dice,
    ) -> anyhow::Result<usize> {
        let mut complete = 0;
        for seq in findable(state).filter(|seq| *seq >= self.recorded_from) {
            for history in histories(seq, state, log, dice)? {
                let nothing = Life::default();
                let life = self
                    .lives
                    .get(&history.channel)
                    .and_then(|lives| lives.get(&seq))
                    .unwrap_or(&nothing);
                let ending = match life.steps.last() {
                    Some(StepKind::Ended(ending)) => Some(*ending),
                    None if life.was_never_there => Some(Ending::BeforeChannel),
                    _ => None,
                };
                let steps = Vec::from_iter(history.steps.iter().map(|step| step.kind.clone()));
                let is_exact = history.ending == ending && steps == life.steps;
                let is_true = history.ending == ending || ending.is_some() && history.ending == Some(Ending::Unknown);
                let lacks_proof = state.points.at(seq).is_none() || ending == Some(Ending::Unknown);
                let is_right = if history.is_complete {
                    is_exact
                } else {
                    is_true && lacks_proof
                };
                ensure!(
                    is_right,
                    "message {seq} has {history:?}, but the record has {:?}",
                    life.steps
                );
                let channel = state
                    .channel_by_name(&history.channel)
                    .context("a history has no channel")?;
                let stored = state.ending_of(channel, seq);
                let may_be_unknown = ending.is_some() && !channel.takes_settings();
                ensure!(
                    stored == ending || may_be_unknown && stored == Some(Ending::Unknown),
                    "the state has the ending {stored:?} for message {seq} on {}, but the record has {:?}",
                    history.channel,
                    life.steps
                );
                complete += usize::from(history.is_complete);
            }
        }
        Ok(complete)
    }
}

/// Reads as a leader does, in steps of any length.
fn histories(
    seq: Seq,
    state: &TopicState,
    log: &BTreeMap<LogIndex, Entry>,
    dice: &Dice,
) -> anyhow::Result<Vec<History>> {
    let names = Vec::from_iter(state.channels().map(|channel| channel.name().clone()));
    let mut found: Vec<History> = Vec::new();
    let mut cursor: Option<Vec<u8>> = None;
    loop {
        let mut trace = Trace::new(seq, &names, cursor.as_deref(), state)?;
        while let Some(index) = trace.wanted()
            && !dice.percent(2)
        {
            let entry = &log[&index];
            let term = entry.header().term;
            if entry.header().kind == EntryKind::TopicBatch {
                trace.read(term, Some(&BatchView::parse(entry.payload())?));
            } else {
                trace.read(term, None);
            }
        }
        cursor = trace.wanted().map(|_| trace.cursor());
        let earlier = std::mem::replace(&mut found, trace.into_histories());
        for (history, earlier) in found.iter_mut().zip(earlier) {
            history.steps.splice(..0, earlier.steps);
        }
        if cursor.is_none() {
            return Ok(found);
        }
    }
}
