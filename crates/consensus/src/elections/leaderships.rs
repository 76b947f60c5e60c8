//! This node's own leaderships: whether they are valid, and when they are handed over.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, NodeId, Term};
use nsquorum_storage::SpaceState;

use super::hand_over::heirs;
use super::slow_disk::SlowDiskDetector;
use super::spreading::JUDGED_AFTER;
use super::state::{Elections, OwnLeadership, WatchedGroup};
use crate::health::Unfit;
use crate::liveness::{LEADER_LEASE, Progress};
use crate::registry::GroupHandle;
use crate::replicas::replica_id::ReplicaId;

/// Between two looks at a leadership that does not rest, and two questions to the group's core.
const LEAD_INTERVAL: Duration = Duration::from_millis(300);
/// A leadership may rest when nothing was proposed for this long.
const ACTIVE_FOR: Duration = Duration::from_secs(3);
/// Between two attempts to hand a leadership over.
const HAND_OVER_RETRY: Duration = Duration::from_millis(500);
/// Attempts before the leader steps down. Four reach every other voter in a group of five.
const HAND_OVER_TRIES_MAX: usize = 4;
/// How long this node leads with a wrong clock before it hands over. The log clock does not follow the wrong clock, so
/// there is no hurry, and a clock that is corrected soon costs no election.
const WRONG_CLOCK_MAX: Duration = Duration::from_secs(10);
/// Between two leaderships that this node gives up because of its disk or its clock: each costs an election, and they
/// all come at once.
const GIVE_WAY_INTERVAL: Duration = Duration::from_millis(100);
/// Between two leaderships of a node that takes no more messages, or is about to stop.
const GIVE_WAY_INTERVAL_URGENT: Duration = Duration::from_millis(10);

/// Why this node gives a leadership up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    /// The majority did not answer for a lease.
    Silence,
    /// This node cannot read the group's log.
    DamagedLog,
    /// Its disk is slower than those of the others.
    SlowDisk,
    /// It is unfit to lead, and another node is not.
    Unfit(Unfit),
    /// Its replica has no vote any more.
    Removed,
    /// Another node leads less than this one.
    Spread,
}

impl Reason {
    /// The name in metrics and logs.
    fn name(self) -> &'static str {
        match self {
            Self::Silence => "silence",
            Self::DamagedLog => "damaged_log",
            Self::SlowDisk => "slow_disk",
            Self::Unfit(why) => why.into(),
            Self::Removed => "removed",
            Self::Spread => "spread",
        }
    }
}

/// Ends the service of a leadership. Its term is never served again.
fn give_up(handle: &GroupHandle, leading: &mut OwnLeadership, reason: Reason) {
    leading.given_up = true;
    let why = reason.name();
    let topic = &handle.name;
    let group = handle.group.get();
    let term = leading.term.get();
    match reason {
        Reason::Spread => tracing::info!(%topic, group, term, "leadership handed to a node that leads fewer topics"),
        Reason::Unfit(Unfit::Leaving) => tracing::info!(%topic, group, term, why, "leadership given up"),
        _ => tracing::warn!(%topic, group, term, why, "leadership given up"),
    }
    metrics::counter!("nsquorum_leaderships_lost_total", "why" => why).increment(1);
    (handle.depose)(leading.term);
}

impl Elections {
    /// Looks after a leadership of this node. Returns when to look again; `None`: when something happens.
    pub(super) fn lead(&mut self, watched: &mut WatchedGroup, term: Term, now: Monotonic) -> Option<Monotonic> {
        let handle = Arc::clone(&watched.handle);
        watched.candidacy.lead(now);
        if watched.leading.is_none_or(|leading| leading.term != term) {
            handle.followers.look(now, term, &handle.replica.progress());
            handle.liveness.core_answered();
            watched.leading = Some(OwnLeadership {
                term,
                since: now,
                given_up: false,
                handed_over: None,
                heir: None,
                looked: now,
                clock_wrong_since: None,
                rests: false,
            });
        }
        let leading = watched.leading.as_mut()?;
        if std::mem::take(&mut leading.rests) {
            handle.followers.rested(now);
        }
        if handle.liveness.is_withdrawn() {
            if !leading.given_up {
                give_up(&handle, leading, Reason::Unfit(Unfit::Out));
            }
            handle.liveness.set_yielding(true);
            return None;
        }
        if self.rest_until_its_turn(&handle, leading, now) {
            return None;
        }
        if handle.decides_alone() {
            handle.liveness.set_yielding(leading.given_up);
            if !leading.given_up {
                if !handle.replica.awaits_confirmation() {
                    return None;
                }
                // A learner has not answered over its present link.
                self.environment.spawn.spawn(handle.replica.heartbeat());
                return Some(now + LEAD_INTERVAL);
            }
            // There is no other replica any more that could take it. A term that was given up is never served again, so
            // this replica needs another one.
            self.environment.spawn.spawn(handle.replica.step_down(leading.term));
            return Some(now + LEAD_INTERVAL);
        }
        let is_time = now.since(leading.looked) >= LEAD_INTERVAL;
        let (mut slow_disk, mut may_rest) = (false, false);
        if is_time {
            leading.looked = now;
            let progress = handle.replica.progress();
            handle.followers.look(now, term, &progress);
            slow_disk = self.has_slow_disk(&handle, &mut watched.slow_disk, term, &progress, now);
            let is_wrong = self.unfit(&handle, self.me) == Some(Unfit::WrongClock);
            leading.clock_wrong_since = is_wrong.then(|| leading.clock_wrong_since.unwrap_or(now));
            may_rest = self.may_rest(&handle, leading, &progress, now);
        }
        let holds = handle.holds(&self.quorum, leading.since);
        handle.liveness.set_yielding(!holds || leading.given_up);
        if !leading.given_up
            && let Some(reason) = self.reason_to_give_up(&handle, leading, now, holds, slow_disk)
            && self.is_its_turn(handle.group, reason, now)
        {
            if reason == Reason::SlowDisk {
                watched.slow_disk.gives_way(now);
            }
            give_up(&handle, leading, reason);
        }
        if holds && leading.given_up {
            self.hand_over(&handle, leading, now);
        } else if holds && may_rest && handle.liveness.rest(now, ACTIVE_FOR) {
            leading.rests = true;
            return None;
        } else if is_time {
            self.probe(&handle, now);
            if holds && handle.replica.awaits_confirmation() {
                self.environment.spawn.spawn(handle.replica.heartbeat());
            }
        }
        let next = leading.looked + LEAD_INTERVAL;
        // Until then there is nothing to see: a new leadership is valid without answers of the others.
        let is_settled_at = leading.since + LEADER_LEASE;
        Some(if leading.given_up {
            next
        } else {
            next.max(is_settled_at)
        })
    }

    /// Lets an idle group rest until it may ask a peer that is back; a busy one asks at once. Returns whether it rests.
    fn rest_until_its_turn(&mut self, handle: &GroupHandle, leading: &OwnLeadership, now: Monotonic) -> bool {
        while let Some(question) = self.new_links.waiting_of(handle.group) {
            if handle.liveness.rest(now, ACTIVE_FOR) {
                handle.liveness.set_yielding(leading.given_up);
                // Without a majority the leadership is given up at once. Only its hand-over waits for the turn.
                return leading.given_up || handle.holds(&self.quorum, leading.since);
            }
            self.ask(question, now);
        }
        false
    }

    /// Whether the group may be given up now. If not, it is looked at again when it may.
    fn is_its_turn(&mut self, group: GroupId, reason: Reason, now: Monotonic) -> bool {
        let pause = match reason {
            Reason::Unfit(Unfit::FullDisk) if self.spaces.own() == SpaceState::RefuseAll => GIVE_WAY_INTERVAL_URGENT,
            Reason::Unfit(Unfit::Leaving | Unfit::Weaker) => GIVE_WAY_INTERVAL_URGENT,
            Reason::Silence | Reason::DamagedLog | Reason::Unfit(Unfit::Tombstone) | Reason::Removed => return true,
            Reason::SlowDisk | Reason::Unfit(_) | Reason::Spread => GIVE_WAY_INTERVAL,
        };
        self.turns.take(group, pause, now)
    }

    /// Whether there is nothing to do for this leadership until something is proposed. Whether something was proposed
    /// lately is for [`LeaderLiveness::rest`](crate::liveness::LeaderLiveness::rest) to say.
    fn may_rest(&self, handle: &GroupHandle, leading: &OwnLeadership, progress: &Progress, now: Monotonic) -> bool {
        let is_settled = now.since(leading.since) >= LEADER_LEASE && handle.liveness.core_silent_for(now).is_zero();
        let is_level = |(replica, matched): &(ReplicaId, Option<u64>)| {
            *matched >= progress.last || !self.health.is_active(handle.nodes.node_of(*replica))
        };
        let is_unwanted = || match self.unfit(handle, self.me) {
            // While all disks are full there is no heir to wait for.
            Some(Unfit::FullDisk) => handle.voting_nodes().iter().any(|node| self.spaces.has_space(*node)),
            Some(Unfit::Out | Unfit::Leaving | Unfit::Weaker | Unfit::SlowDisk) => {
                let mut voters = handle.voting_nodes().into_iter();
                voters.any(|node| self.quorum.is_live(node) && self.may_inherit(handle, node))
            }
            unfit => unfit.is_some_and(Unfit::gives_way),
        };
        is_settled && !leading.given_up && progress.matched.iter().all(is_level) && !is_unwanted()
    }

    /// Asks the group's core whether it goes on.
    fn probe(&self, handle: &GroupHandle, now: Monotonic) {
        handle.liveness.ask_core(now);
        let liveness = Arc::clone(&handle.liveness);
        let answered = Box::new(move || liveness.core_answered());
        self.environment.spawn.spawn(handle.replica.probe(answered));
    }

    /// Whether another replica has a faster disk, and could lead.
    fn has_slow_disk(
        &self,
        handle: &GroupHandle,
        slow_disk: &mut SlowDiskDetector,
        term: Term,
        progress: &Progress,
        now: Monotonic,
    ) -> bool {
        let heir = slow_disk.look(now, term, handle.me, &handle.membership(), progress);
        heir.is_some_and(|heir| self.health.is_active(handle.nodes.node_of(heir)))
    }

    fn reason_to_give_up(
        &self,
        handle: &GroupHandle,
        leading: &OwnLeadership,
        now: Monotonic,
        holds: bool,
        slow_disk: bool,
    ) -> Option<Reason> {
        if !holds {
            return (now >= self.silence_counts_from).then_some(Reason::Silence);
        }
        if !handle.membership().is_voter(handle.me) {
            return Some(Reason::Removed);
        }
        if self.registry.faults().of(handle.group).is_some() {
            return Some(Reason::DamagedLog);
        }
        if slow_disk {
            return Some(Reason::SlowDisk);
        }
        let is_due = |why: &Unfit| match why {
            Unfit::WrongClock => leading
                .clock_wrong_since
                .is_some_and(|since| now.since(since) >= WRONG_CLOCK_MAX),
            why => why.gives_way(),
        };
        let reason = if let Some(why) = self.unfit(handle, self.me).filter(is_due) {
            Reason::Unfit(why)
        } else if leading.heir.is_some() {
            Reason::Spread
        } else {
            return None;
        };
        // Hand over only to a replica without the same problem, that need not copy the log first.
        let last = self.last_to_lead(handle);
        let heirs = heirs(handle, &self.quorum, &last);
        let is_better = |heir: &ReplicaId| {
            let has_log = handle.followers.is_in_sync(now, leading.term, *heir);
            let is_wanted = reason != Reason::Spread || leading.heir == Some(*heir);
            has_log && is_wanted && self.may_inherit(handle, handle.nodes.node_of(*heir))
        };
        heirs.iter().any(is_better).then_some(reason)
    }

    /// Chooses leaderships that other nodes are to have, if they lead less than this one.
    pub(super) fn spread(&mut self, now: Monotonic) {
        if !self.spreading.is_time(now) {
            return;
        }
        let mut watched = std::mem::take(&mut self.watched);
        let topics = watched
            .values_mut()
            .filter(|watched| watched.handle.group != GroupId::METADATA);
        let mut led: Vec<_> = topics
            .filter_map(|watched| Some((&watched.handle, watched.leading.as_mut()?)))
            .filter(|(_, leading)| !leading.given_up)
            .collect();
        led.iter_mut().for_each(|(_, leading)| leading.heir = None);
        let mut others = self.leaders.topics_led();
        others.retain(|node, _| self.live.contains(node) && self.is_fit_for_any(*node));
        let leader_of = |group| self.leaders.of(group).map(|heard| heard.leader.node);
        for (to, count) in self.spreading.candidates(now, led.len(), &others, leader_of) {
            let mut given = 0;
            for (handle, leading) in &mut led {
                leading.heir = self.heir_on(to, handle, leading, now);
                if leading.heir.is_some() {
                    self.spreading.gave(handle.group, to, now);
                    self.agenda.set(handle.group, now);
                    given += 1;
                }
                if given == count {
                    break;
                }
            }
            if given > 0 {
                break;
            }
        }
        self.watched = watched;
    }

    /// The replica on that node, if it can take this leadership at once.
    fn heir_on(&self, to: NodeId, handle: &GroupHandle, leading: &OwnLeadership, now: Monotonic) -> Option<ReplicaId> {
        if now.since(leading.since) < JUDGED_AFTER {
            return None;
        }
        let mut replicas = handle.replica.progress().matched.into_iter();
        let (heir, _) = replicas.find(|(replica, _)| handle.nodes.node_of(*replica) == to)?;
        // All replicas of a group at rest are level.
        let is_level = leading.rests || handle.followers.is_in_sync(now, leading.term, heir);
        let can_lead = is_level && handle.membership().is_voter(heir);
        (can_lead && !self.last_to_lead(handle).contains(&to)).then_some(heir)
    }

    /// Asks another replica to lead, and steps down if none does: a term that was given up is never served again.
    fn hand_over(&self, handle: &GroupHandle, leading: &mut OwnLeadership, now: Monotonic) {
        let tries = match leading.handed_over {
            None => 0,
            Some((at, tries)) if now.since(at) >= HAND_OVER_RETRY => tries,
            Some(_) => return,
        };
        let is_voter = handle.membership().is_voter(handle.me);
        if tries >= HAND_OVER_TRIES_MAX && is_voter && self.registry.faults().of(handle.group).is_none() {
            // A damaged replica votes but never leads. Step down, so that this replica can be elected again.
            leading.handed_over = Some((now, 0));
            return self.environment.spawn.spawn(handle.replica.step_down(leading.term));
        }
        if tries > 0 && !is_voter {
            // The heir did not take the leadership. Or it did, and nobody told this replica, which has left the group.
            self.environment.spawn.spawn(handle.replica.leave());
        }
        let mut heirs = heirs(handle, &self.quorum, &self.last_to_lead(handle));
        // An heir that gives way itself would hand the leadership back.
        heirs.sort_by_key(|heir| !self.may_inherit(handle, handle.nodes.node_of(*heir)));
        heirs.sort_by_key(|heir| leading.heir != Some(*heir));
        leading.handed_over = Some((now, tries + 1));
        if let Some(to) = heirs.into_iter().cycle().nth(tries) {
            self.environment.spawn.spawn(handle.replica.hand_over(to));
        }
    }

    /// The nodes that lead the group only if no other can.
    pub(super) fn last_to_lead(&self, handle: &GroupHandle) -> Vec<NodeId> {
        let nodes = handle.voting_nodes().into_iter();
        nodes.filter(|node| self.unfit(handle, *node).is_some()).collect()
    }

    fn unfit(&self, handle: &GroupHandle, node: NodeId) -> Option<Unfit> {
        self.health
            .unfit(node, handle.group, handle.name.topic(), &self.metadata.borrow())
    }

    /// Whether `node` is fit to take over from a leader that gives way.
    fn may_inherit(&self, handle: &GroupHandle, node: NodeId) -> bool {
        matches!(self.unfit(handle, node), None | Some(Unfit::Draining))
    }

    /// What makes a node unfit for the metadata group makes it unfit for every topic.
    fn is_fit_for_any(&self, node: NodeId) -> bool {
        let metadata = self.registry.get(GroupId::METADATA);
        metadata.is_some_and(|metadata| self.unfit(&metadata, node).is_none())
    }
}
