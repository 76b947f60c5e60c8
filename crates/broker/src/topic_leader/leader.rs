//! The topic leader as a step machine.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::BytesMut;
use nsquorum_consensus::Refusal;
use nsquorum_environment::Monotonic;
use nsquorum_ids::{NodeId, Term};
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{ChannelIncarnation, Event, Seq, TopicState};

use super::consumers::HttpRequests;
use super::delivery::{ConsumerId, Recipient, ServedChannel};
use super::operations::{Asker, Operations};
use super::outbox::OutboxState;
use super::outputs::NodeAssociation;
use super::pipeline::{Mark, Pipeline};
use super::publish::Deduplication;
use super::reads::{Fetcher, QueueId, ReadFailure, ReadResult, ReaderDone, ReaderJob, ReaderKind};
use super::retention::{Compaction, Expiry};
use super::served_topic::ServedTopic;
use crate::leases::{LeaseOutcome, OrphanedLeases};
use crate::publish::PublishError;
use crate::read_cache::ReadCache;
use crate::topic_context::{Replicas, TopicContext};
use crate::topic_input::{ClientRequest, ClientState, LocalConsumer};
use crate::wire::{Framed, FromLeader, Subscriber};

/// How often a leader that no majority has confirmed checks again.
const CONFIRMATION_RECHECK: Duration = Duration::from_millis(20);

/// How often a leader looks whether the hold for a cut has ended.
const HOLD_RECHECK: Duration = Duration::from_millis(5);
/// How often the log clock is compared with the wall clocks, while messages are deferred by it.
const CLOCKS_COMPARED_EVERY: Duration = Duration::from_secs(2);

/// If the wall clocks differ by less from the log clock, they are a little fast or slow and were not set.
const CLOCKS_DIFFER_BY: Duration = Duration::from_secs(1);

/// What the shell has to do for a leader.
#[derive(Debug)]
pub(crate) enum LeaderOutput {
    /// Propose this payload. Proposals must be made in this order.
    Propose {
        term: Term,
        buffer: BytesMut,
        compresses: Option<bool>,
        ticket: u64,
    },
    /// Do this on a thread that may touch the disk.
    Read(ReaderJob),
    /// The topic's end was applied: metadata must learn of it.
    TopicDeleted { last_seq: Seq, request: Option<u64> },
    /// Ask which channels the topic has elsewhere, and tell [`TopicLeader::channels_known`].
    AskForChannels { term: Term },
    /// The log cannot be read here.
    Unreadable { cause: String },
    /// Send this to the proxy of another node.
    Send { to: NodeId, frame: Framed<FromLeader> },
}

/// Why a leader cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeadershipEnd {
    /// Another node may lead.
    Lost,
    /// The topic is deleted.
    TopicDeleted,
}

/// A consumer whose channel is being created.
#[derive(Debug)]
pub(super) enum Attaching {
    Local(LocalConsumer),
    Node(NodeId, Subscriber),
}

#[derive(Debug)]
pub(super) struct Orphans {
    pub(super) channel: ChannelIncarnation,
    pub(super) leases: OrphanedLeases,
}

/// Claims that a new leader waits for.
#[derive(Debug)]
pub(super) struct AwaitedClaims {
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) until: Monotonic,
}

/// The leader of one topic; see the module documentation.
#[derive(Debug)]
pub(crate) struct TopicLeader {
    pub(super) context: TopicContext,
    pub(super) topic: ServedTopic,
    pub(super) pipeline: Pipeline,
    /// With the nodes that could be reached since the leadership began.
    pub(super) associations: BTreeMap<NodeId, NodeAssociation>,
    /// Claims that a new leader waits for. Nothing is delivered before they have come, or the wait is over.
    pub(super) awaited: Option<AwaitedClaims>,
    /// A node may have started again since the sessions were last looked at.
    pub(super) may_end_sessions: bool,
    /// The topic is unused, and other lookup services are being asked for its channels. Nothing is proposed until they
    /// have answered.
    pub(super) is_asking_for_channels: bool,
    pub(super) compaction: Compaction,
    expiry: Expiry,
    pub(super) deduplication: Deduplication,
    pub(super) operations: Operations,
    pub(super) http_requests: HttpRequests,
    pub(super) outbox: OutboxState,
    /// Consumers whose channel is being created.
    pub(super) attaching: BTreeMap<ChannelName, Vec<Attaching>>,
    pub(super) orphans: Vec<Orphans>,
    /// Whether a majority has confirmed the leadership lately. If not, nothing is delivered, because another node may
    /// lead.
    pub(super) is_confirmed: bool,
    /// Whether everything that was in the pipeline at the last flush is in the log.
    pub(super) is_flushed: bool,
    pub(super) stepped_at: Monotonic,
    clocks_compared_at: Monotonic,
    pub(super) outputs: Vec<LeaderOutput>,
    /// Channels that have a rate, or stopped at their burst bound, and go on at the next step.
    pub(super) unfinished_bursts: BTreeSet<ChannelIncarnation>,
    /// More messages are due than one step releases.
    pub(super) has_more_due: bool,
    /// A channel delivers nothing new, because the state would grow too large. It goes on when others have finished
    /// messages.
    pub(super) is_short_of_room: bool,
    /// Channels that stopped at the node's in-flight budget.
    pub(super) held_back: BTreeSet<ChannelIncarnation>,
    /// When those channels try again.
    pub(super) budget_recheck_at: Option<Monotonic>,
}

// === roles ===

impl TopicLeader {
    /// This node leads from now on. `clients` comes from its role before, and `requests` are still to be answered.
    pub(crate) fn take_over(
        (term, state): (Term, Box<TopicState>),
        mut context: TopicContext,
        clients: ClientState,
        requests: Vec<ClientRequest>,
        now: Monotonic,
    ) -> Self {
        tracing::debug!(topic = %context.settings.name, term = term.get(), next_seq = state.next_seq().get(), "leading");
        context.term = term;
        let clocks_read_at = context.clocks_read_at.take().unwrap_or(now);
        let mut leader = Self {
            compaction: Compaction::new(&state, &context.settings.limits),
            pipeline: Pipeline::new(state.next_seq(), context.next.proposal),
            topic: ServedTopic::new(term, state, clocks_read_at),
            context,
            associations: BTreeMap::new(),
            awaited: None,
            may_end_sessions: true,
            is_asking_for_channels: false,
            expiry: Expiry::default(),
            deduplication: Deduplication::default(),
            operations: Operations::default(),
            http_requests: HttpRequests::default(),
            outbox: OutboxState::new(),
            attaching: BTreeMap::new(),
            orphans: Vec::new(),
            is_confirmed: true,
            is_flushed: false,
            stepped_at: now,
            clocks_compared_at: now,
            outputs: Vec::new(),
            unfinished_bursts: BTreeSet::new(),
            has_more_due: false,
            is_short_of_room: false,
            held_back: BTreeSet::new(),
            budget_recheck_at: None,
        };
        leader.propose_first_set_up();
        leader.ask_for_channels();
        leader.end_unused_ephemeral_topic();
        leader.open_all(now);
        let newcomers = leader.take_clients(clients, now);
        leader.deliver_if_all_have_claimed();
        // After the deletion of ephemeral channels that have no consumers.
        for consumer in newcomers {
            leader.subscribe(Attaching::Local(consumer), now);
        }
        for request in requests {
            leader.request(request, now);
        }
        leader
    }

    /// This node does not lead any more. Returns everything of its own clients, for its next role. The proxies of other
    /// nodes still have theirs.
    pub(crate) fn hand_over(mut self, now: Monotonic) -> (TopicContext, ClientState, Vec<LeaderOutput>) {
        self.context.next.proposal = self.pipeline.next_ticket();
        let (publishes, mut events) = self.pipeline.hand_over(self.topic.term, self.topic.clock(now));
        for event in &mut events {
            let schedule = self
                .topic
                .state
                .channel(event.token.channel)
                .and_then(|channel| channel.rules().retry);
            // Its delay is decided, and the next leader must not replace it.
            if let (LeaseOutcome::Requeued { delay_ms }, Some(_)) = (event.outcome, schedule) {
                event.outcome = LeaseOutcome::Delayed { delay_ms };
            }
        }
        let mut clients = ClientState {
            publishes,
            events,
            ..ClientState::default()
        };
        for (channel, served) in self.topic.channels.into_iter() {
            let local = served.in_flight.iter().filter(|(_, held)| held.consumer.node.is_none());
            clients
                .held
                .extend(local.map(|(seq, held)| (held.consumer.subscription, held.token(channel, *seq))));
            clients
                .orphans
                .extend(Some(served.polled.table.disconnect()).filter(|leases| !leases.is_empty()));
            for (id, consumer) in served.consumers.into_iter() {
                let (ready, unwritten_bytes) = (consumer.ready(), consumer.unwritten_bytes());
                if let Recipient::Connection(deliveries) = consumer.recipient {
                    clients.consumers.push(LocalConsumer {
                        id: id.subscription,
                        channel: served.name.clone(),
                        incarnation: Some(channel),
                        ready,
                        unwritten_bytes,
                        options: consumer.options,
                        deliveries,
                        answer: None,
                    });
                }
            }
        }
        for attaching in self.attaching.into_values().flatten() {
            if let Attaching::Local(consumer) = attaching {
                clients.consumers.push(consumer);
            }
        }
        clients
            .orphans
            .extend(self.orphans.into_iter().map(|orphans| orphans.leases));
        (self.context, clients, self.outputs)
    }

    /// The topic is deleted: ends all subscriptions, and refuses what waits.
    pub(super) fn close(&mut self, why: &PublishError) {
        self.end_all_consumers();
        self.topic.channels.clear();
        self.attaching.clear();
        self.orphans.clear();
        self.pipeline.abandon(why);
    }

    /// The term in which it leads.
    pub(crate) fn term(&self) -> Term {
        self.topic.term
    }

    pub(crate) fn context(&self) -> &TopicContext {
        &self.context
    }

    pub(crate) fn context_mut(&mut self) -> &mut TopicContext {
        &mut self.context
    }

    /// Whether publishes need places in sessions, since another node may lead one day.
    pub(super) fn is_replicated(&self) -> bool {
        self.context.settings.replicas != Replicas::One
    }

    /// Whether another replica could read what this one cannot, and should lead then.
    fn another_has_the_log(&self) -> bool {
        self.is_replicated() && !self.context.is_only_replica
    }

    /// Something cannot be read here. If another replica can read it, that one leads from now on.
    pub(super) fn unreadable(&mut self, error: &dyn std::error::Error) -> ControlFlow<LeadershipEnd> {
        let cause = error.to_string();
        self.outputs.push(LeaderOutput::Unreadable { cause });
        match self.another_has_the_log() {
            true => ControlFlow::Break(LeadershipEnd::Lost),
            false => ControlFlow::Continue(()),
        }
    }
}

// === inputs ===

impl TopicLeader {
    /// Takes a request of a client of this node.
    pub(crate) fn request(&mut self, request: ClientRequest, now: Monotonic) {
        match request {
            ClientRequest::Publish(mut publish) => {
                publish.place = Some(self.context.place_publish(now));
                self.publish(publish);
            }
            ClientRequest::Subscribe(subscribe) => self.subscribe(Attaching::Local(subscribe.into()), now),
            ClientRequest::Ready { subscription, count } => self.ready(ConsumerId::local(subscription), count),
            ClientRequest::Written { subscription, bytes } => self.written(ConsumerId::local(subscription), bytes),
            ClientRequest::LeaseEvents { events } => self.lease_events(&events, now),
            ClientRequest::Disconnected { subscription, leases } => self.disconnected(subscription, leases, now),
            ClientRequest::IsInFlight {
                subscription,
                seq,
                answer,
            } => {
                // The receiver may be gone; ignore the error, here and below.
                _ = answer.send(self.is_in_flight(ConsumerId::local(subscription), seq));
            }
            ClientRequest::Operation { operation, answer } => self.operate(operation, Asker::Client(answer), now),
            ClientRequest::Channels { answer } => drop(answer.send(self.channels())),
            ClientRequest::Stats { channel, answer } => drop(answer.send(self.stats(channel.as_ref(), None, now))),
            ClientRequest::Outbox(request) => self.outbox_request(request, now),
        }
    }

    /// Takes the result of a reader.
    pub(crate) fn reader_done(&mut self, done: ReaderDone) -> ControlFlow<LeadershipEnd> {
        if done.term != self.topic.term {
            return ControlFlow::Continue(());
        }
        let (topic, ids, now) = (&self.topic, &self.context.ids, self.stepped_at);
        match done.result {
            ReadResult::Read(queue, batches) => {
                return self.found_for_queue(queue, ReaderKind::Read, batches, |served, batches, cache| {
                    served.queue.read_done(batches.read, batches.resume, cache);
                });
            }
            ReadResult::Fetch(Fetcher::Queue(queue), messages) => {
                return self.found_for_queue(queue, ReaderKind::Fetch, messages, |served, messages, cache| {
                    served.queue.fetch_done(messages, cache);
                });
            }
            ReadResult::Fetch(Fetcher::Compaction, messages) => return self.retained_found(messages),
            ReadResult::Fetch(Fetcher::Outbox, messages) => return self.outbox_found(messages),
            ReadResult::Keys(keys) => return self.looked_up(keys),
            ReadResult::Fetch(Fetcher::Operation(operation), messages) => {
                self.operations.fetch_done(operation, messages, topic, ids, now);
            }
            ReadResult::Key { operation, row } => self.operations.lookup_done(operation, row, &topic.state),
            ReadResult::Search { operation, sifted } => self.operations.search_done(operation, sifted),
        }
        ControlFlow::Continue(())
    }

    fn found_for_queue<T>(
        &mut self,
        queue: QueueId,
        kind: ReaderKind,
        result: Result<T, ReadFailure>,
        take: impl FnOnce(&mut ServedChannel, T, &ReadCache),
    ) -> ControlFlow<LeadershipEnd> {
        let topic = &mut self.topic;
        let served = topic.channels.get_mut(queue.channel);
        let Some(served) = served.filter(|served| served.renewals == queue.renewals) else {
            return ControlFlow::Continue(());
        };
        match result {
            Ok(found) => take(served, found, &self.context.read_cache),
            Err(failure) if !served.queue.wants(failure.wanted, &topic.state) || failure.has_moved(&topic.state) => {
                served.queue.read_failed(kind);
            }
            Err(failure) => {
                // If there is no other replica, deliver what can be read.
                served
                    .queue
                    .leave_out(kind, failure.wanted, &topic.state, &topic.window);
                self.unreadable(&failure.error)?;
            }
        }
        self.dispatch(queue.channel);
        ControlFlow::Continue(())
    }

    /// A proposal is not in the log.
    pub(crate) fn refused(&mut self, ticket: u64, refusal: Refusal, now: Monotonic) -> ControlFlow<LeadershipEnd> {
        // A proposal of an earlier leadership may be refused late. That says nothing about this one.
        if !self.pipeline.is_under_way(ticket) {
            return ControlFlow::Continue(());
        }
        match refusal {
            Refusal::LeaseExpired => {
                self.pipeline.refused(ticket, now);
                // If nothing else is under way, no applied batch will settle the pipeline.
                self.pipeline.settle(self.topic.state.next_seq());
                ControlFlow::Continue(())
            }
            Refusal::NotLeader | Refusal::Stopped => ControlFlow::Break(LeadershipEnd::Lost),
        }
    }

    /// Whether a majority has confirmed the leadership, as last looked at.
    pub(crate) fn set_confirmed(&mut self, is_confirmed: bool) {
        let was_confirmed = std::mem::replace(&mut self.is_confirmed, is_confirmed);
        if is_confirmed && !was_confirmed {
            self.dispatch_all();
        }
    }

    /// Whether the topic is stopped, so that it takes and delivers no message.
    pub(crate) fn set_stopped(&mut self, is_stopped: bool) {
        let was_stopped = std::mem::replace(&mut self.context.is_stopped, is_stopped);
        if was_stopped && !is_stopped {
            self.dispatch_all();
        }
    }

    /// Whether this node proposes to many topics, and how distant a majority is, as last looked at.
    pub(crate) fn set_load(&mut self, is_busy: bool, round_trip: Option<Duration>) {
        self.pipeline.set_round_trip(round_trip);
        self.pipeline.set_node_busy(is_busy);
    }

    /// Bytes of recent entries held.
    pub(crate) fn window_bytes(&self) -> usize {
        self.topic.window.bytes()
    }

    /// Proposes everything that waits. [`is_flushed`](Self::is_flushed) says when it is in the log.
    pub(crate) fn flush(&mut self) {
        self.pipeline.hurry();
        self.is_flushed = self.pipeline.mark(Mark::Flush).is_some();
    }

    /// Whether everything that it had at the last [`flush`](Self::flush) is in the log.
    pub(crate) fn is_flushed(&self) -> bool {
        self.is_flushed
    }
}

// === time ===

impl TopicLeader {
    /// Does what is due by `now`, and returns everything that the shell has to do.
    pub(crate) fn step(&mut self, now: Monotonic) -> Vec<LeaderOutput> {
        self.stepped_at = now;

        // First: the median is fresh only if a comparison was due before the step.
        self.compare_clocks(now);
        self.expire_nodes(now);
        self.expire_orphans(now);
        self.step_settlements(now);
        self.release_due(now);
        if self.budget_recheck_at.take_if(|at| *at <= now).is_some() {
            self.unfinished_bursts.append(&mut self.held_back);
        }
        for channel in std::mem::take(&mut self.unfinished_bursts) {
            self.deliver(channel);
        }
        self.retain(now);
        self.expiry.step(&self.topic, &mut self.pipeline, now);
        self.step_operations(now);
        self.step_outbox(now);
        self.propose(now);
        self.trim_window();
        std::mem::take(&mut self.outputs)
    }

    /// When the wall clocks are to be looked at before the next step.
    pub(crate) fn compares_clocks_at(&self) -> Option<Monotonic> {
        let has_deferred = self.topic.next_due().is_some();
        has_deferred.then(|| self.clocks_compared_at + CLOCKS_COMPARED_EVERY)
    }

    /// If the wall clocks were set, puts that into the log, for the next leader.
    fn compare_clocks(&mut self, now: Monotonic) {
        if self.compares_clocks_at().is_none_or(|at| now < at) {
            return;
        }
        self.clocks_compared_at = now;
        let median = self.context.median;
        let event = Event::SetClocks { median };
        // Without the event deferred messages come early or late, as before there was one.
        let is_known = event.feature_level() <= self.context.feature_level;
        if is_known && self.topic.clocks_set_by(median, now) > CLOCKS_DIFFER_BY {
            self.pipeline.command(event, None);
        }
    }

    /// Whether [`step`](Self::step) has more to do at once.
    pub(crate) fn has_more(&self) -> bool {
        self.compares_clocks_at().is_some_and(|at| at <= self.stepped_at)
            || self.has_more_due
            || self.operations.has_more()
            || !self.unfinished_bursts.is_empty()
    }

    /// When [`step`](Self::step) has something to do if no input arrives before.
    pub(crate) fn wake_at(&self) -> Option<Monotonic> {
        let due = self.topic.next_due().map(|due| self.topic.when(due));
        let orphans = self
            .orphans
            .iter()
            .filter_map(|orphans| orphans.leases.next_deadline())
            .min();
        let proposal = self
            .pipeline
            .ready_at(self.context.settings.limits.proposals_max)
            .filter(|_| !self.is_asking_for_channels);
        let nodes = self.context.nodes.give_up_at();
        let claims = self.awaited.as_ref().map(|awaited| awaited.until);
        let confirmation = (!self.is_confirmed).then(|| self.stepped_at + CONFIRMATION_RECHECK);
        [
            due,
            orphans,
            proposal,
            nodes,
            claims,
            confirmation,
            self.http_requests.deadlines.first(),
            self.pipeline.is_held().then(|| self.stepped_at + HOLD_RECHECK),
            self.budget_recheck_at,
            self.outbox.wake_at(),
            self.compares_clocks_at(),
            self.compaction.next_look(),
            self.expiry.due_at(&self.topic),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
