//! One random history of a topic: a leader that pipelines, a log that refuses, changing terms, restarted replicas.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use nsquorum_dice::Dice;
use nsquorum_ids::{FeatureLevel, LogIndex, NodeId, NodeIncarnation, Term};
use nsquorum_topic::{
    Applied, BatchBuilder, BatchView, Decision, Effect, EntryPosition, Event, LeaderStart, LogTime, MedianTime,
    NewMessage, RequestMark, RetainedMessage, Seq, SeqRange, TopicState,
};

use super::compare;
use super::content::Content;
use super::naive::{Naive, NaiveBatch, NaiveMessage};
use super::proxies::Proxies;

/// Room that a storage format would ask for.
const ROOM: usize = 48;

#[derive(Clone, Debug)]
pub(crate) enum Payload {
    Other,
    LeaderStart(Bytes),
    Batch(Bytes),
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) at: EntryPosition,
    pub(crate) payload: Payload,
}

/// Counts over all histories, to see that they contain what they claim to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Census {
    pub(crate) accepted: u64,
    pub(crate) void: u64,
    pub(crate) refused: u64,
    pub(crate) terms: u64,
    pub(crate) restarts: u64,
    pub(crate) deleted: u64,
    pub(crate) deferred: u64,
    pub(crate) requeued: u64,
    pub(crate) pruned_points: u64,
    pub(crate) sent_again: u64,
    pub(crate) sessions_ended: u64,
    pub(crate) retained: u64,
    pub(crate) retained_with_keys: u64,
    pub(crate) configured: u64,
    pub(crate) died: u64,
    pub(crate) redriven: u64,
    pub(crate) sought: u64,
    pub(crate) refusals: u64,
    pub(crate) released: u64,
}

impl Census {
    fn count(&mut self, effect: &Effect) {
        match effect {
            Effect::Died { .. } => self.died += 1,
            Effect::Decided(Ok(Decision::Configured)) => self.configured += 1,
            Effect::Decided(Ok(Decision::Redriven(count))) => self.redriven += count,
            Effect::Decided(Ok(Decision::Sought(_))) => self.sought += 1,
            Effect::Decided(Err(_)) | Effect::ChannelRefused { .. } => self.refusals += 1,
            _ => {}
        }
    }
}

pub(crate) struct History {
    dice: Dice,
    /// Dice of its own: what the kept seeds are kept for goes on happening.
    retaining: Dice,
    /// The same for all that needs settings. `None` in the histories of a topic without them.
    administering: Option<Dice>,
    /// How many requests were marked. `None` in the histories of a cluster that does not mark them.
    marks: Option<u64>,
    seq_base: Seq,
    naive: Naive,
    state: TopicState,
    log: Vec<Entry>,
    /// The entry that each message was last written into.
    homes: BTreeMap<u64, u64>,
    checkpoint: Option<(usize, Vec<u8>)>,
    serial: u64,
    term: u64,
    /// The leader's clock: what it says, not what the log makes of it.
    clock: u64,
    /// What the wall clocks show.
    median: u64,
    planned: u64,
    in_flight: VecDeque<(NaiveBatch, Content)>,
    /// Content that must be proposed again, in order.
    again: VecDeque<Content>,
    /// Something was refused or void: nothing is proposed until all that is in flight has settled.
    is_disturbed: bool,
    proxies: Proxies,
    census: Census,
}

impl History {
    pub(crate) fn run(seed: u64) -> Census {
        let mut dice = Dice::new(seed);
        let seq_base = if dice.one_in(3) { dice.below(1_000_000) } else { 0 };
        let mut history = Self {
            dice,
            retaining: Dice::new(!seed),
            administering: (seed % 2 == 1).then(|| Dice::new(seed.rotate_left(32))),
            marks: (seed % 4 == 3).then_some(0),
            seq_base: Seq::new(seq_base),
            naive: Naive::new(seq_base),
            state: TopicState::new(Seq::new(seq_base)),
            log: Vec::new(),
            homes: BTreeMap::new(),
            checkpoint: None,
            serial: 0,
            term: 0,
            clock: 1_000_000_000,
            median: 1_000_000_000,
            planned: 0,
            in_flight: VecDeque::new(),
            again: VecDeque::new(),
            is_disturbed: false,
            proxies: Proxies::default(),
            census: Census::default(),
        };
        history.change_term();
        for _ in 0..80 + history.dice.below(220) {
            history.step();
        }
        while history.settle_one() {}
        history.check_all();
        history.restart();
        history.census.deleted = u64::from(history.naive.is_deleted);
        history.census.sessions_ended = history.naive.ended.len() as u64;
        history.census
    }

    fn step(&mut self) {
        if self.in_flight.is_empty() && self.retaining.one_in(6) {
            self.retain();
        }
        match self.dice.below(40) {
            0 => self.change_term(),
            1 => self.append(Payload::Other),
            2 | 3 => self.checkpoint = Some((self.log.len(), self.state.encode())),
            4 => self.restart(),
            5 | 6 => self.check_all(),
            7..=22 => self.propose(),
            _ => {
                self.settle_one();
            }
        }
    }

    fn propose(&mut self) {
        if self.in_flight.is_empty() && self.is_disturbed {
            self.is_disturbed = false;
            self.planned = self.state.next_seq().get();
        }
        if self.is_disturbed || self.in_flight.len() >= 6 {
            return;
        }
        let again = if self.dice.one_in(8) {
            self.again.pop_back()
        } else {
            self.again.pop_front()
        };
        let mut content = again.unwrap_or_else(|| {
            let mut content = Content::random(&mut self.dice, &self.naive, &mut self.serial);
            if let Some(dice) = &mut self.administering {
                content.add_for_settings(dice, &self.naive);
            }
            self.proxies.number(&mut self.dice, &mut content);
            content
        });
        let under_way: Vec<&Content> = self.in_flight.iter().map(|(_, content)| content).collect();
        self.census.sent_again += self
            .proxies
            .keep_new(&mut content, &under_way, &self.state, &self.naive);
        if content.messages.is_empty() && content.events.is_empty() {
            return;
        }
        self.tick();
        if self.dice.one_in(20) {
            self.set_clocks();
            let median = MedianTime::new(self.median);
            content.events.insert(0, Event::SetClocks { median });
        }
        let batch = NaiveBatch {
            term: self.term,
            first_seq: self.planned,
            time: self.clock,
            events: self.marked(&content.events),
            messages: content.messages.clone(),
        };
        self.planned += batch.messages.len() as u64;
        self.in_flight.push_back((batch, content));
    }

    /// With a mark before each event that gets a decision.
    fn marked(&mut self, events: &[Event]) -> Vec<Event> {
        let mut marked = Vec::new();
        for event in events {
            if let (Some(id), Event::Configure { .. } | Event::Seek { .. } | Event::Redrive { .. }) =
                (&mut self.marks, event)
            {
                *id += 1;
                marked.push(Event::Request(RequestMark {
                    id: *id,
                    node: NodeId::new(1),
                    is_complete: true,
                    click: "".into(),
                }));
            }
            marked.push(event.clone());
        }
        marked
    }

    /// What a dry run is told, and the state remembers, must be what apply has decided.
    fn check_requests(&self, events: &[Event], effects: &[Effect]) {
        let mut decisions = effects.iter().filter(|effect| matches!(effect, Effect::Decided(_)));
        for [mark, event] in events.array_windows() {
            let Event::Request(mark) = mark else { continue };
            // Random ranges may overlap, which those of a leader never do.
            let is_one_range = matches!(event, Event::Redrive { ranges, .. } if ranges.len() == 1);
            let impact = self.state.requests().get(mark.id).map(|executed| executed.impact);
            match decisions.next() {
                Some(Effect::Decided(Ok(Decision::Redriven(count)))) if is_one_range => {
                    assert_eq!(impact.unwrap().messages, *count)
                }
                Some(Effect::Decided(Ok(Decision::Sought(target)))) => assert_eq!(impact.unwrap().first, *target),
                Some(Effect::Decided(Ok(_))) => assert!(impact.is_some()),
                _ => assert_eq!(impact, None),
            }
        }
    }

    /// The leader writes unfinished messages into the log again.
    fn retain(&mut self) {
        let from = self.state.original_from().get();
        let end = self.naive.readable_end().min(self.naive.first_kept());
        let lowest = self.state.queue.purge_floor().get();
        if lowest >= end || self.naive.is_deleted {
            return;
        }
        std::mem::swap(&mut self.dice, &mut self.retaining);
        let first = lowest + self.dice.below(from.min(end - 1) - lowest + 1);
        let last = first + self.dice.below(end - first);
        let message = |seq: u64| {
            let stored = self.naive.message(seq);
            RetainedMessage {
                seq: Seq::new(seq),
                body: stored.body.clone(),
                crc32c: NewMessage::new(stored.body.clone(), LogTime::new(0)).crc32c,
                published_at: LogTime::new(stored.published_at),
                keys: stored.keys.clone(),
                defer_ms: 0,
            }
        };
        let batch = NaiveBatch {
            term: self.term,
            first_seq: self.state.next_seq().get(),
            time: self.naive.time,
            events: vec![Event::Retain {
                range: SeqRange::new(Seq::new(first), Seq::new(last)).unwrap(),
                messages: (first..=last)
                    .filter(|seq| self.naive.is_held(*seq))
                    .map(message)
                    .collect(),
            }],
            messages: Vec::new(),
        };
        assert!(self.append_batch(&batch));
        self.census.retained += self.state.retained.iter().count() as u64;
        std::mem::swap(&mut self.dice, &mut self.retaining);
    }

    fn tick(&mut self) {
        let passed = self.dice.below(400_000_000);
        self.clock += passed;
        self.median += passed;
    }

    /// Somebody sets the wall clocks.
    fn set_clocks(&mut self) {
        self.median = (self.median + self.dice.below(4_000_000_000)).saturating_sub(2_000_000_000);
    }

    fn settle_one(&mut self) -> bool {
        let Some((batch, content)) = self.in_flight.pop_front() else {
            return false;
        };
        if self.dice.one_in(8) {
            self.census.refused += 1;
            self.disturb(content);
        } else if !self.append_batch(&batch) {
            self.disturb(content);
        } else {
            self.answer(content);
        }
        true
    }

    /// The answer reaches its proxy, or is lost and the publish is sent again.
    fn answer(&mut self, content: Content) {
        if !self.dice.one_in(6) {
            self.proxies.answered(&content);
        } else if !self.naive.is_deleted {
            self.again.push_back(Content {
                events: Vec::new(),
                messages: content.messages,
            });
        }
    }

    fn disturb(&mut self, content: Content) {
        self.is_disturbed = true;
        if !self.naive.is_deleted {
            self.again.push_back(content);
        }
    }

    fn change_term(&mut self) {
        self.census.terms += 1;
        let mut was_appended_late = Vec::new();
        while let Some((batch, content)) = self.in_flight.pop_front() {
            match self.dice.below(3) {
                0 => {
                    self.append_batch(&batch);
                    // Nobody is left to answer.
                    self.again.push_back(Content {
                        events: Vec::new(),
                        messages: content.messages,
                    });
                }
                1 => was_appended_late.push(batch),
                _ => self.again.push_back(content),
            }
        }
        self.term += 1 + self.dice.below(3);
        self.tick();
        if self.dice.one_in(2) {
            self.set_clocks();
        }
        self.append(Payload::Other);
        for batch in was_appended_late {
            assert!(!self.append_batch(&batch), "a batch of an older term never counts");
        }
        let median = MedianTime::new(self.median);
        let node = NodeId::new(1 + self.dice.below(3));
        let start = LeaderStart {
            node,
            incarnation: NodeIncarnation::of_start(7, 0),
            term: Term::new(self.term),
            median,
            margin_ms: if self.dice.one_in(2) { 250 } else { 0 },
        };
        if self.dice.one_in(6) {
            let foreign = LeaderStart {
                term: Term::new(self.term - 1),
                median: MedianTime::new(self.median + 1_000_000_000),
                ..start
            };
            self.append(Payload::LeaderStart(foreign.encode(ROOM).split_off(ROOM).freeze()));
        }
        self.append(Payload::LeaderStart(start.encode(ROOM).split_off(ROOM).freeze()));
        assert_eq!(self.state.leader(), Some(&LeaderStart { margin_ms: 0, ..start }));
        self.clock = self.state.time().get().saturating_sub(self.dice.below(1_000_000_000));
        self.planned = self.state.next_seq().get();
        self.is_disturbed = false;
    }

    fn append(&mut self, payload: Payload) {
        let len = match &payload {
            Payload::Other => 0,
            Payload::LeaderStart(bytes) | Payload::Batch(bytes) => bytes.len(),
        };
        // Bodies are small here; an invented length now and then makes the history cross several index points.
        let invented = if self.dice.one_in(3) {
            self.dice.below(60_000)
        } else {
            0
        };
        let at = EntryPosition {
            index: LogIndex::new(self.log.len() as u64),
            term: Term::new(self.term),
            encoded_bytes: (ROOM + len) as u32 + invented as u32,
        };
        self.log.push(Entry { at, payload });
        if let Some(Payload::LeaderStart(bytes)) = self.log.last().map(|entry| &entry.payload) {
            let start = LeaderStart::decode(bytes).unwrap();
            if start.term.get() == self.term {
                self.naive
                    .leader_start(start.median.get(), u64::from(start.margin_ms) * 1_000_000);
            } else {
                self.naive.voided += 1;
            }
        }
        if !matches!(self.log.last().map(|entry| &entry.payload), Some(Payload::Batch(_))) {
            apply(&mut self.state, self.log.last().unwrap());
        }
    }

    /// Appends and applies; says whether the batch was accepted.
    fn append_batch(&mut self, batch: &NaiveBatch) -> bool {
        let level = self.administering.as_ref().map_or(FeatureLevel::new(1), |_| {
            if self.naive.is_upgraded() {
                FeatureLevel::new(11)
            } else {
                FeatureLevel::new(8)
            }
        });
        let (payload, kept_from) = (encode(batch, level), self.naive.kept_from);
        self.append(Payload::Batch(payload));
        let points = self.state.points.iter().len();
        let expected = self.naive.apply(self.term, batch);
        let applied = apply(&mut self.state, self.log.last().unwrap()).unwrap();
        assert_eq!(applied, expected, "outcome of {batch:?}");
        compare::quick(&self.state, &self.naive);
        self.census.pruned_points += u64::from(self.state.points.iter().len() < points);
        self.census.deferred += self.naive.due.len() as u64;
        self.census.requeued += self.state.usage().exceptions;
        self.census.released += u64::from(kept_from.is_some() && self.naive.kept_from > kept_from);
        match &applied {
            Applied::Accepted(accepted) => {
                self.census.accepted += 1;
                accepted.effects.iter().for_each(|effect| self.census.count(effect));
                self.note_homes(batch);
                self.check_requests(&batch.events, &accepted.effects);
            }
            Applied::Void(_) => self.census.void += 1,
        }
        compare::purging(&self.state, &self.naive, &self.homes);
        matches!(applied, Applied::Accepted(_))
    }

    /// The last entry is this batch, and was accepted.
    fn note_homes(&mut self, batch: &NaiveBatch) {
        let index = self.log.len() as u64 - 1;
        let published = (batch.first_seq..).take(batch.messages.len());
        self.homes.extend(published.map(|seq| (seq, index)));
        if let [Event::Retain { messages, .. }] = &batch.events[..] {
            self.homes
                .extend(messages.iter().map(|message| (message.seq.get(), index)));
            self.census.retained_with_keys += messages.iter().filter(|message| !message.keys.is_empty()).count() as u64;
        }
    }

    /// A replica starts again at its checkpoint and applies the log behind it.
    fn restart(&mut self) {
        self.census.restarts += 1;
        let (from, mut state) = match &self.checkpoint {
            Some((from, bytes)) => (*from, TopicState::decode(bytes).unwrap()),
            None => (0, TopicState::new(self.seq_base)),
        };
        for entry in &self.log[from..] {
            apply(&mut state, entry);
        }
        assert_eq!(
            state.digest(),
            self.state.digest(),
            "digest after a restart from entry {from}"
        );
        assert!(state == self.state, "state after a restart from entry {from}");
        self.state = state;
    }

    fn check_all(&mut self) {
        compare::whole(&self.state, &self.naive);
        compare::readers(&self.state, &self.naive, self.seq_base, &self.log);
    }
}

fn encode(batch: &NaiveBatch, level: FeatureLevel) -> Bytes {
    let mut builder = BatchBuilder::with_header_room(ROOM);
    for message in &batch.messages {
        builder.push_with_keys(&new_message(message), &message.keys);
    }
    for event in &batch.events {
        builder.push_event(event);
    }
    let announced = builder.encoded_len();
    let mut bytes = builder.finish(
        Term::new(batch.term),
        Seq::new(batch.first_seq),
        LogTime::new(batch.time),
        level,
    );
    assert_eq!(bytes.len(), ROOM + announced);
    bytes.split_off(ROOM).freeze()
}

fn new_message(message: &NaiveMessage) -> NewMessage {
    let plain = NewMessage::new(message.body.clone(), LogTime::new(message.published_at));
    NewMessage {
        defer_ms: message.defer_ms,
        origin: message.origin,
        ..plain
    }
}

fn apply(state: &mut TopicState, entry: &Entry) -> Option<Applied> {
    match &entry.payload {
        Payload::Other => {
            state.apply_other(entry.at).unwrap();
            None
        }
        Payload::LeaderStart(bytes) => {
            state
                .apply_leader_start(entry.at, &LeaderStart::decode(bytes).unwrap())
                .unwrap();
            None
        }
        Payload::Batch(bytes) => {
            let view = BatchView::parse(bytes.clone()).unwrap();
            Some(state.apply_batch(entry.at, &view).unwrap())
        }
    }
}
