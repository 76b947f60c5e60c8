//! Asks all nodes how far the topic has come. A leader answers that, delivers and extends leases under the same
//! condition, so an old answer shows a replaced leader that still acts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use nsquorum_ids::NodeId;
use nsquorum_topic::Seq;

use super::names::topic;
use crate::trace;
use crate::world::World;

/// A leader's lease and a little more. For so long a leader may not know that it has been replaced.
const AGE_MAX: Duration = Duration::from_secs(1);
const ASK_EVERY: Duration = Duration::from_millis(50);

struct Question {
    /// The topic had come so far [`AGE_MAX`] before the question.
    at_least: Seq,
    answer: Receiver<Option<u64>>,
}

#[derive(Default)]
pub(super) struct Reader {
    /// The next number of the committed log at each recent question, oldest first.
    recent: VecDeque<(Duration, Seq)>,
    open: BTreeMap<NodeId, Question>,
    next_at: Duration,
}

impl Reader {
    /// To be called at each tick, with the next number of the committed log.
    pub(super) fn act(&mut self, world: &World, next_seq: Seq) {
        self.open.retain(|node, question| match question.answer.try_recv() {
            Err(TryRecvError::Empty) => true,
            Ok(Some(next_id)) if next_id < question.at_least.get() => {
                let at_least = question.at_least;
                trace::fail(format_args!(
                    "leasing: a replaced leader answers at {node}: {next_id}, not {at_least}"
                ));
                false
            }
            Ok(_) | Err(TryRecvError::Disconnected) => false,
        });
        let now = world.now();
        if now < self.next_at {
            return;
        }
        self.next_at = now + ASK_EVERY;
        self.recent.push_back((now, next_seq));
        let Some((_, at_least)) = self.recent.pop_front_if(|(at, _)| *at + AGE_MAX <= now) else {
            return;
        };
        for node in world.nodes() {
            if self.open.contains_key(&node) || world.is_paused(node) {
                continue;
            }
            let asked = world.ask(node, |broker| async move {
                let settings = broker.leaders().settings(&topic()).await;
                settings.ok().map(|settings| settings.next_id.0)
            });
            if let Some(answer) = asked {
                self.open.insert(node, Question { at_least, answer });
            }
        }
    }
}
