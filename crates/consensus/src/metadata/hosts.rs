//! The forwarding nodes that a cluster knows, and at a forwarding node the cluster that it knows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use nsquorum_ids::{ClusterId, ClusterIdentity};
use serde::{Deserialize, Serialize};

const HOSTS_MAX: usize = 4096;
const ADOPTIONS_MAX: usize = 16;
const EARLIER_LINEAGES_MAX: usize = 16;
const LEFT_MAX: usize = 16;

/// What the metadata keep of a forwarding node. It changes rarely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRecord {
    /// The account with which it reports; empty without one.
    pub account: String,
    /// The id of its data directory.
    pub directory: ClusterId,
    /// What it calls itself. Untrusted.
    pub name: String,
    /// Whether it has old messages or dead letters that the cluster lacks.
    pub has_backlog: bool,
    /// Whether the cluster lacks forwarded messages that it does not resend.
    pub is_incomplete: bool,
    /// The incarnation that has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<u64>,
    /// Whether it keeps forwarded messages that have to be erased. Then only an operator can have it forgotten.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_erase: bool,
}

/// An operator's permission for the hosts of another cluster to forward here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// The other cluster's id.
    pub cluster: ClusterId,
    /// When it was given, in nanoseconds since 1970.
    pub at: u64,
    /// Whether they resend their copies of what the other cluster has taken.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resends: bool,
}

/// A change of [`Hosts`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostsChange {
    /// A host is new, or in another state.
    Note(HostRecord),
    /// The hosts with these keys are gone.
    Forget(Vec<String>),
    /// The hosts of another cluster may forward here.
    Adopt(Adoption),
    /// At a forwarding node: this is its cluster from now on. Only logs of feature level 14 have it.
    Follow(ClusterIdentity),
    /// Like `Follow`, and the node remembers the cluster that it leaves.
    Move {
        /// May be the present cluster.
        to: ClusterIdentity,
        /// See [`Hosts::recalled`].
        recalled: Vec<ClusterId>,
    },
    /// Replaces [`Hosts::processes`].
    Processes(Vec<u64>),
    /// Replaces [`Hosts::addresses`], if this still is the forwarding node's cluster.
    Addresses {
        /// The cluster's id.
        cluster: ClusterId,
        /// Where it has answered.
        addresses: BTreeSet<String>,
    },
}

/// What the metadata know of forwarding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hosts {
    records: BTreeMap<String, HostRecord>,
    /// Oldest first.
    adoptions: VecDeque<Adoption>,
    followed: Option<ClusterIdentity>,
    /// The other lineages that the forwarding node has followed, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    earlier_lineages: Vec<ClusterId>,
    /// Whether it had followed its present lineage before one of those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_returned: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    left: Vec<ClusterIdentity>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    recalled: Vec<ClusterId>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    processes: Vec<u64>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    addresses: BTreeSet<String>,
}

impl HostRecord {
    /// Has the account, so that no account changes another's hosts, and the name, because clones share a directory's
    /// id.
    pub fn key(&self) -> String {
        format!("{}/{}/{}", self.account, self.directory, self.name)
    }

    /// Whether an operator must hear of it even if it is gone.
    pub const fn needs_attention(&self) -> bool {
        self.has_backlog || self.is_incomplete
    }
}

impl Hosts {
    /// The hosts, by their keys.
    pub const fn records(&self) -> &BTreeMap<String, HostRecord> {
        &self.records
    }

    /// The latest adoption of the hosts of the cluster with this id. It leaves out the hosts of its restores.
    /// If this cluster's `own` id is that of a drill, the adoptions of its backup do not count.
    pub fn adoption_of(&self, cluster: ClusterId, own: ClusterId) -> Option<&Adoption> {
        let adoption = self.adoptions.iter().find(|adoption| adoption.cluster == cluster)?;
        (!own.is_drill() || adoption.at / 1000 >= own.stamp()).then_some(adoption)
    }

    /// Oldest first.
    pub const fn adoptions(&self) -> &VecDeque<Adoption> {
        &self.adoptions
    }

    /// At a forwarding node: the clusters that it has left, the last one last.
    pub fn left(&self) -> &[ClusterIdentity] {
        &self.left
    }

    /// At a forwarding node: the clusters that `hosts adopt --resend` has named at its cluster.
    pub fn recalled(&self) -> &[ClusterId] {
        &self.recalled
    }

    /// At a forwarding node: its incarnations since the last one that has reported, oldest first.
    pub fn processes(&self) -> &[u64] {
        &self.processes
    }

    /// At a forwarding node: those of its `--forward-to` at which its cluster has answered.
    pub const fn addresses(&self) -> &BTreeSet<String> {
        &self.addresses
    }

    /// At a forwarding node: its cluster, once that has named itself.
    pub const fn followed(&self) -> Option<ClusterIdentity> {
        self.followed
    }

    /// At a forwarding node: whether it has followed this lineage before its present one.
    pub fn has_left(&self, lineage: ClusterId) -> bool {
        self.earlier_lineages.contains(&lineage)
    }

    /// At a forwarding node that has returned to an earlier lineage: all other lineages that it has followed. Its
    /// cluster gets the copies that they have taken.
    pub fn stand_ins(&self) -> &[ClusterId] {
        if self.has_returned { &self.earlier_lineages } else { &[] }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Makes the change.
    pub fn apply(&mut self, change: &HostsChange) {
        match change {
            HostsChange::Note(record) => {
                self.records.insert(record.key(), record.clone());
                if self.records.len() > HOSTS_MAX {
                    self.evict(record);
                }
            }
            HostsChange::Forget(keys) => {
                for key in keys {
                    self.records.remove(key);
                }
            }
            HostsChange::Adopt(adoption) => {
                self.adoptions.retain(|known| known.cluster != adoption.cluster);
                self.adoptions.push_back(*adoption);
                self.adoptions
                    .drain(..self.adoptions.len().saturating_sub(ADOPTIONS_MAX));
            }
            HostsChange::Follow(cluster) => self.follow(*cluster),
            HostsChange::Move { to, recalled } => {
                self.left.extend(self.followed);
                self.left.retain(|cluster| cluster != to);
                self.left.drain(..self.left.len().saturating_sub(LEFT_MAX));
                self.recalled.clone_from(recalled);
                self.follow(*to);
            }
            HostsChange::Processes(processes) => self.processes.clone_from(processes),
            HostsChange::Addresses { cluster, addresses } => {
                if self.followed.is_some_and(|followed| followed.id == *cluster) {
                    self.addresses.clone_from(addresses);
                }
            }
        }
    }

    fn follow(&mut self, cluster: ClusterIdentity) {
        let previous = self.followed.replace(cluster);
        if previous != Some(cluster) {
            self.addresses.clear();
        }
        let Some(previous) = previous.filter(|previous| previous.lineage != cluster.lineage) else {
            return;
        };
        self.has_returned = self.has_left(cluster.lineage);
        let earlier = &mut self.earlier_lineages;
        earlier.retain(|lineage| *lineage != cluster.lineage);
        earlier.push(previous.lineage);
        earlier.drain(..earlier.len().saturating_sub(EARLIER_LINEAGES_MAX));
    }

    /// Evicts a host of the account with the most hosts, if possible one that needs no attention and is not `newest`.
    fn evict(&mut self, newest: &HostRecord) {
        let mut counts = BTreeMap::<&str, usize>::new();
        for record in self.records.values() {
            *counts.entry(&record.account).or_default() += 1;
        }
        let rank = |record: &&HostRecord| {
            (
                counts[record.account.as_str()],
                !record.needs_attention(),
                !record.must_erase,
                *record != newest,
            )
        };
        if let Some(key) = self.records.values().max_by_key(rank).map(HostRecord::key) {
            self.records.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(account: &str, number: usize, has_backlog: bool) -> HostRecord {
        HostRecord {
            must_erase: false,
            account: account.to_owned(),
            directory: ClusterId::new([1; 16]),
            name: format!("web{number}"),
            has_backlog,
            is_incomplete: false,
            process: None,
        }
    }

    #[test]
    fn a_cluster_to_which_a_host_returns_lacks_what_others_took_in_between() {
        let id = |number| ClusterId::new([number; 16]);
        let stand_ins_after = |clusters: &[(u8, u8)]| {
            let mut hosts = Hosts::default();
            for (own, lineage) in clusters {
                hosts.apply(&HostsChange::Follow(ClusterIdentity {
                    id: id(*own),
                    lineage: id(*lineage),
                }));
            }
            hosts.stand_ins().to_vec()
        };
        assert_eq!(stand_ins_after(&[(1, 1), (2, 2)]), []);
        assert_eq!(stand_ins_after(&[(1, 1), (2, 2), (1, 1)]), [id(2)]);
        assert_eq!(stand_ins_after(&[(1, 1), (2, 2), (9, 1), (8, 1)]), [id(2)]);
        assert_eq!(stand_ins_after(&[(1, 1), (2, 2), (3, 3), (9, 1)]), [id(2), id(3)]);
        assert_eq!(stand_ins_after(&[(1, 1), (2, 2), (9, 1), (2, 2)]), [id(1)]);
        assert_eq!(stand_ins_after(&[(1, 1), (2, 2), (9, 1), (3, 3)]), []);
    }

    #[test]
    fn addresses_belong_to_the_cluster_that_has_answered_there() {
        let [first, second] = [1, 2].map(|number| ClusterId::new([number; 16]));
        let follow = |id| HostsChange::Follow(ClusterIdentity { id, lineage: first });
        let of_first = HostsChange::Addresses {
            cluster: first,
            addresses: BTreeSet::from(["http://queue1:4151".to_owned()]),
        };
        let mut hosts = Hosts::default();
        for change in [&follow(first), &of_first, &follow(first)] {
            hosts.apply(change);
        }
        assert_eq!(hosts.addresses().len(), 1);
        for change in [&follow(second), &of_first] {
            hosts.apply(change);
            assert!(hosts.addresses().is_empty());
        }
    }

    #[test]
    fn an_account_with_many_hosts_evicts_its_own_empty_ones() {
        let mut hosts = Hosts::default();
        let spared = [host("shop", 0, false), host("flood", 9_999, true)];
        let flood = (0..HOSTS_MAX + 10).map(|number| host("flood", number, false));
        for record in spared.iter().cloned().chain(flood) {
            hosts.apply(&HostsChange::Note(record));
        }
        assert_eq!(hosts.records().len(), HOSTS_MAX);
        assert!(spared.iter().all(|record| hosts.records().contains_key(&record.key())));
    }
}
