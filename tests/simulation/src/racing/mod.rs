//! Races in which the log has to decide: two changes that exclude each other, claims that come too late, and a topic
//! whose service comes late.

mod late_claims;
mod protection;
mod unattended;

use nsquorum_consensus::Cluster as _;
use nsquorum_protocol::TopicName;

use self::late_claims::LateClaims;
use self::protection::Protection;
use self::unattended::Unattended;
use crate::records::replicated::ReplicatedLog;
use crate::trace;
use crate::world::World;

pub(crate) struct Racing {
    protection: Protection,
    protection_log: Option<ReplicatedLog>,
    late_claims: LateClaims,
    late_claims_log: Option<ReplicatedLog>,
    unattended: Unattended,
    unattended_log: Option<ReplicatedLog>,
}

impl Racing {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            protection: Protection::new(seed),
            protection_log: None,
            late_claims: LateClaims::new(seed),
            late_claims_log: None,
            unattended: Unattended::new(seed),
            unattended_log: None,
        }
    }

    /// To be called at each tick.
    pub(crate) fn act(&mut self, world: &World) {
        self.follow(world);
        self.protection.act(world);
        self.late_claims.act(world);
        self.unattended.act(world);
    }

    /// Takes what was committed.
    pub(crate) fn follow(&mut self, world: &World) {
        follow(&mut self.protection_log, &protection::topic(), world);
        follow(&mut self.late_claims_log, &late_claims::topic(), world);
        follow(&mut self.unattended_log, &unattended::topic(), world);
    }

    /// Returns how often the run came to each case that is checked.
    pub(crate) fn check(&self) -> Option<String> {
        let pairs = self.protection.check(self.protection_log.as_ref()?);
        let retries = late_claims::check(self.late_claims_log.as_ref()?);
        let republished = self.unattended.check(self.unattended_log.as_ref()?);
        match (pairs, retries, republished) {
            (Ok(pairs), Ok(retries), Ok(republished)) => Some(format!(
                "{pairs} pairs, {retries} retries of an hour, {republished} republished"
            )),
            (Err(why), ..) | (_, Err(why), _) | (.., Err(why)) => {
                trace::fail(format_args!("racing: {why}"));
                None
            }
        }
    }
}

fn follow(log: &mut Option<ReplicatedLog>, topic: &TopicName, world: &World) {
    let Some(log) = log else {
        let mut clusters = world.clusters();
        let record = clusters.find_map(|cluster| cluster.metadata().borrow().topic(topic));
        *log = record.map(|record| ReplicatedLog::new(record.group, record.seq_base).with_steps());
        return;
    };
    for (node, machine) in world.machines() {
        log.follow(node, &machine.disk.store());
    }
}
