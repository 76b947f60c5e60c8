//! The leases of consumers over HTTP. Each batch also shows that the state survives its encoding.

use std::time::Duration;

use nsquorum_ids::{FeatureLevel, Term};
use nsquorum_topic::{
    Attempts, DeliveryId, Ending, Event, Lease, LeaseChange, LogTime, PollId, RequeueCause, SeekTarget, Seq, StepKind,
};

use super::topic::{HOUR, Topic, batch, range};

fn delivery(number: u64) -> DeliveryId {
    DeliveryId {
        term: Term::new(1),
        number,
    }
}

fn lease(seq: u64, number: u64) -> Lease {
    Lease {
        seq: Seq::new(seq),
        delivery: delivery(number),
        attempts: Attempts::new(1),
        holder: "wörker".into(),
        poll: PollId::new(7),
        length: Duration::from_secs(60),
        latest_end: LogTime::new(HOUR),
    }
}

/// Three messages, of which the first two have leases of the delivery 5.
fn leased() -> Topic {
    let mut topic = Topic::with("max_attempts=3 keep=1h");
    topic.level = FeatureLevel::new(16);
    topic.publish(3);
    topic.change(LeaseChange::Grant(vec![lease(1, 5), lease(2, 5)]));
    topic
}

impl Topic {
    fn change(&mut self, change: LeaseChange) {
        let channel = self.id("billing");
        self.events(&[Event::Leases { channel, change }]);
    }

    fn leased(&self) -> Vec<u64> {
        self.channel("billing").leases().map(|lease| lease.seq.get()).collect()
    }
}

#[test]
fn a_lease_ends_with_its_delivery_or_its_message() {
    let end = |number| LeaseChange::End {
        seq: Seq::new(1),
        delivery: delivery(number),
    };
    let mut topic = leased();
    assert_eq!(topic.channel("billing").lease(Seq::new(1)), Some(&lease(1, 5)));
    topic.change(end(4));
    assert_eq!(topic.leased(), [1, 2]);
    topic.change(end(5));
    topic.fail("billing", 2, 1);
    assert!(!topic.state.has_leases());

    let mut topic = leased();
    topic.finish("billing", 2, 2);
    assert_eq!(topic.leased(), [1]);
    topic.seek("billing", SeekTarget::Begin, false).unwrap();
    assert!(!topic.state.has_leases());
}

#[test]
fn an_outdated_grant_changes_nothing() {
    let mut topic = leased();
    topic.publish(2);
    topic.finish("billing", 3, 3);
    topic.fail("billing", 4, 3);
    topic.events(&[Event::Requeue {
        channel: topic.id("billing"),
        seq: Seq::new(5),
        attempts: Attempts::new(1),
        not_before: Some(LogTime::new(HOUR)),
        cause: RequeueCause::Requeue,
        consumer: Box::default(),
    }]);
    topic.change(LeaseChange::LateFinish(vec![range(2, 2)]));
    let before = topic.channel("billing").clone();
    let shorter = Lease {
        length: Duration::from_secs(1),
        ..lease(1, 5)
    };
    let mut outdated = vec![lease(1, 4), shorter];
    outdated.extend((2..=6).map(|seq| lease(seq, 9)));
    topic.change(LeaseChange::Grant(outdated));
    assert_eq!(topic.channel("billing"), &before);
}

#[test]
fn no_lease_survives_a_restore_and_a_suspect_finish_counts_then() {
    let mut topic = leased();
    topic.change(LeaseChange::LateFinish(vec![range(2, 3)]));
    assert_eq!(topic.unfinished("billing"), [1, 2]);
    topic.level = FeatureLevel::new(13);
    topic.events(&[Event::ForgetSessions]);
    assert!(!topic.state.has_leases());
    assert_eq!(topic.unfinished("billing"), [1]);
}

#[test]
fn a_late_finish_is_consumed_in_the_history_before_and_after_the_later_lease_ends() {
    let mut topic = leased();
    topic.change(LeaseChange::LateFinish(vec![range(1, 1)]));
    let waiting = topic.history("billing", 1);
    let steps: Vec<_> = waiting.steps.iter().map(|step| step.kind.clone()).collect();
    assert_eq!(steps, [StepKind::Ended(Ending::Consumed)]);
    assert_eq!(waiting.ending, Some(Ending::Consumed));
    assert!(waiting.is_complete);
    assert_eq!(topic.history("billing", 2).ending, None);

    topic.fail("billing", 1, 2);
    assert_eq!(topic.unfinished("billing"), [2, 3]);
    assert_eq!(topic.history("billing", 1), waiting);
}

#[test]
fn an_earlier_level_has_no_leases() {
    let mut topic = Topic::with("keep=1h");
    topic.level = FeatureLevel::new(15);
    topic.publish(1);
    let grant = Event::Leases {
        channel: topic.id("billing"),
        change: LeaseChange::Grant(vec![lease(1, 5)]),
    };
    assert_eq!(topic.apply(batch(&[grant], 0)).contradictions, 1);
}

#[test]
fn only_an_offer_leases_a_message_of_its_own_batch_and_only_from_level_18_on() {
    let of_third = || vec![lease(3, 5)];
    for (level, change, leased) in [
        (18, LeaseChange::Offer(of_third()), vec![3]),
        (18, LeaseChange::Grant(of_third()), vec![]),
        (17, LeaseChange::Offer(of_third()), vec![]),
    ] {
        let mut topic = Topic::with("keep=1h");
        topic.level = FeatureLevel::new(level);
        topic.publish(2);
        let channel = topic.id("billing");
        topic.apply(batch(&[Event::Leases { channel, change }], 1));
        assert_eq!(topic.leased(), leased);
    }
}
