//! A replicated topic's roles over the fake group. Nothing happens unless the test says so.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode, Id, Message, TopicChange};
use nsquorum_dice::Dice;
use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_ids::{FeatureLevel, LogIndex, NodeId, NodeIncarnation, Term};
use nsquorum_protocol::GivenKeys;
use nsquorum_storage::{ENTRY_HEADER_BYTES, EntryKind};
use nsquorum_topic::{BatchBuilder, Channel, LogTime, MedianTime, NewMessage};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};

use super::promises::Promises;
use crate::administration::operation::{Answer, Operation, OperationResult};
use crate::administration::operation_text;
use crate::consuming::client_description::ClientDescription;
use crate::consuming::leases::{Delivery, DeliveryToken, LeaseEvent, LeaseOutcome};
use crate::consuming::subscription::{SubscribeError, SubscriptionEvent, SubscriptionId, SubscriptionOptions};
use crate::forwarding_state::forward_requests::Forwarding;
use crate::publishing::publish::{PublishResult, Receipt};
use crate::publishing::publisher::Publisher;
use crate::statistics::figures::TopicFigures;
use crate::statistics::stats::{ChannelStats, TopicStats};
use crate::topic_leader::tests::group::{FakeGroup, ME};
use crate::topic_leader::tests::{at_ms, channel, message, on_node, topic};
use crate::topic_leader::{LeaderOutput, ReaderJob};
use crate::topic_shared::topic_context::{LeaderLimits, Replicas};
use crate::topic_shared::topic_input::{BodyRoom, ClientRequest, Publish, Subscribe};
use crate::topic_task::{RoleOutput, TopicRoles};
use crate::wire::FromLeader;

/// Four publishes fill the spare room.
const TURN_BYTES: usize = 256 << 10;
pub(super) const DEDUP: &str = "dedup_key=json:/d";
pub(super) const ORDER: &str = "order_key=json:/o&order=on";
pub(super) const REQ: LeaseOutcome = LeaseOutcome::Requeued { delay_ms: 0 };
/// For comparing with what a consumer holds.
pub(super) const NOTHING: [u64; 0] = [];

/// More steps in a row are a loop.
const STEPS_MAX: usize = 10_000;
const LONGEST_SLEEP: Duration = Duration::from_millis(500);

/// `a/x/2` has the dedup key `a` and the order key `x`; the rest only makes the body another.
pub(super) fn body(keys: &str) -> String {
    let mut parts = keys.split('/');
    let [d, o, rest] = [(); 3].map(|()| parts.next());
    serde_json::json!({ "d": d, "o": o, "rest": rest }).to_string()
}

pub(super) fn effect(result: OperationResult) -> Result<Effect, Error> {
    result.map(|answer| match answer {
        Answer::Effect(effect) => *effect,
        other => panic!("{other:?}"),
    })
}

pub(super) fn checked(id: u64, duplicates: u32) -> PublishResult {
    Ok(Receipt::Checked { id: Id(id), duplicates })
}

#[derive(Debug)]
pub(super) struct Consumer {
    receiver: mpsc::UnboundedReceiver<SubscriptionEvent>,
    pub(super) answer: oneshot::Receiver<Result<(), SubscribeError>>,
    /// In the order in which they came.
    pub(super) held: Vec<Delivery>,
    pub(super) is_closed: bool,
}

#[derive(Debug)]
pub(super) struct Rig {
    pub(super) roles: TopicRoles,
    pub(super) group: FakeGroup,
    pub(super) promises: Promises,
    pub(super) now: Monotonic,
    pub(super) dice: Dice,
    /// So many of the next proposals are refused.
    pub(super) refusals: u32,
    /// Of the next messages: seconds since 1970.
    pub(super) timestamp: u64,
    /// The `client_id` of the next consumers, if they are of one program.
    pub(super) program: Option<&'static str>,
    /// Whether the next consumers lack the right to create their channels.
    pub(super) may_not_create: bool,
    /// Whether the next consumers are polls over HTTP.
    pub(super) is_poll: bool,
    /// The connection of the next publishes, and the keys that they give.
    pub(super) publisher: Option<Publisher>,
    pub(super) given: GivenKeys,
    pub(super) forwarding: Option<Forwarding>,
    pub(super) jobs: VecDeque<ReaderJob>,
    /// Their places are their subscriptions.
    pub(super) consumers: Vec<Consumer>,
    pub(super) to_nodes: Vec<FromLeader>,
    /// How often the leader has reported that it cannot read.
    pub(super) unreadable: u32,
    pub(super) fetches: usize,
    limits: LeaderLimits,
    window_bytes_max: usize,
}

// === the group and the shell ===

impl Rig {
    /// A leader whose topic has these settings, and the channel `billing`.
    pub(super) fn new(settings: &str) -> Self {
        Self::with(settings, LeaderLimits::default(), 4 << 20)
    }

    pub(super) fn with(settings: &str, limits: LeaderLimits, window_bytes_max: usize) -> Self {
        let mut rig = Self::unled(limits, window_bytes_max);
        rig.lead_again();
        rig.command(TopicChange::CreateChannel(channel("billing")));
        rig.settle();
        if !settings.is_empty() {
            rig.set(settings);
        }
        rig
    }

    /// A new topic without a leader or a channel.
    pub(super) fn unled(limits: LeaderLimits, window_bytes_max: usize) -> Self {
        let group = FakeGroup::new();
        Self {
            roles: Self::roles(&group, limits, window_bytes_max),
            group,
            promises: Promises::default(),
            now: at_ms(1000),
            dice: Dice::new(0),
            refusals: 0,
            timestamp: 1,
            program: None,
            may_not_create: false,
            is_poll: false,
            publisher: None,
            given: GivenKeys::default(),
            forwarding: None,
            jobs: VecDeque::new(),
            consumers: Vec::new(),
            to_nodes: Vec::new(),
            unreadable: 0,
            fetches: 0,
            limits,
            window_bytes_max,
        }
    }

    fn roles(group: &FakeGroup, limits: LeaderLimits, window_bytes_max: usize) -> TopicRoles {
        let publish_timeout = Duration::from_secs(3600);
        let mut roles = on_node(topic(), Replicas::Several { publish_timeout }, limits);
        roles.settings().session.incarnation = NodeIncarnation::new(group.incarnation);
        roles.set_window_bytes_max(window_bytes_max);
        roles
    }

    /// The process begins anew, without its clients, and does not lead yet.
    pub(super) fn restart(&mut self) {
        self.group.restart();
        self.roles = Self::roles(&self.group, self.limits, self.window_bytes_max);
        self.jobs.clear();
        self.look();
    }

    pub(super) fn elect(&mut self, leader: NodeId) {
        self.group
            .elect(leader, MedianTime::new(self.now.as_nanos()), &mut self.dice);
    }

    /// The next leadership begins, and takes this node's clients over.
    pub(super) fn lead_again(&mut self) {
        self.elect(ME);
        self.settle();
    }

    /// A batch that was made for an earlier term, and has the next number.
    pub(super) fn append_void(&mut self) {
        let mut builder = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
        builder.push_message(&message(body("void")));
        let (state, term) = (&self.group.state, Term::new(self.group.term.get() - 1));
        let buffer = builder.finish(term, state.next_seq(), state.time(), FeatureLevel::CURRENT);
        self.group.append(EntryKind::TopicBatch, buffer);
    }

    pub(super) fn last_applied(&self) -> LogIndex {
        self.group.state.applied().expect("a leadership has begun").0
    }

    pub(super) fn tell(&mut self, what: impl FnOnce(&mut TopicRoles, Monotonic)) {
        what(&mut self.roles, self.now);
        self.look();
    }

    pub(super) fn request(&mut self, request: ClientRequest) {
        self.tell(|roles, now| roles.request(request, now));
    }

    pub(super) fn step(&mut self) {
        for _ in 0..STEPS_MAX {
            if self.roles.compares_clocks_at().is_some_and(|at| at <= self.now) {
                self.roles.set_median(MedianTime::new(self.now.as_nanos()));
            }
            for output in self.roles.step(self.now) {
                match output {
                    RoleOutput::Leader(LeaderOutput::Propose {
                        term, buffer, ticket, ..
                    }) => {
                        self.group.propose(term, buffer, ticket, self.refusals > 0);
                        self.refusals = self.refusals.saturating_sub(1);
                    }
                    RoleOutput::Leader(LeaderOutput::Read(job)) => self.jobs.push_back(job),
                    RoleOutput::Leader(LeaderOutput::Unreadable { .. }) => self.unreadable += 1,
                    RoleOutput::Leader(LeaderOutput::Send { frame, .. }) => self.to_nodes.push(frame.content),
                    RoleOutput::Leader(_) | RoleOutput::Follower(_) => {}
                }
            }
            self.look();
            if !self.roles.has_more() {
                let wake_at = self.roles.leader().and_then(|leader| leader.wake_at());
                return assert!(wake_at.is_none_or(|at| at > self.now), "the leader never sleeps");
            }
        }
        panic!("the leader always has more to do");
    }

    /// The group applies an entry, and the leader does not know yet. False if there is none.
    pub(super) fn apply(&mut self) -> bool {
        if self.group.unapplied() == 0 {
            return false;
        }
        let before = self.group.state.clone();
        self.group.apply_one();
        self.promises.applied(&before, &self.group, self.now);
        true
    }

    /// The oldest event of the group reaches the leader. False if there is none.
    pub(super) fn hear(&mut self) -> bool {
        let event = self.group.events.pop_front();
        event
            .map(|told| self.tell(|roles, now| roles.event(told.event, now)))
            .is_some()
    }

    /// The oldest job is done. False if there is none.
    pub(super) fn read(&mut self) -> bool {
        let done = self.jobs.pop_front().map(|job| {
            self.fetches += usize::from(matches!(job, ReaderJob::Fetch(_)));
            job.run_from_memory(&self.group.log)
                .unwrap_or_else(|| job.run_from_disk(&self.group.log))
        });
        done.map(|done| self.tell(|roles, now| roles.reader_done(done, now)))
            .is_some()
    }

    /// The leader judges and proposes what it can. Nothing is applied.
    pub(super) fn propose(&mut self) {
        self.step();
        while self.read() {
            self.step();
        }
    }

    /// Everything happens that needs no time.
    pub(super) fn settle(&mut self) {
        for _ in 0..STEPS_MAX {
            self.step();
            if !(self.hear() || self.apply() || self.read()) {
                return;
            }
        }
        panic!("the leader never comes to rest");
    }

    pub(super) fn pass_ms(&mut self, ms: u64) {
        self.settle();
        let end = self.now + Duration::from_millis(ms);
        // A leader with leases over HTTP takes a long time between two steps for a stall.
        while self.now + LONGEST_SLEEP < end && self.has_http_leases() {
            self.now = self.now + LONGEST_SLEEP;
            self.settle();
        }
        self.now = end;
        self.settle();
    }

    fn has_http_leases(&mut self) -> bool {
        self.roles.leader().is_some_and(|leader| {
            let mut channels = leader.dispatcher().channels().iter();
            channels.any(|(_, served)| served.polled.holders().next().is_some())
        })
    }

    /// Long enough for FINs to go without company, and for a refused proposal to go again.
    pub(super) fn rest(&mut self) {
        self.pass_ms(6);
    }

    /// Takes what was sent to consumers.
    fn look(&mut self) {
        for id in 0..self.consumers.len() {
            while !self.consumers[id].is_closed {
                let consumer = &mut self.consumers[id];
                match consumer.receiver.try_recv() {
                    Ok(SubscriptionEvent::Deliver(delivery)) => self.delivered(id, delivery),
                    Ok(SubscriptionEvent::Emptied) => consumer.held.clear(),
                    Ok(SubscriptionEvent::TooLate(_)) => {}
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => (consumer.is_closed, consumer.held) = (true, Vec::new()),
                }
            }
        }
    }

    fn delivered(&mut self, id: usize, delivery: Delivery) {
        assert_eq!(delivery.body, self.group.stored[&delivery.token.seq].body);
        let held = self.consumers.iter().flat_map(|consumer| &consumer.held);
        let held: Vec<DeliveryToken> = held.map(|held| held.token).collect();
        let leader = self.roles.leader().expect("only a leader delivers");
        self.promises.delivered(&delivery, &held, &leader.topic().state);
        self.consumers[id].held.push(delivery);
    }
}

// === publishers ===

impl Rig {
    /// The next publishes come over a new connection. Returns the connection before it.
    pub(super) fn connect(&mut self) -> Option<Publisher> {
        self.publisher.replace(Publisher::new(1, Duration::from_secs(5)))
    }

    /// One message for each word; see [`body`].
    pub(super) fn messages(&self, words: &str, defer_ms: u32) -> Vec<NewMessage> {
        let message = |keys| NewMessage {
            defer_ms,
            ..NewMessage::new(body(keys).into(), LogTime::new(self.timestamp * 1_000_000_000))
        };
        words.split(' ').map(message).collect()
    }

    pub(super) fn start_publish(&mut self, words: &str, defer_ms: u32) -> oneshot::Receiver<PublishResult> {
        let (answer, answered) = oneshot::channel();
        let connection_place = self
            .publisher
            .as_mut()
            .map(|publisher| publisher.next_place(TURN_BYTES, self.now));
        self.request(ClientRequest::Publish(Publish {
            messages: self.messages(words, defer_ms),
            only: None,
            given: self.given.clone(),
            forwarding: self.forwarding.clone(),
            answer: answer.into(),
            place: None,
            connection_place,
            _room: BodyRoom::Nothing,
        }));
        answered
    }

    pub(super) fn try_publish(&mut self, words: &str, defer_ms: u32) -> PublishResult {
        let mut answer = self.start_publish(words, defer_ms);
        self.settle();
        let result = answer.try_recv().expect("answered");
        result.map_err(|error| error.cause().clone())
    }

    pub(super) fn publish(&mut self, words: &str) {
        self.try_publish(words, 0).expect("stored");
    }

    /// The dedup keys of all stored messages, in their order.
    pub(super) fn stored(&self) -> String {
        let keys = self
            .group
            .stored
            .values()
            .map(|message| super::promises::field(&message.body, "d"));
        keys.flatten().collect::<Vec<_>>().join(" ")
    }
}

// === consumers ===

impl Rig {
    pub(super) fn start_subscribe(&mut self, name: &str, sample_rate: u8) -> usize {
        let id = self.consumers.len();
        let ((deliveries, receiver), (answer, answered)) = (mpsc::unbounded_channel(), oneshot::channel());
        self.consumers.push(Consumer {
            receiver,
            answer: answered,
            held: Vec::new(),
            is_closed: false,
        });
        let client = ClientDescription {
            client_id: self.program.map_or(format!("worker-{id}"), str::to_owned),
            sample_rate,
            may_not_create: self.may_not_create,
            is_poll: self.is_poll,
            machine: self.given.machine,
            ..ClientDescription::default()
        };
        self.request(ClientRequest::Subscribe(Subscribe {
            id: SubscriptionId(id as u64 + 1),
            channel: channel(name),
            options: SubscriptionOptions {
                client: Arc::new(client),
                msg_timeout: Duration::from_secs(60),
                nearness: None,
            },
            deliveries,
            answer,
        }));
        id
    }

    pub(super) fn subscribe(&mut self, name: &str, ready: u32) -> usize {
        let id = self.start_subscribe(name, 0);
        self.settle();
        assert_eq!(self.consumers[id].answer.try_recv(), Ok(Ok(())));
        self.ready(id, ready);
        self.settle();
        id
    }

    pub(super) fn ready(&mut self, id: usize, count: u32) {
        let subscription = SubscriptionId(id as u64 + 1);
        self.request(ClientRequest::Ready { subscription, count });
    }

    /// The numbers that a consumer holds, in the order in which they came.
    pub(super) fn held(&self, id: usize) -> Vec<u64> {
        self.consumers[id]
            .held
            .iter()
            .map(|held| held.token.seq.get())
            .collect()
    }

    /// Tells the leader what became of a delivery, which may have ended before.
    pub(super) fn report(&mut self, token: DeliveryToken, outcome: LeaseOutcome) {
        if outcome.is_final() {
            self.promises.fin(&token);
        }
        let events = vec![LeaseEvent { token, outcome }];
        self.request(ClientRequest::LeaseEvents { events });
    }

    pub(super) fn start_end(&mut self, id: usize, seq: u64, outcome: LeaseOutcome) -> DeliveryToken {
        let place = self.held(id).iter().position(|held| *held == seq);
        let token = self.consumers[id].held.remove(place.expect("held")).token;
        self.report(token, outcome);
        token
    }

    pub(super) fn end(&mut self, id: usize, seq: u64, outcome: LeaseOutcome) -> DeliveryToken {
        let token = self.start_end(id, seq, outcome);
        self.rest();
        token
    }

    pub(super) fn finish(&mut self, id: usize, seq: u64) {
        self.end(id, seq, LeaseOutcome::Finished);
    }

    /// Finishes whatever comes, oldest delivery first, until nothing does. Returns the numbers.
    pub(super) fn drain(&mut self, id: usize) -> Vec<u64> {
        let next = || {
            let seq = *self.held(id).first()?;
            self.finish(id, seq);
            Some(seq)
        };
        std::iter::from_fn(next).take(STEPS_MAX).collect()
    }
}

// === administrators ===

impl Rig {
    fn command(&mut self, command: TopicChange) {
        let answer = oneshot::channel().0;
        self.request(ClientRequest::of_nsqd(command, answer));
    }

    pub(super) fn start_change(&mut self, name: &str, change: fn(nsquorum_protocol::ChannelName) -> TopicChange) {
        self.command(change(channel(name)));
    }

    pub(super) fn empty(&mut self, name: &str) {
        self.start_change(name, TopicChange::EmptyChannel);
        self.settle();
    }

    /// `path` is that of the HTTP API, with a query that lacks the topic.
    pub(super) fn start(&mut self, path: &str) -> oneshot::Receiver<OperationResult> {
        self.start_operation(operation_text::parse(&format!("{path}&topic={}", topic())).expect("a valid request"))
    }

    pub(super) fn start_operation(&mut self, operation: Operation) -> oneshot::Receiver<OperationResult> {
        self.promises.asked(&operation);
        let (answer, answered) = oneshot::channel();
        self.request(ClientRequest::Operation { operation, answer });
        answered
    }

    pub(super) fn operate(&mut self, path: &str) -> OperationResult {
        let mut answer = self.start(path);
        self.settle();
        answer.try_recv().expect("answered")
    }

    pub(super) fn change(&mut self, change: TopicChange, options: ChangeOptions) -> Result<Effect, Error> {
        let mut answer = self.start_operation(Operation::Change(change, options));
        self.settle();
        effect(answer.try_recv().expect("answered"))
    }

    pub(super) fn refusal(&mut self, path: &str) -> ErrorCode {
        self.operate(path).expect_err("refused").code
    }

    pub(super) fn set(&mut self, settings: &str) {
        self.operate(&format!("/topic/configure?{settings}"))
            .expect("configured");
    }

    pub(super) fn count(&mut self, path: &str) -> u64 {
        effect(self.operate(path)).expect("carried out").count.expect("a count")
    }

    pub(super) fn peek(&mut self, query: &str) -> Vec<Message> {
        match self.operate(&format!("/messages?{query}")) {
            Ok(Answer::Messages(messages)) => messages,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn peek_ids(&mut self, query: &str) -> Vec<u64> {
        self.peek(query).iter().map(|message| message.id.0).collect()
    }

    pub(super) fn channel(&self, name: &str) -> &Channel {
        self.group.state.channel_by_name(&channel(name)).expect("it exists")
    }

    /// The unfinished numbers of a channel in the log; of a view, the dead letters.
    pub(super) fn unfinished(&self, name: &str) -> Vec<u64> {
        let numbers = self
            .group
            .stored
            .keys()
            .filter(|seq| !self.channel(name).is_finished(**seq));
        numbers.map(|seq| seq.get()).collect()
    }

    pub(super) fn stats(&mut self) -> TopicStats {
        let (answer, mut answered) = oneshot::channel();
        self.request(ClientRequest::Stats { channel: None, answer });
        answered.try_recv().expect("a leader answers at once")
    }

    pub(super) fn stats_of(&mut self, name: &str) -> ChannelStats {
        let mut channels = self.stats().channels.into_iter();
        channels.find(|stats| stats.name.as_str() == name).expect("it exists")
    }

    pub(super) fn figures(&mut self) -> TopicFigures {
        let mut figures = None;
        self.tell(|roles, now| {
            figures = roles
                .as_leader()
                .map(|leader| leader.figures(now, WallTime::default(), true))
        });
        figures.expect("it leads")
    }
}
