//! Single rules here, and all short [`histories`] of a [`host`] and its [`cluster`]s.

mod cluster;
mod histories;
mod host;

use std::rc::Rc;

use nsquorum_consensus::HostsChange;
use nsquorum_ids::Witness;
use nsquorum_topic::{MessageIds, Seq, TopicState};

use super::*;

fn founded(number: u8) -> ClusterIdentity {
    let id = ClusterId::new([number; 16]);
    ClusterIdentity { id, lineage: id }
}

fn restored(generation: u64) -> ClusterIdentity {
    let lineage = founded(1).id;
    let id = lineage.restored(generation, false);
    ClusterIdentity { id, lineage }
}

fn after(seconds: u64) -> Monotonic {
    Monotonic::START + Duration::from_secs(seconds)
}

fn at(address: usize, cluster: ClusterIdentity) -> Sighting {
    Sighting {
        address,
        cluster,
        adopted_ago: None,
        recalled: Vec::new(),
    }
}

/// Whether a host moves that has last heard `own` at the first of its two addresses, `seconds` ago.
fn moves(own: ClusterIdentity, sightings: &[Sighting], seconds: u64) -> bool {
    let mut hosts = Hosts::default();
    hosts.apply(&HostsChange::Follow(own));
    let mut allegiance = Allegiance::new(2, after(0));
    allegiance.note_move(0, after(0));
    let choice = allegiance.choose(&hosts, sightings, after(seconds));
    matches!(choice, Choice::Follow(_))
}

#[test]
fn a_restore_at_another_address_needs_a_minute_of_silence() {
    assert!(moves(founded(1), &[at(0, restored(5))], 1));
    assert!(!moves(founded(1), &[at(1, restored(5))], 59));
    assert!(moves(founded(1), &[at(1, restored(5))], 60));
    assert!(!moves(founded(1), &[at(0, founded(1)), at(1, restored(5))], 60));
}

#[test]
fn a_new_process_follows_a_restore_at_once_only_at_an_address_that_it_recalls() {
    let mut hosts = Hosts::default();
    hosts.apply(&HostsChange::Follow(founded(1)));
    let mut allegiance = Allegiance::new(2, after(0));
    allegiance.recall_address(0);
    for (address, found, waits) in [(0, restored(5), false), (1, restored(5), true), (0, founded(2), true)] {
        let sightings = [at(address, found)];
        let choice = allegiance.choose(&hosts, &sightings, after(1));
        assert_eq!(matches!(choice, Choice::Wait(_)), waits);
    }
}

#[test]
fn a_host_never_moves_to_a_replaced_or_unrelated_cluster_or_a_drill() {
    let id = founded(1).id.restored(9, true);
    for found in [founded(1), restored(4), founded(2), ClusterIdentity { id, lineage: id }] {
        assert!(!moves(restored(5), &[at(0, found)], 600));
    }
}

#[test]
fn a_rival_is_reported_only_while_both_clusters_answer() {
    let own = founded(1);
    let mut allegiance = Allegiance::new(2, after(0));
    allegiance.note_survey(own, &[at(0, own), at(1, founded(2))], after(0));
    allegiance.note_survey(own, &[at(1, restored(5))], after(10));
    assert_eq!(allegiance.rival(after(10)), None);
    allegiance.note_survey(own, &[at(0, own), at(1, restored(5))], after(20));
    assert_eq!(allegiance.rival(after(20)), Some(restored(5).id));
    allegiance.note_survey(own, &[at(0, own)], after(60));
    assert_eq!(allegiance.rival(after(60)), None);
}

#[test]
fn a_new_host_follows_a_drill_only_if_all_its_addresses_lead_there() {
    let id = founded(1).id.restored(9, true);
    let drill = ClusterIdentity { id, lineage: id };
    let allegiance = Allegiance::new(2, after(0));
    let choice = |sightings: &[Sighting]| match allegiance.choose(&Hosts::default(), sightings, after(600)) {
        Choice::Follow(sighting) => Some(sighting.cluster),
        _ => None,
    };
    assert_eq!(choice(&[at(0, drill)]), None);
    assert_eq!(choice(&[at(0, drill), at(1, founded(1))]), Some(founded(1)));
    assert_eq!(choice(&[at(0, drill), at(1, drill)]), Some(drill));
}

#[test]
fn a_recreated_topic_misses_no_witness_of_the_deleted_one() {
    let mut topic = Rc::new(TopicState::new(Seq::new(30)));
    cluster::apply(&mut topic, &[], 5);
    let witness = Witness { run: 7, number: 30 };
    for (epoch, next_id, is_lost) in [(1, 30, false), (1, 31, false), (31, 31, false), (31, 32, true)] {
        let mark = Mark {
            epoch,
            term: 1,
            next_id,
        };
        assert_eq!(
            topic.check_witness(witness, mark, &MessageIds::default()).is_some(),
            is_lost
        );
    }
}
