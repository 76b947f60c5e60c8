//! Redriving or discarding dead letters, or dropping waiting messages: in the order of their numbers, and in events of
//! bounded size.

use nsquorum_api::{Error, ErrorCode, Selection, SweepBound, SweepKind, Swept};
use nsquorum_topic::{Channel, ChannelIncarnation, Decision, Event, MessageIds, Seq, SeqRange, SeqSet};

use crate::topic_leader::pipeline::Pipeline;
use crate::topic_leader::served_topic::ServedTopic;

/// Messages of one event. Scattered ones take 16 bytes each.
const EVENT_MESSAGES_MAX: u64 = 65_536;

#[derive(Debug)]
pub(super) struct Sweep {
    kind: SweepKind,
    channel: ChannelIncarnation,
    /// It only rises, so a message that dies again at once is not redriven again.
    from: Seq,
    end: Seq,
    left: u64,
    count: u64,
    /// Messages that the dry run has left out, or that have died since.
    spared: SeqSet,
}

impl Sweep {
    pub(super) fn new(
        kind: SweepKind,
        channel: &Channel,
        selection: Selection,
        topic: &ServedTopic,
        ids: &MessageIds,
    ) -> Result<Self, Error> {
        let all = Self {
            kind,
            channel: channel.incarnation(),
            from: Seq::default(),
            end: topic.state.next_seq(),
            left: u64::MAX,
            count: 0,
            spared: SeqSet::default(),
        };
        let id = match selection {
            Selection::All => return Ok(all),
            Selection::First(left) => return Ok(Self { left, ..all }),
            Selection::One(id) => id,
        };
        let dead = topic.state.dead_letters(channel);
        let seq = ids
            .seq_of(id.0)
            .filter(|seq| dead.is_some_and(|dead| dead.numbers().contains(*seq)));
        let seq = seq.ok_or_else(|| {
            ErrorCode::MessageNotFound.because(format!("{id} is no dead letter of {}", channel.name()))
        })?;
        let view = channel.view().and_then(|view| topic.channels.get(view));
        if view.is_some_and(|view| view.in_flight.contains_key(&seq)) {
            return Err(ErrorCode::InFlight.because(format!("a consumer of the dead letters holds {id}")));
        }
        Ok(Self {
            from: seq,
            end: seq.next(),
            ..all
        })
    }

    /// What it would do now, and the bound that keeps a later sweep to that.
    pub(super) fn dry_run(&self, topic: &mut ServedTopic) -> Swept {
        let channel = topic
            .state
            .channel(self.channel)
            .expect("the sweep was made in this step");
        let (dead, mut spared) = (topic.state.dead_letters(channel), SeqSet::default());
        let place = if self.kind == SweepKind::Drop {
            Some(self.channel)
        } else {
            channel.view()
        };
        let held = place
            .and_then(|place| topic.channels.get(place))
            .into_iter()
            .flat_map(|served| served.in_flight.keys());
        held.for_each(|seq| _ = spared.add(*seq));
        let (count, end) = if self.kind == SweepKind::Drop {
            dead.iter().for_each(|dead| spared.append(dead.numbers()));
            let end = topic.state.readable_end();
            (
                channel
                    .unfinished_below(end)
                    .saturating_sub(channel.unfinished_among(&spared)),
                end,
            )
        } else {
            let numbers = dead.into_iter().flat_map(|dead| dead.numbers().iter_from(self.from));
            let numbers = numbers
                .take_while(|seq| *seq < self.end)
                .filter(|seq| !spared.contains(*seq));
            let chosen = numbers.take(usize::try_from(self.left).unwrap_or(usize::MAX));
            chosen.fold((0, Seq::default()), |(count, _), seq| (count + 1, seq.next()))
        };
        let bound = SweepBound {
            channel: self.channel.get(),
            end: end.get(),
            deaths: dead.map_or(0, |dead| dead.total()),
            spared: topic.spared.remember(topic.term, spared),
        };
        Swept {
            count,
            bound: Some(bound),
        }
    }

    /// Keeps it to the messages of a dry run.
    pub(super) fn within(mut self, bound: SweepBound, channel: &Channel, topic: &ServedTopic) -> Result<Self, Error> {
        if bound.channel != channel.incarnation().get() {
            return Err(ErrorCode::Changed.because("the channel was made anew since the preview"));
        }
        let forgotten = || ErrorCode::Changed.because("the topic's leader does not know the preview any more");
        self.spared = topic.spared.get(bound.spared).ok_or_else(forgotten)?;
        self.end = Seq::new(bound.end).min(self.end).min(topic.state.readable_end());
        if let Some(dead) = topic
            .state
            .dead_letters(channel)
            .filter(|_| self.kind != SweepKind::Drop)
        {
            let later = dead.died_since(bound.deaths);
            let later =
                later.ok_or_else(|| ErrorCode::Changed.because("too many messages have died since the preview"))?;
            later.for_each(|seq| _ = self.spared.add(seq));
        }
        Ok(self)
    }

    /// What a consumer holds, or has just answered, is left out, and so are dead letters.
    fn next_drop(&mut self, topic: &mut ServedTopic, pipeline: &Pipeline) -> Option<Event> {
        let channel = topic.state.channel(self.channel)?;
        let (served, dead) = (topic.channels.get_mut(self.channel)?, topic.state.dead_letters(channel));
        let mut leaving = self.spared.clone();
        pipeline.leaving(self.channel).for_each(|seq| _ = leaving.add(seq));
        let first = channel.next_unfinished(self.from);
        let unfinished = std::iter::successors(Some(first), |seq| Some(channel.next_unfinished(seq.next())));
        let waits = |seq: &Seq| {
            let is_dead = dead.is_some_and(|dead| dead.numbers().contains(*seq));
            !is_dead && !served.in_flight.contains_key(seq) && !leaving.contains(*seq)
        };
        let mut chosen = SeqSet::default();
        let numbers = unfinished.take_while(|seq| *seq < self.end).filter(waits);
        numbers
            .take(EVENT_MESSAGES_MAX as usize)
            .for_each(|seq| _ = chosen.add(seq));
        self.from = chosen.last()?.next();
        self.count += chosen.len();
        // So that none is delivered before the event is applied.
        chosen
            .iter()
            .for_each(|seq| _ = served.queue.take_away(seq, &topic.state));
        let ranges: Vec<SeqRange> = chosen.ranges().collect();
        Some(Event::Finish {
            channel: self.channel,
            ranges,
        })
    }

    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    /// The next event; `None` at the end. What a consumer of the view holds, or has just finished, is left out.
    pub(super) fn next(
        &mut self,
        decision: Option<Decision>,
        topic: &mut ServedTopic,
        pipeline: &Pipeline,
    ) -> Option<Event> {
        if self.kind == SweepKind::Drop {
            return self.next_drop(topic, pipeline);
        }
        if let Some(Decision::Redriven(count)) = decision {
            self.count += count;
        }
        let channel = topic.state.channel(self.channel)?;
        let (view, dead) = channel.view().zip(topic.state.dead_letters(channel))?;
        let mut held = self.spared.clone();
        let served = topic.channels.get_mut(view)?;
        let in_flight = served.in_flight.keys().copied();
        in_flight
            .chain(pipeline.leaving(view))
            .for_each(|seq| _ = held.add(seq));
        let mut chosen = SeqSet::default();
        let numbers = dead.numbers().iter_from(self.from).take_while(|seq| *seq < self.end);
        let numbers = numbers.filter(|seq| !held.contains(*seq));
        numbers
            .take(self.left.min(EVENT_MESSAGES_MAX) as usize)
            .for_each(|seq| _ = chosen.add(seq));
        self.from = chosen.last()?.next();
        self.left -= chosen.len();
        // So that the view does not deliver them before the event is applied.
        chosen
            .iter()
            .for_each(|seq| _ = served.queue.take_away(seq, &topic.state));
        let ranges = chosen.ranges().collect();
        Some(match self.kind {
            SweepKind::Redrive => Event::Redrive {
                channel: self.channel,
                ranges,
            },
            SweepKind::Discard | SweepKind::Drop => {
                self.count += chosen.len();
                Event::Finish { channel: view, ranges }
            }
        })
    }
}
