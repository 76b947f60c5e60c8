//! Which cluster a host follows, and what it resends.
//!
//! 1. A new host follows the first cluster that takes it, a drill only if all its addresses lead there, and then stays
//!    while any address leads to that cluster.
//! 2. Otherwise it follows a later restore of its cluster, unless it has left that one before.
//! 3. It never follows an unrelated cluster, a replaced one or a drill by itself.
//! 4. Following a restore needs a minute of silence, unless that cluster has taken the place of the host's own.
//! 5. Any other move needs an adoption that is newer than its own cluster's last answer.
//! 6. By itself it resends only what its cluster has lost by going back.
//! 7. Copies that another cluster has taken are *stranded*, until an adoption asks for them or brings the host back to
//!    an earlier lineage.
//! 8. It reports stranded and lost messages, and a *rival*: a second cluster of its lineage that answers.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use nsquorum_consensus::Hosts;
use nsquorum_environment::Monotonic;
use nsquorum_ids::{ClusterId, ClusterIdentity, Gap, Mark};

const SILENCE_BEFORE_MOVE: Duration = Duration::from_secs(60);
/// Two surveys may fail.
const RIVAL_SHOWN_FOR: Duration = Duration::from_secs(35);

/// The cluster that has answered at one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(crate) address: usize,
    pub(crate) cluster: ClusterIdentity,
    /// How long ago it has adopted the hosts of this host's cluster.
    pub(crate) adopted_ago: Option<Duration>,
    pub(crate) recalled: Vec<ClusterId>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Choice<'a> {
    Stay,
    Follow(&'a Sighting),
    /// With the cause, and the way out.
    Wait(String),
}

#[derive(Clone, Copy, Debug)]
struct Rival {
    cluster: ClusterId,
    heard_at: Monotonic,
    /// Whether the host's own cluster has answered since the rival's first answer.
    runs_beside: bool,
}

/// The rules, with what this process has heard. What outlasts a restart is in [`Hosts`].
#[derive(Clone, Debug)]
pub(crate) struct Allegiance {
    address_count: usize,
    started_at: Monotonic,
    /// When the host's own cluster has last answered.
    heard_at: Option<Monotonic>,
    own_addresses: BTreeSet<usize>,
    rival: Option<Rival>,
}

impl Allegiance {
    pub(crate) const fn new(address_count: usize, now: Monotonic) -> Self {
        Self {
            address_count,
            started_at: now,
            heard_at: None,
            own_addresses: BTreeSet::new(),
            rival: None,
        }
    }

    /// The addresses at which the host's own cluster has answered.
    pub(crate) const fn own_addresses(&self) -> &BTreeSet<usize> {
        &self.own_addresses
    }

    /// The host's own cluster has answered at this address before the process began.
    pub(crate) fn recall_address(&mut self, address: usize) {
        self.own_addresses.insert(address);
    }

    pub(crate) fn note_answer(&mut self, own: ClusterIdentity, address: usize, found: ClusterIdentity, now: Monotonic) {
        if found == own {
            self.heard_at = self.heard_at.max(Some(now));
            self.own_addresses.insert(address);
            if let Some(rival) = &mut self.rival {
                rival.runs_beside = true;
            }
        } else if found.lineage == own.lineage {
            self.rival = Some(Rival {
                cluster: found.id,
                heard_at: now,
                runs_beside: self.rival(now).is_some(),
            });
        }
    }

    /// Takes the answers of all addresses to one question.
    pub(crate) fn note_survey(&mut self, own: ClusterIdentity, sightings: &[Sighting], now: Monotonic) {
        let is_own = |sighting: &&Sighting| sighting.cluster == own;
        let own_answers = sightings.iter().any(|sighting| sighting.cluster == own);
        for other in sightings.iter().filter(|sighting| !is_own(sighting)) {
            self.note_answer(own, other.address, other.cluster, now);
            if own_answers {
                self.own_addresses.remove(&other.address);
            }
        }
        for sighting in sightings.iter().filter(is_own) {
            self.note_answer(own, sighting.address, own, now);
        }
    }

    /// The host has begun to follow the cluster at this address.
    pub(crate) fn note_move(&mut self, address: usize, now: Monotonic) {
        self.heard_at = Some(now);
        self.own_addresses = BTreeSet::from([address]);
        self.rival = None;
    }

    pub(crate) fn rival(&self, now: Monotonic) -> Option<ClusterId> {
        let rival = self.rival?;
        let both_heard_at = rival.heard_at.min(self.heard_at?);
        (rival.runs_beside && now.since(both_heard_at) < RIVAL_SHOWN_FOR).then_some(rival.cluster)
    }

    /// Rules 1 to 5. `sightings` has each address that answers.
    pub(crate) fn choose<'a>(&self, hosts: &Hosts, sightings: &'a [Sighting], now: Monotonic) -> Choice<'a> {
        let Some(first) = sightings.first() else {
            return Choice::Stay;
        };
        let all_answer = sightings.len() == self.address_count;
        let Some(own) = hosts.followed() else {
            return match sightings.iter().find(|sighting| !sighting.cluster.id.is_drill()) {
                Some(sighting) => Choice::Follow(sighting),
                None if all_answer => Choice::Follow(first),
                None => Choice::Wait("a new host follows a drill only if all its addresses lead there".to_owned()),
            };
        };
        if sightings.iter().any(|sighting| sighting.cluster == own) {
            return Choice::Stay;
        }
        let silence = now.since(self.heard_at.unwrap_or(self.started_at));
        let is_at_own_address = |sighting: &Sighting| self.own_addresses.contains(&sighting.address);
        let mut candidates = Vec::from_iter(sightings);
        candidates.sort_by_key(|sighting| (!is_at_own_address(sighting), Reverse(sighting.cluster.generation())));
        for sighting in &candidates {
            // A host does not know what it heard before its start. It takes that risk only to go where it never was.
            let is_first_move = self.heard_at.is_none() && all_answer && !has_left(hosts, sighting.cluster);
            if sighting.adopted_ago.is_some_and(|ago| ago < silence || is_first_move) {
                return Choice::Follow(sighting);
            }
        }
        let is_later_restore = |sighting: &Sighting| {
            let found = sighting.cluster;
            found.lineage == own.lineage && found.generation() >= own.generation() && !has_left(hosts, found)
        };
        candidates.retain(|sighting| is_later_restore(sighting));
        let Some(best) = candidates.first() else {
            return Choice::Wait(why_not(hosts, own, first.cluster));
        };
        let is_due = |sighting: &&&Sighting| {
            let has_taken_place = is_at_own_address(sighting)
                || all_answer && sightings.iter().all(|other| other.cluster == sighting.cluster);
            let has_run_beside = self.rival(now) == Some(sighting.cluster.id);
            has_taken_place && !has_run_beside || silence >= SILENCE_BEFORE_MOVE
        };
        match candidates.iter().find(is_due) {
            Some(sighting) => Choice::Follow(sighting),
            None => Choice::Wait(format!(
                "another cluster ({}) answers at another address. This node follows it when its own has been silent \
                 for a minute, or after `nsquorum hosts adopt {}` there",
                best.cluster.id, own.id
            )),
        }
    }

    /// Rule 6: the cluster that has taken the copies in the gap, if the host's own has not lost them. A mark of an
    /// epoch that the topic never had is from a later restore, if the host has been at one.
    pub(crate) fn taker_of(hosts: &Hosts, mark: Mark, gap: &Gap) -> Option<ClusterId> {
        if gap.is_recorded() || gap.after.epoch == mark.epoch {
            return None;
        }
        later_restore_left(hosts)
    }

    /// Rule 7: the [takers](nsquorum_topic::Taker) whose copies are resent.
    pub(crate) fn takers_to_resend(hosts: &Hosts) -> Vec<ClusterId> {
        let Some(own) = hosts.followed() else {
            return Vec::new();
        };
        let mut takers = Vec::from(hosts.recalled());
        let recalled = hosts.left().iter().filter(|left| hosts.recalled().contains(&left.id));
        takers.extend(recalled.map(|left| left.lineage));
        takers.extend(hosts.stand_ins().iter().filter(|lineage| !lineage.is_drill()));
        // The host may have returned to where copies are stranded. The cluster skips what it has.
        takers.push(own.id);
        takers.retain(|taker| *taker != own.lineage);
        takers
    }

    /// Rule 8: if this taker's copies are stranded, the id that `hosts adopt --resend` needs.
    pub(crate) fn stranded_at(hosts: &Hosts, taker: ClusterId) -> Option<ClusterId> {
        if taker == hosts.followed()?.lineage || Self::takers_to_resend(hosts).contains(&taker) {
            return None;
        }
        let left = hosts.left().iter().rfind(|left| left.lineage == taker);
        Some(left.map_or(taker, |left| left.id))
    }
}

/// The last cluster that the host has left although it may be a later restore than its own.
fn later_restore_left(hosts: &Hosts) -> Option<ClusterId> {
    let own = hosts.followed()?;
    let is_later = |left: &&ClusterIdentity| left.lineage == own.lineage && left.generation() >= own.generation();
    Some(hosts.left().iter().rfind(is_later)?.id)
}

fn has_left(hosts: &Hosts, cluster: ClusterIdentity) -> bool {
    hosts.has_left(cluster.lineage) || hosts.left().contains(&cluster)
}

fn why_not(hosts: &Hosts, own: ClusterIdentity, found: ClusterIdentity) -> String {
    let adopt = format!("`nsquorum hosts adopt {}`", own.id);
    let id = found.id;
    let resend = "Add --resend if it should also get what this node's cluster has taken";
    if found.lineage == own.lineage {
        format!(
            "another cluster of this node's origin ({id}) answers, which a restore may have replaced. If it is the \
             right one, run {adopt} there. {resend}"
        )
    } else if hosts.has_left(found.lineage) && !own.id.is_drill() {
        format!(
            "this node's earlier cluster ({id}) answers in place of its present one. After {adopt} there, this node \
             returns, and resends what its present cluster has taken"
        )
    } else {
        format!(
            "an unrelated cluster ({id}) answers in place of this node's. Restore a backup there, or admit this node \
             there with {adopt}. {resend}"
        )
    }
}
