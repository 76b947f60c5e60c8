//! Changes of settings among other proposals, and requests on their way to the leader.

use nsquorum_api::ErrorCode;
use nsquorum_api::TopicChange;
use nsquorum_ids::{NodeIncarnation, Term};
use nsquorum_topic::{KeyError, SessionId};
use tokio::sync::oneshot::error::TryRecvError;

use super::rig::{DEDUP, Rig, checked};
use crate::consuming::subscription::SubscribeError;
use crate::leader_proxy::ProxyOutput;
use crate::publishing::publish::{PublishError, Receipt};
use crate::topic_leader::tests::group::OTHER;
use crate::topic_task::RoleOutput;
use crate::wire::{Association, Framed, FromLeader, ToLeader};

#[test]
fn a_change_of_settings_holds_for_the_publishes_behind_it_and_for_none_before() {
    let mut rig = Rig::new("");
    let mut before = rig.start_publish("a//1", 0);
    let mut change = rig.start(&format!("/topic/configure?{DEDUP}"));
    rig.step();
    let mut behind = ["a//2", "a//2"].map(|words| rig.start_publish(words, 0));
    rig.settle();
    assert!(matches!(change.try_recv(), Ok(Ok(_))));
    assert!(matches!(before.try_recv(), Ok(Ok(Receipt::Stored(_)))));
    assert_eq!(behind[0].try_recv(), Ok(checked(2, 0)));
    assert_eq!(behind[1].try_recv(), Ok(checked(2, 1)));
}

#[test]
fn no_publish_overtakes_a_change_of_settings_whose_proposal_was_refused() {
    let mut rig = Rig::new("");
    rig.refusals = 1;
    let mut change = rig.start(&format!("/topic/configure?{DEDUP}"));
    rig.step();
    let mut behind = rig.start_publish("a a", 0);
    rig.settle();
    assert_eq!((rig.group.refused, rig.stored().as_str()), (1, ""));
    assert_eq!(change.try_recv(), Err(TryRecvError::Empty));
    rig.rest();
    assert!(matches!(change.try_recv(), Ok(Ok(_))));
    assert_eq!(behind.try_recv(), Ok(checked(1, 1)));
}

#[test]
fn a_void_change_of_settings_is_answered_only_when_it_has_been_applied() {
    let mut rig = Rig::new("");
    rig.refusals = 1;
    let mut before = rig.start_publish("a//1", 0);
    rig.step();
    let mut change = rig.start(&format!("/topic/configure?{DEDUP}"));
    rig.step();
    let mut behind = rig.start_publish("a//2", 0);
    rig.settle();
    assert_eq!(rig.group.void, 1);
    assert_eq!(change.try_recv(), Err(TryRecvError::Empty));
    rig.rest();
    assert!(matches!(change.try_recv(), Ok(Ok(_))));
    assert!(matches!(before.try_recv(), Ok(Ok(Receipt::Stored(_)))));
    assert_eq!(behind.try_recv(), Ok(checked(2, 0)));
}

#[test]
fn publishes_go_on_under_the_old_settings_when_apply_rejects_a_change() {
    let mut rig = Rig::new(DEDUP);
    rig.publish("a/x");
    let mut change = rig.start("/topic/configure?dedup_key=json:/o");
    rig.step();
    let mut behind = rig.start_publish("a/x b/x", 0);
    rig.settle();
    let refusal = change.try_recv().expect("answered").expect_err("refused");
    assert_eq!(refusal.code, ErrorCode::KeysInUse);
    assert_eq!(behind.try_recv(), Ok(checked(1, 1)));
    assert_eq!(rig.stored(), "a b");
}

#[test]
fn a_publish_that_waited_behind_a_new_rule_is_refused_if_it_lacks_the_key() {
    let mut rig = Rig::new("");
    let _change = rig.start("/topic/configure?order_key=json:/missing");
    rig.step();
    assert_eq!(rig.try_publish("a", 0), Err(PublishError::Key(KeyError::OrderMissing)));
    assert_eq!(rig.stored(), "");
}

#[test]
fn a_protected_topic_keeps_its_messages() {
    let mut rig = Rig::new("protect=on&max_attempts=2&keep=1h");
    rig.publish("a");
    for path in [
        "/channel/seek?channel=billing&to=end&drop=true",
        "/channel/finish?channel=billing&id=0000000000000001",
        "/channel/discard?channel=billing&all=true",
        "/topic/configure?protect=off&keep=",
    ] {
        assert_eq!(rig.refusal(path), ErrorCode::Protected, "{path}");
    }
    rig.start_change("billing", TopicChange::DeleteChannel);
    rig.empty("billing");
    assert_eq!(rig.unfinished("billing"), [1]);
    rig.set("protect=off");
    rig.empty("billing");
    assert!(rig.unfinished("billing").is_empty());
}

#[test]
fn protection_allows_daily_work_and_raising_limits() {
    let mut rig = Rig::new("protect=on&max_attempts=3&keep=1h");
    for setting in [
        "max_attempts=2",
        "max_attempts=off",
        "keep=59m",
        "max_bytes=1GiB",
        "order=on",
    ] {
        let refusal = rig.refusal(&format!("/topic/configure?rate=5/s&{setting}"));
        assert_eq!(refusal, ErrorCode::Protected, "{setting}");
    }
    rig.set("rate=5/s&max_in_flight=7&fair=on&retry=1s&max_attempts=4&keep=2h");
    rig.operate("/channel/configure?channel=billing&max_attempts=9&rate=")
        .expect("configured");
    let billing = rig.group.state.channels().next().expect("a channel").rules();
    assert_eq!(billing.max_in_flight, Some(7));
    assert_eq!(billing.max_attempts.map(|limit| limit.get()), Some(9));
}

#[test]
fn sampling_is_refused_where_it_would_drop_what_must_not_be_lost() {
    let mut rig = Rig::new("");
    rig.operate("/channel/configure?channel=limited&max_attempts=3")
        .expect("configured");
    rig.operate("/channel/configure?channel=ordered&order=on")
        .expect("configured");
    let is_refused = |rig: &mut Rig, name| {
        let id = rig.start_subscribe(name, 50);
        rig.settle();
        matches!(
            rig.consumers[id].answer.try_recv(),
            Ok(Err(SubscribeError::Unavailable(_)))
        )
    };
    for name in ["limited", "limited.dead", "ordered"] {
        assert!(is_refused(&mut rig, name), "{name}");
    }
    assert!(!is_refused(&mut rig, "billing"));
    rig.set("order=on");
    assert!(is_refused(&mut rig, "later"));
    assert!(!is_refused(&mut rig, "later#ephemeral"));
}

/// The first leader may have carried it out, and the second would discard as many again.
#[test]
fn a_follower_does_not_ask_a_second_leader_to_discard() {
    let mut rig = Rig::new("max_attempts=1");
    rig.restart();
    let from = SessionId {
        node: OTHER,
        incarnation: NodeIncarnation::new(1),
    };
    let join = |rig: &mut Rig, term| {
        let content = FromLeader::Lead;
        let header = Association::open(Term::new(term), 1).send(content.class());
        rig.tell(|roles, now| roles.frame_from_leader(from, Framed { header, content }, now));
    };
    let questions = |rig: &mut Rig| {
        let is_question = |output: &RoleOutput| match output {
            RoleOutput::Follower(ProxyOutput::Send { frame, .. }) => matches!(frame.content, ToLeader::Question(_)),
            _ => false,
        };
        rig.roles.step(rig.now).into_iter().filter(is_question).count()
    };
    join(&mut rig, 10);
    let mut answer = rig.start("/channel/discard?channel=billing&count=1");
    assert_eq!(questions(&mut rig), 1);
    join(&mut rig, 11);
    assert_eq!(questions(&mut rig), 0);
    assert_ne!(answer.try_recv(), Err(TryRecvError::Empty), "the client is told");
}
