//! The copies of a forwarding node.

use std::time::Duration;

use nsquorum_ids::{ClusterId, FeatureLevel, Gap, Mark, Original};
use nsquorum_topic::{Acknowledgement, CopyEvent, CopyLimits, Event, NewMessage, RunId, Seq};

use super::topic::{Topic, batch, create, message, range};

const LINEAGE: ClusterId = ClusterId::new([1; 16]);
const HOUR: u64 = 3_600_000_000_000;

fn host(messages: usize) -> Topic {
    let mut topic = Topic::new();
    topic.level = FeatureLevel::new(14);
    topic.events(&[create("forward"), Event::BeginRun { run: RunId::new(7) }]);
    topic.publish(messages);
    topic
}

const fn mark(epoch: u64, next_id: u64) -> Mark {
    Mark {
        epoch,
        term: 1,
        next_id,
    }
}

fn keep(topic: &mut Topic, number: u64, mark: Mark) {
    topic.events(&[Event::Copies(CopyEvent::Keep {
        channel: topic.id("forward"),
        acknowledgement: Acknowledgement { lineage: LINEAGE, mark },
        bytes: 100,
        ranges: vec![range(number, number)],
    })]);
}

/// Returns what is unfinished afterwards.
fn resend(topic: &mut Topic, after: Mark) -> Vec<u64> {
    let gap = Gap { after, last_id: 9_999 };
    topic.events(&[Event::Copies(CopyEvent::Resend {
        channel: topic.id("forward"),
        lineage: LINEAGE,
        gap,
    })]);
    topic.unfinished("forward")
}

fn reopened(topic: &Topic) -> Vec<u64> {
    topic.state.copies().reopened().iter().map(Seq::get).collect()
}

fn release(topic: &mut Topic, bytes_max: u64) -> u64 {
    let limits = CopyLimits {
        age_max: Duration::from_nanos(HOUR),
        bytes_max,
    };
    topic.events(&[Event::Copies(CopyEvent::Release(limits))]);
    topic.state.copies().numbers().len()
}

#[test]
fn only_what_the_cluster_took_in_the_gap_is_reopened_and_keeps_its_run_and_its_log() {
    let mut topic = host(4);
    topic.finish("forward", 3, 3);
    // The first one was refused, and redriven later.
    for (number, next_id) in [(2, 11), (3, 12), (4, 13), (1, 14)] {
        keep(&mut topic, number, mark(1, next_id));
    }
    topic.start_leader(0);
    topic.events(&[Event::BeginRun { run: RunId::new(8) }]);
    assert!(topic.unfinished("forward").is_empty());
    assert_eq!(resend(&mut topic, mark(1, 11)), [1, 4]);
    assert_eq!(reopened(&topic), [1, 4]);
    assert_eq!(topic.state.runs.of(Seq::new(1)), Some(RunId::new(7)));
    assert!(topic.state.points.at(Seq::new(1)).is_some());
    assert_eq!(topic.state.copies().latest_mark(LINEAGE), Some(mark(1, 11)));
}

#[test]
fn a_rewrite_of_the_log_must_carry_the_copies() {
    let mut topic = host(3);
    keep(&mut topic, 1, mark(1, 2));
    topic.finish("forward", 2, 3);
    assert!(!topic.retain(1, 3, &[]));
    assert!(topic.retain(1, 3, &[1]));
    assert!(topic.state.retained.at(Seq::new(1)).is_some());
    release(&mut topic, 0);
    assert!(topic.state.retained.at(Seq::new(1)).is_none());
}

#[test]
fn many_requests_take_bounded_room_and_no_resend_reaches_into_an_earlier_epoch() {
    let mut topic = host(900);
    for number in 1..=900 {
        keep(&mut topic, number, mark(if number < 302 { 1 } else { 302 }, number + 1));
    }
    let with_copies = topic.state.encode().len();
    assert!((595..=601).contains(&resend(&mut topic, mark(302, 601))[0]));
    assert_eq!(resend(&mut topic, mark(302, 302)), Vec::from_iter(302..=900));
    assert!(with_copies - host(900).state.encode().len() < 30_000);
}

#[test]
fn copies_age_only_while_the_node_runs_and_a_released_one_that_is_lost_is_noted() {
    let mut topic = host(3);
    (1..=3).for_each(|number| keep(&mut topic, number, mark(1, number + 1)));
    topic.start_leader(100 * HOUR);
    assert_eq!([300, 299].map(|bytes_max| release(&mut topic, bytes_max)), [3, 2]);
    assert_eq!(resend(&mut topic, mark(1, 3)), [3]);
    assert_eq!(topic.state.copies().incomplete_at(), None);
    topic.time += HOUR;
    assert_eq!(release(&mut topic, 300), 0);
    resend(&mut topic, mark(1, 2));
    assert!(topic.state.copies().incomplete_at().is_some());
    assert_eq!(topic.state.copies().latest_mark(LINEAGE), Some(mark(1, 2)));
}

#[test]
fn a_redriven_dead_letter_is_resent_only_if_it_was_reopened() {
    let mut topic = host(2);
    topic.configure(Some("forward"), "max_attempts=1").unwrap();
    topic.fail("forward", 1, 1);
    keep(&mut topic, 2, mark(1, 2));
    resend(&mut topic, mark(1, 1));
    topic.fail("forward", 2, 1);
    topic.redrive("forward", 1, 2).unwrap();
    assert_eq!(reopened(&topic), [2]);
    keep(&mut topic, 2, mark(10_000, 10_001));
    assert!(reopened(&topic).is_empty());
}

#[test]
fn a_copy_counts_as_stored_only_for_the_topic_that_first_judged_it() {
    let stored = |topic: &Topic| {
        let verdicts = topic.state.copies().first_verdicts();
        (1..=4)
            .filter(|number| verdicts.was_stored(Seq::new(*number)))
            .collect::<Vec<u64>>()
    };
    let mut topic = host(4);
    keep(&mut topic, 1, mark(1, 2));
    keep(&mut topic, 2, mark(1, 3));
    topic.events(&[Event::Copies(CopyEvent::Stored(vec![range(1, 4)]))]);
    assert_eq!(stored(&topic), [1, 2]);
    resend(&mut topic, mark(1, 2));
    keep(&mut topic, 2, mark(500, 501));
    keep(&mut topic, 3, mark(500, 502));
    topic.events(&[Event::Copies(CopyEvent::Stored(vec![range(3, 3)]))]);
    assert_eq!(stored(&topic), [1, 2, 3]);
    assert_eq!(resend(&mut topic, mark(1, 2)), [2, 3, 4]);
    assert_eq!(stored(&topic), [1, 2]);
    release(&mut topic, 0);
    assert_eq!(stored(&topic), [2]);
    // The log of the epoch 900 is restored, and then that of the first one again.
    keep(&mut topic, 4, mark(900, 902));
    topic.events(&[Event::Copies(CopyEvent::Stored(vec![range(4, 4)]))]);
    resend(&mut topic, mark(900, 901));
    assert_eq!(stored(&topic), [2, 4]);
    keep(&mut topic, 4, mark(2_000, 2_001));
    resend(&mut topic, mark(1, 2));
    assert_eq!(stored(&topic), [2]);
}

#[test]
fn a_deferred_copy_keeps_its_time_and_takes_no_room_from_deferred_messages() {
    let mut topic = host(0);
    topic.level = FeatureLevel::new(15);
    let mut deferred = batch(&[], 0);
    deferred.push_message(&NewMessage {
        defer_ms: 60_000,
        ..message()
    });
    topic.apply(deferred);
    let due = topic.state.queue.deferrals.due_of(Seq::new(1)).unwrap();
    keep(&mut topic, 1, mark(1, 2));
    assert_eq!(topic.state.usage().deferred, 0);
    assert_eq!(topic.state.copies().due_of(Seq::new(1)), Some(due));
    release(&mut topic, 0);
    assert_eq!(topic.state.copies().deferred_count(), 0);
}

#[test]
fn an_original_counts_only_in_its_lineage_and_only_while_its_id_cannot_be_another_messages() {
    let mut topic = host(3);
    topic.level = FeatureLevel::new(15);
    for number in 1..=3 {
        keep(&mut topic, number, mark(1, 10 * number));
    }
    let originals = vec![Original { number: 2, id: 9 }, Original { number: 3, id: 10 }];
    let lineage = LINEAGE;
    topic.events(&[Event::Copies(CopyEvent::Duplicates { lineage, originals })]);
    let gap = Gap {
        after: mark(1, 19),
        ..Gap::EVERYTHING
    };
    let channel = topic.id("forward");
    topic.events(&[Event::Copies(CopyEvent::Resend { channel, lineage, gap })]);
    let copies = topic.state.copies();
    assert_eq!(
        [2, 3].map(|number| copies.original_of(Seq::new(number), lineage)),
        [Some(9), None]
    );
    assert_eq!(copies.original_of(Seq::new(2), ClusterId::new([2; 16])), None);
}
