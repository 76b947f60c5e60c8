//! Two requests that exclude each other, and are both checked before either is applied.

use nsquorum_api::{ErrorCode, TopicChange};

use super::rig::Rig;
use crate::consuming::subscription::SubscribeError;
use crate::topic_shared::topic_context::LeaderLimits;

fn without_channels() -> Rig {
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    rig.lead_again();
    rig
}

fn refusal_of(rig: &mut Rig, consumer: usize) -> String {
    match rig.consumers[consumer].answer.try_recv() {
        Ok(Err(SubscribeError::Unavailable(why))) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_ephemeral_channel_behind_the_protection_is_refused() {
    let mut rig = without_channels();
    rig.publish("a");
    let mut protected = rig.start("/topic/configure?protect=on");
    rig.propose();
    let tail = rig.start_subscribe("tail#ephemeral", 0);
    rig.settle();
    assert!(protected.try_recv().expect("answered").is_ok());
    assert!(refusal_of(&mut rig, tail).contains("protected"));
    assert_eq!(rig.group.state.queue.held_count(), 1);
}

#[test]
fn a_protection_behind_an_ephemeral_channel_is_refused() {
    let mut rig = without_channels();
    let tail = rig.start_subscribe("tail#ephemeral", 0);
    rig.propose();
    let mut protected = rig.start("/topic/configure?protect=on");
    rig.settle();
    assert_eq!(rig.consumers[tail].answer.try_recv(), Ok(Ok(())));
    let refusal = protected.try_recv().expect("answered").expect_err("refused");
    assert_eq!(refusal.code, ErrorCode::Ephemeral);
    assert!(!rig.group.state.settings().is_protected());
}

#[test]
fn a_channel_that_only_looks_takes_no_message_that_was_stored_just_before_it() {
    let mut rig = without_channels();
    let _stored = rig.start_publish("a", 0);
    rig.propose();
    let tail = rig.start_subscribe("nsquorum-tail1#ephemeral", 0);
    rig.settle();
    assert!(refusal_of(&mut rig, tail).contains("would consume"));
}

#[test]
fn a_channel_that_only_looks_is_never_the_first_even_of_an_empty_topic() {
    let mut rig = without_channels();
    let tail = rig.start_subscribe("nsquorum-tail1#ephemeral", 0);
    rig.settle();
    assert!(refusal_of(&mut rig, tail).contains("would consume"));
}

#[test]
fn a_channel_that_only_looks_goes_with_the_last_other_one() {
    let mut rig = Rig::new("");
    rig.subscribe("nsquorum-tail1#ephemeral", 0);
    rig.start_change("billing", TopicChange::DeleteChannel);
    rig.settle();
    assert_eq!(rig.group.state.channels().len(), 0);
}

#[test]
fn a_consumer_of_dead_letters_makes_no_ordinary_channel() {
    let mut rig = Rig::new("");
    for name in ["billing.dead", "other.dead"] {
        let early = rig.start_subscribe(name, 0);
        rig.settle();
        assert!(refusal_of(&mut rig, early).contains("names the dead letters"));
    }
}

#[test]
fn a_consumer_without_the_right_does_not_bring_a_deleted_channel_back() {
    let mut rig = Rig::new("");
    rig.may_not_create = true;
    rig.subscribe("billing", 0);
    rig.start_change("billing", TopicChange::DeleteChannel);
    rig.settle();
    let again = rig.start_subscribe("billing", 0);
    rig.settle();
    assert!(refusal_of(&mut rig, again).contains("may not create"));
    assert_eq!(rig.group.state.channels().len(), 0);
}

#[test]
fn the_audit_topic_is_followed_and_protected_in_any_order() {
    for is_protected_first in [true, false] {
        let mut rig = without_channels();
        rig.roles.set_audit(true);
        if is_protected_first {
            rig.set("protect=on");
        }
        rig.subscribe("tail#ephemeral", 0);
        rig.set("protect=on");
        assert!(rig.group.state.settings().is_protected());
    }
}
