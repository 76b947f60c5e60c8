//! A topic whose every batch is an index point, and the events that the tests give it.

use bytes::Bytes;
use nsquorum_ids::{FeatureLevel, LogIndex, NodeId, NodeIncarnation, Term};
use nsquorum_topic::{
    Accepted, Applied, Attempts, BatchBuilder, BatchView, Channel, ChannelIncarnation, Decision, Effect, EntryPosition,
    Event, INDEX_POINT_BYTES, LeaderStart, LogTime, MedianTime, NewMessage, Refusal, RequeueCause, RetainedMessage,
    SeekTarget, Seq, SeqRange, Setting, TopicState,
};

pub(super) const HOUR: u64 = 3_600_000_000_000;

pub(super) struct Topic {
    pub(super) state: TopicState,
    /// Of the last entry.
    pub(super) index: u64,
    term: u64,
    pub(super) time: u64,
    pub(super) level: nsquorum_ids::FeatureLevel,
    /// By their indexes.
    pub(super) batches: std::collections::BTreeMap<LogIndex, BatchView>,
}

impl Topic {
    pub(super) fn new() -> Self {
        Self {
            state: TopicState::new(Seq::new(0)),
            index: 0,
            term: 1,
            time: 0,
            level: FeatureLevel::new(8),
            batches: std::collections::BTreeMap::new(),
        }
    }

    /// Its batches have the feature level of set-ups and forwarding.
    pub(super) fn of_level_13() -> Self {
        Self {
            level: FeatureLevel::new(13),
            ..Self::new()
        }
    }

    /// With these settings, and the channel `billing`.
    pub(super) fn with(settings: &str) -> Self {
        let mut topic = Self::new();
        topic.configure(None, settings).unwrap();
        topic.events(&[create("billing")]);
        topic
    }

    pub(super) fn position(&mut self) -> EntryPosition {
        self.index += 1;
        EntryPosition {
            index: LogIndex::new(self.index),
            term: Term::new(self.term),
            encoded_bytes: INDEX_POINT_BYTES as u32,
        }
    }

    /// Applies a batch that was made for this first number. The state must survive its encoding.
    pub(super) fn apply_at(&mut self, first: u64, builder: BatchBuilder) -> Applied {
        let (term, time) = (Term::new(self.term), LogTime::new(self.time));
        let payload = builder.finish(term, Seq::new(first), time, self.level);
        let at = self.position();
        let batch = BatchView::parse(payload.freeze()).unwrap();
        let applied = self.state.apply_batch(at, &batch);
        self.batches.insert(at.index, batch);
        assert!(TopicState::decode(&self.state.encode()).as_ref() == Ok(&self.state));
        applied.unwrap()
    }

    pub(super) fn apply(&mut self, builder: BatchBuilder) -> Accepted {
        match self.apply_at(self.state.next_seq().get(), builder) {
            Applied::Accepted(accepted) => accepted,
            Applied::Void(reason) => panic!("void: {reason}"),
        }
    }

    pub(super) fn events(&mut self, events: &[Event]) -> Vec<Effect> {
        self.apply(batch(events, 0)).effects
    }

    /// Each message in an entry of its own.
    pub(super) fn publish(&mut self, count: usize) {
        (0..count).for_each(|_| _ = self.apply(batch(&[], 1)));
    }

    pub(super) fn start_leader(&mut self, median: u64) {
        self.term += 1;
        let start = LeaderStart {
            node: NodeId::new(1),
            incarnation: NodeIncarnation::of_start(1, 0),
            term: Term::new(self.term),
            median: MedianTime::new(median),
            margin_ms: 0,
        };
        let at = self.position();
        self.state.apply_leader_start(at, &start).unwrap();
        self.time = self.state.time().get();
    }

    /// What becomes of an administrator's event. A refused one must leave the state as a batch without it does.
    pub(super) fn decide(&mut self, event: Event) -> Result<Decision, Refusal> {
        let mut without = Self {
            state: self.state.clone(),
            batches: std::collections::BTreeMap::new(),
            ..*self
        };
        without.events(&[]);
        let effects = self.events(&[event]);
        let Some(Effect::Decided(decided)) = effects.last() else {
            panic!("no decision: {effects:?}");
        };
        if decided.is_err() {
            assert_eq!((effects.len(), &self.state), (1, &without.state), "{decided:?}");
        }
        decided.clone()
    }

    pub(super) fn configure(&mut self, channel: Option<&str>, settings: &str) -> Result<Decision, Refusal> {
        self.decide(configure(channel, settings))
    }

    /// The number at which the channel begins.
    pub(super) fn seek(&mut self, channel: &str, target: SeekTarget, may_drop: bool) -> Result<u64, Refusal> {
        let name = channel.parse().unwrap();
        match self.decide(Event::Seek {
            name,
            target,
            may_drop,
            with_withdrawn: false,
        })? {
            Decision::Sought(seq) => Ok(seq.get()),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn redrive(&mut self, channel: &str, first: u64, last: u64) -> Result<Decision, Refusal> {
        let (channel, ranges) = (self.id(channel), vec![range(first, last)]);
        self.decide(Event::Redrive { channel, ranges })
    }

    pub(super) fn finish(&mut self, channel: &str, first: u64, last: u64) -> Vec<Effect> {
        self.events(&[finish(self.id(channel), first, last)])
    }

    /// A message comes back from this attempt.
    pub(super) fn fail(&mut self, channel: &str, seq: u64, attempts: u16) -> Vec<Effect> {
        self.events(&[requeue(self.id(channel), seq, attempts)])
    }

    pub(super) fn release(&mut self, below: u64) {
        self.events(&[Event::Release { below: Seq::new(below) }]);
    }

    /// Whether the messages `seqs` are taken as those that this range still needs.
    pub(super) fn retain(&mut self, first: u64, last: u64, seqs: &[u64]) -> bool {
        let message = |seq: &u64| RetainedMessage {
            seq: Seq::new(*seq),
            body: Bytes::from_static(b"body"),
            crc32c: 7,
            published_at: LogTime::new(5),
            keys: Default::default(),
            defer_ms: 0,
        };
        let (range, messages) = (range(first, last), seqs.iter().map(message).collect());
        self.apply(batch(&[Event::Retain { range, messages }], 0))
            .contradictions
            == 0
    }

    pub(super) fn channel(&self, name: &str) -> &Channel {
        self.state.channel_by_name(&name.parse().unwrap()).unwrap()
    }

    pub(super) fn id(&self, name: &str) -> ChannelIncarnation {
        self.channel(name).incarnation()
    }

    /// Sorted.
    pub(super) fn names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.state.channels().map(|channel| channel.name().as_str()).collect();
        names.sort_unstable();
        names
    }

    /// Of a view these are the dead letters.
    pub(super) fn unfinished(&self, name: &str) -> Vec<u64> {
        let (channel, reached) = (self.channel(name), 1..self.state.readable_end().get());
        reached.filter(|seq| !channel.is_finished(Seq::new(*seq))).collect()
    }
}

pub(super) fn message() -> NewMessage {
    NewMessage::new(Bytes::from_static(b"body"), LogTime::new(5))
}

pub(super) fn batch(events: &[Event], messages: usize) -> BatchBuilder {
    let mut builder = BatchBuilder::with_header_room(0);
    events.iter().for_each(|event| builder.push_event(event));
    (0..messages).for_each(|_| builder.push_message(&message()));
    builder
}

pub(super) fn range(first: u64, last: u64) -> SeqRange {
    SeqRange::new(Seq::new(first), Seq::new(last)).unwrap()
}

pub(super) fn create(name: &str) -> Event {
    Event::CreateChannel {
        name: name.parse().unwrap(),
    }
}

/// `settings` is words of the form `NAME=VALUE`, and `force`.
pub(super) fn configure(channel: Option<&str>, settings: &str) -> Event {
    let pairs = settings.split(' ').filter_map(|word| word.split_once('='));
    Event::Configure {
        channel: channel.map(|name| name.parse().unwrap()),
        changes: pairs
            .map(|(name, value)| Setting::parse(name, value).unwrap())
            .collect(),
        force: settings.ends_with(" force"),
    }
}

pub(super) fn finish(channel: ChannelIncarnation, first: u64, last: u64) -> Event {
    let ranges = vec![range(first, last)];
    Event::Finish { channel, ranges }
}

pub(super) fn requeue(channel: ChannelIncarnation, seq: u64, attempts: u16) -> Event {
    Event::Requeue {
        channel,
        seq: Seq::new(seq),
        attempts: Attempts::new(attempts),
        not_before: None,
        cause: RequeueCause::Timeout,
        consumer: "w1".into(),
    }
}
