//! A node's role in a topic, and the transitions between roles.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use nsquorum_consensus::{FirstSetUp, Hold, LeaderLocation, NodeLoad, TopicEvent};
use nsquorum_environment::Monotonic;
use nsquorum_ids::{FeatureLevel, Gap, GroupId, NodeId, Term};
use nsquorum_links::Received;
use nsquorum_protocol::ChannelName;
use nsquorum_storage::SpaceState;
use nsquorum_topic::{MedianTime, MessageIds, Seq, SessionId, TopicState};
use tokio::sync::{Semaphore, oneshot};

use crate::leader_proxy::{LeaderProxy, ProxyOutput};
use crate::limits::allowances::Allowances;
use crate::limits::read_cache::ReadCache;
use crate::limits::shared_budget::SharedBudget;
use crate::publishing::publish::PublishError;
use crate::topic_leader::{LeaderOutput, LeadershipEnd, ReaderDone, TopicLeader};
use crate::topic_shared::known_nodes::PeerLink;
use crate::topic_shared::topic_context::{Replicas, TopicContext, TopicSettings};
use crate::topic_shared::topic_input::{BodyRoom, ClientRequest, ClientState, TopicInput};
use crate::wire::{Framed, FromLeader, ToLeader, TopicFrame, unbundle};

/// The role of this node.
#[derive(Debug)]
enum Role {
    /// This node decides.
    Leader(Box<TopicLeader>),
    /// Another node decides, or none.
    Follower(Box<LeaderProxy>),
    /// The topic has ended on this node; everything is refused for this reason.
    Ended(PublishError),
}

/// What the shell has to do.
#[derive(Debug)]
pub(crate) enum RoleOutput {
    Leader(LeaderOutput),
    Follower(ProxyOutput),
}

/// A topic on this node, as a step machine; see the module documentation.
#[derive(Debug)]
pub(crate) struct TopicRoles {
    role: Role,
    /// Told when the FINs and requeues of this node's clients are in the log.
    flushing: Vec<oneshot::Sender<()>>,
    /// What earlier leaderships have left for the shell to do.
    outputs: Vec<LeaderOutput>,
}

impl TopicRoles {
    pub(crate) fn new(settings: TopicSettings, now: Monotonic) -> Self {
        let proxy = LeaderProxy::new(TopicContext::new(settings), ClientState::default(), now);
        Self {
            role: Role::Follower(Box::new(proxy)),
            flushing: Vec::new(),
            outputs: Vec::new(),
        }
    }
}

// === transitions ===

impl TopicRoles {
    /// Follower to leader: the log says that this node leads in `term`.
    fn lead(&mut self, term: Term, state: Box<TopicState>, now: Monotonic) {
        // A leadership of an earlier term ended, and its end was not reported.
        self.follow(&PublishError::EndedHere, now);
        if state.is_deleted() {
            // The node had stopped after the topic's log ended and before the metadata knew of it.
            let last_seq = Seq::new(state.next_seq().get() - 1);
            let request = state.requests().latest_id();
            self.outputs.push(LeaderOutput::TopicDeleted { last_seq, request });
            return self.end(PublishError::TopicDeleted, now);
        }
        self.change(|role| match role {
            // If a later term is known, the log reports a leadership that has ended already.
            Role::Follower(proxy) if proxy.context().term <= term => {
                let (context, clients, requests) = proxy.hand_over();
                let leader = TopicLeader::take_over((term, state), context, clients, requests, now);
                Role::Leader(Box::new(leader))
            }
            role => role,
        });
        if let Role::Leader(leader) = &mut self.role
            && !self.flushing.is_empty()
        {
            leader.flush();
        }
    }

    /// Leader to follower: another node may lead. If there is no other, this node's clients are told `if_alone`.
    fn follow(&mut self, if_alone: &PublishError, now: Monotonic) {
        let mut left = Vec::new();
        self.change(|role| match role {
            Role::Leader(leader) => {
                let (context, mut clients, outputs) = leader.hand_over(now);
                left = outputs;
                match context.settings.replicas {
                    Replicas::One => std::mem::take(&mut clients).fail(if_alone),
                    Replicas::Several { .. } => clients.fail_without_session(if_alone),
                }
                Role::Follower(Box::new(LeaderProxy::new(context, clients, now)))
            }
            role => role,
        });
        self.outputs.append(&mut left);
    }

    /// The topic has ended on this node. All requests are answered with `why`, also later ones.
    pub(crate) fn end(&mut self, why: PublishError, now: Monotonic) {
        self.follow(&why, now);
        self.change(|role| match role {
            Role::Follower(proxy) => {
                proxy.end(&why);
                Role::Ended(why)
            }
            role => role,
        });
    }

    fn change(&mut self, transition: impl FnOnce(Role) -> Role) {
        // The role in between is not visible outside of this function.
        let role = std::mem::replace(&mut self.role, Role::Ended(PublishError::EndedHere));
        self.role = transition(role);
    }

    /// The leader, if this node leads.
    pub(crate) fn as_leader(&self) -> Option<&TopicLeader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// Lets the leader do something that may end its leadership. Does nothing if this node does not lead.
    fn with_leader(&mut self, now: Monotonic, act: impl FnOnce(&mut TopicLeader) -> ControlFlow<LeadershipEnd>) {
        let Role::Leader(leader) = &mut self.role else { return };
        match act(leader) {
            ControlFlow::Continue(()) => {}
            ControlFlow::Break(LeadershipEnd::Lost) => self.follow(&PublishError::EndedHere, now),
            ControlFlow::Break(LeadershipEnd::TopicDeleted) => self.end(PublishError::TopicDeleted, now),
        }
    }
}

// === inputs ===

impl TopicRoles {
    /// Takes an event of the topic's group.
    pub(crate) fn event(&mut self, event: TopicEvent, now: Monotonic) {
        match event {
            TopicEvent::LeaderStarted { term, state } => self.lead(term, state, now),
            TopicEvent::Applied { entry, batch, applied } => {
                self.with_leader(now, |leader| leader.applied(&entry, batch, &applied));
            }
            TopicEvent::Refused { ticket, refusal } => {
                self.with_leader(now, |leader| leader.refused(ticket, refusal, now));
            }
            TopicEvent::Deposed => self.follow(&PublishError::EndedHere, now),
            // Another replica may lead, if there is one.
            TopicEvent::Quarantined => match self.context().map(|context| context.settings.replicas) {
                Some(Replicas::One) => self.end(PublishError::Quarantined, now),
                Some(Replicas::Several { .. }) | None => self.follow(&PublishError::Quarantined, now),
            },
        }
    }

    /// Takes an input of the topic.
    pub(crate) fn input(&mut self, input: TopicInput, now: Monotonic) {
        match input {
            TopicInput::Client(request) => self.request(request, now),
            TopicInput::Frame { from, frame } => self.frame(from, frame, now),
            // The log is the shell's. Whatever this node led there is over.
            TopicInput::Replica(_) => self.follow(&PublishError::EndedHere, now),
            TopicInput::Peer { node, link } => self.peer(node, link, now),
            TopicInput::CutOff { is_cut_off } => {
                if let Some(context) = self.context_mut() {
                    context.cut_off(is_cut_off, now);
                }
            }
            TopicInput::Out { is_out } => {
                if let Some(context) = self.context_mut() {
                    context.is_out = is_out;
                }
            }
            TopicInput::PeerOut { node } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.peer_out(node);
                }
            }
            // The shell answers it.
            TopicInput::Figures { .. } => {}
            TopicInput::Deleted => self.end(PublishError::TopicDeleted, now),
            TopicInput::Flush { flushed } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.flush();
                }
                self.flushing.push(flushed);
            }
        }
    }

    /// Takes a request of a client of this node.
    pub(crate) fn request(&mut self, request: ClientRequest, now: Monotonic) {
        match &mut self.role {
            Role::Leader(leader) => leader.request(request, now),
            Role::Follower(proxy) => proxy.request(request, now),
            Role::Ended(why) => request.refuse(why.clone()),
        }
    }

    /// The link to another node has changed.
    pub(crate) fn peer(&mut self, node: NodeId, link: PeerLink, now: Monotonic) {
        match &mut self.role {
            Role::Leader(leader) => leader.peer(node, link, now),
            Role::Follower(proxy) => proxy.peer(node, link, now),
            Role::Ended(_) => {}
        }
    }

    /// The node has learned where the topic's leader is.
    pub(crate) fn located(&mut self, location: LeaderLocation, now: Monotonic) {
        match &mut self.role {
            Role::Leader(leader) => _ = leader.context_mut().located(location),
            Role::Follower(proxy) => proxy.located(location, now),
            Role::Ended(_) => {}
        }
    }

    /// Takes the result of a reader.
    pub(crate) fn reader_done(&mut self, done: ReaderDone, now: Monotonic) {
        self.with_leader(now, |leader| leader.reader_done(done));
    }

    /// Takes the answer to [`LeaderOutput::AskForChannels`].
    pub(crate) fn channels_known(&mut self, term: Term, channels: Vec<ChannelName>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.channels_known(term, channels);
        }
    }

    /// Whether a majority has confirmed the leadership that this node has, or is about to begin.
    pub(crate) fn set_confirmed(&mut self, is_confirmed: bool) {
        if let Role::Leader(leader) = &mut self.role {
            leader.set_confirmed(is_confirmed);
        } else if let Some(context) = self.context_mut() {
            context.is_confirmed = is_confirmed;
        }
    }

    /// Whether no other node has the log, as last looked at.
    pub(crate) fn set_only_replica(&mut self, is_only_replica: bool) {
        if let Role::Leader(leader) = &mut self.role {
            leader.context_mut().is_only_replica = is_only_replica;
        }
    }

    /// See [`TopicLeader::set_load`].
    pub(crate) fn set_load(&mut self, load: NodeLoad, round_trip: Option<std::time::Duration>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.set_load(load, round_trip);
        }
    }

    /// When this node last let no client in.
    pub(crate) fn set_last_lockout(&mut self, at: Option<Monotonic>) {
        if let Some(context) = self.context_mut() {
            context.last_lockout = at;
        }
    }

    /// Whether the topic is this node's `--audit-topic`.
    pub(crate) fn set_audit(&mut self, is_audit: bool) {
        if let Some(context) = self.context_mut() {
            context.is_audit = is_audit;
        }
    }

    /// Whether the topic was restored from a backup and still lacks replicas.
    pub(crate) fn set_restoring(&mut self, is_restoring: bool) {
        if let Some(context) = self.context_mut() {
            context.is_restoring = is_restoring;
        }
    }

    /// Whether a node has acknowledged messages that the leader lacks.
    pub(crate) fn set_stopped(&mut self, is_stopped: bool) {
        if let Role::Leader(leader) = &mut self.role {
            leader.set_stopped(is_stopped);
        } else if let Some(context) = self.context_mut() {
            context.is_stopped = is_stopped;
        }
    }

    /// Free disk space, as last looked at.
    pub(crate) fn set_space(&mut self, space: SpaceState) {
        if let Some(context) = self.context_mut() {
            context.space = space;
        }
    }

    /// Whether this node leads, and the topic keeps messages that only ephemeral channels have got.
    pub(crate) fn has_watched_messages(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.has_watched_messages())
    }

    pub(crate) fn set_room_for_publishes(&mut self, bytes: u64) {
        if let Some(context) = self.context_mut() {
            context.room_for_publishes = bytes;
        }
    }

    pub(crate) fn set_room_for_sweeps(&mut self, bytes: u64) {
        if let Some(context) = self.context_mut() {
            context.room_for_sweeps = bytes;
        }
    }

    /// Channels of all topics whose log this node holds.
    pub(crate) fn set_node_channels(&mut self, count: usize) {
        if let Some(context) = self.context_mut() {
            context.node_channels = count;
        }
    }

    /// Messages of all topics whose log this node holds that are deferred or came back.
    pub(crate) fn set_node_set_aside(&mut self, count: usize) {
        if let Some(context) = self.context_mut() {
            context.node_set_aside = count as u64;
        }
    }

    /// What clients have left of the channels that they may create in the topics that this node leads.
    pub(crate) fn set_node_new_channels(&mut self, allowances: Arc<Allowances>) {
        if let Some(context) = self.context_mut() {
            context.node_new_channels = allowances;
        }
    }

    /// The bounds that all topics of the node share for their deliveries.
    pub(crate) fn set_delivery_bounds(&mut self, read_cache: ReadCache, in_flight_budget: SharedBudget) {
        if let Some(context) = self.context_mut() {
            (context.read_cache, context.in_flight_budget) = (read_cache, in_flight_budget);
        }
    }

    /// The bound that all ordered channels of the node share for what waits behind keys.
    pub(crate) fn set_blocked_budget(&mut self, budget: SharedBudget) {
        if let Some(context) = self.context_mut() {
            context.blocked_budget = budget;
        }
    }

    pub(crate) fn set_calls_budget(&mut self, budget: SharedBudget) {
        if let Some(context) = self.context_mut() {
            context.calls_budget = budget;
        }
    }

    /// The topic's group.
    pub(crate) fn set_group(&mut self, group: GroupId) {
        if let Some(context) = self.context_mut() {
            context.group = group;
        }
    }

    pub(crate) fn set_hold(&mut self, hold: Hold) {
        if let Some(context) = self.context_mut() {
            context.hold = hold;
        }
    }

    /// Which ids the messages have.
    pub(crate) fn set_message_ids(&mut self, ids: MessageIds) {
        if let Some(context) = self.context_mut() {
            context.ids = ids;
        }
    }

    /// What restores have lost of the topic.
    pub(crate) fn set_gaps(&mut self, gaps: Vec<Gap>) {
        if let Some(context) = self.context_mut() {
            context.gaps = gaps;
        }
    }

    /// The set-up that the topic was created with. To be called before a leadership begins.
    pub(crate) fn set_first_set_up(&mut self, set_up: Option<FirstSetUp>) {
        if let Some(context) = self.context_mut() {
            context.first_set_up = set_up.map(Box::new);
        }
    }

    /// Places of the topics that write old messages into their logs again, of all that this node leads.
    pub(crate) fn set_node_runs(&mut self, places: Arc<Semaphore>) {
        if let Some(context) = self.context_mut() {
            context.node_runs = places;
        }
    }

    /// Who holds the topic's log. A node that was alone may get company.
    pub(crate) fn set_replicas(&mut self, replicas: Replicas) {
        if let Some(context) = self.context_mut() {
            context.settings.replicas = replicas;
        }
    }

    /// The feature level that all nodes know.
    pub(crate) fn set_feature_level(&mut self, level: FeatureLevel) {
        if let Some(context) = self.context_mut() {
            context.feature_level = level;
        }
    }

    /// What the nodes' wall clocks show. To be called before [`step`](Self::step) when
    /// [`compares_clocks_at`](Self::compares_clocks_at) says so.
    pub(crate) fn set_median(&mut self, median: MedianTime) {
        if let Some(context) = self.context_mut() {
            context.median = median;
        }
    }

    /// When the wall clocks were read for the LeaderStart of a leadership that is about to begin; `None`: just now.
    pub(crate) fn set_clocks_read_at(&mut self, at: Option<Monotonic>) {
        if let Some(context) = self.context_mut() {
            context.clocks_read_at = at;
        }
    }

    /// Bytes of recent entries that may be held for channels that lag.
    pub(crate) fn set_window_bytes_max(&mut self, bytes: usize) {
        if let Some(context) = self.context_mut() {
            context.window_bytes_max = bytes;
        }
    }
}

// === frames of other nodes ===

impl TopicRoles {
    fn frame(&mut self, from: SessionId, frame: Received, now: Monotonic) {
        let frame = Arc::new(frame);
        for part in unbundle(Bytes::clone(&frame)) {
            match part {
                Ok(TopicFrame::FromLeader(part)) => self.frame_from_leader(from, part, now),
                Ok(TopicFrame::ToLeader(part)) => {
                    // The credit of frames that came together goes back when the last of them takes no room any more.
                    let _frame = Arc::clone(&frame);
                    self.frame_to_leader(from, part, BodyRoom::Credit { _frame }, now);
                }
                Err(error) => {
                    tracing::error!(node = from.node.get(), %error, "a frame of another node cannot be read");
                    metrics::counter!("nsquorum_broker_frames_unreadable_total").increment(1);
                }
            }
        }
    }

    /// Takes a frame of another node's leader.
    pub(crate) fn frame_from_leader(&mut self, from: SessionId, frame: Framed<FromLeader>, now: Monotonic) {
        // Another node leads in a later term, so this one does not lead any more.
        if self.leads().is_some_and(|term| term < frame.header.term) {
            self.follow(&PublishError::EndedHere, now);
        }
        if let Role::Follower(proxy) = &mut self.role {
            proxy.frame(from.node, frame, now);
        }
    }

    /// Takes a frame of another node's proxy. `room` is what its bytes take up.
    pub(crate) fn frame_to_leader(&mut self, from: SessionId, frame: Framed<ToLeader>, room: BodyRoom, now: Monotonic) {
        if let Role::Leader(leader) = &mut self.role {
            leader.frame(from, frame, room, now);
        }
    }
}

// === what there is to do ===

impl TopicRoles {
    /// Does what is due by `now`, and returns everything that the shell has to do.
    pub(crate) fn step(&mut self, now: Monotonic) -> Vec<RoleOutput> {
        let left = std::mem::take(&mut self.outputs).into_iter().map(RoleOutput::Leader);
        match &mut self.role {
            Role::Leader(leader) => left
                .chain(leader.step(now).into_iter().map(RoleOutput::Leader))
                .collect(),
            Role::Follower(proxy) => left
                .chain(proxy.step(now).into_iter().map(RoleOutput::Follower))
                .collect(),
            Role::Ended(_) => left.collect(),
        }
    }

    /// Whether [`step`](Self::step) has more to do at once.
    pub(crate) fn has_more(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.has_more())
    }

    /// Whether steps take milliseconds now, because of a publish of many messages.
    pub(crate) fn has_long_steps(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.has_long_publish())
    }

    /// When [`step`](Self::step) has something to do if no input arrives before.
    pub(crate) fn wake_at(&self) -> Option<Monotonic> {
        match &self.role {
            Role::Leader(leader) => leader.wake_at(),
            Role::Follower(proxy) => proxy.wake_at(),
            Role::Ended(_) => None,
        }
    }

    /// When the log clock is to be compared with the wall clocks.
    pub(crate) fn compares_clocks_at(&self) -> Option<Monotonic> {
        match &self.role {
            Role::Leader(leader) => leader.compares_clocks_at(),
            Role::Follower(_) | Role::Ended(_) => None,
        }
    }

    /// The term in which this node leads, if it does.
    pub(crate) fn leads(&self) -> Option<Term> {
        match &self.role {
            Role::Leader(leader) => Some(leader.term()),
            Role::Follower(_) | Role::Ended(_) => None,
        }
    }

    /// Whether a client waits here for a leader that is missing or does not answer.
    pub(crate) fn seeks_leader(&self) -> bool {
        matches!(&self.role, Role::Follower(proxy) if proxy.seeks())
    }

    /// Bytes of recent entries held.
    pub(crate) fn window_bytes(&self) -> usize {
        match &self.role {
            Role::Leader(leader) => leader.window_bytes(),
            Role::Follower(_) | Role::Ended(_) => 0,
        }
    }

    /// Answers [`TopicInput::Flush`] if nothing of this node's clients would be lost if it stopped now. Call it after
    /// each step.
    pub(crate) fn tell_flushed(&mut self) {
        let is_flushed = match &self.role {
            Role::Leader(leader) => leader.is_flushed(),
            Role::Follower(proxy) => proxy.has_no_events(),
            Role::Ended(_) => true,
        };
        if is_flushed {
            // The receiver may be gone; ignore the error.
            for flushed in self.flushing.drain(..) {
                _ = flushed.send(());
            }
        }
    }

    fn context(&self) -> Option<&TopicContext> {
        match &self.role {
            Role::Leader(leader) => Some(leader.context()),
            Role::Follower(proxy) => Some(proxy.context()),
            Role::Ended(_) => None,
        }
    }

    fn context_mut(&mut self) -> Option<&mut TopicContext> {
        match &mut self.role {
            Role::Leader(leader) => Some(leader.context_mut()),
            Role::Follower(proxy) => Some(proxy.context_mut()),
            Role::Ended(_) => None,
        }
    }
}

#[cfg(test)]
impl TopicRoles {
    /// The leader, if this node leads.
    pub(crate) fn leader(&mut self) -> Option<&mut TopicLeader> {
        match &mut self.role {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) | Role::Ended(_) => None,
        }
    }

    /// The proxy, if this node follows.
    pub(crate) fn proxy(&mut self) -> Option<&mut LeaderProxy> {
        match &mut self.role {
            Role::Follower(proxy) => Some(proxy),
            Role::Leader(_) | Role::Ended(_) => None,
        }
    }

    pub(crate) fn settings(&mut self) -> &mut TopicSettings {
        &mut self.context_mut().expect("not ended").settings
    }
}
