//! The task around a connection's machine: sockets, the broker and the timer.
//!
//! One hand-written poll instead of `select!`: everything that is ready is done in one wake-up, and what it produced
//! leaves in one write. The order of a round is subscription, commands, deliveries, answers, write, read. Each step
//! comes before those for which it makes work; if it makes work for an earlier one it reports progress, and there is
//! another round. So nothing that can be done waits for the next wake-up, which may be a second away. A round is
//! bounded by the read buffer and the output bound, and after some rounds the task yields.

use std::collections::VecDeque;
use std::future::Future;
use std::io::{self, IoSlice};
use std::net::{IpAddr, Ipv4Addr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use nsquorum_access::{Caller, Need, ServerGrants, Target};
use nsquorum_broker::{
    Admitted, Arriving, Broker, DeliveryReceiver, LeaseEvent, LeaseOutcome, PipelinedPublisher, PublishError,
    PublishTicket, SubscribeError, Subscription, SubscriptionEvent, SubscriptionHandle, SubscriptionOptions,
};
use nsquorum_environment::{Environment, Monotonic};
use nsquorum_http::{Holder, Place, Socket, StopSignal};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::MessageIds;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _};
use tokio::time::{Instant, Sleep};

use super::input::Input;
use super::layers::Upgrade;
use super::machine::{Machine, MachineParts, Now};
use super::output::SLICES_MAX;
use super::request::{AwaitedResult, End, PublishRequest, Request};
use crate::auth::{self, AuthError, Credentials};
use crate::busy_queue::BusyQueue;
use crate::config::{Corruption, FrontendConfig};
use crate::drain::{DrainTicket, Draining};
use crate::metrics::FrontendMetrics;
use crate::registry::ConnectionRecord;
use crate::seats::{NoSeat, Seat, Seats};
use crate::transport::Transport;

/// Rounds in one wake-up before other tasks get their turn.
const ROUNDS_MAX: usize = 8;
/// After this time in one wake-up, a connection finishes its round and lets other tasks run.
const TURN_MAX: Duration = Duration::from_millis(1);
/// How long the connection of a fast consumer rests between reads, at least; it writes nothing meanwhile. Clients write
/// each `FIN` by itself, and waking for every few of them would be most of what a message costs.
const REST: Duration = Duration::from_millis(1);
/// A consumer is fast if its commands come within this time. On shared cores it pauses for longer than a rest.
const FAST_WITHIN: Duration = Duration::from_millis(5);
/// After so long without traffic the buffers are given back.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// How long, and for how many bytes, a connection that the server ends is read on, so that the client sees the last
/// frame: closing with unread bytes makes the kernel reset the connection, which may destroy what was sent.
/// The body of a refused publish comes on top.
const LINGER_TIME: Duration = Duration::from_secs(1);
const LINGER_BYTES: usize = 4 << 20;

/// A command of more bytes needs room before it is read completely.
const COMMAND_BYTES_FREE: usize = 16 * 1024;
/// The input behind a waiting duplicate takes its room in such pieces. The first is free.
const WITHHELD_PIECE_BYTES: usize = 64 * 1024;

/// How long a TLS handshake may take.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

type Waiting<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// What a connection needs of its node.
pub(crate) struct ConnectionParts {
    pub(crate) broker: Broker,
    pub(crate) config: Arc<FrontendConfig>,
    pub(crate) metrics: FrontendMetrics,
    pub(crate) record: Arc<ConnectionRecord>,
    pub(crate) seats: Seats,
    pub(crate) busy: BusyQueue,
    pub(crate) place: Arc<Place>,
    /// Empty for one that comes through the file system.
    pub(crate) remote_ip: String,
    /// The client before it has shown anything.
    pub(crate) stranger: Caller<'static>,
    pub(crate) stop: StopSignal,
}

/// Why a poll of the shell has ended.
enum Pause {
    End(End),
    Upgrade(Upgrade),
    /// It has had its turn, and has more to do.
    Busy,
    /// It has nothing more to do, and lets the client's next commands gather.
    Rest,
}

/// Serves one connection until it ends.
pub(crate) async fn run(socket: Socket, parts: ConnectionParts) {
    let mut shell = Shell::new(parts);
    let mut transport = Transport::from(socket);
    let end = loop {
        match std::future::poll_fn(|cx| shell.poll(&mut transport, cx)).await {
            Ok(Pause::Upgrade(Upgrade::Compress(compression))) => {
                transport = transport.compress(compression, shell.input.take());
                shell.record.set_compression(compression);
                shell.upgraded(Upgrade::Compress(compression), Ok(()));
            }
            // Boxed: few connections have TLS, and all would have room for its handshake.
            Ok(Pause::Upgrade(Upgrade::Tls)) => match Box::pin(shell.encrypt(transport)).await {
                Some(encrypted) => transport = encrypted,
                None => return,
            },
            Ok(Pause::Busy) => shell.busy.wait().await,
            Ok(Pause::Rest) => {
                if let Err(error) = transport.socket().rest(REST).await {
                    break Err(error);
                }
                shell.read_at = shell.now().monotonic;
            }
            Ok(Pause::End(end)) => break Ok(end),
            Err(error) => break Err(error),
        }
    };
    let has_withheld = shell.machine.withholds_publish();
    if (shell.handle.is_some() || has_withheld) && end.as_ref().is_err_and(is_reset) {
        if has_withheld {
            shell.publisher.leave();
        }
        let last_commands = std::future::poll_fn(|cx| shell.poll_last_commands(&mut transport, cx));
        drop(tokio::time::timeout(LINGER_TIME, last_commands).await);
    }
    if end.is_err() && shell.machine.has_kept_writer_waiting(shell.now().monotonic) {
        shell.publisher.time_out(&shell.broker);
    }
    shell.publisher.leave();
    shell.give_back();
    match end {
        Ok(End::Close) => drop(tokio::time::timeout(LINGER_TIME, transport.shutdown()).await),
        Ok(End::Linger) => drop(linger(&mut transport, shell.machine.refused_bytes()).await),
        Err(error) => log_broken(&shell.record.client().remote_address, &error),
    }
    drop(transport);
    if let Some(refused) = shell.machine.refused.take() {
        let access = shell.config.access.clone();
        Box::pin(access.note_refusal(refused.entry, &refused.refusal)).await;
    }
}

fn log_broken(client: &str, error: &io::Error) {
    // `InvalidData` means bytes that TLS or compression cannot decode. Other errors mean that the client is gone.
    if error.kind() == io::ErrorKind::InvalidData {
        nsquorum_http::log_disconnect(client, &error.to_string());
    } else {
        tracing::debug!(client, %error, "a connection broke");
    }
}

fn is_reset(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

async fn linger(transport: &mut Transport, refused_bytes: usize) -> io::Result<()> {
    let began = tokio::time::Instant::now();
    tokio::time::timeout(LINGER_TIME, transport.shutdown()).await??;
    // What still comes need not even be decoded.
    let stream = transport.socket();
    let mut dropped = 0;
    let mut buffer = vec![0; 16 * 1024];
    while dropped < LINGER_BYTES + refused_bytes.min(nsquorum_http::DRAIN_BYTES_MAX) {
        let deadline = began + nsquorum_http::drain_time(dropped.min(refused_bytes));
        let count = tokio::time::timeout_at(deadline, stream.read(&mut buffer)).await??;
        if count == 0 {
            break;
        }
        dropped += count;
    }
    Ok(())
}

/// A publish that waits for room in the node's bound.
struct Admitting {
    publish: PublishRequest,
    admitted: Waiting<Admitted>,
}

struct Shell {
    broker: Broker,
    publisher: PipelinedPublisher,
    environment: Environment,
    config: Arc<FrontendConfig>,
    metrics: FrontendMetrics,
    record: Arc<ConnectionRecord>,
    machine: Machine,
    input: Input,
    input_ended: bool,
    /// The time of the last read, or the end of the last rest.
    read_at: Monotonic,
    /// The last read came less than [`FAST_WITHIN`] after that.
    is_client_fast: bool,
    /// The results of the machine's publishes, in their order.
    tickets: VecDeque<PublishTicket>,
    question: Option<Waiting<bool>>,
    /// The round trip before prefetched messages go back.
    recall: Option<Waiting<()>>,
    admitting: Option<Admitting>,
    /// Room for the large command that is arriving.
    room: Option<Arriving>,
    waiting_for_room: Option<Waiting<Arriving>>,
    /// Room for the input behind a waiting duplicate.
    withheld_room: Vec<Admitted>,
    place: Arc<Place>,
    subscribing: Option<Waiting<Result<Subscription, SubscribeError>>>,
    busy: BusyQueue,
    seats: Seats,
    /// This consumer's.
    seat: Option<Seat>,
    authenticating: Option<Waiting<Result<ServerGrants, AuthError>>>,
    max_defer: Option<Waiting<Result<Option<Duration>, nsquorum_api::Error>>>,
    remote_ip: String,
    common_name: Option<String>,
    deliveries: Option<DeliveryReceiver>,
    handle: Option<SubscriptionHandle>,
    timer: Pin<Box<Sleep>>,
    /// What the timer is set to; it may be earlier than the next deadline, never later.
    timer_at: Option<Monotonic>,
    active_at: Monotonic,
    buffers_held: bool,
    /// What was written may still be in a layer above the socket.
    unflushed: bool,
    /// The node stops, or the connection's place is needed, it has lost its rights, or an operator wants it closed.
    stop: Option<Waiting<()>>,
    /// Of a consumer. The drain waits for as long as this is held.
    drain_ticket: Option<DrainTicket>,
    drain_begins: Option<Waiting<()>>,
    /// The connection was stopped while the node let no client in.
    is_locked_out: bool,
}

impl Shell {
    fn new(parts: ConnectionParts) -> Self {
        let ConnectionParts {
            broker,
            config,
            metrics,
            record,
            seats,
            busy,
            place,
            remote_ip,
            stranger,
            mut stop,
        } = parts;
        let environment = broker.environment().clone();
        let now = environment.clock.now();
        let machine_parts = MachineParts {
            config: Arc::clone(&config),
            random: Arc::clone(&environment.random),
            metrics: metrics.clone(),
            record: Arc::clone(&record),
            outages: broker.outages().clone(),
            memory: config.client_memory.share(),
            stranger,
        };
        let (given_up, closed) = (Arc::clone(&place), Arc::clone(&record));
        let stop = async move {
            tokio::select! {
                () = stop.stopped() => {}
                () = given_up.given_up() => {}
                () = closed.closing.notified() => {}
            }
        };
        let address = remote_ip.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        Self {
            publisher: PipelinedPublisher::new(&broker, config.publish_timeout),
            broker: broker.for_client(address),
            environment,
            config,
            metrics,
            record,
            machine: Machine::new(machine_parts, now),
            input: Input::new(),
            input_ended: false,
            read_at: now,
            is_client_fast: false,
            tickets: VecDeque::new(),
            question: None,
            recall: None,
            admitting: None,
            room: None,
            waiting_for_room: None,
            withheld_room: Vec::new(),
            place,
            subscribing: None,
            seats,
            busy,
            seat: None,
            authenticating: None,
            max_defer: None,
            remote_ip,
            common_name: None,
            deliveries: None,
            handle: None,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            timer_at: None,
            active_at: now,
            buffers_held: false,
            unflushed: false,
            stop: Some(Box::pin(stop)),
            drain_ticket: None,
            drain_begins: None,
            is_locked_out: false,
        }
    }

    fn now(&self) -> Now {
        let clock = &self.environment.clock;
        Now {
            monotonic: clock.now(),
            wall: clock.wall(),
        }
    }

    /// Serves the TLS handshake. `None`: the node stops, and the connection ends without an error frame.
    async fn encrypt(&mut self, transport: Transport) -> Option<Transport> {
        let tls = self
            .config
            .tls
            .clone()
            .expect("TLS is granted only by a node that has it");
        let handshake = transport.encrypt(&tls, tokio::time::sleep(HANDSHAKE_TIME), self.input.take());
        let handshake = match self.stop.as_mut() {
            Some(stop) => tokio::select! {
                handshake = handshake => handshake,
                () = stop => return None,
            },
            None => return None,
        };
        match handshake {
            Ok((transport, session)) => {
                self.common_name = Some(session.common_name.clone());
                self.record.set_tls(session);
                self.upgraded(Upgrade::Tls, Ok(()));
                Some(transport)
            }
            Err(failed) => {
                nsquorum_http::log_failed_handshake(&self.record.client().remote_address, &failed.cause);
                self.upgraded(Upgrade::Tls, Err(failed.cause));
                Some(failed.transport)
            }
        }
    }

    fn upgraded(&mut self, upgrade: Upgrade, result: Result<(), io::Error>) {
        // An end of the input was the end of the layer below; this one has its own.
        self.input_ended = false;
        self.machine.upgraded(upgrade, result, self.now().monotonic);
    }

    fn poll(&mut self, transport: &mut Transport, cx: &mut Context<'_>) -> Poll<io::Result<Pause>> {
        self.poll_stop(cx);
        let mut began = None;
        for _ in 0..ROUNDS_MAX {
            let now = self.now();
            if now.monotonic.since(*began.get_or_insert(now.monotonic)) > TURN_MAX {
                break;
            }
            self.machine.on_time(now.monotonic);
            let mut progress = self.poll_subscription(cx, now);
            progress |= self.poll_commands(cx, now);
            let taken = self.machine.take_deliveries();
            self.intact(taken, now);
            progress |= self.poll_recall(cx);
            // The leader gets the FINs before the questions about other messages.
            progress |= self.tell_leader();
            progress |= self.poll_answers(cx, now);
            self.note_producer_end(transport);
            self.machine.is_limited = self.publisher.is_limited(now.monotonic);
            progress |= self.poll_write(transport, cx, now)?;
            progress |= self.machine.limit_unread(now.monotonic);
            if let Some(end) = self.machine.ended() {
                return Poll::Ready(Ok(Pause::End(end)));
            }
            if let Some(upgrade) = self.machine.upgrade_due() {
                return Poll::Ready(Ok(Pause::Upgrade(upgrade)));
            }
            progress |= self.poll_read(transport, cx, now)?;
            // Behind the reading, which may just have been given room.
            progress |= self.poll_displaced(cx, now);
            if progress {
                self.active_at = now.monotonic;
                self.buffers_held = true;
            } else if std::mem::take(&mut self.is_client_fast) && self.machine.may_rest() {
                return Poll::Ready(Ok(Pause::Rest));
            } else if self.poll_timer(cx, now.monotonic).is_pending() {
                return Poll::Pending;
            }
        }
        Poll::Ready(Ok(Pause::Busy))
    }

    /// A write fails as soon as the client has closed its socket. The `FIN`s that it sent before still count.
    fn poll_last_commands(&mut self, transport: &mut Transport, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let now = self.now();
            // A full output would hold the commands back for ever.
            self.machine.output().discard();
            self.poll_commands(cx, now);
            if self.input_ended || !self.machine.wants_input() {
                return Poll::Ready(());
            }
            match self.poll_read(transport, cx, now) {
                Ok(true) => {}
                Ok(false) => return Poll::Pending,
                Err(_) => return Poll::Ready(()),
            }
        }
    }

    /// Tells the broker whether the producer will send its unanswered publishes again.
    fn note_producer_end(&mut self, transport: &mut Transport) {
        match self.machine.publish_failure.take().as_deref() {
            Some(PublishError::TimedOut | PublishError::Shed) => self.publisher.time_out(&self.broker),
            Some(_) => self.publisher.fail(),
            None => {}
        }
        let has_closed = if self.input_ended {
            !self.machine.has_unsubmitted_input()
        } else {
            let may_have_stopped_reading = self.machine.has_back_pressure() || self.machine.withholds_publish();
            may_have_stopped_reading && transport.socket().is_closed_by_peer()
        };
        if has_closed {
            self.publisher.leave();
        }
    }

    fn poll_stop(&mut self, cx: &mut Context<'_>) {
        if let Some(stop) = &mut self.stop
            && stop.as_mut().poll(cx).is_ready()
        {
            self.stop = None;
            self.is_locked_out = self.config.access.admits_nobody();
            self.machine.stop(self.now().monotonic);
        }
        if let Some(begins) = &mut self.drain_begins
            && begins.as_mut().poll(cx).is_ready()
        {
            self.drain_begins = None;
            self.machine.drain(self.now().monotonic);
        }
    }

    fn poll_answers(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let mut progress = false;
        loop {
            match self.machine.awaited() {
                AwaitedResult::Nothing => {
                    // After a fatal error nothing is awaited although publishes are under way.
                    self.tickets.clear();
                    self.question = None;
                    if self.tickets.capacity() > 64 {
                        self.tickets = VecDeque::new();
                    }
                    return progress;
                }
                AwaitedResult::Publish => {
                    let ticket = self.tickets.front_mut().expect("every awaited publish has a ticket");
                    let Poll::Ready(result) = Pin::new(ticket).poll(cx) else {
                        return progress;
                    };
                    self.tickets.pop_front();
                    if result.is_ok() {
                        self.publisher.note_ok(&self.broker, now.monotonic);
                    }
                    self.machine.published(result, now.monotonic);
                }
                AwaitedResult::InFlight(seq) => {
                    let question = self.question.get_or_insert_with(|| {
                        let handle = self.handle.clone().expect("only a consumer's messages are asked about");
                        Box::pin(async move { handle.is_in_flight(seq).await })
                    });
                    let Poll::Ready(in_flight) = question.as_mut().poll(cx) else {
                        return progress;
                    };
                    self.question = None;
                    self.machine.answered_in_flight(in_flight, now.monotonic);
                }
            }
            progress = true;
        }
    }

    fn poll_commands(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let mut progress = self.poll_admission(cx, now);
        progress |= self.poll_subscribing(cx, now);
        progress |= self.poll_authenticating(cx, now);
        progress |= self.poll_max_defer(cx, now);
        let had_begun = self.machine.has_begun();
        // Publishes are withheld only while there is room, because their producer may have closed unseen.
        self.machine.has_waiting_duplicate =
            !self.input_ended && self.publisher.has_waiting_duplicate() && self.take_withheld_room();
        if !self.machine.has_waiting_duplicate {
            self.withheld_room.clear();
        }
        while let Some(request) = self.machine.next(self.input.bytes(), self.input_ended, now) {
            progress = true;
            match request {
                Request::Publish(publish) => self.admit(publish, cx, now),
                Request::Subscribe {
                    topic,
                    channel,
                    msg_timeout,
                } => {
                    match self.config.drain.admit() {
                        Ok(ticket) => {
                            self.drain_begins = Some(Box::pin(ticket.clone().begun()));
                            self.drain_ticket = Some(ticket);
                            self.poll_stop(cx);
                        }
                        Err(draining) => {
                            self.machine.subscribed(Err::<(), Draining>(draining), now.monotonic);
                            continue;
                        }
                    }
                    match self.seats.take(&topic, &channel) {
                        Ok(seat) => self.seat = Some(seat),
                        Err(full) => {
                            self.machine.subscribed(Err::<(), NoSeat>(full), now.monotonic);
                            continue;
                        }
                    }
                    let client = self.record.client();
                    let topology = self.config.topology.as_ref();
                    let options = SubscriptionOptions {
                        nearness: topology.map(|here| here.nearness(&client)),
                        client,
                        msg_timeout,
                    };
                    self.subscribing = Some(self.subscribe(topic, channel, options));
                    self.poll_subscribing(cx, now);
                }
                Request::SignedIn(holder) => self.act_for(holder, cx),
                Request::MaxDefer(topic) => {
                    let broker = self.broker.clone();
                    self.max_defer = Some(Box::pin(async move { broker.leaders().max_defer(&topic).await }));
                    self.poll_max_defer(cx, now);
                }
                Request::Authenticate { secret } => {
                    self.authenticating = Some(self.ask(secret));
                    self.poll_authenticating(cx, now);
                }
            }
        }
        if !had_begun && self.machine.has_begun() {
            self.place.set_idle(false);
        }
        progress
    }

    fn subscribe(
        &self,
        topic: TopicName,
        channel: ChannelName,
        options: SubscriptionOptions,
    ) -> Waiting<Result<Subscription, SubscribeError>> {
        let (broker, access) = (self.broker.clone(), self.config.access.clone());
        let need = Need::Consume(Target::new(topic.as_str(), Some(channel.as_str())));
        let entry = self.machine.audit_entry("SUB", need);
        Box::pin(async move {
            if let Some(missing) = broker
                .missing_right_to_use(&topic, &channel)
                .await
                .map_err(SubscribeError::Unavailable)?
            {
                access.note_refusal(entry, &missing).await;
                return Err(SubscribeError::Unavailable(format!(
                    "there is no such channel, and {missing}"
                )));
            }
            let subscription = broker.subscribe(&topic, &channel, options).await?;
            access.note_consumer(entry).await;
            Ok(subscription)
        })
    }

    fn act_for(&mut self, Holder { account, mut revoked }: Holder, cx: &mut Context<'_>) {
        if self.machine.requires_account() {
            self.broker = self.broker.clone().for_account(Some(account));
        }
        if let Some(stop) = self.stop.take() {
            self.stop = Some(Box::pin(async move {
                tokio::select! {
                    () = stop => {}
                    () = revoked.stopped() => {}
                }
            }));
        }
        self.poll_stop(cx);
    }

    fn admit(&mut self, publish: PublishRequest, cx: &mut Context<'_>, now: Now) {
        let bytes = publish.admission_bytes;
        let set_up_time_left = self.broker.set_up_time_left(&publish.topic);
        let mut admitted: Waiting<Admitted> = match self.room.take() {
            Some(room) => Box::pin(room.arrived(bytes)),
            None => {
                if set_up_time_left.is_none()
                    && let Some(admitted) = self.broker.admission().try_admit(bytes)
                {
                    return self.submit(publish, admitted, now);
                }
                let admission = self.broker.admission().clone();
                Box::pin(async move { admission.admit(bytes).await })
            }
        };
        if let Some(time_left) = set_up_time_left {
            admitted = Box::pin(async move {
                tokio::time::sleep(time_left).await;
                admitted.await
            });
        }
        self.admitting = Some(Admitting { publish, admitted });
        self.poll_admission(cx, now);
    }

    fn ask(&self, secret: Bytes) -> Waiting<Result<ServerGrants, AuthError>> {
        let credentials = Credentials {
            common_name: self.common_name.clone().unwrap_or_default(),
            remote_ip: self.remote_ip.clone(),
            secret,
            tls: self.common_name.is_some(),
        };
        let (config, random) = (Arc::clone(&self.config), Arc::clone(&self.environment.random));
        Box::pin(async move {
            let settings = config.auth.as_ref().expect("only a node with auth servers asks them");
            auth::ask(settings, &credentials, &*random).await
        })
    }

    fn poll_max_defer(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let Some(Poll::Ready(max)) = self.max_defer.as_mut().map(|asked| asked.as_mut().poll(cx)) else {
            return false;
        };
        self.max_defer = None;
        self.machine.max_defer_known(max, now.monotonic);
        true
    }

    fn poll_authenticating(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let Some(authenticating) = &mut self.authenticating else {
            return false;
        };
        let Poll::Ready(result) = authenticating.as_mut().poll(cx) else {
            return false;
        };
        self.authenticating = None;
        self.machine.authenticated(result, now.monotonic);
        true
    }

    fn poll_admission(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let Some(admitting) = &mut self.admitting else {
            return false;
        };
        let Poll::Ready(admitted) = admitting.admitted.as_mut().poll(cx) else {
            return false;
        };
        if let Some(Admitting { publish, .. }) = self.admitting.take() {
            self.submit(publish, admitted, now);
        }
        true
    }

    fn submit(&mut self, publish: PublishRequest, admitted: Admitted, now: Now) {
        let (topic, keys) = (publish.topic.clone(), publish.keys.clone());
        let messages = publish.into_messages();
        let ticket = self
            .publisher
            .publish(&self.broker, topic, keys, messages, Some(admitted));
        self.tickets.push_back(ticket);
        self.machine.submitted(now.monotonic);
    }

    fn poll_subscribing(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let Some(subscribing) = &mut self.subscribing else {
            return false;
        };
        if !self.machine.is_subscribing() {
            // It took too long and the client was told so; a subscription that is granted later ends with its receiver.
            self.subscribing = None;
            return true;
        }
        let Poll::Ready(result) = subscribing.as_mut().poll(cx) else {
            return false;
        };
        self.subscribing = None;
        let mut ids = MessageIds::default();
        let result = result.map(|subscription| {
            ids = subscription.ids;
            // From now on the leader waits until what it has given is written.
            subscription.handle.written(0);
            self.deliveries = Some(subscription.deliveries);
            self.handle = Some(subscription.handle);
        });
        self.machine.subscribed(result, now.monotonic);
        self.machine.use_ids(ids);
        true
    }

    /// Reads the subscription whether or not there is room for messages: that the channel was emptied has to be known
    /// before the next FIN.
    fn poll_subscription(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let mut progress = false;
        while let Some(deliveries) = &mut self.deliveries {
            let Poll::Ready(event) = deliveries.poll_next(cx) else {
                break;
            };
            progress = true;
            match event {
                Some(event) => {
                    let taken = self.machine.subscription_event(event, now.monotonic);
                    self.intact(taken, now);
                }
                None => {
                    // The channel or topic was deleted, or the node stops: closed without an error frame, as nsqd does.
                    self.deliveries = None;
                    self.machine.finish(End::Linger, now.monotonic);
                }
            }
        }
        progress
    }

    /// Ends the connection at a damaged message.
    fn intact(&mut self, taken: Result<(), Corruption>, now: Now) {
        if let Err(corruption) = taken {
            self.config.report(&corruption);
            self.machine.finish(End::Linger, now.monotonic);
        }
    }

    fn poll_recall(&mut self, cx: &mut Context<'_>) -> bool {
        if self
            .recall
            .take_if(|recall| recall.as_mut().poll(cx).is_ready())
            .is_none()
        {
            return false;
        }
        if self.deliveries.as_ref().is_none_or(DeliveryReceiver::is_empty) {
            self.machine.recalled();
        } else {
            // The next round takes what came just before the answer.
            self.recall = Some(Box::pin(std::future::ready(())));
        }
        true
    }

    /// Returns whether a recall has begun.
    fn tell_leader(&mut self) -> bool {
        let Some(handle) = &self.handle else { return false };
        let to_leader = self.machine.take_to_leader();
        if let Some(count) = to_leader.ready {
            handle.ready(count);
        }
        handle.events(to_leader.events);
        if to_leader.written_bytes > 0 {
            handle.written(to_leader.written_bytes);
        }
        if to_leader.recalls {
            self.recall = Some(Box::pin(handle.clone().round_trip()));
        }
        to_leader.recalls
    }

    fn poll_write(&mut self, transport: &mut Transport, cx: &mut Context<'_>, now: Now) -> io::Result<bool> {
        let mut progress = false;
        while !self.machine.output().is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = self.machine.output().slices(&mut slices);
            let written = match Pin::new(&mut *transport).poll_write_vectored(cx, &slices[..count]) {
                Poll::Ready(written) => written?,
                Poll::Pending => {
                    self.machine.write_stalled(now.monotonic);
                    return Ok(progress);
                }
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.machine.wrote(written, now.monotonic);
            self.unflushed = true;
            progress = true;
        }
        if self.unflushed {
            match Pin::new(transport).poll_flush(cx)? {
                Poll::Ready(()) => {
                    self.unflushed = false;
                    self.machine.flushed(now.monotonic);
                    progress = true;
                }
                Poll::Pending => self.machine.write_stalled(now.monotonic),
            }
        }
        Ok(progress)
    }

    fn poll_read(&mut self, transport: &mut Transport, cx: &mut Context<'_>, now: Now) -> io::Result<bool> {
        if self.input_ended {
            return Ok(false);
        }
        if self.machine.discards_input() {
            self.room = None;
            self.waiting_for_room = None;
            let read = self.poll_piece(transport, 0, cx, now);
            self.input.bytes().clear();
            return read;
        }
        // Only reading on shows whether the producer closes. It then never retries, so its publishes must be stored.
        if self.machine.withholds_publish() {
            let may_read = self.input.bytes().len() < self.config.read_ahead_bytes_max();
            return Ok(may_read && self.poll_piece(transport, 0, cx, now)?);
        }
        if !self.machine.wants_input() {
            return Ok(false);
        }
        let wanted = self.machine.wanted_bytes();
        let bytes = self.input.bytes().len() + wanted;
        Ok(self.poll_room(bytes, cx, now) && self.poll_piece(transport, wanted, cx, now)?)
    }

    /// Reads once. Returns whether that was progress.
    fn poll_piece(
        &mut self,
        transport: &mut Transport,
        wanted: usize,
        cx: &mut Context<'_>,
        now: Now,
    ) -> io::Result<bool> {
        let is_short = self.broker.admission().is_busy();
        match self.input.poll_read(transport, wanted, is_short, cx) {
            Poll::Pending => Ok(false),
            // Compressed bytes without output count against the turn too.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::Interrupted => Ok(true),
            Poll::Ready(count) => {
                let count = count?;
                self.input_ended = count == 0;
                self.is_client_fast = now.monotonic.since(self.read_at) < FAST_WITHIN;
                self.read_at = now.monotonic;
                self.metrics.read_bytes.increment(count as u64);
                if let Some(room) = &self.room {
                    room.progress()(count);
                }
                Ok(true)
            }
        }
    }

    /// Whether the node can spare the memory for the input behind a waiting duplicate.
    fn take_withheld_room(&mut self) -> bool {
        let bytes = self.input.bytes().len();
        while bytes > (self.withheld_room.len() + 1) * WITHHELD_PIECE_BYTES {
            match self.broker.admission().try_admit_spare(WITHHELD_PIECE_BYTES) {
                Some(admitted) => self.withheld_room.push(admitted),
                None => return false,
            }
        }
        true
    }

    /// Whether the command that has begun, which has so many bytes, may be read on.
    fn poll_room(&mut self, bytes: usize, cx: &mut Context<'_>, now: Now) -> bool {
        if bytes <= COMMAND_BYTES_FREE {
            // One that needed room has ended without a publish.
            self.room = None;
            return true;
        }
        if self.room.as_ref().is_some_and(|room| bytes <= room.bytes()) {
            return true;
        }
        let (admission, client) = (self.broker.admission(), self.place.client().number());
        let waiting = self.waiting_for_room.get_or_insert_with(|| {
            let admission = admission.clone();
            Box::pin(async move { admission.admit_arriving(client, bytes).await })
        });
        let Poll::Ready(room) = waiting.as_mut().poll(cx) else {
            // One that turns out longer than it said has its room, and its time runs.
            if self.room.is_none() {
                self.machine.wait_for_room();
            }
            return false;
        };
        self.waiting_for_room = None;
        self.room = Some(room);
        self.machine.grant_room(bytes, now.monotonic);
        true
    }

    /// Ends the connection if its large command arrives slowly and others need the room.
    fn poll_displaced(&mut self, cx: &mut Context<'_>, now: Now) -> bool {
        let Some(room) = &mut self.room else { return false };
        if pin!(room.displaced()).poll(cx).is_pending() {
            return false;
        }
        self.room = None;
        self.input = Input::new();
        self.machine.finish(End::Close, now.monotonic);
        true
    }

    /// Ready when a deadline has come, so that another round is due.
    fn poll_timer(&mut self, cx: &mut Context<'_>, now: Monotonic) -> Poll<()> {
        if self.buffers_held && self.active_at + IDLE_AFTER <= now {
            self.input.release();
            self.machine.output().release();
            self.buffers_held = false;
        }
        let idle = self.buffers_held.then(|| self.active_at + IDLE_AFTER);
        let look = self.machine.looks_at(now);
        let Some(at) = [self.machine.next_deadline(), idle, look].into_iter().flatten().min() else {
            return Poll::Pending;
        };
        // A timer that fires too early costs one wake-up; setting it anew for every command would cost more.
        if self.timer_at.is_none_or(|set| set > at) {
            self.set_timer(at, now);
        }
        while self.timer.as_mut().poll(cx).is_ready() {
            self.timer_at = None;
            if at <= now {
                return Poll::Ready(());
            }
            self.set_timer(at, now);
        }
        Poll::Pending
    }

    fn set_timer(&mut self, at: Monotonic, now: Monotonic) {
        self.timer.as_mut().reset(Instant::now() + at.since(now));
        self.timer_at = Some(at);
    }

    /// Tells the topic leader what becomes of the messages of this consumer.
    fn give_back(&mut self) {
        let (Some(handle), Some((mut events, mut leases))) = (self.handle.take(), self.machine.end_consumer()) else {
            return;
        };
        if let Some(mut deliveries) = self.deliveries.take() {
            let mut cx = Context::from_waker(Waker::noop());
            while let Poll::Ready(Some(event)) = deliveries.poll_next(&mut cx) {
                if let SubscriptionEvent::Deliver(delivery) = event {
                    events.push(LeaseEvent {
                        token: delivery.token,
                        outcome: LeaseOutcome::Returned,
                    });
                }
            }
        }
        if self.is_locked_out {
            leases.waive_attempts();
        }
        handle.events(events);
        handle.disconnect(leases);
    }
}
