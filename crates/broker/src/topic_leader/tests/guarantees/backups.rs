//! The hold of a cut, and the pages of an export.

use nsquorum_api::export::{Page, PageStart};
use nsquorum_consensus::Hold;

use super::rig::Rig;
use crate::LeaseOutcome;
use crate::administration::operation::{Answer, Operation};

#[test]
fn a_hold_keeps_fins_and_changes_out_of_the_log_until_it_is_released_or_expires() {
    for is_released in [true, false] {
        let (mut rig, hold) = (Rig::new(""), Hold::default());
        rig.roles.set_hold(hold.clone());
        rig.publish("a b c");
        let worker = rig.subscribe("billing", 1);
        hold.set(7, rig.now);
        let mut withdrawn = rig.start("/channel/finish?channel=billing&id=0000000000000003");
        rig.settle();
        rig.start_end(worker, 1, LeaseOutcome::Finished);
        let mut listed = rig.start("/messages?channel=billing");
        rig.publish("d");
        rig.pass_ms(200);
        assert_eq!(
            (rig.unfinished("billing"), rig.held(worker)),
            (vec![1, 2, 3, 4], vec![2])
        );
        assert!(withdrawn.try_recv().is_err() && listed.try_recv().is_err());
        assert!(
            rig.roles.wake_at() > Some(rig.now),
            "it neither spins nor sleeps through"
        );
        if !is_released {
            rig.pass_ms(800);
            rig.settle();
            assert_eq!(rig.unfinished("billing"), [2, 4]);
        }
        assert_eq!(hold.release(7, rig.now), is_released);
        rig.pass_ms(5);
        rig.settle();
        assert_eq!(rig.unfinished("billing"), [2, 4]);
        assert!(withdrawn.try_recv().unwrap().is_ok() && listed.try_recv().unwrap().is_ok());
    }
}

fn page(rig: &mut Rig, start: PageStart) -> Option<(u64, Vec<u64>, u64)> {
    let mut answer = rig.start_operation(Operation::Export(start));
    rig.settle();
    let Ok(Answer::Page(Page {
        asked, messages, end, ..
    })) = answer.try_recv().unwrap()
    else {
        return None;
    };
    Some((asked, messages.iter().map(|message| message.number).collect(), end))
}

#[test]
fn a_page_shows_what_has_expired_and_skips_nothing_that_is_damaged() {
    let mut rig = Rig::new("keep=1h");
    rig.publish("a b c");
    let worker = rig.subscribe("billing", 3);
    [1, 3].into_iter().for_each(|seq| rig.finish(worker, seq));
    assert_eq!(page(&mut rig, PageStart::default()), Some((1, vec![1, 2, 3], 4)));
    (0..3).for_each(|_| {
        rig.pass_ms(3_600_000);
        rig.settle();
    });
    assert_eq!(page(&mut rig, PageStart::at(1)), Some((1, vec![], 4)));
    rig.publish("d");
    assert_eq!(page(&mut rig, PageStart::at(1)), Some((1, vec![4], 5)));
    assert_eq!(page(&mut rig, PageStart::at(2)), Some((2, vec![2], 5)));
    (rig.group.log.damaged_entry, rig.group.log.is_cached) = (Some(rig.last_applied()), false);
    rig.roles.set_only_replica(true);
    assert_eq!(page(&mut rig, PageStart::at(4)), None);
    assert_eq!(rig.unreadable, 1);
}

#[test]
fn an_export_begins_with_messages_that_waited_before_any_were_kept() {
    let mut rig = Rig::new("");
    rig.publish("a b c");
    let worker = rig.subscribe("billing", 1);
    rig.finish(worker, 1);
    rig.set("keep=1h");
    assert_eq!(page(&mut rig, PageStart::default()), Some((2, vec![2, 3], 4)));
    assert_eq!(page(&mut rig, PageStart::at(1)), Some((1, vec![2, 3], 4)));
}
