//! What holds for every change: its dry run, its bound, and that it takes effect once.

use nsquorum_api::{ChangeOptions, Effect, ErrorCode, Id, Position, Selection, TopicChange};
use nsquorum_topic::TopicState;

use super::rig::{DEDUP, REQ, Rig};
use crate::administration::operation::Operation;
use crate::topic_leader::tests::channel;

fn once(id: u64) -> ChangeOptions {
    ChangeOptions {
        request: Some(id),
        ..ChangeOptions::default()
    }
}

fn dry_run() -> ChangeOptions {
    ChangeOptions {
        dry_run: true,
        ..once(99)
    }
}

fn set(name: &str, value: &str, force: bool) -> TopicChange {
    TopicChange::Configure {
        channel: None,
        settings: vec![(name.to_owned(), value.to_owned())],
        force,
    }
}

fn seek(to: Position, may_drop: bool) -> TopicChange {
    TopicChange::Seek {
        channel: channel("billing"),
        to,
        may_drop,
        with_withdrawn: false,
    }
}

/// Message 1 is finished, 2 is dead, 3 is in flight, and 4 and 5 wait.
fn busy() -> Rig {
    let mut rig = Rig::new(&format!("{DEDUP}&max_attempts=1"));
    let worker = rig.subscribe("billing", 1);
    rig.publish("a b c d e");
    rig.finish(worker, 1);
    rig.end(worker, 2, REQ);
    rig
}

/// With the counts of messages, dropped ones, kept ones and keys.
fn changes() -> Vec<(TopicChange, Result<[u64; 4], ErrorCode>)> {
    use TopicChange::*;
    let billing = || channel("billing");
    vec![
        (DeleteTopic, Ok([4, 0, 5, 5])),
        (EmptyTopic, Ok([0; 4])),
        (DeleteChannel(billing()), Ok([4, 0, 0, 0])),
        (
            DeleteChannel(channel("billing.dead")),
            Err(ErrorCode::DeadLetterChannel),
        ),
        (PauseChannel(channel("other")), Err(ErrorCode::ChannelNotFound)),
        (EmptyChannel(billing()), Ok([3, 0, 0, 0])),
        (DropWaiting(billing()), Ok([2, 0, 0, 0])),
        (Redrive(billing(), Selection::All), Ok([1, 0, 0, 0])),
        (Discard(billing(), Selection::First(5)), Ok([1, 0, 0, 0])),
        (Finish(billing(), Id(1)), Err(ErrorCode::MessageNotFound)),
        (Finish(billing(), Id(3)), Err(ErrorCode::InFlight)),
        (Finish(billing(), Id(4)), Ok([1, 0, 0, 0])),
        (seek(Position::End, false), Err(ErrorCode::WouldDrop)),
        (seek(Position::End, true), Ok([0, 3, 0, 0])),
        (seek(Position::Begin, false), Ok([5, 0, 0, 0])),
        (set("max_attempts", "off", false), Err(ErrorCode::HasDeadLetters)),
        (set("dedup_key", "body", false), Err(ErrorCode::KeysInUse)),
        (set("dedup_key", "body", true), Ok([0, 0, 0, 5])),
        (set("dedup_key", "", true), Ok([0, 0, 5, 5])),
    ]
}

fn counts(effect: &Effect) -> [u64; 4] {
    [effect.count.unwrap_or(0), effect.dropped, effect.kept, effect.keys]
}

#[test]
fn a_dry_run_has_the_refusals_and_counts_of_its_change() {
    for (change, expected) in changes() {
        let (mut rig, mut as_of) = (busy(), None);
        for options in [dry_run(), dry_run(), once(1)] {
            let result = rig.change(change.clone(), ChangeOptions { as_of, ..options });
            assert_eq!(
                result.as_ref().map(counts).map_err(|error| error.code),
                expected,
                "{change:?} {options:?}"
            );
            as_of = result.ok().and_then(|effect| effect.as_of);
        }
    }
}

#[test]
fn no_change_is_answered_before_a_majority_has_confirmed_the_leader() {
    for (change, _) in changes() {
        for options in [dry_run(), once(1)] {
            let mut rig = busy();
            let mut answer = rig.start_operation(Operation::Change(change.clone(), options));
            rig.propose();
            assert!(answer.try_recv().is_err(), "{change:?} {options:?}");
        }
    }
}

#[test]
fn a_request_that_comes_again_gets_its_first_answer_and_spares_later_messages() {
    let billing = || channel("billing");
    for change in [
        TopicChange::EmptyChannel(billing()),
        TopicChange::DeleteChannel(billing()),
        seek(Position::End, true),
    ] {
        let mut rig = busy();
        let first = rig.change(change.clone(), once(1)).unwrap();
        rig.change(TopicChange::CreateChannel(billing()), once(2)).unwrap();
        rig.publish("later");
        rig.restart();
        rig.lead_again();
        assert_eq!(counts(&rig.change(change, once(1)).unwrap()), counts(&first));
        assert_eq!(rig.unfinished("billing").last(), Some(&6));
        assert_eq!(TopicState::decode(&rig.group.state.encode()).unwrap(), rig.group.state);
    }
}

#[test]
fn a_change_waits_for_an_earlier_one_of_the_whole_topic() {
    let mut rig = busy();
    let _protecting = rig.start("/topic/configure?protect=on");
    let refused = rig.change(TopicChange::EmptyChannel(channel("billing")), once(1));
    assert_eq!(refused.unwrap_err().code, ErrorCode::Protected);
}

#[test]
fn a_bound_spares_what_came_after_its_preview() {
    let mut rig = Rig::new("keep=1h");
    let changes = [seek(Position::End, true), set("keep", "", false)];
    let previews = changes.map(|change| (rig.change(change.clone(), dry_run()).unwrap().as_of, change));
    rig.publish("a");
    let results = previews.map(|(as_of, change)| {
        rig.change(
            change,
            ChangeOptions {
                as_of,
                ..ChangeOptions::default()
            },
        )
        .err()
        .map(|error| error.code)
    });
    assert_eq!(
        (results, rig.unfinished("billing")),
        ([None, Some(ErrorCode::Changed)], vec![1])
    );
}

#[test]
fn given_order_keys_need_force_while_a_seek_could_replay_older_messages() {
    let mut rig = Rig::new("keep=1h");
    rig.publish("a/x");
    rig.empty("billing");
    assert_eq!(rig.refusal("/topic/configure?order_key=given"), ErrorCode::KeysInUse);
    rig.set("order_key=given&force=true");
}

fn subscribes(rig: &mut Rig, name: &str) -> bool {
    let consumer = rig.start_subscribe(name, 0);
    rig.settle();
    rig.consumers[consumer].answer.try_recv().unwrap().is_ok()
}

#[test]
fn an_ephemeral_channel_is_never_the_first_of_a_protected_topic() {
    let mut rig = Rig::new("");
    rig.change(TopicChange::DeleteChannel(channel("billing")), once(1))
        .unwrap();
    rig.set("protect=on");
    assert!(
        rig.change(TopicChange::CreateChannel(channel("x#ephemeral")), once(2))
            .is_err()
    );
    assert_eq!(
        ["x#ephemeral", "billing", "x#ephemeral"].map(|name| subscribes(&mut rig, name)),
        [false, true, true]
    );
}

#[test]
fn an_ended_view_becomes_an_ordinary_channel_only_on_request() {
    let mut rig = Rig::new("max_attempts=1");
    for (id, limit, has_view) in [(1, "off", false), (2, "8", true), (3, "off", false)] {
        rig.change(set("max_attempts", limit, false), once(id)).unwrap();
        assert_eq!(TopicState::decode(&rig.group.state.encode()).unwrap(), rig.group.state);
        assert_eq!(subscribes(&mut rig, "billing.dead"), has_view);
    }
    for path in [
        "/channel/seek?channel=billing.dead&to=end",
        "/channel/configure?channel=billing.dead&order=on",
    ] {
        assert_eq!(rig.refusal(path), ErrorCode::DeadLetterChannel);
    }
    rig.change(TopicChange::CreateChannel(channel("billing.dead")), once(4))
        .unwrap();
    assert!(subscribes(&mut rig, "billing.dead"));
}

#[test]
fn a_topic_with_only_ephemeral_channels_cannot_be_protected() {
    let mut rig = Rig::new("");
    rig.subscribe("x#ephemeral", 0);
    rig.change(TopicChange::DeleteChannel(channel("billing")), once(1))
        .unwrap();
    assert_eq!(rig.refusal("/topic/configure?protect=on"), ErrorCode::Ephemeral);
}

#[test]
fn a_request_that_found_nothing_takes_nothing_when_it_comes_again() {
    let mut rig = Rig::new("");
    for repeated in [false, true] {
        let effect = rig
            .change(TopicChange::DropWaiting(channel("billing")), once(1))
            .unwrap();
        assert_eq!((effect.count, effect.repeated), (Some(0), repeated));
        rig.publish(&repeated.to_string());
    }
    assert_eq!(rig.unfinished("billing"), [1, 2]);
}

#[test]
fn a_bound_ends_when_dead_letters_return_or_their_view_is_made_anew() {
    let discard = TopicChange::Discard(channel("billing"), Selection::All);
    for (change, limits) in [
        (seek(Position::End, true), &[][..]),
        (discard, &["max_attempts=off", "max_attempts=1"]),
    ] {
        let mut rig = busy();
        let as_of = rig.change(change.clone(), dry_run()).unwrap().as_of;
        rig.change(TopicChange::Redrive(channel("billing"), Selection::All), once(1))
            .unwrap();
        limits.iter().for_each(|limit| rig.set(limit));
        let refused = rig.change(change, ChangeOptions { as_of, ..once(2) });
        assert_eq!(refused.unwrap_err().code, ErrorCode::Changed);
    }
}
