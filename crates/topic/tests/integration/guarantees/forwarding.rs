//! Runs at a forwarding node, and their accepted numbers at the cluster.

use nsquorum_topic::{Event, NewestAccepted, RunId, Seq};

use super::topic::{Topic, create, range};

fn begin(run: u64) -> Event {
    Event::BeginRun { run: RunId::new(run) }
}

fn runs(topic: &Topic, numbers: [u64; 3]) -> [Option<u64>; 3] {
    numbers.map(|number| topic.state.runs.of(Seq::new(number)).map(RunId::get))
}

#[test]
fn a_run_takes_the_messages_without_one_and_ends_with_its_leader() {
    let mut topic = Topic::of_level_13();
    topic.events(&[create("forward")]);
    topic.publish(1);
    assert_eq!(runs(&topic, [1, 2, 3]), [None; 3]);
    topic.events(&[begin(7), begin(8)]);
    topic.publish(1);
    topic.start_leader(0);
    topic.publish(1);
    assert_eq!(runs(&topic, [1, 2, 3]), [Some(7), Some(7), None]);
    topic.events(&[begin(9)]);
    assert_eq!(runs(&topic, [1, 2, 3]), [Some(7), Some(7), Some(9)]);
}

#[test]
fn restarts_do_not_grow_the_state_once_their_messages_are_forwarded() {
    let mut topic = Topic::of_level_13();
    topic.events(&[create("forward")]);
    let mut sizes = Vec::new();
    for run in 1..=20 {
        topic.start_leader(0);
        topic.events(&[begin(run)]);
        topic.publish(1);
        topic.finish("forward", run, run);
        sizes.push(topic.state.encode().len());
    }
    assert_eq!(sizes[19], sizes[9]);
}

#[test]
fn a_message_that_is_written_into_the_log_again_keeps_its_run() {
    let mut topic = Topic::of_level_13();
    topic.events(&[create("forward"), begin(7)]);
    topic.publish(3);
    topic.finish("forward", 2, 3);
    topic.start_leader(0);
    topic.events(&[begin(8)]);
    assert!(topic.retain(1, 3, &[1]));
    topic.start_leader(0);
    topic.events(&[begin(9)]);
    assert_eq!(topic.state.runs.of(Seq::new(1)), Some(RunId::new(7)));
}

#[test]
fn accepted_numbers_add_up_for_each_run_and_outlast_leaders() {
    let mut topic = Topic::of_level_13();
    let accept = |run, first, last| Event::Forwarded {
        run: RunId::new(run),
        account: 1,
        newest: NewestAccepted {
            number: Seq::new(last),
            fingerprint: 100 + last,
        },
        ranges: vec![range(first, last)],
    };
    topic.events(&[accept(7, 1, 2), accept(8, 3, 3), accept(7, 4, 4)]);
    topic.start_leader(0);
    let accepted = topic.state.forwarded.accepted(RunId::new(7)).unwrap();
    assert_eq!(accepted.ranges().collect::<Vec<_>>(), [range(1, 2), range(4, 4)]);
    assert_eq!(topic.state.forwarded.newest(RunId::new(7)).unwrap().fingerprint, 104);
}

#[test]
fn a_renamed_run_keeps_its_messages_and_stays_open() {
    let mut topic = Topic::of_level_13();
    topic.events(&[create("forward"), begin(7)]);
    topic.publish(1);
    topic.start_leader(0);
    topic.events(&[begin(8)]);
    topic.publish(1);
    topic.events(&[Event::RenameRun {
        old: RunId::new(8),
        new: RunId::new(9),
    }]);
    assert_eq!(runs(&topic, [1, 2, 3]), [Some(7), Some(9), Some(9)]);
}
