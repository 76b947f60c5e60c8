//! One connection as a step machine: bytes, results, deliveries and time go in; bytes, requests and an end come out.
//!
//! Nothing in here waits. The shell asks [`Machine::next`] for what to do until there is nothing, carries requests out,
//! and reports results in the order of the requests. So every interleaving of commands, answers, deliveries and
//! deadlines can be written down as a test.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nsquorum_access::{Caller, Need, Refusal};
use nsquorum_broker::{LeaseTable, Outages, PublishError, publish_bytes};
use nsquorum_environment::{Monotonic, Random, WallTime};
use nsquorum_protocol::{
    ChannelName, Command, ConnectionState, DecodeContext, Decoder, Fatality, GivenKeys, IdentifyRequest, InFlightError,
    ProtocolError, ServerFeatures, SessionSettings, TopicName, frame, take_magic,
};
use nsquorum_topic::{LogTime, Seq};

use super::authority::{Asking, Authority, RefusedCommand};
use super::congestion::Congestion;
use super::consumer::Consumer;
use super::deadlines::Deadlines;
use super::layers::Layers;
use super::output::Output;
use super::replies::{Failures, LeaseCommand, PendingPublish, PublishKind, Replies, Reply};
use super::request::{Clearance, End, PublishBodies, PublishRequest, Request};
use crate::client_memory::MemoryShare;
use crate::config::FrontendConfig;
use crate::metrics::FrontendMetrics;
use crate::registry::ConnectionRecord;

/// While more than this waits to be written, no further message is taken and no command that is answered is executed.
pub(super) const OUTPUT_BYTES_MAX: usize = 256 * 1024;
/// While this much waits, no FIN, REQ or TOUCH is executed either: one that is refused is answered.
const ERRORS_BYTES_MAX: usize = 4 * OUTPUT_BYTES_MAX;
/// What a publish takes beside its messages until it is answered, measured. A client may pipeline very many.
const PUBLISH_OVERHEAD_BYTES: usize = 1024;
/// IDENTIFY's texts are cut to this length, because `/stats` lists them for every client.
const DESCRIPTION_BYTES_MAX: usize = 256;
/// How long a client may take to send the magic.
const MAGIC_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a large command may take to arrive, beside the time for its bytes.
const COMMAND_TIME_MAX: Duration = Duration::from_secs(60);
/// The slowest that a large command may arrive, in bytes per second.
const COMMAND_RATE_MIN: u64 = 16 * 1024;
/// What the last answers may take beyond the publish timeout once the connection is to end.
const FINISH_GRACE: Duration = Duration::from_secs(5);
/// How long a client may take to read its output when the node stops.
const STOP_GRACE: Duration = Duration::from_millis(500);

/// Both kinds of time, read once per round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) monotonic: Monotonic,
    pub(crate) wall: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Waiting for the first four bytes.
    Magic,
    Open,
    /// No more commands; what is owed is answered and written.
    Finishing {
        end: End,
        by: Monotonic,
    },
    /// Nothing more, not even what waits to be written.
    Ended(End),
}

/// What a connection is made with.
pub(crate) struct MachineParts {
    pub(crate) config: Arc<FrontendConfig>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) metrics: FrontendMetrics,
    pub(crate) record: Arc<ConnectionRecord>,
    pub(crate) outages: Outages,
    pub(crate) memory: MemoryShare,
    /// The client before it has shown anything.
    pub(crate) stranger: Caller<'static>,
}

/// One connection.
pub(crate) struct Machine {
    pub(super) config: Arc<FrontendConfig>,
    pub(super) random: Arc<dyn Random>,
    pub(super) metrics: FrontendMetrics,
    pub(super) record: Arc<ConnectionRecord>,
    pub(super) outages: Outages,
    pub(super) memory: MemoryShare,
    pub(super) stranger: Caller<'static>,
    decoder: Decoder,
    pub(super) state: ConnectionState,
    settings: SessionSettings,
    /// What the first IDENTIFY settled for delivering; later ones do not change it.
    delivering: Option<SessionSettings>,
    pub(super) phase: Phase,
    /// When the magic has to be there.
    pub(super) magic_by: Monotonic,
    /// A large command has begun and may not be read on yet, for want of room.
    pub(super) waits_for_room: bool,
    /// Why a publish has failed, until the shell takes it. The client takes all its unanswered publishes for failed.
    pub(super) publish_failure: Option<Box<PublishError>>,
    /// Whether the connection uses a topic that has had a timeout lately, as the shell last saw.
    pub(super) is_limited: bool,
    /// Whether a duplicate waits for a consumer, as the shell last saw.
    pub(super) has_waiting_duplicate: bool,
    pub(super) congestion: Congestion,
    /// When the large command that is arriving has to be complete.
    pub(super) command_by: Option<Monotonic>,
    /// A command that was read and may not be executed yet.
    pub(super) held: Option<Command>,
    /// A publish that waits for admission.
    admitting: Option<PendingPublish>,
    /// A SUB that waits for the broker, and until when.
    pub(super) subscribing: Option<(TopicName, ChannelName, Monotonic)>,
    /// The topic and the delay of a DPUB that waits for the topic's limit.
    pub(super) long_delay: Option<(TopicName, u64)>,
    /// The last such limit in milliseconds, and until when it is used.
    pub(super) defer_limit: Option<(TopicName, u64, Monotonic)>,
    pub(super) replies: Replies,
    pub(super) failures: Failures,
    pub(super) output: Output,
    pub(super) layers: Layers,
    pub(super) authority: Authority,
    /// The refusal that ends the connection, for the audit trail.
    pub(super) refused: Option<Box<RefusedCommand>>,
    /// A question to the auth servers.
    pub(super) asking: Option<Asking>,
    pub(super) consumer: Option<Consumer>,
    pub(super) deadlines: Deadlines,
}

impl Machine {
    pub(crate) fn new(parts: MachineParts, now: Monotonic) -> Self {
        let MachineParts {
            config,
            random,
            metrics,
            record,
            outages,
            memory,
            stranger,
        } = parts;
        let settings = SessionSettings::new(&config.limits);
        Self {
            random,
            metrics,
            record,
            outages,
            memory,
            stranger,
            decoder: Decoder::new(),
            state: ConnectionState::Init,
            settings,
            delivering: None,
            phase: Phase::Magic,
            magic_by: now + MAGIC_TIME_MAX,
            waits_for_room: false,
            publish_failure: None,
            is_limited: false,
            has_waiting_duplicate: false,
            congestion: Congestion::None,
            command_by: None,
            held: None,
            admitting: None,
            subscribing: None,
            long_delay: None,
            defer_limit: None,
            replies: Replies::default(),
            failures: Failures::AsNsqd,
            output: Output::default(),
            layers: Layers::none(),
            authority: Authority::Unknown,
            asking: None,
            refused: None,
            consumer: None,
            deadlines: Deadlines::new(interval(&settings), now),
            config,
        }
    }

    /// The next thing to do; `None` when more input or a result is needed. `input_ended`: the client will send nothing
    /// more.
    pub(crate) fn next(&mut self, input: &mut BytesMut, input_ended: bool, now: Now) -> Option<Request> {
        while self.may_execute() {
            let command = match self.held.take() {
                Some(command) => command,
                None => self.decode(input, input_ended, now.monotonic)?,
            };
            if !self.may_run(&command) {
                self.held = Some(command);
                return None;
            }
            match self.clearance(&command, now.monotonic) {
                Clearance::Allowed => {}
                Clearance::After(question) => {
                    self.held = Some(command);
                    return Some(question);
                }
                Clearance::Refused(error) => {
                    self.refuse_command(&command, error, now.monotonic);
                    return None;
                }
            }
            if let Some(request) = self.execute(command, now) {
                return Some(request);
            }
        }
        None
    }

    /// Whether the connection may rest after it has carried out what it read.
    pub(crate) fn may_rest(&self) -> bool {
        self.consumer.as_ref().is_some_and(Consumer::holds_many)
    }

    /// Whether reading makes sense now.
    pub(crate) fn wants_input(&self) -> bool {
        self.may_execute() && self.held.is_none()
    }

    /// Whether a command has arrived only in part, or the connection does not take what the client sends.
    pub(crate) fn has_unsubmitted_input(&self) -> bool {
        self.decoder.at_eof().is_some() || self.has_back_pressure() || self.congestion == Congestion::Discarding
    }

    pub(super) fn has_back_pressure(&self) -> bool {
        self.waits_for_room || self.admitting.is_some() || !self.replies.has_room(self.config.read_ahead_bytes_max())
    }

    pub(super) const fn withholds_publish(&self) -> bool {
        self.has_waiting_duplicate && self.held.is_some()
    }

    pub(super) const fn refused_bytes(&self) -> usize {
        self.decoder.refused_bytes()
    }

    /// How many bytes more the command that has begun needs.
    pub(crate) fn wanted_bytes(&self) -> usize {
        self.decoder.wanted()
    }

    /// The command that has begun is not read on before there is room for it. That is no fault of the client's.
    pub(crate) fn wait_for_room(&mut self) {
        self.waits_for_room = true;
    }

    /// There is room for the command that has begun, which has so many bytes.
    pub(crate) fn grant_room(&mut self, bytes: usize, now: Monotonic) {
        self.waits_for_room = false;
        self.command_by = Some(now + COMMAND_TIME_MAX + Duration::from_secs(bytes as u64 / COMMAND_RATE_MIN));
        self.deadlines.waiting_begins(now);
    }

    /// Whether the client has sent the magic.
    pub(crate) fn has_begun(&self) -> bool {
        self.phase != Phase::Magic
    }

    /// The bytes to write.
    pub(crate) fn output(&mut self) -> &mut Output {
        &mut self.output
    }

    fn may_execute(&self) -> bool {
        matches!(self.phase, Phase::Magic | Phase::Open)
            && self.admitting.is_none()
            && self.subscribing.is_none()
            && self.layers.next().is_none()
            && self.asking.is_none()
            && self.long_delay.is_none()
            && self.replies.has_room(self.config.read_ahead_bytes_max())
    }

    /// IDENTIFY and SUB change what follows, so everything before them is answered first, as in a server that executes
    /// one command after the other. Other answered commands only wait for room in the output; the rest must go on even
    /// if the client reads nothing, or a client that writes before it reads would block for ever.
    fn may_run(&self, command: &Command) -> bool {
        let has_room = self.output.waiting_bytes() <= OUTPUT_BYTES_MAX;
        match command {
            Command::Identify(_) | Command::Auth(_) | Command::Sub { .. } => self.replies.is_empty() && has_room,
            // Nothing is stored any more once a publish has failed: the client will take everything behind it for
            // failed, and send it again. Nor is anything stored behind a waiting duplicate, which may well fail.
            Command::Pub { .. } | Command::Mpub { .. } | Command::Dpub { .. } => {
                has_room && !self.has_waiting_duplicate && !matches!(self.replies.front(), Some(Reply::Failed { .. }))
            }
            Command::Cls | Command::LongDelay { .. } => has_room,
            Command::Fin(_) | Command::Req { .. } | Command::Touch(_) => {
                self.output.waiting_bytes() <= ERRORS_BYTES_MAX
            }
            Command::Rdy(_) | Command::Nop => true,
        }
    }

    fn decode(&mut self, input: &mut BytesMut, input_ended: bool, now: Monotonic) -> Option<Command> {
        if self.phase == Phase::Magic {
            match take_magic(input) {
                Ok(true) => {
                    self.phase = Phase::Open;
                    self.deadlines = Deadlines::new(interval(&self.settings), now);
                }
                Ok(false) => {
                    if input_ended {
                        self.phase = Phase::Ended(End::Close);
                    }
                    return None;
                }
                Err(error) => {
                    self.refuse(error, now);
                    return None;
                }
            }
        }
        let context = DecodeContext {
            heartbeats_enabled: self.settings.heartbeat_interval_ms.is_some(),
            tls_missing: self.config.tls_required && !self.layers.has_tls(),
            announces_long_delays: true,
            ..DecodeContext::new(self.state, &self.config.limits)
        };
        match self.decoder.decode(input, &context) {
            Ok(Some(command)) => {
                self.command_by = None;
                self.deadlines.waiting_begins(now);
                Some(command)
            }
            Ok(None) => {
                if input_ended {
                    match self.decoder.at_eof() {
                        Some(error) => self.refuse(error, now),
                        None => self.finish(End::Close, now),
                    }
                }
                None
            }
            Err(error) => {
                if self.decoder.has_refused_publish() {
                    self.note_refusal(self.decoder.refused_topic(), error.redacted(), now);
                }
                // Where TLS is required, the decoder refuses a command before it looks at its kind.
                let may_be_publish = self.decoder.has_refused_publish() || context.tls_missing;
                let error = if may_be_publish {
                    self.failures.told(error)
                } else {
                    error
                };
                self.refuse(error, now);
                None
            }
        }
    }

    fn execute(&mut self, command: Command, now: Now) -> Option<Request> {
        match command {
            Command::Nop => {}
            Command::LongDelay { topic, defer_ms } => return self.check_long_delay(topic, defer_ms, now.monotonic),
            Command::Pub { topic, keys, body } => {
                return Some(self.publish(PublishKind::Pub, (topic, keys), PublishBodies::One(body), 0, now));
            }
            Command::Mpub { topic, keys, bodies } => {
                return Some(self.publish(PublishKind::Mpub, (topic, keys), PublishBodies::Many(bodies), 0, now));
            }
            Command::Dpub {
                topic,
                keys,
                defer_ms,
                body,
            } => {
                // Both max_req_timeout and max_defer are bounded by what fits.
                let defer_ms = u32::try_from(defer_ms).unwrap_or(u32::MAX);
                return Some(self.publish(
                    PublishKind::Dpub,
                    (topic, keys),
                    PublishBodies::One(body),
                    defer_ms,
                    now,
                ));
            }
            Command::Fin(id) => self.lease_command(LeaseCommand::Fin, id, now.monotonic, |consumer, seq| {
                consumer.finish(seq, now.monotonic)
            }),
            Command::Req { id, timeout_ms } => {
                let delay_ms = u32::try_from(timeout_ms).unwrap_or(u32::MAX);
                self.lease_command(LeaseCommand::Req, id, now.monotonic, |consumer, seq| {
                    consumer.requeue(seq, delay_ms)
                });
            }
            Command::Touch(id) => {
                self.lease_command(LeaseCommand::Touch, id, now.monotonic, |consumer, seq| {
                    consumer.touch(seq, now.monotonic)
                });
            }
            Command::Rdy(count) => {
                if let Some(consumer) = &mut self.consumer {
                    self.record.set_ready(count);
                    consumer.set_ready(count, now.monotonic);
                }
            }
            Command::Cls => {
                self.set_state(ConnectionState::Closing);
                if let Some(consumer) = &mut self.consumer {
                    consumer.close();
                }
                self.reply(Reply::Response(Bytes::from_static(frame::CLOSE_WAIT)), now.monotonic);
            }
            Command::Auth(secret) => return self.authenticate(secret, now.monotonic),
            Command::Identify(body) => self.identify(&body, now.monotonic),
            Command::Sub { topic, channel } => {
                let settings = self.delivering.unwrap_or(self.settings);
                let deadline = now.monotonic + self.config.publish_timeout;
                self.subscribing = Some((topic.clone(), channel.clone(), deadline));
                let msg_timeout = Duration::from_millis(settings.msg_timeout_ms);
                return Some(Request::Subscribe {
                    topic,
                    channel,
                    msg_timeout,
                });
            }
        }
        None
    }

    fn publish(
        &mut self,
        kind: PublishKind,
        (topic, keys): (TopicName, GivenKeys),
        bodies: PublishBodies,
        defer_ms: u32,
        now: Now,
    ) -> Request {
        let (bytes, count) = (bodies.bytes(), bodies.count());
        let held_bytes = publish_bytes(bytes + keys.headers.bytes_for(count), count);
        let admission_bytes = held_bytes + PUBLISH_OVERHEAD_BYTES;
        self.admitting = Some(PendingPublish {
            kind,
            topic: topic.clone(),
            message_count: count as u64,
            bytes: held_bytes,
            received: now.monotonic,
            deadline: now.monotonic,
        });
        self.metrics.published_bytes.increment(bytes as u64);
        Request::Publish(PublishRequest {
            topic,
            keys,
            bodies,
            defer_ms,
            published_at: LogTime::new(now.wall.as_nanos()),
            admission_bytes,
        })
    }

    /// The publish of the last [`Request::Publish`] was admitted and handed to the broker. Its time runs from now:
    /// waiting for admission is back-pressure, not failure.
    pub(crate) fn submitted(&mut self, now: Monotonic) {
        let mut publish = self
            .admitting
            .take()
            .expect("a publish was requested and not yet submitted");
        publish.deadline = now + self.config.publish_timeout;
        self.reply(Reply::Publish(publish), now);
    }

    fn lease_command(
        &mut self,
        command: LeaseCommand,
        id: nsquorum_protocol::MessageId,
        now: Monotonic,
        run: impl FnOnce(&mut Consumer, Seq) -> Result<(), nsquorum_broker::NotHeld>,
    ) {
        // The decoder lets these commands pass only after SUB.
        let consumer = self.consumer.as_mut().expect("a subscribed connection has a consumer");
        let Some(seq) = consumer.seq_of(id) else {
            return self.reply(Reply::Error(command.failed(id, InFlightError::NotInFlight)), now);
        };
        match run(consumer, seq) {
            Ok(()) if command == LeaseCommand::Fin => self.metrics.finishes.increment(1),
            Ok(()) => {}
            Err(nsquorum_broker::NotHeld) => self.reply(Reply::NotHeld { command, id, seq }, now),
        }
    }

    fn identify(&mut self, body: &[u8], now: Monotonic) {
        let negotiated = IdentifyRequest::parse(body).and_then(|request| {
            let features = self.layers.offer(self.offered());
            request
                .negotiate_again(&self.settings, &self.config.limits, &features)
                .map(|outcome| (request, outcome))
        });
        let (request, outcome) = match negotiated {
            Ok(negotiated) => negotiated,
            Err(error) => return self.refuse(error, now),
        };
        let first = self.delivering.is_none();
        self.settings = outcome.settings;
        let delivering = *self.delivering.get_or_insert(outcome.settings);
        self.deadlines.identified(interval(&outcome.settings), first, now);
        self.failures = Failures::for_client(&request.user_agent);
        self.record.update_client(|client| {
            client.client_id = shortened(&request.client_id);
            client.hostname = shortened(&request.hostname);
            client.user_agent = shortened(&request.user_agent);
            client.topology_zone = shortened(&request.topology_zone);
            client.topology_region = shortened(&request.topology_region);
            client.sample_rate = delivering.sample_rate;
        });
        self.layers.grant(outcome.tls_v1, outcome.compression);
        if let Some(compression) = outcome.compression {
            self.memory.compress(compression);
        }
        // A client that is asked for a secret and has none leaves without a word.
        if self.asks_outsider_for_token() && matches!(self.authority, Authority::Unknown) {
            self.note_refused("IDENTIFY", Need::Public, Refusal::Outsider);
        }
        self.reply(Reply::Response(outcome.response().clone()), now);
    }

    /// What the node has to offer at this moment.
    fn offered(&self) -> ServerFeatures {
        let features = self.config.offered();
        let can_compress = self.memory.can_compress();
        ServerFeatures {
            deflate: features.deflate && can_compress,
            snappy: features.snappy && can_compress,
            auth_required: features.auth_required || self.asks_outsider_for_token(),
            ..features
        }
    }

    /// A consumer for a subscription that the broker granted.
    pub(super) fn new_consumer(&self, topic: TopicName, channel: ChannelName) -> Consumer {
        let settings = self.delivering.unwrap_or(self.settings);
        let max_msg_timeout = Duration::from_millis(self.config.limits.max_msg_timeout_ms);
        let leases = LeaseTable::new(Duration::from_millis(settings.msg_timeout_ms), max_msg_timeout);
        let leases = leases.for_client(&self.record.client().user_agent);
        Consumer::new(topic, channel, settings.sample_rate, leases)
    }

    pub(super) fn set_state(&mut self, state: ConnectionState) {
        self.state = state;
        self.record.set_state(state);
    }

    /// Queues an answer behind those that are owed, and writes those that are ready.
    pub(super) fn reply(&mut self, reply: Reply, now: Monotonic) {
        self.replies.push(reply);
        self.settle(now);
    }

    /// An error in its place among the answers. If it is fatal no further command is read.
    pub(super) fn refuse(&mut self, error: ProtocolError, now: Monotonic) {
        let is_fatal = error.fatality() != Fatality::KeepOpen;
        self.replies.push(Reply::Error(error));
        if is_fatal {
            self.finish(End::Linger, now);
        }
        self.settle(now);
    }

    /// Refuses a command that was read. A publish is refused in the words that its client understands.
    pub(super) fn refuse_command(&mut self, command: &Command, error: ProtocolError, now: Monotonic) {
        let is_publish = matches!(
            command,
            Command::Pub { .. } | Command::Mpub { .. } | Command::Dpub { .. } | Command::LongDelay { .. }
        );
        let error = if is_publish { self.failures.told(error) } else { error };
        self.refuse(error, now);
    }

    /// Reads no more commands and ends when everything owed is written.
    pub(crate) fn finish(&mut self, end: End, now: Monotonic) {
        if matches!(self.phase, Phase::Magic | Phase::Open) {
            let by = now + self.config.publish_timeout + FINISH_GRACE;
            self.phase = Phase::Finishing { end, by };
            self.tell_failure(now);
        }
    }

    /// The node is about to stop. A consumer may first settle what it holds, for up to `--consumer-drain`.
    pub(crate) fn drain(&mut self, now: Monotonic) {
        if let Some(consumer) = &mut self.consumer
            && self.phase == Phase::Open
        {
            consumer.drain(now + self.config.drain.time());
        } else {
            self.stop(now);
        }
    }

    /// Stops once a draining consumer holds nothing, or has had its time.
    pub(super) fn stop_if_drained(&mut self, now: Monotonic) {
        let Some(consumer) = &mut self.consumer else { return };
        if !consumer.end_drain(now) {
            return;
        }
        let messages = consumer.held_count();
        if messages > 0 {
            let client = &self.record.client().remote_address;
            tracing::warn!(
                client,
                messages,
                "--consumer-drain is over: others get the messages that a consumer holds"
            );
        }
        self.stop(now);
    }

    /// The node stops, or needs the connection's place. Only a client that waits for an answer gets the full time:
    /// messages that a consumer has not read go to another one.
    pub(crate) fn stop(&mut self, now: Monotonic) {
        self.finish(End::Close, now);
        if let Phase::Finishing { by, .. } = &mut self.phase
            && self.replies.is_empty()
            && self.admitting.is_none()
        {
            *by = (*by).min(now + STOP_GRACE);
        }
    }

    /// Whether, and how, the connection ends.
    pub(crate) fn ended(&self) -> Option<End> {
        match self.phase {
            Phase::Ended(end) => Some(end),
            Phase::Finishing { end, .. } => {
                let owes_nothing = self.replies.is_empty()
                    && self.output.is_empty()
                    && self.admitting.is_none()
                    && self.subscribing.is_none();
                owes_nothing.then_some(end)
            }
            Phase::Magic | Phase::Open => None,
        }
    }
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(DESCRIPTION_BYTES_MAX)].to_owned()
}

pub(super) fn interval(settings: &SessionSettings) -> Option<Duration> {
    settings.heartbeat_interval_ms.map(Duration::from_millis)
}
