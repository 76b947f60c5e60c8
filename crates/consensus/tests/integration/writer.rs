//! A host that writes one message at a time into every topic that its node leads: what a broker does, without
//! consumers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_consensus::{Refusal, TopicEvent, TopicGroup, TopicHost, TopicLog};
use nsquorum_ids::{GroupId, Term};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_storage::{ENTRY_HEADER_BYTES, Entry};
use nsquorum_topic::{Applied, BatchBuilder, BatchView, Event, LogTime, NewMessage, Seq, SeqRange, TopicState};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

/// What became of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// It has this number.
    Ok(Seq),
    /// It is not in the log, and never will be.
    NotHere,
    /// It may be.
    Unknown,
}

pub(crate) struct Write {
    pub(crate) body: Option<Bytes>,
    pub(crate) events: Vec<Event>,
    pub(crate) written: oneshot::Sender<Written>,
}

/// What a topic's task shows.
#[derive(Clone, Default)]
pub(crate) struct Seen {
    /// LeaderStarted without Deposed.
    pub(crate) leading: Option<Term>,
    pub(crate) started: Vec<Term>,
    /// How far the log clock was behind the wall clocks when the last term in `started` began.
    pub(crate) clock_lag: Duration,
    pub(crate) deposed: usize,
    pub(crate) quarantined: bool,
}

#[derive(Clone)]
pub(crate) struct Topic {
    pub(crate) writes: mpsc::UnboundedSender<Write>,
    pub(crate) seen: Arc<Mutex<Seen>>,
    pub(crate) log: Arc<dyn nsquorum_consensus::TopicLog>,
}

/// The topics of a running node.
#[derive(Clone, Default)]
pub(crate) struct Host {
    topics: Arc<Mutex<BTreeMap<GroupId, Topic>>>,
    pub(crate) stopped: Arc<Mutex<Vec<GroupId>>>,
}

impl Host {
    pub(crate) fn topic(&self, group: GroupId) -> Option<Topic> {
        self.topics.lock().get(&group).cloned()
    }
}

impl TopicHost for Host {
    fn topic_started(&self, topic: TopicGroup) {
        let (writes, inbox) = mpsc::unbounded_channel();
        let shown = Topic {
            writes,
            seen: Arc::default(),
            log: Arc::clone(&topic.log),
        };
        let seen = Arc::clone(&shown.seen);
        self.topics.lock().insert(topic.group, shown);
        tokio::spawn(run(topic, inbox, seen));
    }

    fn topic_stopped(&self, _name: &TopicName, group: GroupId) {
        self.stopped.lock().push(group);
        self.topics.lock().remove(&group);
    }
}

struct Leading {
    term: Term,
    state: Box<TopicState>,
}

struct UnderWay {
    ticket: u64,
    first_seq: Seq,
    term: Term,
    write: Write,
}

async fn run(mut topic: TopicGroup, mut inbox: mpsc::UnboundedReceiver<Write>, seen: Arc<Mutex<Seen>>) {
    let mut leader = TopicLeader {
        seen,
        leading: None,
        waiting: VecDeque::new(),
        under_way: None,
        tickets: 0,
    };
    loop {
        leader.propose_next(&*topic.log).await;
        tokio::select! {
            biased;
            event = topic.events.recv() => {
                let Some(event) = event else { return };
                leader.hear(event).await;
            }
            write = inbox.recv() => {
                let Some(write) = write else { return };
                leader.waiting.push_back(write);
            }
        }
        if leader.leading.is_none() {
            for write in leader.waiting.drain(..) {
                _ = write.written.send(Written::NotHere);
            }
        }
    }
}

/// Has one write under way at a time.
struct TopicLeader {
    seen: Arc<Mutex<Seen>>,
    leading: Option<Leading>,
    waiting: VecDeque<Write>,
    under_way: Option<UnderWay>,
    tickets: u64,
}

impl TopicLeader {
    async fn propose_next(&mut self, log: &dyn TopicLog) {
        if self.under_way.is_some() {
            return;
        }
        let Some(led) = &self.leading else { return };
        let Some(write) = self.waiting.pop_front() else { return };
        self.tickets += 1;
        let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
        write.events.iter().for_each(|event| batch.push_event(event));
        if let Some(body) = &write.body {
            batch.push_message(&NewMessage::new(body.clone(), LogTime::new(1)));
        }
        let first_seq = led.state.next_seq();
        let buffer = batch.finish(
            led.term,
            first_seq,
            led.state.time(),
            nsquorum_ids::FeatureLevel::CURRENT,
        );
        log.propose(led.term, buffer, self.tickets.is_multiple_of(2), self.tickets)
            .await;
        self.under_way = Some(UnderWay {
            ticket: self.tickets,
            first_seq,
            term: led.term,
            write,
        });
    }

    async fn hear(&mut self, event: TopicEvent) {
        match event {
            TopicEvent::LeaderStarted { term, state } => {
                let mut seen = self.seen.lock();
                assert!(seen.leading.is_none(), "LeaderStarted without Deposed in between");
                assert!(!seen.started.contains(&term), "a term began twice");
                seen.leading = Some(term);
                seen.started.push(term);
                let median = state.leader().expect("it has begun").median;
                seen.clock_lag = Duration::from_nanos(median.get().saturating_sub(state.time().get()));
                self.leading = Some(Leading { term, state });
            }
            TopicEvent::Deposed => {
                let mut seen = self.seen.lock();
                assert!(seen.leading.take().is_some(), "Deposed without LeaderStarted");
                seen.deposed += 1;
                self.leading = None;
                if let Some(lost) = self.under_way.take() {
                    _ = lost.write.written.send(Written::Unknown);
                }
            }
            TopicEvent::Applied { entry, batch, applied } => self.apply(&entry, &batch, applied),
            TopicEvent::Refused { ticket, refusal } => {
                let Some(mine) = self.under_way.take_if(|mine| mine.ticket == ticket) else {
                    return;
                };
                match refusal {
                    Refusal::LeaseExpired => {
                        self.waiting.push_front(mine.write);
                        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
                    }
                    Refusal::NotLeader => _ = mine.write.written.send(Written::NotHere),
                    Refusal::Stopped => _ = mine.write.written.send(Written::Unknown),
                }
            }
            TopicEvent::Quarantined => {
                self.seen.lock().quarantined = true;
                self.leading = None;
            }
        }
    }

    fn apply(&mut self, entry: &Entry, batch: &BatchView, applied: Applied) {
        let led = self.leading.as_mut().expect("Applied only while leading");
        let header = entry.header();
        let at = nsquorum_topic::EntryPosition {
            index: header.index,
            term: header.term,
            encoded_bytes: entry.encoded_len() as u32,
        };
        // Memberships are not reported.
        while let Some((last, _)) = led.state.applied()
            && last.next() < at.index
        {
            let index = last.next();
            let other = nsquorum_topic::EntryPosition { index, ..at };
            led.state.apply_other(other).expect("possible");
        }
        let own = led.state.apply_batch(at, batch).expect("possible");
        assert_eq!(own, applied, "the leader's own state decides alike");
        let place = (header.term, batch.header().first_seq);
        if let Some(mine) = self.under_way.take_if(|mine| (mine.term, mine.first_seq) == place) {
            let Applied::Accepted(accepted) = applied else {
                panic!("one batch at a time is never void")
            };
            _ = mine.write.written.send(Written::Ok(accepted.first_seq));
        }
    }
}

pub(crate) fn create_channel(name: &str) -> Event {
    Event::CreateChannel {
        name: ChannelName::try_from(name).unwrap(),
    }
}

/// The first channel of a topic is done with everything up to `last`.
pub(crate) fn finish_up_to(last: Seq) -> Event {
    Event::Finish {
        channel: nsquorum_topic::ChannelIncarnation::new(1),
        ranges: vec![SeqRange::new(Seq::new(1), last).unwrap()],
    }
}
