//! Searches for a text.

use nsquorum_api::{ErrorCode, Id};

use super::rig::{DEDUP, Rig};
use crate::administration::operation::{Answer, Operation};
use crate::administration::sifting::SearchPlace;

const NEWEST: SearchPlace = SearchPlace::Bodies(Id(u64::MAX));

fn numbered(word: &str, count: usize) -> String {
    Vec::from_iter((0..count).map(|number| format!("{word}{number}"))).join(" ")
}

/// The hits of all steps, and how many bodies each has looked at.
fn search(rig: &mut Rig, text: &str, place: SearchPlace) -> Result<(Vec<u64>, Vec<u64>), ErrorCode> {
    let (mut ids, mut steps, mut next) = (Vec::new(), Vec::new(), Some(place));
    while let Some(place) = next {
        let mut answer = rig.start_operation(Operation::Find(text.into(), place));
        rig.settle();
        let Answer::Sifted(sifted) = answer.try_recv().unwrap().map_err(|error| error.code)? else {
            panic!("another answer")
        };
        ids.extend(sifted.ids.iter().map(|id| id.0));
        steps.push(sifted.scanned);
        next = sifted.next;
    }
    Ok((ids, steps))
}

#[test]
fn every_body_is_seen_once_from_the_newest_on_in_bounded_steps() {
    let mut rig = Rig::new("");
    rig.publish(&numbered("hit", 30));
    rig.publish(&numbered("a", 9000));
    (0..5).for_each(|digit| rig.publish(&digit.to_string().repeat(1 << 20)));
    assert_eq!(
        search(&mut rig, "hit", NEWEST),
        Ok(((1..=30).rev().collect(), vec![4, 8192, 829, 10]))
    );
}

#[test]
fn a_dead_letter_far_below_the_other_messages_is_found() {
    let mut rig = Rig::new("max_attempts=1");
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    rig.end(worker, 1, super::rig::REQ);
    rig.publish(&numbered("a", 20_000));
    rig.empty("billing");
    rig.publish("aa");
    assert_eq!(search(&mut rig, "a", NEWEST), Ok((vec![20_002, 1], vec![1, 1])));
}

#[test]
fn keys_are_found_without_the_log_and_an_unreadable_log_is_never_called_searched() {
    let mut rig = Rig::new("dedup_key=json:/d,json:/o");
    rig.publish("b/x a/x x/y c/xx");
    (rig.group.log.damaged_entry, rig.group.log.is_cached) = (Some(rig.last_applied()), false);
    assert_eq!(
        search(&mut rig, "x", SearchPlace::Keys(Vec::new())).unwrap().0,
        [3, 2, 1]
    );
    rig.roles.set_only_replica(true);
    assert_eq!(search(&mut rig, "x", NEWEST), Err(ErrorCode::Unavailable));
    assert_eq!(rig.unreadable, 1);
}

#[test]
fn searches_and_settings_wait_for_a_majority_and_lists_do_not() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("a");
    rig.roles.set_confirmed(false);
    let mut found = rig.start_operation(Operation::Find("a".into(), NEWEST));
    assert_eq!((rig.peek_ids("count=1"), found.try_recv().is_ok()), (vec![1], false));
    let mut settings = rig.start_operation(Operation::Read(nsquorum_api::Read::Settings));
    rig.settle();
    assert!(settings.try_recv().is_err());
    rig.roles.set_confirmed(true);
    rig.settle();
    assert!(found.try_recv().unwrap().is_ok() && settings.try_recv().unwrap().is_ok());
}
