//! A dedup key counts while its message is unfinished, however short the window is.

use super::given_up::give_up;
use super::rig::{DEDUP, Rig, checked};
use crate::publishing::publish::PublishError;
use crate::topic_shared::topic_context::LeaderLimits;

const WINDOW_MS: u64 = 60_000;

#[test]
fn a_key_ends_with_its_window_or_its_message_whichever_is_later() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1m&max_defer=1h"));
    rig.publish("finished given_up waiting");
    let worker = rig.subscribe("billing", 2);
    rig.finish(worker, 1);
    give_up(&mut rig, worker, 2);
    rig.pass_ms(3 * WINDOW_MS);
    rig.group.bodies.clear();
    assert_eq!(rig.try_publish("finished", 0), checked(4, 0));
    assert_eq!(rig.try_publish("given_up", 0), checked(2, 1));
    assert_eq!(rig.try_publish("waiting", 0), checked(3, 1));
    rig.finish(worker, 3);
    assert_eq!(rig.try_publish("waiting", 0), checked(5, 0));
}

#[test]
fn a_key_lasts_when_its_message_is_written_into_the_log_again() {
    let limits = LeaderLimits {
        retain_bytes_min: 256 << 10,
        ..LeaderLimits::default()
    };
    let mut rig = Rig::with(&format!("{DEDUP}&dedup_window=1m"), limits, 4 << 20);
    rig.publish("old");
    let worker = rig.subscribe("billing", 2);
    for seq in 2..40 {
        rig.publish(&format!("{seq}//{}", ".".repeat(64 << 10)));
        rig.finish(worker, seq);
        rig.pass_ms(WINDOW_MS / 2);
    }
    assert!(rig.group.state.retained.last_index().is_some());
    assert_eq!(rig.try_publish("old", 0), checked(1, 1));
    let reused = rig.try_publish("old//another body", 0);
    assert_eq!(reused, Err(PublishError::KeyReused(nsquorum_api::Id(1))));
    assert_eq!(rig.peek_ids("dedup_key=old"), [1]);
}
