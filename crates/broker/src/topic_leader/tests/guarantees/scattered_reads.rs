//! Messages that are delivered in another order than the log has them.

use nsquorum_topic::LogTime;

use super::rig::{DEDUP, ORDER, Rig, checked};
use crate::limits::read_cache::ReadCache;
use crate::limits::shared_budget::SharedBudget;
use crate::topic_leader::delivery::published_deferrals::PublishedDeferrals;
use crate::topic_shared::topic_context::LeaderLimits;

fn numbered(count: usize, ending: &str) -> String {
    Vec::from_iter((0..count).map(|number| format!("{number}{ending}"))).join(" ")
}

#[test]
fn a_backlog_with_runs_of_one_key_is_read_a_few_times_also_if_it_does_not_fit() {
    const KEYS: usize = 8;
    const RUN: usize = 40;
    // A channel may keep all 640 KB, or a quarter of them.
    for (cache_bytes, reads_of_each_entry) in [(usize::MAX, 1), (640_000, 8)] {
        let mut rig = Rig::with(ORDER, LeaderLimits::default(), 0);
        rig.roles
            .set_delivery_bounds(ReadCache::new(cache_bytes), SharedBudget::new(1 << 20, 1));
        for key in 0..KEYS {
            rig.publish(&numbered(RUN, &format!("/{key}/{}", "x".repeat(2000))));
        }
        let worker = rig.subscribe("billing", 100);
        assert_eq!(rig.drain(worker).len(), KEYS * RUN);
        assert!(rig.fetches <= KEYS * reads_of_each_entry, "{} fetches", rig.fetches);
    }
}

#[test]
fn keys_that_take_turns_share_each_unpacking_of_a_large_entry() {
    const KEYS: usize = 8;
    const RUN: usize = 40;
    // The entry has 3.2 MB. A channel may keep all of it, or half.
    for (cache_bytes, fetches_max) in [(usize::MAX, 1), (3_200_000, 4)] {
        let mut rig = Rig::with(&format!("{ORDER}&fair=on"), LeaderLimits::default(), 0);
        rig.roles
            .set_delivery_bounds(ReadCache::new(cache_bytes), SharedBudget::new(1 << 20, 1));
        let runs = (0..KEYS).map(|key| numbered(RUN, &format!("/{key}/{}", "x".repeat(10_000))));
        rig.publish(&Vec::from_iter(runs).join(" "));
        rig.lead_again();
        let worker = rig.subscribe("billing", 1);
        assert_eq!(rig.drain(worker).len(), KEYS * RUN);
        assert!(rig.fetches <= fetches_max, "{} fetches", rig.fetches);
    }
}

#[test]
fn reminders_that_come_due_in_any_order_are_read_together() {
    let mut rig = Rig::with("", LeaderLimits::default(), 0);
    let worker = rig.subscribe("billing", 100);
    for number in 0..50 {
        rig.try_publish(&number.to_string(), 1000 * (1 + number * 17 % 50))
            .expect("stored");
    }
    for due in 1..=50 {
        rig.pass_ms(1000);
        assert_eq!(rig.held(worker).len(), due);
    }
    assert_eq!(rig.fetches, 1);
}

#[test]
fn a_damaged_neighbour_is_reported_and_not_fetched_for_ever() {
    let mut rig = Rig::with("", LeaderLimits::default(), 0);
    rig.subscribe("billing", 100);
    rig.try_publish("later", 9000).expect("stored");
    let damaged = rig.last_applied();
    rig.try_publish("sooner", 1000).expect("stored");
    rig.group.log.is_cached = false;
    rig.group.log.damaged_entry = Some(damaged);
    rig.pass_ms(1000);
    assert_eq!(rig.unreadable, 1);
}

#[test]
fn the_search_for_the_oldest_message_looks_at_no_finished_deferral() {
    let mut rig = Rig::new("");
    rig.try_publish(&numbered(100, ""), 1000).expect("stored");
    rig.try_publish("later", 3000).expect("stored");
    rig.try_publish("sooner", 2000).expect("stored");
    let mut deferrals = PublishedDeferrals::new(&rig.group.state, LogTime::new(0));
    deferrals.release(LogTime::new(u64::MAX), usize::MAX);
    let worker = rig.subscribe("billing", 100);
    rig.pass_ms(1000);
    assert_eq!(rig.drain(worker).len(), 100);
    let first = deferrals.first_recent(rig.channel("billing"), |seq| {
        assert!(seq.get() > 100, "looked at {seq}");
        true
    });
    assert_eq!(first.map(|(_, seq)| seq.get()), Some(102));
}

#[test]
fn the_single_retries_of_one_batch_read_its_entry_once() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("a b");
    let entry = rig.last_applied();
    rig.group.log.is_cached = false;
    assert_eq!(rig.try_publish("a", 0), checked(1, 1));
    rig.group.log.damaged_entry = Some(entry);
    assert_eq!(rig.try_publish("b", 0), checked(2, 1));
}
