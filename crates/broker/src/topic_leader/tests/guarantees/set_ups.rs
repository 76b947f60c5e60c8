//! Setting up a topic and its channels in one step.

use nsquorum_api::{ChangeOptions, ChannelSetUp, Effect, Error, ErrorCode, SetUp, TopicChange};
use nsquorum_consensus::FirstSetUp;
use nsquorum_ids::NodeId;

use super::rig::{NOTHING, Rig, checked};
use crate::administration::operation::{Operation, parse_set_up};
use crate::topic_leader::tests::group::ME;
use crate::topic_leader::tests::{channel, topic};
use crate::topic_shared::topic_context::LeaderLimits;

fn set_up(dedup_key: &str, channels: &[&str]) -> TopicChange {
    let only_created = |name: &&str| ChannelSetUp {
        name: channel(name),
        settings: Vec::new(),
    };
    TopicChange::SetUp(SetUp {
        settings: vec![("dedup_key".to_owned(), dedup_key.to_owned())],
        channels: channels.iter().map(only_created).collect(),
        force: false,
    })
}

fn apply(rig: &mut Rig, change: TopicChange) -> Result<Effect, Error> {
    rig.change(change, ChangeOptions::default())
}

/// Tells the next leader that the topic was created with a dedup key and two channels.
fn offer_first_set_up(rig: &mut Rig) {
    let parsed = parse_set_up(&topic(), &set_up("json:/d", &["archive", "billing"]));
    let first = FirstSetUp::new(&parsed.expect("valid").expect("a set-up"), 5, NodeId::new(1));
    rig.roles.set_first_set_up(Some(first));
}

#[test]
fn a_topic_that_is_created_with_a_set_up_stores_no_message_before_it() {
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    let mut answers = ["a", "a"].map(|words| rig.start_publish(words, 0));
    offer_first_set_up(&mut rig);
    rig.lead_again();
    assert_eq!(answers[1].try_recv(), Ok(checked(1, 1)));
    assert_eq!([rig.unfinished("archive"), rig.unfinished("billing")], [[1], [1]]);
}

#[test]
fn the_next_leader_applies_the_first_set_up_if_the_first_one_dies_before_it() {
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    offer_first_set_up(&mut rig);
    rig.elect(ME);
    while rig.apply() || rig.hear() {}
    rig.restart();
    offer_first_set_up(&mut rig);
    rig.lead_again();
    rig.publish("a a");
    assert_eq!(rig.unfinished("billing"), [1]);
}

#[test]
fn a_first_set_up_that_stays_in_the_metadata_undoes_no_later_change() {
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    offer_first_set_up(&mut rig);
    rig.lead_again();
    rig.set("dedup_key=");
    offer_first_set_up(&mut rig);
    rig.lead_again();
    assert_eq!(rig.group.state.settings().dedup_key(), None);
}

#[test]
fn channels_that_lookup_services_know_miss_no_message_beside_a_first_set_up() {
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    rig.roles.settings().asks_for_channels = true;
    let mut answer = rig.start_publish("a", 0);
    offer_first_set_up(&mut rig);
    rig.lead_again();
    let term = rig.group.term;
    let leader = rig.roles.leader().expect("it leads");
    leader.channels_known(term, vec![channel("mailing")]);
    rig.settle();
    assert_eq!(answer.try_recv(), Ok(checked(1, 0)));
    assert_eq!([rig.unfinished("mailing"), rig.unfinished("billing")], [[1], [1]]);
}

#[test]
fn the_preview_says_which_messages_new_channels_get() {
    let preview = |rig: &mut Rig, channels| {
        let options = ChangeOptions {
            dry_run: true,
            ..ChangeOptions::default()
        };
        let effect = rig.change(set_up("json:/d", channels), options).expect("allowed");
        (effect.count, effect.missed)
    };
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    rig.lead_again();
    rig.publish("a b");
    assert_eq!(preview(&mut rig, &["archive", "billing"]), (Some(2), 0));
    let worker = rig.subscribe("billing", 1);
    assert_eq!(preview(&mut rig, &["archive", "billing"]), (Some(2), 0));
    rig.finish(worker, 1);
    assert_eq!(preview(&mut rig, &["archive", "billing"]), (Some(0), 2));
    apply(&mut rig, set_up("json:/d", &["archive", "billing"])).expect("set up");
    assert_eq!(rig.unfinished("archive"), NOTHING);
}

#[test]
fn of_two_set_ups_at_once_the_later_one_is_whole_or_not_at_all() {
    let mut rig = Rig::new("");
    let start = |rig: &mut Rig, change| rig.start_operation(Operation::Change(change, ChangeOptions::default()));
    let mut first = start(&mut rig, set_up("json:/d", &["archive"]));
    rig.propose();
    let _publish = rig.start_publish("a/x", 0);
    rig.settle();
    let mut second = start(&mut rig, set_up("json:/o", &["mailing"]));
    rig.settle();
    assert!(first.try_recv().expect("answered").is_ok());
    let refusal = second.try_recv().expect("answered").expect_err("refused");
    assert_eq!(refusal.code, ErrorCode::KeysInUse);
    assert!(rig.group.state.channel_by_name(&channel("mailing")).is_none());
}

#[test]
fn a_protected_topic_takes_new_channels_and_no_new_setting() {
    let mut rig = Rig::new("dedup_key=json:/d&protect=on");
    let refusal = apply(&mut rig, set_up("json:/o", &["archive"])).expect_err("refused");
    assert_eq!(refusal.code, ErrorCode::Protected);
    assert!(rig.group.state.channel_by_name(&channel("archive")).is_none());
    let effect = apply(&mut rig, set_up("json:/d", &["archive", "billing"])).expect("set up");
    assert_eq!(effect.channels, ["archive"]);
}

#[test]
fn a_protected_topic_takes_a_new_channel_with_settings_only_from_a_set_up() {
    let with_attempts = |attempts: &str| {
        TopicChange::SetUp(SetUp {
            settings: Vec::new(),
            channels: vec![ChannelSetUp {
                name: channel("archive"),
                settings: vec![("max_attempts".to_owned(), attempts.to_owned())],
            }],
            force: false,
        })
    };
    let mut rig = Rig::new("protect=on");
    assert_eq!(
        rig.refusal("/channel/configure?channel=archive&max_attempts=8"),
        ErrorCode::Protected
    );
    apply(&mut rig, with_attempts("8")).expect("set up");
    assert_eq!(
        apply(&mut rig, with_attempts("3")).expect_err("refused").code,
        ErrorCode::Protected
    );
    assert_eq!(
        rig.channel("archive").rules().max_attempts,
        Some(nsquorum_topic::Attempts::new(8))
    );
}
