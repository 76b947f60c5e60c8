//! A look takes nothing away, and a second channel gets what nobody has begun to consume.

use nsquorum_api::{ChangeOptions, TopicChange};
use nsquorum_storage::SpaceState;

use super::rig::{NOTHING, Rig};
use crate::topic_leader::tests::channel;
use crate::topic_shared::topic_context::LeaderLimits;

fn without_channel() -> Rig {
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    rig.lead_again();
    rig
}

fn drained(rig: &mut Rig, name: &str) -> Vec<u64> {
    let consumer = rig.subscribe(name, 1);
    rig.drain(consumer)
}

#[test]
fn the_first_lasting_channel_gets_what_ephemeral_ones_have_finished() {
    let mut rig = without_channel();
    rig.publish("a b");
    let tail = rig.subscribe("tail#ephemeral", 1);
    rig.publish("c");
    assert_eq!(rig.drain(tail), [1, 2, 3]);
    assert_eq!(drained(&mut rig, "other#ephemeral"), NOTHING);
    assert_eq!(rig.stats().depth, 2);
    rig.restart();
    rig.lead_again();
    assert_eq!(drained(&mut rig, "billing"), [1, 2, 3]);
    assert_eq!(rig.stats().depth, 0);
}

#[test]
fn a_later_channel_begins_with_the_first_until_a_message_is_finished() {
    let mut rig = Rig::new("keep=1d");
    rig.publish("a b");
    let billing = rig.subscribe("billing", 1);
    let archive = rig.subscribe("archive", 2);
    assert_eq!(rig.held(archive), [1, 2]);
    rig.finish(billing, 1);
    let created = rig.change(TopicChange::CreateChannel(channel("audit")), ChangeOptions::default());
    assert_eq!(created.unwrap().missed, 2);
    assert_eq!(drained(&mut rig, "audit"), NOTHING);
}

#[test]
fn a_broadcast_keeps_its_newest_messages_and_an_earlier_backlog_stays_whole() {
    let mut rig = without_channel();
    rig.publish("backlog");
    let listener = rig.subscribe("listener#ephemeral", 1);
    rig.roles.set_room_for_publishes(4 << 20);
    for number in 0..160 {
        rig.publish(&format!("{number}//{}", ".".repeat(64 << 10)));
        rig.drain(listener);
        rig.pass_ms(200);
    }
    let watched = rig.group.state.queue.unclaimed.watched();
    assert!((12..=17).contains(&watched.len()), "{watched:?}");
    assert_eq!(watched.last().unwrap().get(), 161);

    rig.roles.set_space(SpaceState::RefusePublishes);
    rig.pass_ms(10_100);
    rig.roles.set_space(SpaceState::Ok);
    assert_eq!(drained(&mut rig, "billing"), [1]);
}
