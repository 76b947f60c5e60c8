//! Producers that repeat their calls through any node, on a topic without settings. Some tries are held up for long.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use nsquorum_broker::PublishError;
use nsquorum_consensus::Cluster as _;
use nsquorum_protocol::{Call, GivenKeys, TopicName};
use nsquorum_topic::{LogTime, NewMessage};

use crate::dice::Dice;
use crate::records::replicated::ReplicatedLog;
use crate::world::World;

const PRODUCERS: usize = 3;
/// After this time a producer tries another node, and the try goes on without it.
const PATIENCE: Duration = Duration::from_millis(300);

/// A call that has no answer yet. Its number is its id and its body.
struct OpenCall {
    number: u128,
    first_try_at: Duration,
    tried_at: Duration,
    answer: Option<Receiver<Result<(), PublishError>>>,
}

pub(super) struct Calling {
    dice: Dice,
    open: Vec<OpenCall>,
    begun: u128,
    answered: Vec<u128>,
    repeats: usize,
    log: Option<ReplicatedLog>,
}

fn topic() -> TopicName {
    "calls".parse().expect("a valid name")
}

impl Calling {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            dice: Dice::new(seed, "calling"),
            open: Vec::new(),
            begun: 0,
            answered: Vec::new(),
            repeats: 0,
            log: None,
        }
    }

    /// Whether every call is answered, and the log has been read that far.
    pub(super) fn is_at_rest(&self) -> bool {
        self.open.is_empty() && self.log.as_ref().map_or(0, |log| log.messages.len()) >= self.answered.len()
    }

    pub(super) fn act(&mut self, world: &World, is_draining: bool) {
        self.follow(world);
        let now = world.now();
        for mut call in std::mem::take(&mut self.open) {
            match call.answer.as_ref().map(Receiver::try_recv) {
                Some(Ok(Ok(()))) if is_draining || self.dice.percent(90) => {
                    self.answered.push(call.number);
                    continue;
                }
                // The producer gives up, as a library does.
                Some(Ok(Err(PublishError::CallForgotten))) => continue,
                Some(Err(TryRecvError::Empty)) if now < call.tried_at + PATIENCE || is_draining => {}
                _ if now < call.tried_at + PATIENCE / 10 => {}
                _ => {
                    self.repeats += 1;
                    let age_ms = (now - call.first_try_at).as_millis() as u32;
                    self.send(&mut call, age_ms.max(1), world);
                }
            }
            self.open.push(call);
        }
        if !is_draining && self.open.len() < PRODUCERS && self.dice.percent(5) {
            self.begun += 1;
            let mut call = OpenCall {
                number: self.begun,
                first_try_at: now,
                tried_at: now,
                answer: None,
            };
            self.send(&mut call, 0, world);
            self.open.push(call);
        }
    }

    fn send(&mut self, call: &mut OpenCall, repeat_ms: u32, world: &World) {
        let id = call.number;
        let held_up_for = if self.dice.percent(10) {
            self.dice.millis(0, 4000)
        } else {
            Duration::ZERO
        };
        call.tried_at = world.now();
        call.answer = world.ask(*self.dice.pick(&world.nodes()), |broker| async move {
            tokio::time::sleep(held_up_for).await;
            let given = GivenKeys {
                call: Some(Call::new(id, repeat_ms)),
                ..GivenKeys::default()
            };
            let now = LogTime::new(broker.environment().clock.wall().as_nanos());
            let messages = vec![NewMessage::new(id.to_string().into(), now)];
            broker.publish_with_keys(&topic(), given, messages, None, None).await
        });
    }

    fn follow(&mut self, world: &World) {
        let Some(log) = &mut self.log else {
            let mut clusters = world.clusters();
            let record = clusters.find_map(|cluster| cluster.metadata().borrow().topic(&topic()));
            self.log = record.map(|record| ReplicatedLog::new(record.group, record.seq_base));
            return;
        };
        for (node, machine) in world.machines() {
            log.follow(node, &machine.disk.store());
        }
    }

    pub(super) fn check(&self) -> Result<String, String> {
        let mut counts: BTreeMap<&[u8], usize> = BTreeMap::new();
        for body in self.log.iter().flat_map(|log| log.messages.values()) {
            *counts.entry(body).or_default() += 1;
        }
        if let Some((body, count)) = counts.iter().find(|(_, count)| **count > 1) {
            return Err(format!("call {} is stored {count} times", body.escape_ascii()));
        }
        let is_missing = |number: &&u128| !counts.contains_key(number.to_string().as_bytes());
        match self.answered.iter().find(is_missing) {
            Some(number) => Err(format!("call {number} is answered, and not stored")),
            None => Ok(format!("{} calls with {} repeats", self.answered.len(), self.repeats)),
        }
    }
}
