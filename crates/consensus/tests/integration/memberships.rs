//! Groups whose voters change: one thing at a time, and random histories.
//!
//! Changes are made by Raft alone. Every node has the group's log from the beginning, so one that was removed may come
//! back. `NSQUORUM_HISTORIES` and `NSQUORUM_SEED` are those of [`crate::histories`]; the seeds in
//! `membership_seeds.txt` run first, always.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nsquorum_consensus::{Cluster as _, Membership, MembershipChange, ReplicaId, Voters};
use nsquorum_environment::Random as _;
use nsquorum_ids::{GroupId, NodeId, Term};
use nsquorum_virtual_time::in_virtual_time;

use crate::cluster::{TestCluster, node, until, within};
use crate::disk::MemoryDisk;
use crate::histories::{History, seeds};
use crate::ledger::Ledger;

const STEPS: u64 = 25;
/// How long a change may take until nobody waits for it any more. It may go on by itself, or stay half done.
const CHANGE_MAX: Duration = Duration::from_millis(700);
/// A leader that has just been elected believes for one lease that it holds. The others wait as long, but count from
/// their votes, a moment earlier.
const TWO_LEADERS_MAX: Duration = Duration::from_millis(900);

fn replicas(nodes: &[NodeId]) -> BTreeSet<ReplicaId> {
    nodes.iter().map(|node| ReplicaId::new(node.get())).collect()
}

impl TestCluster<MemoryDisk> {
    /// The group's membership as one node knows it.
    fn membership(&self, id: NodeId, group: GroupId) -> Arc<Membership> {
        let membership = self.cluster(id).membership(group).expect("the group runs");
        let membership = membership.borrow();
        Arc::clone(&membership)
    }

    /// Changes the voters wherever the group is led, until it has worked.
    async fn change(&self, group: GroupId, change: MembershipChange) {
        within(async {
            loop {
                let leader = self.leader(group).await;
                let node = self.cluster(leader);
                let is_half_done = matches!(self.membership(leader, group).voters, Voters::Joint { .. });
                if is_half_done && matches!(change, MembershipChange::To(_)) {
                    let finished = node.change_membership(group, MembershipChange::Finish);
                    drop(tokio::time::timeout(CHANGE_MAX, finished).await);
                }
                let changed = node.change_membership(group, change.clone());
                match tokio::time::timeout(Duration::from_secs(5), changed).await {
                    Ok(Ok(())) => return,
                    _ => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        })
        .await;
    }

    /// Nothing passes between the two sides.
    fn part(&self, one: &[NodeId], other: &[NodeId]) {
        for a in one {
            other.iter().for_each(|b| self.mesh.cut(*a, *b));
        }
    }

    /// The nodes that would deliver messages of the group at this moment.
    fn serving(&self, group: GroupId) -> Vec<NodeId> {
        let serves = |id: &NodeId| {
            let Some(topic) = self.topic(*id, group) else {
                return false;
            };
            let leading = topic.seen.lock().leading;
            leading.is_some_and(|term| topic.log.leads(term))
        };
        self.alive().into_iter().filter(serves).collect()
    }
}

#[test]
fn a_group_goes_on_while_it_shrinks_to_one_replica_and_grows_again() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start_with_topic_everywhere(4, 1 << 20, "orders").await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        let all = cluster.ids();
        for voters in [&all[1..4], &all[3..4], &all[0..2], &all[..]] {
            cluster.change(group, MembershipChange::To(replicas(voters))).await;
            let rest: Vec<NodeId> = all.iter().copied().filter(|id| !voters.contains(id)).collect();
            // Those that have left are not needed, and lead no more.
            until("a voter leads", || {
                cluster.leader_among(group, &rest).is_none().then_some(())?;
                cluster.leader_among(group, voters)
            })
            .await;
            cluster.part(voters, &rest);
            // Longer than any lease.
            for message in 0..5 {
                cluster
                    .write(group, &format!("{voters:?} {message}"), &mut ledger)
                    .await;
                tokio::time::sleep(Duration::from_millis(300)).await;
            }
            let leader = cluster.leader(group).await;
            let status = within(cluster.cluster(leader).status()).await;
            let (_, topic) = &status.topics[0];
            let shown: Vec<NodeId> = topic.replicas.iter().map(|replica| replica.node).collect();
            assert_eq!((&shown[..], topic.in_sync()), (voters, voters.len()));
            cluster.mesh.heal_all();
        }
        ledger.settle(&mut cluster, group).await;
    });
}

#[test]
fn a_change_that_is_left_half_done_needs_a_majority_of_each_half() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start_with_topic_everywhere(5, 1 << 20, "orders").await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        let all = cluster.ids();
        let (old, new) = (&all[..3], &all[2..]);
        cluster.change(group, MembershipChange::To(replicas(old))).await;
        cluster.change(group, MembershipChange::Begin(replicas(new))).await;
        cluster.write(group, "both halves are there", &mut ledger).await;
        for (side, other) in [(old, &all[3..]), (new, &all[..2])] {
            cluster.part(side, other);
            until("nobody leads with one half", || {
                cluster.serving(group).is_empty().then_some(())
            })
            .await;
            // Nor is anybody elected by it.
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert_eq!(cluster.serving(group), []);
            cluster.mesh.heal_all();
            cluster.write(group, "both halves are there again", &mut ledger).await;
        }
        // Nodes 2, 3 and 4 are a majority of each.
        cluster.part(&all[1..4], &[all[0], all[4]]);
        let mut tries = 0;
        let bodies = || {
            tries += 1;
            format!("with a majority of each {tries}")
        };
        cluster.write_among(&all[1..4], group, bodies, &mut ledger).await;
        cluster.mesh.heal_all();
        // Long enough for the lease of an idle leader to end.
        tokio::time::sleep(2 * TWO_LEADERS_MAX).await;
        cluster.change(group, MembershipChange::Finish).await;
        let leader = cluster.leader(group).await;
        assert_eq!(cluster.membership(leader, group).voters, Voters::Uniform(replicas(new)));
        cluster.change(group, MembershipChange::To(replicas(&all))).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// Who led in which term.
type Leaders = BTreeMap<Term, NodeId>;

/// A history whose steps also change the group's voters.
struct Changes {
    history: History<MemoryDisk>,
    leaders: Leaders,
}

impl Changes {
    fn any_nodes(&self) -> Vec<NodeId> {
        let history = &self.history;
        let mut nodes = history.cluster.ids();
        nodes.retain(|_| history.random.below(2) == 0);
        if nodes.is_empty() {
            nodes.push(history.any(&history.cluster.ids()));
        }
        nodes
    }

    /// At most one node serves at a time, and none in a term of another.
    async fn check_leaders(&mut self) {
        let (cluster, group) = (&self.history.cluster, self.history.group);
        for id in cluster.alive() {
            let Some(topic) = cluster.topic(id, group) else {
                continue;
            };
            for term in topic.seen.lock().started.iter().copied() {
                let leader = *self.leaders.entry(term).or_insert(id);
                assert_eq!(leader, id, "two leaders of term {term}");
            }
        }
        let one = until("at most one node serves", || {
            (cluster.serving(group).len() < 2).then_some(())
        });
        let one = tokio::time::timeout(TWO_LEADERS_MAX, one).await;
        assert!(one.is_ok(), "{:?} serve at the same time", cluster.serving(group));
    }

    async fn change(&mut self) {
        let voters = replicas(&self.any_nodes());
        let change = match self.history.random.below(4) {
            0 | 1 => MembershipChange::To(voters),
            2 => MembershipChange::Begin(voters),
            _ => MembershipChange::Finish,
        };
        let (cluster, group) = (&self.history.cluster, self.history.group);
        let Some(leader) = cluster.leader_among(group, &cluster.alive()) else {
            return;
        };
        let asked = format!("{change:?}");
        let node = cluster.cluster(leader);
        let changed = node.change_membership(group, change);
        let outcome = match tokio::time::timeout(CHANGE_MAX, changed).await {
            Ok(Ok(())) => "done".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "given up".to_owned(),
        };
        self.history.did.push(format!("{asked}: {outcome}"));
    }

    /// Parts the nodes at random. Those serve that are a quorum, and nobody else.
    async fn part(&mut self) {
        self.history.boot_and_heal().await;
        let all = self.history.cluster.ids();
        let side = self.any_nodes();
        let other: Vec<NodeId> = all.iter().copied().filter(|id| !side.contains(id)).collect();
        let history = &mut self.history;
        let (cluster, group) = (&history.cluster, history.group);
        // What the leader knows when it has committed something is what counts.
        let membership = loop {
            history.written += 1;
            let body = format!("before a cut {}", history.written);
            let leader = cluster.leader(group).await;
            let known = cluster.membership(leader, group);
            cluster.write(group, &body, &mut history.ledger).await;
            if cluster.leader(group).await == leader && cluster.membership(leader, group) == known {
                break known;
            }
        };
        cluster.part(&side, &other);
        history
            .did
            .push(format!("part {side:?} from {other:?} under {membership:?}"));
        for side in [side, other] {
            let here = replicas(&side);
            if membership.has_quorum(|replica| here.contains(&replica)) {
                let written = &mut history.written;
                let bodies = || {
                    *written += 1;
                    format!("with a quorum {written}")
                };
                cluster.write_among(&side, group, bodies, &mut history.ledger).await;
            } else {
                let none = || side.iter().all(|id| !cluster.serving(group).contains(id)).then_some(());
                until("nobody serves without a quorum", none).await;
            }
        }
        cluster.mesh.heal_all();
    }

    async fn step(&mut self) {
        match self.history.random.below(10) {
            0..=3 => self.change().await,
            4 => self.part().await,
            _ => self.history.step().await,
        }
        self.check_leaders().await;
    }

    /// Everybody votes again, so that all logs can be compared.
    async fn settle(mut self) {
        self.history.boot_and_heal().await;
        let (cluster, group) = (&self.history.cluster, self.history.group);
        let all = replicas(&cluster.ids());
        loop {
            let leader = cluster.leader(group).await;
            match &cluster.membership(leader, group).voters {
                Voters::Uniform(voters) if *voters == all => break,
                Voters::Uniform(_) => cluster.change(group, MembershipChange::To(all.clone())).await,
                Voters::Joint { .. } => cluster.change(group, MembershipChange::Finish).await,
            }
        }
        self.history.settle().await;
    }
}

#[test]
fn random_changes_of_membership_keep_every_promise() {
    in_virtual_time(async {
        for seed in seeds(include_str!("membership_seeds.txt")) {
            println!("NSQUORUM_SEED={seed}");
            let mut changes = Changes {
                history: History::begin(3 + seed % 3, seed).await,
                leaders: Leaders::new(),
            };
            for _ in 0..STEPS {
                changes.history.write().await;
                changes.step().await;
            }
            changes.history.tell(seed);
            changes.settle().await;
        }
    });
}
