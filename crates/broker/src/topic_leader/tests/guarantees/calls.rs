//! A call stores its messages once.

use nsquorum_api::Id;
use nsquorum_protocol::Call;

use super::rig::{DEDUP, Rig, checked};
use crate::limits::shared_budget::{BudgetShare, SharedBudget};
use crate::publishing::publish::{PublishError, PublishResult, Receipt};

impl Rig {
    pub(super) fn call(&mut self, id: u128, repeat_ms: u32, words: &str) -> PublishResult {
        self.given.call = Some(Call::new(id, repeat_ms));
        // Far ahead, so that the call has not waited at its node.
        self.timestamp = 1 << 32;
        self.try_publish(words, 0)
    }
}

#[test]
fn a_repeat_stores_nothing_also_at_the_next_leader_and_another_call_does() {
    let mut rig = Rig::new("");
    assert_eq!(rig.call(1, 0, "a b"), Ok(Receipt::Stored(Id(1))));
    rig.restart();
    rig.lead_again();
    assert_eq!(rig.call(1, 50, "a b"), checked(1, 2));
    assert_eq!(rig.call(2, 0, "c d"), Ok(Receipt::Stored(Id(3))));
    assert_eq!(rig.stored(), "a b c d");
}

#[test]
fn two_tries_in_the_pipeline_are_stored_once_although_a_proposal_is_refused() {
    let mut rig = Rig::new("");
    rig.given.call = Some(Call::new(1, 0));
    rig.refusals = 1;
    let mut answers = [(); 2].map(|()| rig.start_publish("a", 0));
    rig.rest();
    let answers = answers.each_mut().map(|answer| answer.try_recv().unwrap());
    assert_eq!(answers, [Ok(Receipt::Stored(Id(1))), checked(1, 1)]);
    assert_eq!(rig.stored(), "a");
}

#[test]
fn a_first_try_that_comes_an_hour_after_its_repeat_stores_nothing() {
    let mut rig = Rig::new("");
    rig.call(1, 6000, "a").unwrap();
    rig.pass_ms(3_600_000);
    rig.call(2, 0, "b").unwrap();
    assert_eq!(rig.call(1, 0, "a"), checked(1, 1));
    assert_eq!(rig.stored(), "a b");
}

#[test]
fn an_idle_topic_forgets_and_then_leaves_an_old_repeat_to_its_dedup_key() {
    let short_window = format!("{DEDUP}&dedup_window=1m");
    for (settings, expected) in [
        ("", Err(PublishError::CallForgotten)),
        (&short_window, Err(PublishError::CallForgotten)),
        (DEDUP, checked(1, 1)),
    ] {
        let mut rig = Rig::new(settings);
        rig.call(1, 0, "a").unwrap();
        rig.pass_ms(121_000);
        assert_eq!(rig.group.state.calls().count(), 0);
        assert_eq!(rig.call(1, 121_000, "a"), expected);
        rig.call(2, 1000, "b").unwrap();
        assert_eq!(rig.stored(), "a b");
    }
}

#[test]
fn a_busy_topic_leaves_room_for_its_neighbour_and_gives_ids_back() {
    let (mut rig, budget) = (Rig::new(""), SharedBudget::new(500, 0));
    rig.roles.set_calls_budget(budget.clone());
    rig.lead_again();
    let mut neighbour = BudgetShare::default();
    for (ids, of_neighbour, kept) in [(0..500, 0, 399..=400), (500..700, 100, 319..=320)] {
        assert!(budget.report(&mut neighbour, of_neighbour) >= 100);
        for id in ids {
            rig.call(id, 0, &format!("m{id}")).unwrap();
        }
        assert!(kept.contains(&rig.group.state.calls().count()));
    }
}

#[test]
fn the_nodes_budget_bounds_the_ids_and_no_forgotten_call_is_stored_again() {
    let mut rig = Rig::new("");
    rig.roles.set_calls_budget(SharedBudget::new(3, 0));
    rig.lead_again();
    for id in 1..=10 {
        rig.call(id, 0, &format!("m{id}")).unwrap();
    }
    assert_eq!(rig.group.state.calls().count(), 3);
    assert_eq!(rig.call(1, 5, "m1"), Err(PublishError::CallForgotten));
}

#[test]
fn a_written_key_lasts_for_hours_and_a_try_from_before_its_level_still_counts() {
    let written = |id, request_id| {
        Some(Call {
            request_id: Some(request_id),
            ..Call::new(id, 0)
        })
    };
    let mut rig = Rig::new("");
    rig.call(1, 0, "a").unwrap();
    rig.given.call = written(1, 10);
    assert_eq!(rig.try_publish("a", 0), checked(1, 1));
    for request_id in [20, 21] {
        rig.given.call = written(2, request_id);
        rig.group.bodies.clear();
        rig.publish("b");
    }
    rig.pass_ms(3_600_000);
    assert_eq!(rig.try_publish("b", 0), checked(3, 1));
    assert_eq!(rig.stored(), "a b b");
}

#[test]
fn old_ids_make_room_when_the_node_is_short_of_it() {
    let mut rig = Rig::new("");
    rig.roles.set_calls_budget(SharedBudget::new(1000, 0));
    rig.lead_again();
    for id in 0..600 {
        rig.call(id, 1, &format!("m{id}")).unwrap();
    }
    rig.pass_ms(60_000);
    assert_eq!(rig.group.state.calls().count(), 600);
    rig.pass_ms(70_000);
    rig.pass_ms(70_000);
    assert_eq!(rig.group.state.calls().count(), 300);
    assert!(rig.group.state.calls().first_of(599).is_some());
}
