use std::collections::BTreeMap;

use nsquorum_environment::{Random as _, SeededRandom};

use super::super::report::HealthReport;
use super::Sickness::{Disk, Link};
use super::Verdict::{Fit, Out, Recovering, Sick, SlowDisk};
use super::*;
use crate::replicas::membership::Voters;

/// Nodes that hear each other's reports four times a second.
struct Nodes {
    judges: Vec<VerdictRules>,
    reports: BTreeMap<NodeId, HealthReport>,
    membership: Membership,
}

impl Nodes {
    fn new(count: u64) -> Self {
        let ids = (1..=count).map(NodeId::new);
        let mut nodes = Self {
            judges: ids.clone().map(VerdictRules::new).collect(),
            reports: ids.map(|node| (node, HealthReport::default())).collect(),
            membership: Membership {
                voters: Voters::Uniform((1..=count).map(ReplicaId::new).collect()),
                ..Membership::default()
            },
        };
        nodes.after(5);
        nodes
    }

    fn report(&mut self, node: u64) -> &mut HealthReport {
        self.reports.entry(NodeId::new(node)).or_default()
    }

    fn doubt(&mut self, from: u64, to: u64) {
        self.report(from).doubtful_links.push(NodeId::new(to));
    }

    fn block(&mut self, from: u64, to: u64) {
        self.doubt(from, to);
        self.report(from).stuck_links.push(NodeId::new(to));
    }

    fn after(&mut self, seconds: u64) -> Vec<Verdict> {
        for _ in 0..seconds * 4 {
            let survey = Survey::new(self.reports.clone());
            for rules in &mut self.judges {
                if let Some(report) = self.reports.get_mut(&rules.me) {
                    report.verdict = rules.look(Duration::from_millis(250), &survey, &self.membership);
                }
            }
        }
        self.reports.values().map(|report| report.verdict).collect()
    }
}

#[test]
fn a_node_whose_disk_hangs_is_out_until_it_has_worked_for_half_a_minute() {
    let mut nodes = Nodes::new(3);
    nodes.report(1).disk = DiskState::Slow;
    assert_eq!(nodes.after(4), [SlowDisk, Fit, Fit]);
    nodes.report(1).disk = DiskState::Stuck;
    assert_eq!(nodes.after(100), [Out(Disk), Fit, Fit]);
    nodes.report(1).disk = DiskState::Fast;
    assert_eq!(nodes.after(29), [Recovering(Disk), Fit, Fit]);
    assert_eq!(nodes.after(1), [Fit; 3]);
}

#[test]
fn a_restarted_peer_that_a_hanging_disk_cannot_admit_is_not_blamed() {
    let mut nodes = Nodes::new(3);
    nodes.report(1).disk = DiskState::Slow;
    nodes.block(3, 1);
    assert_eq!(nodes.after(1), [Out(Disk), Fit, Fit]);
    nodes.report(1).disk = DiskState::Stuck;
    assert_eq!(nodes.after(1), [Out(Disk), Fit, Fit]);
}

#[test]
fn a_partial_partition_costs_one_end_and_always_the_same() {
    let mut nodes = Nodes::new(3);
    nodes.block(1, 2);
    assert_eq!(nodes.after(1), [Fit, Out(Link), Fit]);
    nodes.doubt(1, 3);
    assert_eq!(nodes.after(100), [Fit, Out(Link), Fit]);
}

#[test]
fn the_blame_moves_when_the_other_end_loses_its_second_link() {
    let mut nodes = Nodes::new(3);
    nodes.block(1, 2);
    nodes.after(1);
    nodes.block(1, 3);
    assert_eq!(nodes.after(5), [Out(Link), Fit, Fit]);
}

#[test]
fn a_narrow_follower_goes_out_and_not_the_leader_that_fills_its_link() {
    let mut nodes = Nodes::new(3);
    nodes.block(3, 1);
    nodes.doubt(2, 1);
    assert_eq!(nodes.after(1), [Out(Link), Fit, Fit]);
}

#[test]
fn a_slow_disk_at_a_healthy_node_keeps_no_node_with_stuck_links_in_service() {
    let mut nodes = Nodes::new(3);
    nodes.report(2).disk = DiskState::Doubtful;
    nodes.after(5);
    nodes.block(1, 2);
    nodes.block(1, 3);
    assert_eq!(nodes.after(1), [Out(Link), Fit, Fit]);
}

#[test]
fn a_fault_of_all_disks_puts_no_node_out_even_if_it_ends_unevenly() {
    let mut nodes = Nodes::new(3);
    (1..=3).for_each(|node| nodes.report(node).disk = DiskState::Slow);
    assert_eq!(nodes.after(60), [Fit; 3]);
    (1..=3).for_each(|node| nodes.report(node).disk = DiskState::Stuck);
    assert_eq!(nodes.after(60), [Sick(Disk); 3]);
    (1..=2).for_each(|node| nodes.report(node).disk = DiskState::Fast);
    assert_eq!(nodes.after(2), [Fit, Fit, Sick(Disk)]);
}

#[test]
fn a_node_returns_at_once_when_the_others_lose_their_majority() {
    let mut nodes = Nodes::new(3);
    nodes.report(1).disk = DiskState::Stuck;
    nodes.after(1);
    nodes.reports.remove(&NodeId::new(2));
    assert_eq!(nodes.after(1), [Sick(Disk), Fit]);
}

#[test]
fn one_or_two_nodes_never_withdraw() {
    for count in [1, 2] {
        let mut nodes = Nodes::new(count);
        nodes.report(1).disk = DiskState::Stuck;
        assert_eq!(nodes.after(60)[0], Sick(Disk));
    }
}

#[test]
fn slow_reads_that_follow_the_leader_do_not_pass_the_leaderships_around() {
    let mut nodes = Nodes::new(3);
    nodes.report(1).disk = DiskState::Slow;
    nodes.after(1);
    nodes.report(1).disk = DiskState::Fast;
    nodes.report(2).disk = DiskState::Slow;
    assert_eq!(nodes.after(25), [SlowDisk, Fit, Fit]);
}

#[test]
fn under_any_lasting_faults_the_verdicts_settle_and_a_majority_stays() {
    for seed in 0..300 {
        let random = SeededRandom::new(seed);
        let count = 3 + random.below(3);
        let mut nodes = Nodes::new(count);
        for _ in 0..=random.below(5) {
            let node = 1 + random.below(count);
            let other = 1 + (node + random.below(count - 1)) % count;
            match random.below(5) {
                0 => nodes.report(node).disk = DiskState::Stuck,
                1 => nodes.doubt(node, other),
                _ => nodes.block(node, other),
            }
            nodes.after(random.below(5));
        }
        let settled = nodes.after(100);
        let withdrawn = settled.iter().filter(|verdict| verdict.is_withdrawn()).count();
        assert!(withdrawn * 2 < settled.len(), "seed {seed}: {settled:?}");
        for _ in 0..40 {
            assert_eq!(nodes.after(1), settled, "seed {seed}");
        }
    }
}

#[test]
fn a_node_whose_disk_hangs_goes_out_beside_a_slow_disk_and_a_narrow_link() {
    for (disk, seconds) in [(DiskState::Doubtful, 1), (DiskState::Slow, 10)] {
        let mut nodes = Nodes::new(3);
        nodes.report(2).disk = disk;
        nodes.doubt(2, 3);
        nodes.after(5);
        nodes.report(1).disk = DiskState::Stuck;
        assert_eq!(nodes.after(seconds)[0], Out(Disk));
    }
}

#[test]
fn equally_slow_disks_that_are_stuck_in_turn_put_no_node_out() {
    let mut nodes = Nodes::new(3);
    for stuck in (1..=3).cycle().take(9) {
        (1..=3).for_each(|node| nodes.report(node).disk = DiskState::Slow);
        nodes.report(stuck).disk = DiskState::Stuck;
        assert!(!nodes.after(4).iter().any(|verdict| verdict.is_withdrawn()));
    }
}

#[test]
fn the_end_whose_other_link_had_more_delay_is_blamed() {
    let mut nodes = Nodes::new(3);
    nodes.report(2).link_delays_ms = [(NodeId::new(1), 2000), (NodeId::new(3), 700)].into();
    nodes.block(3, 1);
    assert_eq!(nodes.after(1), [Out(Link), Fit, Fit]);
}

#[test]
fn beside_a_narrow_link_a_node_goes_out_only_if_its_own_link_is_dead() {
    let mut nodes = Nodes::new(3);
    nodes.doubt(2, 3);
    nodes.block(1, 2);
    nodes.block(1, 3);
    assert_eq!(nodes.after(60), [Sick(Link), Fit, Fit]);
    nodes.judges[0].set_dead_link(true);
    assert_eq!(nodes.after(10), [Out(Link), Fit, Fit]);
}
