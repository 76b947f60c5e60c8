//! The task around a topic's roles: gathers inputs, lets the machine step, carries out what it decided.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nsquorum_consensus::{ChannelNames, Cluster, LeaderLocation, MetadataState, TopicEvent, TopicGroup, TopicLog};
use nsquorum_environment::{Environment, Monotonic, run_long};
use nsquorum_ids::{GroupId, Term};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_storage::SpaceState;
use nsquorum_topic::{MedianTime, Seq, SessionId};
use tokio::sync::{Semaphore, mpsc, watch};

use super::inbox::TopicInbox;
use super::roles::{RoleOutput, TopicRoles};
use super::window_budget::WindowBudget;
use super::work_timer::WorkTimer;
use crate::consuming::lockout::LastLockout;
use crate::discovery::known_channels::ChannelSource;
use crate::leader_proxy::ProxyOutput;
use crate::limits::allowances::Allowances;
use crate::limits::read_cache::ReadCache;
use crate::limits::shared_budget::SharedBudget;
use crate::peers::Peers;
use crate::publishing::publish::{MANY_MESSAGES, PublishError};
use crate::statistics::figures::{FigureBoard, Poster, TopicFigures};
use crate::statistics::idle_stats::{IdleStats, IdleStatsSlot};
use crate::statistics::latency::LatencySettings;
use crate::topic_leader::{LeaderOutput, ReaderDone, ReaderJob};
use crate::topic_shared::topic_context::{LeaderLimits, Replicas, TopicSettings};
use crate::topic_shared::topic_input::TopicInput;
use crate::wire::{Bundles, Parcel, ToLeader};

/// Inputs taken before the machine steps: one entry's worth.
const INPUTS_PER_STEP_MAX: usize = 4096;
/// Reading the clock for each input would cost more than most inputs do.
const INPUTS_PER_CLOCK_CHECK: usize = 16;
/// How often the cluster is told that a client waits for the topic's leader.
pub(crate) const HURRY_EVERY: Duration = Duration::from_secs(1);

/// The next place where the topic's leader is known to be. Once the topic is deleted there is none.
async fn located(leader: &mut watch::Receiver<Option<LeaderLocation>>) -> LeaderLocation {
    while leader.changed().await.is_ok() {
        if let Some(found) = *leader.borrow_and_update() {
            return found;
        }
    }
    std::future::pending().await
}

/// Returns whether the inputs have brought one. Nothing more comes from the log that was there before.
fn switch_to_new_replica(
    inputs: &mut [TopicInput],
    log: &mut Arc<dyn TopicLog>,
    events: &mut mpsc::UnboundedReceiver<TopicEvent>,
) -> bool {
    let mut has_switched = false;
    for input in inputs {
        if let TopicInput::Replica(replica) = input {
            std::mem::swap(log, &mut replica.log);
            std::mem::swap(events, &mut replica.events);
            has_switched = true;
        }
    }
    has_switched
}

/// One topic's task.
pub(crate) struct TopicTask {
    pub(crate) name: TopicName,
    pub(crate) group: GroupId,
    pub(crate) limits: LeaderLimits,
    pub(crate) latency: Option<LatencySettings>,
    /// For the channels that clients create in all topics.
    pub(crate) new_channels: Arc<Allowances>,
    /// Places of the topics that write old messages into their logs again.
    pub(crate) runs: Arc<Semaphore>,
    /// Limits the concurrent disk reads of all topics.
    pub(crate) disk_reads: Arc<Semaphore>,
    /// The same for this topic alone.
    pub(crate) own_disk_reads: Arc<Semaphore>,
    /// Limits the concurrent key lookups of all topics. Publishers wait for them, so they queue behind no other read.
    pub(crate) key_lookups: Arc<Semaphore>,
    pub(crate) read_cache: ReadCache,
    pub(crate) in_flight_budget: SharedBudget,
    pub(crate) blocked_budget: SharedBudget,
    pub(crate) calls_budget: SharedBudget,
    pub(crate) environment: Environment,
    pub(crate) cluster: Arc<dyn Cluster>,
    pub(crate) windows: WindowBudget,
    pub(crate) figures: FigureBoard,
    pub(crate) idle_stats: IdleStats,
    pub(crate) audit_topic: Arc<OnceLock<TopicName>>,
    pub(crate) last_lockout: LastLockout,
    pub(crate) space: Arc<dyn Fn() -> SpaceState + Send + Sync>,
    /// The other nodes; `None` on a node that never gets company.
    pub(crate) peers: Option<Arc<Peers>>,
    /// Who knows the channels of a topic that nobody has used yet.
    pub(crate) known_channels: Option<Arc<dyn ChannelSource>>,
}

impl TopicTask {
    /// Runs until the topic has ended and nothing refers to it any more.
    pub(crate) async fn run(self, topic: TopicGroup, mut inbox: TopicInbox) {
        let mut roles = self.roles();
        let TopicGroup {
            mut log, mut events, ..
        } = topic;
        let (reads, mut reads_done) = mpsc::unbounded_channel();
        let (known, mut channels_known) = mpsc::unbounded_channel();
        let mut inputs = Vec::new();
        let mut bundles = Bundles::default();
        let mut window_bytes = 0;
        let mut events_open = true;
        let mut hurry_at = None;
        let metadata = self.cluster.metadata();
        let channels = self.cluster.channel_names();
        let mut leader = self.cluster.leader(self.group);
        leader.mark_changed();
        let mut timer = WorkTimer::new();
        let mut poster = self.figures.poster(self.name.clone(), self.group);
        let mut idle_stats = self.idle_stats.slot(self.group);
        loop {
            let (mut read, mut first_event) = (Vec::new(), None);
            if !roles.has_more() {
                let wake_at = roles.wake_at().into_iter().chain(hurry_at).min();
                tokio::select! {
                    biased;
                    event = events.recv(), if events_open => match event {
                        Some(event) => first_event = Some(event),
                        None => {
                            events_open = false;
                            // A replica that leaves its group ends, and not the topic.
                            if !inbox.has_replica() {
                                roles.end(PublishError::EndedHere, self.now());
                            }
                        }
                    },
                    received = inbox.recv_many(&mut inputs, INPUTS_PER_STEP_MAX) => if received == 0 {
                        break;
                    },
                    Some(done) = reads_done.recv() => read.push(done),
                    Some((term, channels)) = channels_known.recv() => roles.channels_known(term, channels),
                    found = located(&mut leader) => roles.located(found, self.now()),
                    () = self.sleep_until(wake_at), if wake_at.is_some() => {}
                    () = poster.due() => {
                        self.post(&roles, &mut poster, &mut idle_stats);
                        continue;
                    }
                }
            }
            idle_stats.clear();
            timer.begin(self.now());
            if let Some(peers) = &self.peers {
                peers.inform(self.group);
            }
            // An event or a read from before a pause of the process may cause a delivery.
            if let Some(term) = roles.leads() {
                roles.set_confirmed(log.leads(term));
            }
            // Before the events: a read may have failed because of what happened in the log, and that has to be known.
            read.extend(std::iter::from_fn(|| reads_done.try_recv().ok()));
            // Everything that has arrived by now belongs to the same step, and so to the same entry.
            while let Some(event) = first_event.take().or_else(|| events.try_recv().ok()) {
                self.event(event, &*log, &mut roles, &timer);
            }
            while inputs.len() < INPUTS_PER_STEP_MAX
                && let Some(input) = inbox.try_recv()
            {
                inputs.push(input);
            }
            let now = self.now();
            for done in read {
                roles.reader_done(done, now);
            }
            self.look_around(&mut roles, &*log, (&metadata, &channels), now);
            self.answer_figures(&roles, &mut inputs);
            events_open |= switch_to_new_replica(&mut inputs, &mut log, &mut events);
            for output in self.step(&mut roles, &mut inputs, &timer, now) {
                match output {
                    RoleOutput::Leader(output) => self.lead(output, &log, &reads, &known, &mut bundles).await,
                    RoleOutput::Follower(output) => self.follow(output, &mut bundles),
                }
            }
            hurry_at = roles.seeks_leader().then(|| {
                self.cluster.hurry(self.group);
                now + HURRY_EVERY
            });
            self.transmit(&mut bundles);
            roles.tell_flushed();
            if poster.stepped(roles.leads().is_some()) {
                self.post(&roles, &mut poster, &mut idle_stats);
            }
            let bytes = roles.window_bytes();
            roles.set_window_bytes_max(self.windows.report(window_bytes, bytes));
            window_bytes = bytes;
            if timer.end(self.now()) {
                tokio::task::yield_now().await;
            }
        }
        self.windows.report(window_bytes, 0);
    }

    /// Lets the role take the inputs and step. If that takes long, other tasks go on at another thread.
    fn step(
        &self,
        roles: &mut TopicRoles,
        inputs: &mut Vec<TopicInput>,
        timer: &WorkTimer,
        now: Monotonic,
    ) -> Vec<RoleOutput> {
        let mut is_long = timer.is_long(now) || roles.has_long_steps() || inputs.iter().any(TopicInput::is_long);
        let mut inputs = inputs.drain(..);
        while !is_long && inputs.len() > INPUTS_PER_CLOCK_CHECK {
            inputs
                .by_ref()
                .take(INPUTS_PER_CLOCK_CHECK)
                .for_each(|input| roles.input(input, now));
            is_long = timer.is_long(self.now());
        }
        run_long(is_long, || {
            inputs.for_each(|input| roles.input(input, now));
            roles.step(now)
        })
    }

    fn post(&self, roles: &TopicRoles, poster: &mut Poster, idle_stats: &mut IdleStatsSlot) {
        poster.post(self.figures(roles, false));
        if let Some(leader) = roles.as_leader() {
            idle_stats.fill(leader.stats(self.now()));
        }
    }

    fn figures(&self, roles: &TopicRoles, with_holders: bool) -> Option<TopicFigures> {
        Some(
            roles
                .as_leader()?
                .figures(self.now(), self.cluster.wall_time(), with_holders),
        )
    }

    fn answer_figures(&self, roles: &TopicRoles, inputs: &mut Vec<TopicInput>) {
        for input in inputs.extract_if(.., |input| matches!(input, TopicInput::Figures { .. })) {
            if let (TopicInput::Figures { answer }, Some(figures)) = (input, self.figures(roles, true)) {
                // Whoever asked may be gone; ignore the error.
                drop(answer.send(figures));
            }
        }
    }

    fn roles(&self) -> TopicRoles {
        let mut roles = TopicRoles::new(self.settings(), self.now());
        roles.set_node_new_channels(Arc::clone(&self.new_channels));
        roles.set_group(self.group);
        roles.set_hold(self.cluster.cuts().hold().clone());
        roles.set_node_runs(Arc::clone(&self.runs));
        roles.set_delivery_bounds(self.read_cache.clone(), self.in_flight_budget.clone());
        roles.set_blocked_budget(self.blocked_budget.clone());
        roles.set_calls_budget(self.calls_budget.clone());
        roles
    }

    /// Tells the role what has changed around the topic.
    fn look_around(
        &self,
        roles: &mut TopicRoles,
        log: &dyn TopicLog,
        (metadata, channels): (&watch::Receiver<Arc<MetadataState>>, &ChannelNames),
        now: Monotonic,
    ) {
        roles.set_space(self.space());
        if roles.has_watched_messages() {
            roles.set_room_for_publishes(self.cluster.room_for_publishes());
        }
        if self.limits.erase_within.is_some() {
            roles.set_room_for_sweeps(self.cluster.room_for_sweeps());
        }
        roles.set_last_lockout(self.last_lockout.get());
        roles.set_audit(self.audit_topic.get() == Some(&self.name));
        {
            let metadata = metadata.borrow();
            roles.set_feature_level(metadata.feature_level());
            roles.set_stopped(metadata.nodes.is_stopped(self.group));
            roles.set_replicas(self.replicas(metadata.nodes.is_alone(self.cluster.identity().node)));
        }
        roles.set_restoring(self.cluster.is_restoring(self.group));
        roles.set_node_channels(channels.count());
        roles.set_node_set_aside(channels.set_aside());
        if roles.compares_clocks_at().is_some_and(|at| at <= now) {
            roles.set_median(self.median());
        }
        if let Some(term) = roles.leads() {
            roles.set_confirmed(log.leads(term));
            roles.set_only_replica(log.is_only_replica());
            roles.set_load(log.node_load(), log.round_trip());
        }
    }

    /// What the disks allow. Between its watermarks a leader goes on while a quorum has space, and hands over to a node
    /// that has.
    fn space(&self) -> SpaceState {
        let own = (self.space)();
        if self.peers.is_none() || own == SpaceState::RefuseAll {
            return own;
        }
        self.cluster.space(self.group)
    }

    /// Who holds the topic's log, if this node is alone in its cluster, or is not.
    fn replicas(&self, is_alone: bool) -> Replicas {
        match &self.peers {
            Some(peers) if !is_alone => Replicas::Several {
                publish_timeout: peers.publish_timeout(),
            },
            _ => Replicas::One,
        }
    }

    fn settings(&self) -> TopicSettings {
        let identity = self.cluster.identity();
        TopicSettings {
            name: self.name.clone(),
            session: SessionId {
                node: identity.node,
                incarnation: identity.incarnation,
            },
            replicas: self.replicas(self.cluster.metadata().borrow().nodes.is_alone(identity.node)),
            limits: self.limits,
            latency: self.latency.clone(),
            asks_for_channels: self.known_channels.is_some(),
        }
    }

    /// Does what the leader has decided.
    async fn lead(
        &self,
        output: LeaderOutput,
        log: &Arc<dyn TopicLog>,
        reads: &mpsc::UnboundedSender<ReaderDone>,
        known: &mpsc::UnboundedSender<(Term, Vec<ChannelName>)>,
        bundles: &mut Bundles,
    ) {
        match output {
            LeaderOutput::Propose {
                term,
                buffer,
                compresses,
                ticket,
            } => {
                log.propose(term, buffer, compresses.unwrap_or(!log.is_encrypted()), ticket)
                    .await
            }
            LeaderOutput::Read(job) => self.read(job, log, reads),
            LeaderOutput::TopicDeleted { last_seq, request } => self.report_deletion(last_seq, request),
            LeaderOutput::AskForChannels { term } => self.ask_for_channels(term, known.clone()),
            LeaderOutput::Unreadable { cause } => log.unreadable(&cause),
            LeaderOutput::Send { to, frame } => bundles.push(to, frame.content.class(), frame.encode()),
        }
    }

    /// Does what the proxy of a leader elsewhere has decided.
    fn follow(&self, output: ProxyOutput, bundles: &mut Bundles) {
        match output {
            ProxyOutput::Send { to, frame } => {
                let class = frame.content.class();
                let is_long =
                    matches!(&frame.content, ToLeader::Publish(publish) if publish.messages.len() >= MANY_MESSAGES);
                // The copies of the messages go with the frame.
                bundles.push(to, class, run_long(is_long, move || frame.encode()));
            }
            ProxyOutput::Closed { subscriptions, cut_off } => self.report_closed(subscriptions, cut_off),
        }
    }

    fn transmit(&self, bundles: &mut Bundles) {
        let Some(peers) = &self.peers else { return };
        for Parcel { to, class, frame } in bundles.take() {
            if let Some(sending) = peers.send(to, self.group, class, frame) {
                self.environment.spawn.spawn(sending);
            }
        }
    }

    fn read(&self, job: ReaderJob, log: &Arc<dyn TopicLog>, reads: &mpsc::UnboundedSender<ReaderDone>) {
        // The receiver is gone only when the task ends.
        if let Some(done) = job.run_from_memory(&**log) {
            drop(reads.send(done));
            return;
        }
        let (log, reads) = (Arc::clone(log), reads.clone());
        let spawn = Arc::clone(&self.environment.spawn);
        let limits = if matches!(job, ReaderJob::LookUpKeys { .. }) {
            vec![Arc::clone(&self.key_lookups)]
        } else {
            vec![Arc::clone(&self.own_disk_reads), Arc::clone(&self.disk_reads)]
        };
        self.environment.spawn.spawn(Box::pin(async move {
            let mut permits = Vec::new();
            for limit in limits {
                permits.push(limit.acquire_owned().await);
            }
            spawn.spawn_blocking(Box::new(move || {
                drop(reads.send(job.run_from_disk(&*log)));
                drop(permits);
            }));
        }));
    }

    fn ask_for_channels(&self, term: Term, known: mpsc::UnboundedSender<(Term, Vec<ChannelName>)>) {
        let Some(source) = &self.known_channels else { return };
        let channels = source.channels_of(&self.name);
        // The receiver is gone only when the task ends.
        self.environment
            .spawn
            .spawn(Box::pin(async move { drop(known.send((term, channels.await))) }));
    }

    fn report_closed(&self, subscriptions: usize, cut_off: Duration) {
        let (topic, seconds) = (&self.name, cut_off.as_secs());
        tracing::info!(%topic, seconds, subscriptions, "cut off from the topic's leader: its consumers here are closed, to go elsewhere");
        metrics::counter!("nsquorum_subscriptions_closed_total", "why" => "cut_off").increment(subscriptions as u64);
    }

    fn report_deletion(&self, last_seq: Seq, request: Option<u64>) {
        let deletion = self
            .cluster
            .delete_topic(self.name.clone(), self.group, last_seq, request);
        let name = self.name.clone();
        self.environment.spawn.spawn(Box::pin(async move {
            if let Err(error) = deletion.await {
                tracing::warn!(topic = %name, %error, "a deleted topic is still listed; deleting it again helps");
            }
        }));
    }

    fn event(&self, event: TopicEvent, log: &dyn TopicLog, roles: &mut TopicRoles, timer: &WorkTimer) {
        if let TopicEvent::LeaderStarted { term, .. } = event {
            roles.set_confirmed(log.leads(term));
            roles.set_clocks_read_at(log.clocks_read_at());
            let metadata = Arc::clone(&self.cluster.metadata().borrow());
            roles.set_message_ids(metadata.ids.message_ids(&self.name));
            roles.set_gaps(metadata.ids.gaps_of(&self.name));
            roles.set_feature_level(metadata.feature_level());
            roles.set_first_set_up(metadata.first_set_up(&self.name, self.group).cloned());
        }
        let has_many =
            matches!(&event, TopicEvent::Applied { batch, .. } if batch.header().count as usize >= MANY_MESSAGES);
        let now = self.now();
        run_long(has_many || timer.is_long(now), || roles.event(event, now));
    }

    fn median(&self) -> MedianTime {
        MedianTime::new(self.cluster.wall_time().as_nanos())
    }

    fn now(&self) -> Monotonic {
        self.environment.clock.now()
    }

    async fn sleep_until(&self, wake_at: Option<Monotonic>) {
        match wake_at {
            Some(wake_at) => tokio::time::sleep(wake_at.since(self.now())).await,
            None => std::future::pending().await,
        }
    }
}
