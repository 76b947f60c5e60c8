//! Hosts with copies publish while their cluster is lost, restored and recovered, again and again.
//!
//! The topic has no channel. In half of the runs it has a dedup key, and producers repeat invoices. In the end it must
//! have each acknowledged invoice once, in the order of its host.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::{Id, Peek, Position, TopicChange};
use nsquorum_broker::Broker;
use nsquorum_consensus::Cluster as _;
use nsquorum_ids::{ClusterId, GroupId, NodeId};
use nsquorum_recovery::{GroupsLeft, go_on_alone};
use nsquorum_storage::{GroupLog as _, MemoryStore, NodeStore as _};

use super::host::Host;
use super::invoice::Invoice;
use super::names::topic;
use crate::dice::Dice;
use crate::faults::{Fault, Faults};
use crate::restoring::backup::{Attempt, Backup};
use crate::trace;
use crate::world::World;
use crate::world::disk::Disk;

const HOSTS: u64 = 2;
const PATIENCE: Duration = Duration::from_secs(120);
const FAULTS: [Fault; 5] = [
    Fault::Kill,
    Fault::Cut,
    Fault::CutOneWay,
    Fault::Pause,
    Fault::DiskStall,
];

/// A node's disk at some moment. Its logs may end with entries that were never committed.
struct SiteBackup {
    cluster: ClusterId,
    node: NodeId,
    disk: Disk,
}

#[derive(Default)]
struct Tally {
    restores: usize,
    recoveries: usize,
    strangers: usize,
    topic_restores: usize,
}

struct Drill {
    dice: Dice,
    world: World,
    hosts: Vec<Host>,
    faults: Option<Vec<Fault>>,
    resends: bool,
    has_keys: bool,
    site_backups: Vec<SiteBackup>,
    /// Of the present cluster.
    topic_backups: Vec<Arc<Backup>>,
    tally: Tally,
}

/// Returns how often the run came to each case. Without `resends`, most runs must fail.
pub(crate) fn run(seed: u64, length: Duration, faults: Option<Vec<Fault>>, resends: bool) -> String {
    let dice = Dice::new(seed, "resending");
    let host = |id| {
        let mut host = Host::new(id, dice.next(), false);
        host.keeps = true;
        host.ledger.lock().is_careful = true;
        host
    };
    let mut drill = Drill {
        hosts: (0..HOSTS).map(host).collect(),
        world: World::new(seed, 0, 1).successor(NodeId::new(1)),
        dice,
        faults,
        resends,
        has_keys: seed.is_multiple_of(2),
        site_backups: Vec::new(),
        topic_backups: Vec::new(),
        tally: Tally::default(),
    };
    drill.start_nodes();
    // A new host trusts the first cluster that it meets.
    drill.until("the hosts know their cluster", |drill| {
        drill.hosts.iter().all(|host| host.uplink.knows_cluster)
    });
    if drill.has_keys {
        drill.set_up_keys();
    }
    let end = drill.world.now() + 2 * length;
    while drill.world.now() < end && !trace::has_failed() {
        drill.round();
    }
    drill.check();
    let Tally {
        restores,
        recoveries,
        strangers,
        topic_restores,
    } = drill.tally;
    let gaps: usize = drill.hosts.iter().map(|host| host.uplink.gaps).sum();
    format!("{restores} restores, {recoveries} recoveries, {strangers} strangers, {topic_restores} topics, {gaps} gaps")
}

fn groups_with_log(store: &MemoryStore) -> BTreeSet<GroupId> {
    let has_log = |group: &GroupId| store.open_group(*group).is_ok_and(|log| log.state().last.is_some());
    store.groups().unwrap_or_default().into_iter().filter(has_log).collect()
}

async fn stored_invoices(broker: Broker) -> Option<Vec<Invoice>> {
    let mut invoices = Vec::new();
    let mut peek = Peek {
        count: 100,
        ..Peek::default()
    };
    loop {
        let page = broker.leaders().peek(&topic(), peek.clone()).await.ok()?;
        let Some(last) = page.last() else { return Some(invoices) };
        peek.from = Position::Id(Id(last.id.0 + 1));
        invoices.extend(
            page.iter()
                .map(|message| Invoice::of_body(&message.body).expect("an intact invoice")),
        );
    }
}

impl Drill {
    fn tick(&mut self) {
        for host in &mut self.hosts {
            if !host.ledger.lock().is_draining {
                host.cut_power_now_and_then(self.world.now());
            }
            host.work(&self.world);
        }
        self.world.tick();
    }

    fn pass(&mut self, time: Duration) {
        let end = self.world.now() + time;
        self.until("time passes", |drill| drill.world.now() >= end);
    }

    fn until(&mut self, what: &str, mut is_reached: impl FnMut(&mut Self) -> bool) {
        let end = self.world.now() + PATIENCE;
        while !trace::has_failed() && !is_reached(self) {
            if self.world.now() > end {
                trace::fail(format_args!("resending: waited in vain until {what}"));
            }
            self.tick();
        }
    }

    /// Lets any node do something, again and again until it has a result.
    fn insist<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
        &mut self,
        what: &str,
        ask: impl Fn(Broker) -> F,
    ) -> Option<T> {
        let mut result = None;
        self.until(what, |drill| {
            let node = *drill.dice.pick(&drill.world.nodes());
            if let Some(answered) = drill.world.ask(node, &ask) {
                drill.until(what, |_| answered.try_recv().map(|answer| result = answer).is_ok());
            }
            result.is_some()
        });
        result
    }

    fn start_nodes(&mut self) {
        for node in self.world.nodes() {
            self.world.start(node);
        }
    }

    fn set_up_keys(&mut self) {
        self.insist("the topic has a dedup key", |broker| async move {
            let change = TopicChange::Configure {
                channel: None,
                settings: vec![("dedup_key".to_owned(), "json:/host,json:/number".to_owned())],
                force: true,
            };
            broker.administer(&topic(), change).await.ok()
        });
        for host in &self.hosts {
            host.ledger.lock().has_keys = true;
        }
    }

    /// Faults and backups, and then a disaster.
    fn round(&mut self) {
        let kinds = self.faults.clone().unwrap_or(FAULTS.to_vec());
        let mut faults = Faults::new(self.dice.next(), Some(kinds), &[]);
        for _ in 0..=self.dice.below(4) {
            self.back_up();
            let end = self.world.now() + self.dice.millis(0, 2500);
            while self.world.now() < end {
                faults.act(&mut self.world);
                self.tick();
            }
        }
        let disaster = self.dice.below(4);
        if disaster == 0 && self.back_up() {
            self.tally.recoveries += 1;
            return self.restore_site(self.site_backups.len() - 1);
        }
        if disaster > 1 && !self.site_backups.is_empty() {
            self.tally.restores += 1;
            return self.restore_site(self.dice.below(self.site_backups.len() as u64) as usize);
        }
        faults.stop(&mut self.world);
        if !self.topic_backups.is_empty() {
            self.restore_topic();
        }
    }

    /// Returns whether the chosen node could be backed up.
    fn back_up(&mut self) -> bool {
        let node = *self.dice.pick(&self.world.nodes());
        let serving = self.world.running(node).filter(|running| running.broker().is_some());
        let Some(cluster) = serving.and_then(|running| running.cluster()) else {
            return false;
        };
        // A node that has just joined may have metadata from before the last restore, or none.
        let lineage = cluster.metadata().borrow().lineage(self.world.cluster);
        if self.site_backups.first().is_some_and(|first| first.cluster != lineage) {
            return false;
        }
        let record = cluster.metadata().borrow().topic(&topic());
        let mut disk = Disk::new(Dice::new(0, "backup"));
        disk.exchange(self.world.machine(node).disk.copy());
        if let Some(record) = record {
            let Some(backup) = Backup::take(&self.world, node, &topic(), record.group) else {
                return false;
            };
            // The copy lacks what is not synced, which may be the entry that sets the key.
            let copied = Backup::of_disk(&disk, &self.world, node, &topic(), record.group);
            if self.has_keys && copied.is_none_or(|copied| copied.state.settings().dedup_key().is_none()) {
                return false;
            }
            self.topic_backups.push(Arc::new(backup));
        } else if self.has_keys {
            return false;
        }
        if !groups_with_log(&disk.store()).contains(&GroupId::METADATA) {
            return false;
        }
        let cluster = self.world.cluster;
        self.site_backups.push(SiteBackup { cluster, node, disk });
        true
    }

    fn restore_site(&mut self, place: usize) {
        self.topic_backups.clear();
        if self.dice.percent(30) {
            trace::line(format_args!("resending: an empty cluster answers"));
            self.tally.strangers += 1;
            self.world = self.world.successor(NodeId::new(1));
            self.start_nodes();
            self.pass(self.dice.millis(500, 2000));
        }
        trace::line(format_args!("resending: backup {place} is restored"));
        let backup = &self.site_backups[place];
        self.world = self.world.successor(backup.node);
        let now = self.world.wall_time();
        let disk = &mut self.world.machine(backup.node).disk;
        disk.exchange(backup.disk.copy());
        let with_log = groups_with_log(&disk.store());
        let groups = GroupsLeft {
            last: with_log.last().copied().unwrap_or(GroupId::METADATA),
            // The backup is one node's disk, so its index belongs to its log.
            with_key_index: with_log.clone(),
            with_log,
            left_out: BTreeSet::new(),
            cluster: backup.cluster,
            resends: self.resends,
        };
        match disk.edit(|store| go_on_alone(store, backup.node, groups, now)) {
            Ok(used) => self.world.cluster = self.world.cluster.restored(used.id, false),
            Err(error) => trace::fail(format_args!("resending: the restore fails: {error}")),
        }
        self.start_nodes();
    }

    fn restore_topic(&mut self) {
        trace::line(format_args!("resending: the topic is deleted and restored"));
        self.tally.topic_restores += 1;
        let delete = async |broker: Broker| drop(broker.administer(&topic(), TopicChange::DeleteTopic).await);
        self.insist("the topic is deleted", |broker| async move {
            delete(broker).await;
            Some(())
        });
        // The hosts create an interim topic, and would do so again during the restore.
        self.pass(self.dice.millis(0, 1000));
        self.cut_uplinks(true);
        let backup = Arc::clone(self.dice.pick(&self.topic_backups));
        let dice = Dice::new(self.dice.next(), "attempts");
        self.insist("the topic is restored", |broker| {
            let attempt = Attempt {
                backup: Arc::clone(&backup),
                name: topic(),
                group: Arc::default(),
                is_spoiled: false,
                dice: Dice::new(dice.next(), "attempt"),
            };
            async move {
                delete(broker.clone()).await;
                attempt.run(broker).await.ok()
            }
        });
        self.cut_uplinks(false);
        self.pass(Duration::from_secs(1));
    }

    fn cut_uplinks(&mut self, is_cut: bool) {
        for host in &mut self.hosts {
            host.uplink.is_cut = is_cut;
        }
    }

    fn check(&mut self) {
        for host in &self.hosts {
            host.ledger.lock().is_draining = true;
        }
        self.until("the hosts may be retired", |drill| {
            drill.hosts.iter().all(|host| host.ledger.lock().is_drained)
        });
        // Whatever a host would send later cannot count: it has said that the cluster has everything.
        self.cut_uplinks(true);
        let Some(stored) = self.insist("the topic is read", stored_invoices) else {
            return;
        };
        for (id, host) in (0..).zip(&self.hosts) {
            let serials: Vec<u64> = stored
                .iter()
                .filter(|invoice| invoice.host == id)
                .map(|invoice| invoice.serial)
                .collect();
            if let Some(pair) = serials.windows(2).find(|pair| pair[0] >= pair[1]) {
                return trace::fail(format_args!(
                    "resending: host {id} has {pair:?} in this order: {serials:?}"
                ));
            }
            let ledger = host.ledger.lock();
            let mut acknowledged = ledger.published.iter().filter(|published| published.is_acknowledged);
            if let Some(lost) = acknowledged.find(|published| serials.binary_search(&published.invoice.serial).is_err())
            {
                return trace::fail(format_args!("resending: {:?} is lost", lost.invoice));
            }
        }
    }
}
