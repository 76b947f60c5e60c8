//! Idempotent publish.

use nsquorum_api::{ChangeOptions, ErrorCode, Id, TopicChange};
use nsquorum_ids::NodeIncarnation;
use nsquorum_protocol::GivenKeys;
use nsquorum_storage::SpaceState;
use nsquorum_topic::SessionId;
use tokio::sync::oneshot::error::TryRecvError;

use super::rig::{DEDUP, NOTHING, REQ, Rig, checked};
use crate::publishing::publish::{PublishError, PublishResult};
use crate::topic_leader::tests::group::OTHER;
use crate::topic_shared::known_nodes::PeerLink;
use crate::topic_shared::topic_input::BodyRoom;
use crate::wire::{FromLeader, PublishFrame, ToLeader};

pub(super) const OTHER_SESSION: SessionId = SessionId {
    node: OTHER,
    incarnation: NodeIncarnation::new(1),
};

pub(super) fn with_other_node() -> Rig {
    let mut rig = Rig::new(DEDUP);
    rig.tell(|roles, now| roles.peer(OTHER, PeerLink::Up(OTHER_SESSION.incarnation), now));
    rig
}

fn publish_through_other(rig: &mut Rig, number: u64, words: &str) {
    let frame = PublishFrame {
        connection: None,
        number,
        base: 1,
        only: None,
        given: GivenKeys::default(),
        forwarded: None,
        messages: rig.messages(words, 0),
    };
    let now = rig.now;
    let leader = rig.roles.leader().expect("it leads");
    leader.request_of(OTHER_SESSION, ToLeader::Publish(frame), BodyRoom::Nothing, now);
}

pub(super) fn answers_to_other(rig: &mut Rig) -> Vec<PublishResult> {
    let answer = |frame| match frame {
        FromLeader::Answer { result, .. } => Some(result),
        _ => None,
    };
    rig.to_nodes.drain(..).filter_map(answer).collect()
}

#[test]
fn one_key_through_two_nodes_at_once_is_stored_once_and_neither_is_answered_on_hope() {
    for is_judged_between in [false, true] {
        let mut rig = with_other_node();
        let mut own = rig.start_publish("a", 0);
        if is_judged_between {
            rig.propose();
        }
        publish_through_other(&mut rig, 1, "a");
        rig.propose();
        assert_eq!(answers_to_other(&mut rig), []);
        rig.settle();
        assert_eq!(own.try_recv(), Ok(checked(1, 0)));
        assert_eq!(answers_to_other(&mut rig), [checked(1, 1)]);
    }
}

#[test]
fn a_publish_that_its_session_has_stored_gets_its_id_and_is_no_duplicate() {
    let mut rig = with_other_node();
    for _ in 0..2 {
        publish_through_other(&mut rig, 1, "a");
        rig.settle();
    }
    assert_eq!(answers_to_other(&mut rig), [checked(1, 0), checked(1, 0)]);
    assert_eq!(rig.stats().keys.map(|keys| keys.duplicates), Some(0));
}

#[test]
fn a_publish_that_its_session_has_stored_is_not_refused_by_a_full_disk() {
    let mut rig = with_other_node();
    for space in [SpaceState::Ok, SpaceState::RefuseAll] {
        rig.roles.set_space(space);
        publish_through_other(&mut rig, 1, "a");
        rig.settle();
    }
    assert_eq!(answers_to_other(&mut rig), [checked(1, 0), Err(PublishError::TimedOut)]);
}

#[test]
fn a_lookup_from_before_the_original_was_applied_does_not_make_a_key_new() {
    let mut rig = Rig::new(DEDUP);
    let _original = rig.start_publish("a", 0);
    rig.propose();
    let mut again = rig.start_publish("a", 0);
    rig.step();
    let stale = rig.jobs.pop_front().expect("a lookup").run_from_disk(&rig.group.log);
    rig.settle();
    rig.tell(|roles, now| roles.reader_done(stale, now));
    rig.settle();
    assert_eq!(again.try_recv(), Ok(checked(1, 1)));
}

#[test]
fn a_duplicate_or_conflict_of_a_batch_that_does_not_count_waits_for_the_next() {
    let mut rig = Rig::new(DEDUP);
    rig.refusals = 1;
    let mut answers = ["first", "a", "a", "a//other"].map(|words| {
        let answer = rig.start_publish(words, 0);
        rig.propose();
        answer
    });
    rig.settle();
    assert_eq!((rig.group.void, rig.stored().as_str()), (1, ""));
    assert!(
        answers
            .iter_mut()
            .all(|answer| answer.try_recv() == Err(TryRecvError::Empty))
    );
    rig.rest();
    let reused = Err(PublishError::KeyReused(Id(2)));
    assert_eq!(
        answers.map(|mut answer| answer.try_recv().expect("answered")),
        [checked(1, 0), checked(2, 0), checked(2, 1), reused]
    );
}

#[test]
fn a_leader_that_is_deposed_between_append_and_answer_leaves_one_message() {
    for is_lost in [false, true] {
        let mut rig = Rig::new(DEDUP);
        let mut answers = ["a", "a"].map(|words| rig.start_publish(words, 0));
        rig.propose();
        if is_lost {
            rig.group.lose_unapplied();
        }
        while rig.apply() {}
        rig.group.events.clear();
        rig.elect(OTHER);
        rig.settle();
        rig.lead_again();
        assert_eq!(answers[0].try_recv(), Ok(checked(1, 0)));
        assert_eq!(answers[1].try_recv(), Ok(checked(1, 1)));
        assert_eq!(rig.stored(), "a");
    }
}

#[test]
fn duplicates_inside_a_command_are_skipped_and_a_conflict_refuses_all_of_it() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("a");
    assert_eq!(rig.try_publish("b a c b", 0), checked(2, 2));
    assert_eq!(rig.try_publish("d a//other", 0), Err(PublishError::KeyReused(Id(1))));
    assert_eq!(rig.try_publish("d d//other", 0), Err(PublishError::KeyReusedWithin));
    assert_eq!(rig.try_publish("d", 0), checked(4, 0));
    rig.set("dedup_conflict=ignore");
    assert_eq!(rig.try_publish("a//other e", 0), checked(1, 1));
    assert_eq!(rig.stored(), "a b c d e");
    let counts = rig.stats().keys.expect("the topic has a rule");
    assert_eq!((counts.duplicates, counts.ignored_conflicts), (3, 1));
}

#[test]
fn a_duplicate_of_a_deferred_message_stores_nothing_and_does_not_change_its_time() {
    let mut rig = Rig::new(DEDUP);
    let worker = rig.subscribe("billing", 10);
    assert_eq!(rig.try_publish("a", 1000), checked(1, 0));
    assert_eq!(rig.try_publish("a", 0), checked(1, 1));
    assert_eq!(rig.try_publish("a", 5000), checked(1, 1));
    assert_eq!((&*rig.stored(), rig.stats_of("billing").deferred_count), ("a", 1));
    assert_eq!(rig.held(worker), NOTHING);
    rig.pass_ms(1000);
    assert_eq!(rig.drain(worker), [1]);
    assert_eq!(rig.roles.leader().expect("it leads").pipeline().deferred_waiting(), 0);
}

#[test]
fn overlapping_publishes_in_a_row_do_not_wait_for_each_other() {
    for are_judged_singly in [false, true] {
        let mut rig = Rig::new(DEDUP);
        let answers = ["a", "a b", "b"].map(|words| {
            let answer = rig.start_publish(words, 0);
            if are_judged_singly {
                rig.propose();
            }
            answer
        });
        rig.settle();
        let results = answers.map(|mut answer| answer.try_recv().expect("answered"));
        assert_eq!(results, [checked(1, 0), checked(1, 1), checked(2, 1)]);
        assert_eq!(rig.stored(), "a b");
    }
}

#[test]
fn the_window_counts_from_the_first_store_also_if_the_log_is_kept_longer() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=10s&keep=1h"));
    rig.publish("a");
    rig.empty("billing");
    rig.pass_ms(9999);
    assert_eq!(rig.try_publish("a", 0), checked(1, 1));
    rig.pass_ms(1);
    assert_eq!(rig.try_publish("a//corrected", 0), checked(2, 0));
    assert_eq!(rig.try_publish("a//corrected", 0), checked(2, 1));
}

#[test]
fn after_a_failed_lookup_the_publish_waits_for_another_leader() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("a");
    rig.group.log.damaged_keys.insert("a".into());
    let mut again = rig.start_publish("a", 0);
    rig.settle();
    assert_eq!((rig.unreadable, rig.roles.leads()), (1, None));
    rig.group.log.damaged_keys.clear();
    rig.lead_again();
    assert_eq!(again.try_recv(), Ok(checked(1, 1)));
}

#[test]
fn the_only_replica_refuses_the_publish_whose_lookup_fails_and_no_other() {
    let mut rig = Rig::new(DEDUP);
    rig.roles.set_only_replica(true);
    rig.group.log.damaged_keys.insert("b".into());
    let answers = ["a", "b", "c"].map(|words| rig.start_publish(words, 0));
    rig.settle();
    let results = answers.map(|mut answer| answer.try_recv().expect("answered"));
    assert_eq!(results, [checked(1, 0), Err(PublishError::Quarantined), checked(2, 0)]);
}

#[test]
fn a_full_disk_frees_the_keys_that_wait_and_not_those_that_are_proposed() {
    let mut rig = Rig::new(DEDUP);
    // Two are proposed, two are admitted behind them, and one is being examined.
    let mut answers = Vec::new();
    for words in ["a", "b", "c", "a"] {
        answers.push(rig.start_publish(words, 0));
        rig.propose();
    }
    answers.push(rig.start_publish("d", 0));
    rig.step();
    rig.roles.set_space(SpaceState::RefuseAll);
    rig.step();
    rig.roles.set_space(SpaceState::Ok);
    answers.extend(["e", "b", "c//other", "d//other"].map(|words| rig.start_publish(words, 0)));
    rig.propose();
    rig.settle();
    let results: Vec<_> = answers
        .iter_mut()
        .map(|answer| answer.try_recv().expect("answered"))
        .collect();
    assert_eq!(results[..2], [checked(1, 0), checked(2, 0)]);
    assert_eq!(results[2..5], [const { Err(PublishError::DiskFull) }; 3]);
    assert_eq!(
        results[5..],
        [checked(3, 0), checked(2, 1), checked(4, 0), checked(5, 0)]
    );
}

#[test]
fn a_key_whose_proposal_was_refused_on_a_full_disk_is_new_again() {
    let mut rig = Rig::new(DEDUP);
    rig.refusals = 1;
    let answers = ["a", "a"].map(|words| {
        let answer = rig.start_publish(words, 0);
        rig.propose();
        answer
    });
    rig.roles.set_space(SpaceState::RefuseAll);
    rig.rest();
    assert_eq!(
        answers.map(|mut answer| answer.try_recv()),
        [const { Ok(Err(PublishError::DiskFull)) }; 2]
    );
    rig.roles.set_space(SpaceState::Ok);
    assert_eq!(rig.try_publish("b a", 0), checked(1, 0));
    assert_eq!(rig.try_publish("a", 0), checked(2, 1));
}

#[test]
fn a_duplicate_or_a_conflict_is_answered_only_after_a_majority_has_confirmed_the_leader() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("a");
    for (words, is_ok) in [("a", true), ("a/x/other", false)] {
        let mut answer = rig.start_publish(words, 0);
        rig.propose();
        assert!(answer.try_recv().is_err(), "{words}");
        rig.settle();
        assert_eq!(answer.try_recv().unwrap().is_ok(), is_ok);
    }
    assert_eq!(rig.stored(), "a");
}

#[test]
fn another_body_with_the_same_length_and_checksum_is_no_duplicate() {
    let mut seen = std::collections::BTreeMap::new();
    let mut all = (1_u64..).map(|number| format!("a//{:020}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    let mut rig = Rig::new(DEDUP);
    let (one, other) = all
        .find_map(|words| Some((seen.insert(rig.messages(&words, 0)[0].crc32c, words.clone())?, words)))
        .unwrap();
    assert_eq!(
        rig.try_publish(&format!("{one} {other}"), 0),
        Err(PublishError::KeyReusedWithin)
    );
    let _admitted = rig.start_publish(&one, 0);
    for _ in ["admitted", "stored"] {
        assert_eq!(rig.try_publish(&other, 0), Err(PublishError::KeyReused(Id(1))));
    }
    assert_eq!(rig.try_publish(&one, 0), checked(1, 1));
}

#[test]
fn only_a_given_order_key_makes_the_same_bytes_another_message() {
    let mut rig = Rig::new(&format!("{DEDUP}&order_key=given&missing_key=accept"));
    for (order, expected) in [
        (Some("x"), checked(1, 0)),
        (Some("y"), Err(PublishError::KeyReused(Id(1)))),
        (Some("x"), checked(1, 1)),
        (None, checked(1, 1)),
    ] {
        rig.given.order = order.map(|key| key.as_bytes().into());
        assert_eq!(rig.try_publish("a/z", 0), expected);
    }
    rig.set("order_key=json:/o&force=true");
    assert_eq!(rig.try_publish("a/z", 0), checked(1, 1));
}

#[test]
fn an_unreadable_original_refuses_its_duplicate_until_its_key_has_expired() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=10s"));
    rig.roles.set_only_replica(true);
    rig.publish("a");
    (rig.group.log.damaged_entry, rig.group.log.is_cached) = (Some(rig.last_applied()), false);
    let answers = ["a", "b"].map(|words| rig.start_publish(words, 0));
    rig.settle();
    assert_eq!(
        answers.map(|mut answer| answer.try_recv().unwrap()),
        [Err(PublishError::Quarantined), checked(2, 0)]
    );
    rig.empty("billing");
    rig.pass_ms(10_000);
    rig.group.bodies.clear();
    assert_eq!((rig.try_publish("a", 0), rig.unreadable), (checked(3, 0), 1));
}

#[test]
fn a_release_frees_the_key_for_one_publish_which_comes_last() {
    const RELEASE: &str = "/topic/release_key?id=0000000000000001";
    let mut rig = Rig::new(&format!("{DEDUP}&order_key=json:/o&order=on&max_attempts=1"));
    rig.publish("a/x b/x");
    let worker = rig.subscribe("billing", 10);
    assert_eq!(rig.refusal(RELEASE), ErrorCode::StillDeliverable);
    rig.end(worker, 1, REQ);
    rig.set("protect=on");
    assert_eq!(rig.refusal(RELEASE), ErrorCode::Protected);
    rig.set("protect=off");
    let mut released = rig.start(RELEASE);
    let mut mended = rig.start_publish("a/x/mended", 0);
    rig.propose();
    rig.settle();
    assert_eq!(
        super::rig::effect(released.try_recv().unwrap()).unwrap().channels,
        ["billing"]
    );
    assert_eq!(mended.try_recv(), Ok(checked(3, 0)));
    assert_eq!(rig.count(RELEASE), 0);
    assert_eq!(rig.try_publish("a/x/mended", 0), checked(3, 1));
    assert_eq!(rig.drain(worker), [2, 3]);
}

#[test]
fn a_call_whose_key_was_released_is_stored_again_and_only_once() {
    let mut rig = Rig::new(&format!("{DEDUP}&max_attempts=1"));
    rig.call(7, 0, "a").unwrap();
    let worker = rig.subscribe("billing", 1);
    rig.end(worker, 1, REQ);
    assert_eq!(rig.count("/topic/release_key?id=0000000000000001"), 1);
    assert_eq!(rig.call(7, 50, "a/x/again"), checked(2, 0));
    assert_eq!(rig.call(7, 60, "a/x/again"), checked(2, 1));
}

#[test]
fn a_repeated_batch_stores_the_message_whose_key_was_released() {
    let mut rig = Rig::new(&format!("{DEDUP}&max_attempts=1"));
    rig.publish("a x");
    rig.call(7, 0, "a b").unwrap();
    let worker = rig.subscribe("billing", 3);
    rig.end(worker, 3, REQ);
    assert_eq!(rig.count("/topic/release_key?id=0000000000000003"), 1);
    assert_eq!(rig.call(7, 50, "a b/x/again"), checked(1, 1));
    assert_eq!(rig.stored(), "a x b b");
}

#[test]
fn after_the_dedup_window_a_repeated_call_stores_its_released_message_and_no_other() {
    for (words, again, stored) in [("a", "a/x/again", "a other a"), ("a b", "a/x/again b", "a b other a")] {
        let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1s&max_attempts=1"));
        let let_window_pass = |rig: &mut Rig| {
            for _ in 0..5 {
                rig.pass_ms(1000);
                rig.settle();
            }
        };
        rig.call(7, 0, words).unwrap();
        let worker = rig.subscribe("billing", 2);
        rig.ready(worker, 0);
        rig.end(worker, 1, REQ);
        rig.held(worker).into_iter().for_each(|seq| rig.finish(worker, seq));
        let_window_pass(&mut rig);
        assert_eq!(rig.count("/topic/release_key?id=0000000000000001"), 1);
        rig.call(8, 0, "other").unwrap();
        let_window_pass(&mut rig);
        rig.call(7, 50, again).unwrap();
        assert_eq!(rig.stored(), stored);
        rig.ready(worker, 2);
        rig.held(worker).into_iter().for_each(|seq| rig.finish(worker, seq));
        let_window_pass(&mut rig);
        rig.call(7, 90, again).unwrap();
        assert_eq!(rig.stored(), stored, "one release stores once");
    }
}

#[test]
fn a_repeated_batch_is_not_confirmed_if_the_release_of_its_duplicate_is_forgotten() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1s&max_attempts=1"));
    rig.publish("a");
    rig.call(7, 0, "b a").unwrap();
    let worker = rig.subscribe("billing", 2);
    rig.end(worker, 1, REQ);
    rig.finish(worker, 2);
    assert_eq!(rig.count("/topic/release_key?id=0000000000000001"), 1);
    rig.call(8, 0, "c d").unwrap();
    rig.held(worker).into_iter().for_each(|seq| rig.finish(worker, seq));
    for _ in 0..5 {
        rig.pass_ms(1000);
        rig.settle();
    }
    assert_eq!(rig.call(7, 50, "b a"), Err(PublishError::CallForgotten));
    assert_eq!(rig.call(8, 50, "c d"), checked(3, 2), "it came after the release");
    assert_eq!(rig.stored(), "a b c d");
}

#[test]
fn a_repeated_batch_stores_its_released_message_and_none_without_a_key() {
    let mut rig = Rig::new("dedup_key=json:/o&missing_key=accept&max_attempts=1");
    rig.call(7, 0, "a/x b").unwrap();
    let worker = rig.subscribe("billing", 1);
    rig.end(worker, 1, REQ);
    assert_eq!(rig.count("/topic/release_key?id=0000000000000001"), 1);
    assert_eq!(rig.call(7, 50, "a/x/again b"), checked(3, 1));
    assert_eq!(rig.call(7, 90, "a/x/again b"), checked(3, 2));
    assert_eq!(rig.stored(), "a b a");
}

#[test]
fn the_key_of_a_dead_letter_is_released_although_its_window_ends_meanwhile() {
    let mut rig = Rig::new("dedup_key=body&dedup_window=8s&max_attempts=1");
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    rig.end(worker, 1, REQ);
    rig.pass_ms(7000);
    rig.now = rig.now + std::time::Duration::from_secs(2);
    rig.propose();
    assert_eq!(rig.group.unapplied(), 1, "the expiry is under way");
    let options = ChangeOptions {
        request: Some(7),
        ..ChangeOptions::default()
    };
    let effect = rig
        .change(
            TopicChange::ReleaseKey {
                id: Id(1),
                force: false,
            },
            options,
        )
        .unwrap();
    assert_eq!((effect.count, effect.channels.len()), (Some(1), 1));
    assert!(rig.unfinished("billing.dead").is_empty());
}

#[test]
fn a_deferred_duplicate_of_a_message_in_flight_fails() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("a b");
    rig.subscribe("billing", 1);
    let in_flight = Some(PublishError::DuplicateInFlight(Id(1)));
    for (words, defer_ms, refusal) in [("a", 0, None), ("b", 500, None), ("a", 500, in_flight)] {
        assert_eq!(rig.try_publish(words, defer_ms).err(), refusal);
    }
}

#[test]
fn a_deferred_duplicate_fails_while_a_new_leader_does_not_know_who_holds_the_message() {
    let mut rig = with_other_node();
    rig.publish("a");
    rig.lead_again();
    assert_eq!(rig.try_publish("a", 500), Err(PublishError::DuplicateInFlight(Id(1))));
}

#[test]
fn a_short_publish_is_judged_without_another_thread_if_memory_suffices() {
    let mut rig = Rig::new(DEDUP);
    for (words, is_cached, is_inline) in [
        ("a", true, true),
        ("a", true, true),
        ("a", false, false),
        (&["a"; 200].join(" "), true, false),
    ] {
        rig.group.log.is_cached = is_cached;
        let _answer = rig.start_publish(words, 0);
        rig.step();
        assert_eq!(
            rig.jobs[0].run_from_memory(&rig.group.log).is_some(),
            is_inline,
            "{words}"
        );
        rig.settle();
    }
}

#[test]
fn a_refused_batch_names_its_bad_message_and_the_missing_part_of_its_key() {
    let mut rig = Rig::new(&format!("{DEDUP}&order_key=json:/o"));
    let mut refusal = |words| {
        let mut answer = rig.start_publish(words, 0);
        rig.settle();
        answer.try_recv().expect("answered").expect_err("refused").to_string()
    };
    let missing = "key missing: the topic's rule order_key finds none";
    assert_eq!(
        refusal("a/x b c/x"),
        format!("{missing} (message 2 of the batch, for json:/o)")
    );
    assert_eq!(refusal("b"), missing);
    assert_eq!(
        refusal("a/x b/x a/x/2"),
        "key reused within the command (message 3 of the batch)"
    );
}

#[test]
fn a_forced_release_needs_a_message_that_every_channel_has_finished_and_replays_skip_it() {
    let release = |rig: &mut Rig, force| {
        let effect = rig.change(TopicChange::ReleaseKey { id: Id(1), force }, ChangeOptions::default());
        effect.map(|effect| effect.count).map_err(|error| error.code)
    };
    let mut rig = Rig::new(DEDUP);
    rig.publish("a b");
    assert_eq!(release(&mut rig, true), Err(ErrorCode::StillDeliverable));
    let worker = rig.subscribe("billing", 5);
    rig.drain(worker);
    assert_eq!(release(&mut rig, false), Err(ErrorCode::StillDeliverable));
    rig.set("protect=on");
    assert_eq!(release(&mut rig, true), Err(ErrorCode::Protected));
    rig.set("protect=off");
    assert_eq!(release(&mut rig, true), Ok(Some(1)));
    assert_eq!(rig.try_publish("a//mended", 0), checked(3, 0));
    rig.operate("/channel/seek?channel=billing&to=begin").expect("sought");
    assert_eq!(rig.unfinished("billing"), [2, 3]);
}
