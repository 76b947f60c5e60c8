//! The loop that watches leaders: heartbeats to all peers, candidacies of all groups, and this node's own leaderships.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::{Class, Lane, Peers};
use tokio::sync::watch;

use super::candidacy::Candidacy;
use super::new_links::Question;
use super::slow_disk::SlowDiskDetector;
use super::state::{Elections, WatchedGroup};
use crate::health::Verdict;
use crate::liveness::{CORE_SILENCE_MAX, HEARTBEAT_INTERVAL};
use crate::peers::reports::{Led, replicas_of};
use crate::peers::{NodeFrame, RaftReceiver};

/// The loop looks at most this often, whatever is due.
const PAUSE_MIN: Duration = Duration::from_millis(4);
/// Groups that one round of the loop looks at. More would keep heartbeats and other tasks waiting.
const LOOKS_MAX: usize = 256;
/// The loop runs at least with every heartbeat. If it has not run for this long, the whole node was paused.
const STALL: Duration = Duration::from_millis(400);
/// How long no leader counts as silent after that, because frames that arrived meanwhile are not processed yet.
const AFTER_STALL: Duration = Duration::from_millis(300);
/// How often groups that lack a replica are counted.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

impl Elections {
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        let attention = self.registry.attention().clone();
        let quorum = Arc::clone(&self.quorum);
        let mut metadata = self.metadata.clone();
        let mut peers = self.links.peers();
        loop {
            if peers.has_changed().unwrap_or(true) {
                // Any leader may be gone.
                self.look_at_all();
            }
            let known = Arc::clone(&peers.borrow_and_update());
            self.follow_links(&known);
            let next = self.look(&known);
            let pause = next.since(self.environment.clock.now()).max(PAUSE_MIN);
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                changed = peers.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    // For the beginning of the next round.
                    peers.mark_changed();
                }
                Some(led) = self.announcements.recv() => self.announce(led),
                Ok(()) = metadata.changed() => {
                    // This node may be hidden from those who look one of its topics up.
                    let hidden = metadata.borrow_and_update().hidden_on(self.me);
                    self.look_soon(hidden);
                    if self.health.verdict(self.me).is_withdrawn() {
                        // If another replica is now damaged, its group may need this node again.
                        self.look_at_all();
                    }
                }
                () = attention.called() => {}
                () = quorum.revived() => {
                    let unreachable = std::mem::take(&mut self.unreachable);
                    self.look_soon(unreachable);
                    if self.health.verdict(self.me) == Verdict::NoMajority {
                        // Peers should list this node again without delay.
                        self.next_heartbeat = self.environment.clock.now();
                    }
                }
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }

    fn look_soon(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        let now = self.environment.clock.now();
        for group in groups {
            self.agenda.set(group, now);
        }
    }

    pub(super) fn look_at_all(&mut self) {
        let all: Vec<GroupId> = self.watched.keys().copied().collect();
        self.look_soon(all);
    }

    fn announce(&mut self, led: Led) {
        if !self.watched.contains_key(&led.group) {
            // It has ended, or is looked at for the first time in a moment.
            return;
        }
        // This may be out of date.
        self.led_groups.announced(led);
        self.look_soon([led.group]);
        let frame = NodeFrame::Leads(led).encode();
        for peer in self.epochs.keys() {
            // If this one is lost, the next heartbeat follows soon.
            _ = self.links.try_send(*peer, Lane::NODE, Class::Control, frame.clone());
        }
    }

    /// Fails the calls that were lost with a connection, and wakes those that wait for a new one.
    fn follow_links(&mut self, peers: &Peers) {
        for (peer, state) in peers {
            let now = state.epoch();
            let before = self.epochs.get(peer).copied();
            if now == before {
                continue;
            }
            self.calls.link_changed(*peer, now);
            self.new_links.forget(*peer);
            let Some(epoch) = now else {
                self.epochs.remove(peer);
                continue;
            };
            self.epochs.insert(*peer, epoch);
            // A peer that has just connected does not know what this node leads.
            self.next_heartbeat = self.environment.clock.now();
            for (group, watched) in &self.watched {
                // As the replica itself sees it: this loop may not have looked at a new leadership yet.
                if watched.handle.replica.leadership().leading && watched.handle.all_nodes().contains(peer) {
                    self.new_links.add(Question {
                        group: *group,
                        peer: *peer,
                    });
                }
            }
        }
    }

    /// Lets those groups ask a peer that is back whose turn it is.
    fn ask_in_turn(&mut self, now: Monotonic) {
        let watched = &self.watched;
        self.new_links.settle(now, |Question { group, peer }| {
            let replica = watched.get(&group).map(|watched| &watched.handle.replica);
            replica.is_none_or(|replica| !replica.is_linked_and_unconfirmed(peer) || !replica.leadership().leading)
        });
        while let Some(question) = self.new_links.next() {
            self.ask(question, now);
            // Also one that rests: the peer's replica is asked until it answers.
            self.agenda.set(question.group, now);
        }
    }

    pub(super) fn ask(&mut self, question: Question, now: Monotonic) {
        self.new_links.ask(question, now);
        if let Some(handle) = self.registry.get(question.group) {
            self.environment.spawn.spawn(handle.replica.peer_is_back(question.peer));
        }
    }

    /// Looks at every group whose time has come, and begins elections as far as there is room. Returns when to look
    /// again.
    fn look(&mut self, peers: &Peers) -> Monotonic {
        let now = self.environment.clock.now();
        if now.since(std::mem::replace(&mut self.looked, now)) > STALL {
            self.silence_counts_from = now + AFTER_STALL;
        }
        self.follow_registry(now);
        if now >= self.silence_counts_from {
            self.look_soon(self.leaders.take_silent(now));
        }
        for (group, asked) in self.registry.expired(now) {
            RaftReceiver::refuse(&self.links, &self.environment, group, asked);
        }
        if let Some(group) = self.turns.call(now) {
            self.agenda.set(group, now);
        }
        self.ask_in_turn(now);
        let mut watched = std::mem::take(&mut self.watched);
        for _ in 0..LOOKS_MAX {
            let Some(group) = self.agenda.take_due(now) else { break };
            if let Some(watched) = watched.get_mut(&group)
                && let Some(next) = self.attend(watched, peers, now)
            {
                self.agenda.set(group, next);
            }
        }
        self.campaigns.expire(now);
        while let Some((urgency, group)) = self.campaigns.next() {
            if let Some(watched) = watched.get_mut(&group) {
                let next = self.campaign(watched, urgency, peers, now);
                self.agenda.set(group, next);
            }
        }
        self.watched = watched;
        if now >= self.next_heartbeat {
            self.next_heartbeat = now + HEARTBEAT_INTERVAL;
            let live = peers
                .keys()
                .copied()
                .filter(|peer| self.quorum.is_live(*peer))
                .collect();
            let short_of_space = self.spaces.short_of_space();
            if (&self.live, &self.short_of_space) != (&live, &short_of_space) {
                (self.live, self.short_of_space) = (live, short_of_space);
                self.spreading.disturb(now);
                // Leaderships may have lost their majority, and others may have one again. Others belong where there is
                // more space.
                self.look_at_all();
            }
            self.follow_health(now);
            self.send_heartbeats(peers, now);
            self.registry.wanted().expire(now);
        }
        let silence = self
            .leaders
            .next_silence()
            .map(|silence| silence.max(self.silence_counts_from));
        let next_question = self.new_links.has_waiting().then_some(now);
        let next = [self.agenda.next(), silence, self.turns.next(), next_question];
        next.into_iter().flatten().fold(self.next_heartbeat, Monotonic::min)
    }

    /// Looks at one group. Returns when to look again; `None`: when something happens.
    fn attend(&mut self, watched: &mut WatchedGroup, peers: &Peers, now: Monotonic) -> Option<Monotonic> {
        watched
            .handle
            .liveness
            .set_withdrawn(self.withdraws_from(&watched.handle));
        let leadership = watched.handle.replica.leadership();
        let next = if leadership.leading {
            self.settled(watched.handle.group, now);
            self.lead(watched, leadership.term, now)
        } else {
            watched.leading = None;
            watched.handle.liveness.set_yielding(false);
            self.follow(watched, leadership, peers, now)
        };
        self.led_groups.set(watched.handle.group, led(watched, now));
        next
    }

    /// Adds groups that have begun, removes those that have ended, and looks soon at all that it was called to.
    fn follow_registry(&mut self, now: Monotonic) {
        for group in self.registry.attention().take() {
            let Some(handle) = self.registry.get(group) else {
                self.watched.remove(&group);
                self.agenda.remove(group);
                self.campaigns.settled(group, now);
                self.unreachable.remove(&group);
                self.led_groups.set(group, None);
                continue;
            };
            let is_known = self
                .watched
                .get(&group)
                .is_some_and(|watched| Arc::ptr_eq(&watched.handle, &handle));
            if !is_known {
                let watched = WatchedGroup {
                    candidacy: if handle.campaigns_first {
                        Candidacy::first(now)
                    } else {
                        Candidacy::waiting(now)
                    },
                    leading: None,
                    slow_disk: SlowDiskDetector::default(),
                    handle,
                };
                self.watched.insert(group, watched);
            }
            // Before those that are looked at because something concerns all groups.
            self.agenda.set(group, Monotonic::START);
        }
    }

    fn send_heartbeats(&mut self, peers: &Peers, now: Monotonic) {
        metrics::gauge!("nsquorum_groups_led").set(self.led_groups.count() as f64);
        if now >= self.next_count {
            self.next_count = now + COUNT_INTERVAL;
            let voters = self.metadata.borrow().nodes.voters();
            metrics::gauge!("nsquorum_clock_error_seconds").set(self.clocks.own_error_secs(&voters));
            if self.clocks.disagree() {
                // One of them may be this node's, which should lead no more then.
                self.look_at_all();
            }
            self.count_under_replicated(now);
            self.spread(now);
        }
        let space = self.spaces.own();
        let mut clocks = self.clocks.all();
        if self.echoes.is_large_and_well_linked(peers.len()) {
            // Each peer hears the other clocks itself.
            clocks.retain(|clock| clock.node == self.me);
        }
        for (peer, state) in peers {
            let Some(epoch) = state.epoch() else { continue };
            let led = self.led_groups.news_for(*peer, epoch);
            let frame = NodeFrame::Heartbeat {
                sent: now,
                clocks: clocks.clone(),
                led,
                space,
                health: self.echoes.news_for(*peer, self.environment.clock.now()),
            };
            // Without room it is not sent. Then the next one has its news as well.
            if self.links.try_send(*peer, Lane::NODE, Class::Control, frame.encode()) == Ok(epoch) {
                self.led_groups.told(*peer, epoch);
            }
        }
        let is_linked = |peer: NodeId| peers.get(&peer).is_some_and(|state| state.epoch().is_some());
        self.led_groups.forget_known(is_linked);
    }

    /// Counts the groups that this node leads and that lack a replica.
    fn count_under_replicated(&self, now: Monotonic) {
        let metadata = self.registry.get(GroupId::METADATA);
        let nodes = metadata.map_or_else(Vec::new, |metadata| metadata.all_nodes());
        let do_all_answer = nodes.iter().all(|node| *node == self.me || self.live.contains(node));
        let lacks_replica = |watched: &&WatchedGroup| {
            let Some(leading) = &watched.leading else { return false };
            // All replicas of a group at rest are level.
            if leading.rests && do_all_answer {
                return false;
            }
            let replicas = replicas_of(&watched.handle, leading.term, &self.quorum, now);
            replicas.iter().any(|replica| !replica.in_sync)
        };
        // A leadership that was given up lasts in Raft until another node is elected, which needs a majority.
        let still_led = self.watched.values().filter(|watched| led(watched, now).is_some());
        let count = still_led.filter(lacks_replica).count();
        metrics::gauge!("nsquorum_groups_under_replicated").set(count as f64);
    }
}

/// What others may know of this node's leadership, if it has one on which they can rely.
fn led(watched: &WatchedGroup, now: Monotonic) -> Option<Led> {
    let leading = watched.leading.as_ref().filter(|leading| !leading.given_up)?;
    let liveness = &watched.handle.liveness;
    (liveness.core_silent_for(now) < CORE_SILENCE_MAX).then(|| Led {
        group: watched.handle.group,
        term: leading.term,
        serves: liveness.serving() == Some(leading.term),
    })
}
