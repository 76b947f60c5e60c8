//! Forwarded requests at the cluster.

use std::sync::Arc;

use nsquorum_api::Id;
use nsquorum_api::forward::FirstVerdict;
use nsquorum_ids::{Mark, Original, Witness};
use nsquorum_protocol::GivenKeys;
use nsquorum_topic::{MessageIds, NewestAccepted, RunId, Seq};
use tokio::sync::oneshot;

use super::rig::{DEDUP, Rig, checked};
use crate::forwarding_state::forward_requests::{Forwarded, ForwardedSource, Forwarding};
use crate::publishing::publish::{ForwardRefusal, PublishError, PublishResult, Receipt};

const ALL_ACCEPTED: PublishResult = Ok(Receipt::Forwarded {
    refused: Vec::new(),
    mark: None,
    skipped: Vec::new(),
    ignored: Vec::new(),
    originals: Vec::new(),
});

fn without_mark(mut result: PublishResult) -> PublishResult {
    if let Ok(Receipt::Forwarded { mark, skipped, .. }) = &mut result {
        assert!(mark.take().is_some());
        skipped.clear();
    }
    result
}

fn newest(number: u64) -> NewestAccepted {
    NewestAccepted {
        number: Seq::new(number),
        fingerprint: 100 + number,
    }
}

/// From a node that knows the newest accepted message.
pub(super) fn start_forward(rig: &mut Rig, run: u64, first: u64, words: &str) -> oneshot::Receiver<PublishResult> {
    let known = rig.group.state.forwarded.newest(RunId::new(run)).unwrap_or_default();
    start_naming(rig, known, (run, first), words, 0)
}

/// One message for each word, numbered from `first`. Each has the rig's given keys.
fn start_naming(
    rig: &mut Rig,
    named: NewestAccepted,
    (run, first): (u64, u64),
    words: &str,
    defer_ms: u32,
) -> oneshot::Receiver<PublishResult> {
    let given = std::mem::take(&mut rig.given);
    let is_resent = rig.promises.are_resent;
    let first_verdict = std::mem::take(&mut rig.promises.first_verdict);
    let original = rig.promises.original.take();
    let source = |number| ForwardedSource {
        number: Seq::new(number),
        fingerprint: newest(number).fingerprint,
        is_resent,
        may_be_next_use: rig.promises.may_be_next_use,
        first_verdict,
        original,
        given: given.clone(),
    };
    let forwarded = Forwarded {
        run: RunId::new(run),
        account: 0,
        newest: named,
        mark: rig.promises.mark,
        witness: rig.promises.witness,
        sources: (first..).take(words.split(' ').count()).map(source).collect(),
    };
    rig.forwarding = Some(Forwarding::Inbound(Arc::new(forwarded)));
    let answer = rig.start_publish(words, defer_ms);
    rig.forwarding = None;
    answer
}

fn forward(rig: &mut Rig, run: u64, first: u64, words: &str) -> PublishResult {
    let mut answer = start_forward(rig, run, first, words);
    rig.settle();
    without_mark(answer.try_recv().expect("answered"))
}

#[test]
fn repeated_overlapping_and_late_requests_store_each_message_once() {
    let mut rig = Rig::new("");
    assert_eq!(forward(&mut rig, 7, 1, "a b"), ALL_ACCEPTED);
    rig.lead_again();
    assert_eq!(forward(&mut rig, 7, 1, "a b c"), ALL_ACCEPTED);
    assert_eq!(forward(&mut rig, 7, 4, "d"), ALL_ACCEPTED);
    assert_eq!(forward(&mut rig, 7, 1, "a b"), ALL_ACCEPTED);
    assert_eq!(rig.stored(), "a b c d");
}

#[test]
fn a_request_that_does_not_name_the_newest_message_stores_and_skips_nothing() {
    let mut rig = Rig::new("");
    assert_eq!(forward(&mut rig, 7, 1, "a b"), ALL_ACCEPTED);
    let of_clone = NewestAccepted {
        fingerprint: 1,
        ..newest(2)
    };
    for named in [NewestAccepted::default(), newest(1), of_clone] {
        let mut answer = start_naming(&mut rig, named, (7, 2), "x y", 0);
        rig.settle();
        assert_eq!(answer.try_recv(), Ok(Ok(Receipt::OtherNewest(newest(2)))));
    }
    assert_eq!(rig.stored(), "a b");
}

#[test]
fn another_run_may_give_the_same_numbers_to_other_messages() {
    let mut rig = Rig::new("");
    assert_eq!(forward(&mut rig, 7, 1, "a"), ALL_ACCEPTED);
    assert_eq!(forward(&mut rig, 8, 1, "b"), ALL_ACCEPTED);
    assert_eq!(rig.stored(), "a b");
}

#[test]
fn a_refusal_is_named_again_after_a_lost_answer_and_can_be_redriven() {
    let mut rig = Rig::new(DEDUP);
    let refusal = ForwardRefusal {
        number: 2,
        why: PublishError::KeyReused(Id(1)),
    };
    for _ in 0..2 {
        assert_eq!(
            forward(&mut rig, 7, 1, "a a//2 b"),
            Ok(Receipt::Forwarded {
                refused: vec![refusal.clone()],
                mark: None,
                skipped: Vec::new(),
                ignored: Vec::new(),
                originals: Vec::new(),
            })
        );
        assert_eq!(rig.stored(), "a b");
    }
    rig.set("dedup_conflict=store");
    assert_eq!(forward(&mut rig, 7, 2, "a//2"), ALL_ACCEPTED);
    assert_eq!(rig.stored(), "a b a");
}

#[test]
fn a_run_has_one_request_under_way() {
    let mut rig = Rig::new("");
    let mut first = start_forward(&mut rig, 7, 1, "a");
    rig.propose();
    let mut copy = start_forward(&mut rig, 7, 1, "a");
    let mut of_another_run = start_forward(&mut rig, 8, 1, "b");
    rig.settle();
    assert_eq!(first.try_recv().map(without_mark), Ok(ALL_ACCEPTED));
    assert_eq!(copy.try_recv(), Ok(Err(PublishError::RunBusy)));
    assert_eq!(of_another_run.try_recv().map(without_mark), Ok(ALL_ACCEPTED));
    assert_eq!(rig.stored(), "a b");
}

#[test]
fn a_request_whose_batch_does_not_count_is_stored_once_with_the_next() {
    let mut rig = Rig::new("");
    rig.refusals = 1;
    let mut answer = start_forward(&mut rig, 7, 1, "a b");
    rig.rest();
    assert_eq!(answer.try_recv().map(without_mark), Ok(ALL_ACCEPTED));
    assert_eq!(forward(&mut rig, 7, 1, "a b"), ALL_ACCEPTED);
    assert_eq!(rig.stored(), "a b");
}

#[test]
fn given_keys_count_under_a_rule_and_are_ignored_without_one() {
    for (settings, words, stored) in [("dedup_key=given", "a a", "a"), ("", "a b", "a b")] {
        let mut rig = Rig::new(settings);
        rig.given = GivenKeys {
            dedup: Some(Box::from(*b"RE-17")),
            order: Some(Box::from(*b"acme")),
            ..GivenKeys::default()
        };
        assert_eq!(forward(&mut rig, 7, 1, words), ALL_ACCEPTED);
        assert_eq!(rig.stored(), stored);
    }
}

/// Resends one message of this time, in a run of its own.
fn start_resend(rig: &mut Rig, timestamp: u64, word: &str) -> oneshot::Receiver<PublishResult> {
    rig.promises.are_resent = true;
    // A later use of a key may have the same bytes.
    rig.group.bodies.clear();
    rig.timestamp = timestamp;
    let run = rig.group.state.next_seq().get() * 1_000_000 + timestamp;
    start_forward(rig, run, 1, word)
}

fn resend(rig: &mut Rig, timestamp: u64, word: &str) -> String {
    let mut answer = start_resend(rig, timestamp, word);
    rig.settle();
    assert_eq!(answer.try_recv().map(without_mark), Ok(ALL_ACCEPTED));
    rig.stored()
}

#[test]
fn a_resent_message_is_a_duplicate_only_of_one_that_was_published_within_its_window() {
    for (conflict, again) in [("refuse", "a"), ("refuse", "a//2"), ("ignore", "a//2"), ("store", "a")] {
        let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1h&dedup_conflict={conflict}"));
        rig.timestamp = 10_000;
        rig.publish("a");
        rig.timestamp = 20_000;
        assert_eq!(forward(&mut rig, 7, 1, "a"), ALL_ACCEPTED);
        assert_eq!(rig.stored(), "a", "only a resend goes by timestamps");
        assert_eq!(resend(&mut rig, 20_000, again), "a a");
        assert_eq!(resend(&mut rig, 20_000 + 3599, again), "a a");
        assert_eq!(resend(&mut rig, 20_000 + 3600, again), "a a a");
    }
}

#[test]
fn a_resent_retry_is_recognised_after_the_window_while_the_original_is_kept() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1h&keep=2d"));
    rig.publish("a");
    rig.pass_ms(2 * 3_600_000);
    assert_eq!(resend(&mut rig, 2, "a"), "a");
}

#[test]
fn the_window_of_a_resent_message_runs_from_its_timestamp_also_while_it_is_in_the_pipeline() {
    for is_applied in [false, true] {
        let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1h"));
        let _answer = start_resend(&mut rig, 10_000, "a");
        if is_applied {
            rig.settle();
            rig.lead_again();
        }
        rig.timestamp = 10_000 + 3600;
        assert_eq!(rig.try_publish("a//2", 0), checked(2, 0));
        // Between two ordinary messages, timestamps decide nothing.
        rig.timestamp = 99_000;
        assert_eq!(rig.try_publish("a//2", 0), checked(2, 1));
    }
}

#[test]
fn an_old_resent_message_leaves_its_key_to_a_later_use() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1h"));
    // By its timestamp, the later use is no longer in force.
    rig.pass_ms(24_000_000);
    rig.timestamp = 20_000;
    rig.publish("a//2");
    assert_eq!(resend(&mut rig, 10_000, "a"), "a a");
    assert_eq!(resend(&mut rig, 10_001, "a"), "a a");
    rig.timestamp = 20_001;
    assert_eq!(rig.try_publish("a//2", 0), checked(1, 1));
}

/// Resends a message, and returns whether it is accepted.
fn resend_after(rig: &mut Rig, first_verdict: FirstVerdict, timestamp: u64, word: &str) -> bool {
    rig.promises.first_verdict = first_verdict;
    rig.promises.forget_keys();
    let mut answer = start_resend(rig, timestamp, word);
    rig.settle();
    let Ok(Ok(Receipt::Forwarded { refused, .. })) = answer.try_recv() else {
        panic!("no verdict");
    };
    refused.is_empty()
}

/// The topic's present messages become those of a restored backup.
pub(super) fn restore_here(rig: &mut Rig) {
    let next = rig.group.state.next_seq();
    rig.roles.set_message_ids(MessageIds::with_steps([(next, next.get())]));
}

fn with_conflicts(conflict: &str) -> Rig {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1h&dedup_conflict={conflict}"));
    rig.timestamp = 10_000;
    rig
}

#[test]
fn the_answer_names_the_accepted_messages_that_it_has_not_stored() {
    let mut rig = with_conflicts("ignore");
    rig.publish("c");
    assert_eq!(forward(&mut rig, 7, 1, "a"), ALL_ACCEPTED);
    let mut answer = start_forward(&mut rig, 7, 1, "a b c b//2 d");
    rig.settle();
    let Ok(Ok(Receipt::Forwarded { skipped, ignored, .. })) = answer.try_recv() else {
        panic!("no verdict");
    };
    assert_eq!(skipped, [1, 3, 4]);
    assert_eq!(ignored, [4]);
}

#[test]
fn a_stored_message_is_stored_beside_an_older_use_of_its_key_unless_that_has_another_body() {
    for conflict in ["refuse", "ignore", "store"] {
        for again in ["a", "a//2"] {
            let mut rig = with_conflicts(conflict);
            rig.publish("a");
            restore_here(&mut rig);
            let is_taken = again == "a" || conflict == "store";
            assert_eq!(resend_after(&mut rig, FirstVerdict::Stored, 10_005, again), is_taken);
            assert_eq!(resend_after(&mut rig, FirstVerdict::Other, 10_006, again), is_taken);
            assert_eq!(rig.stored(), if is_taken { "a a" } else { "a" });
        }
    }
}

#[test]
fn a_resent_conflicting_copy_leaves_the_key_to_the_first_message() {
    let mut rig = with_conflicts("store");
    rig.publish("a");
    assert!(resend_after(&mut rig, FirstVerdict::Stored, 10_005, "a//2"));
    assert_eq!(rig.try_publish("a", 0), checked(1, 1));
}

#[test]
fn a_stored_message_is_dropped_if_an_equal_one_was_resent_or_published_since() {
    for timestamp in [9_000, 11_000] {
        let mut rig = with_conflicts("refuse");
        assert!(resend_after(&mut rig, FirstVerdict::Other, timestamp, "a"));
        assert!(resend_after(&mut rig, FirstVerdict::Stored, 10_000, "a"));
        assert_eq!(rig.stored(), "a");
    }
    // A wrong clock makes the retry seem older.
    for timestamp in [9_000, 11_000] {
        let mut rig = with_conflicts("refuse");
        restore_here(&mut rig);
        rig.publish("a");
        assert!(resend_after(&mut rig, FirstVerdict::Stored, timestamp, "a"));
        assert_eq!(rig.stored(), "a");
    }
}

#[test]
fn a_resend_ignores_only_a_conflict_that_was_ignored_before() {
    let mut rig = with_conflicts("ignore");
    rig.publish("a");
    assert!(!resend_after(&mut rig, FirstVerdict::Stored, 9_000, "a//2"));
    assert!(!resend_after(&mut rig, FirstVerdict::Other, 11_000, "a//2"));
    assert!(resend_after(&mut rig, FirstVerdict::Ignored, 11_001, "a//2"));
    assert_eq!(rig.stored(), "a");
}

#[test]
fn a_keeping_host_gets_back_what_conflicts_with_a_key_from_before_the_restore() {
    let mut rig = with_conflicts("ignore");
    rig.publish("a");
    restore_here(&mut rig);
    rig.publish("b");
    assert!(resend_after(&mut rig, FirstVerdict::Stored, 10_000, "c"));
    rig.promises.are_resent = false;
    let mut refused_of = |run, mark| {
        rig.promises.mark = mark;
        let Ok(Receipt::Forwarded { refused, .. }) = forward(&mut rig, run, 1, "a a//2 b//2 c//2") else {
            panic!("no verdict");
        };
        refused.iter().map(|refusal| refusal.number).collect::<Vec<_>>()
    };
    assert_eq!(refused_of(7, Some(Mark::default())), [2, 4]);
    assert!(refused_of(8, None).is_empty());
}

#[test]
fn a_resent_message_is_no_second_use_of_its_own_key_when_the_topic_has_forgotten_its_run() {
    let mut rig = with_conflicts("refuse");
    assert_eq!(forward(&mut rig, 7, 1, "a"), ALL_ACCEPTED);
    // Each of these runs has a duplicate, and stores nothing.
    for run in 100..4_300 {
        drop(start_forward(&mut rig, run, 1, "a"));
    }
    rig.settle();
    assert!(rig.group.state.forwarded.accepted(RunId::new(7)).is_none());
    restore_here(&mut rig);
    rig.promises.are_resent = true;
    rig.promises.first_verdict = FirstVerdict::Stored;
    rig.promises.forget_keys();
    // The time on the way makes it seem later than its first arrival.
    rig.timestamp += 1;
    assert_eq!(forward(&mut rig, 7, 1, "a"), ALL_ACCEPTED);
    assert_eq!(rig.stored(), "a");
}

#[test]
fn a_duplicate_stays_one_after_its_key_has_expired_unless_its_original_is_lost() {
    let mut rig = with_conflicts("refuse");
    rig.publish("a");
    rig.promises.mark = Some(Mark::default());
    // The first answer is lost.
    for _ in 0..2 {
        let Ok(Receipt::Forwarded { originals, .. }) = forward(&mut rig, 7, 1, "b a") else {
            panic!("no verdict");
        };
        assert_eq!(originals, [Original { number: 2, id: 1 }]);
    }
    restore_here(&mut rig);
    rig.empty("billing");
    rig.pass_ms(3 * 3_600_000);
    assert!(rig.group.state.kept_from() > Seq::new(1));
    for (original, stored) in [(1, "a b"), (3, "a b a")] {
        rig.promises.original = Some(original);
        assert!(resend_after(&mut rig, FirstVerdict::Other, 10_000 + original, "a"));
        assert_eq!(rig.stored(), stored);
    }
}

#[test]
fn an_unexpected_resend_neither_stores_a_key_twice_nor_drops_a_stored_message() {
    for word in ["a", "a//2"] {
        let mut rig = with_conflicts("ignore");
        rig.publish("a");
        rig.promises.first_verdict = FirstVerdict::Stored;
        let answer = forward(&mut rig, 7, 1, word);
        assert!(matches!(answer, Ok(Receipt::Forwarded { refused, .. }) if refused.len() == 1));
        assert_eq!(rig.stored(), "a");
    }
}

#[test]
fn a_message_that_equals_an_unexpected_resend_goes_back_to_its_host() {
    let mut rig = with_conflicts("store");
    rig.publish("a");
    rig.promises.first_verdict = FirstVerdict::Stored;
    assert_eq!(forward(&mut rig, 7, 1, "b b//2"), ALL_ACCEPTED);
    rig.promises.may_be_next_use = true;
    let Ok(Receipt::Forwarded { refused, .. }) = forward(&mut rig, 8, 1, "a b b//2") else {
        panic!("no verdict");
    };
    assert_eq!(Vec::from_iter(refused.iter().map(|refusal| refusal.number)), [2, 3]);
}

#[test]
fn an_old_timestamp_gives_no_second_body_to_a_key_that_is_in_force() {
    let mut rig = with_conflicts("refuse");
    rig.pass_ms(11_000_000);
    rig.publish("a");
    assert!(!resend_after(&mut rig, FirstVerdict::Stored, 1, "a//2"));
    assert_eq!(rig.stored(), "a");
}

#[test]
fn a_missing_witness_is_a_gap_unless_its_run_may_be_forgotten() {
    let mut rig = with_conflicts("refuse");
    assert_eq!(forward(&mut rig, 7, 1, "a"), ALL_ACCEPTED);
    for run in 100..4_300 {
        drop(start_forward(&mut rig, run, 1, "a"));
    }
    rig.publish("b");
    assert!(rig.group.state.forwarded.accepted(RunId::new(7)).is_none());
    for (number, is_lost) in [(2, true), (1, false)] {
        rig.promises.mark = Some(Mark {
            epoch: 1,
            term: 1,
            next_id: number + 1,
        });
        rig.promises.witness = Some(Witness { run: 7, number });
        assert_eq!(matches!(forward(&mut rig, 8, 1, "c"), Ok(Receipt::InGap(_))), is_lost);
    }
}

#[test]
fn a_deferred_duplicate_of_a_due_message_is_left_to_its_host() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("due");
    rig.try_publish("waits", 60_000).unwrap();
    let mut answer = start_naming(&mut rig, NewestAccepted::default(), (7, 1), "due waits", 500);
    rig.settle();
    let Ok(Ok(Receipt::Forwarded { refused, skipped, .. })) = answer.try_recv() else {
        panic!("no receipt of a forwarded request");
    };
    let why = PublishError::DuplicateInFlight(Id(1));
    assert_eq!((refused, skipped), (vec![ForwardRefusal { number: 1, why }], vec![2]));
}
