//! An ordered channel whose workers renew their leases, each request through any node.
//!
//! [`worker`] has what they do, and [`check`] holds what they saw against the promise: while a worker renews its lease
//! in time, no other worker gets that message or a later one of its key. [`calling`] runs beside them.

mod calling;
mod check;
mod names;
mod reader;
mod worker;

use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use nsquorum_api::{Change, ChangeOptions, ChannelSetUp, SetUp, TopicChange};
use nsquorum_consensus::Cluster as _;
use nsquorum_topic::{LogTime, NewMessage};

use self::calling::Calling;
use self::check::{IN_FLIGHT_MAX, Record};
use self::names::{channel, topic};
use self::reader::Reader;
use self::worker::Worker;
use crate::dice::Dice;
use crate::records::replicated::ReplicatedLog;
use crate::trace;
use crate::world::World;

const WORKERS: usize = 4;
const KEYS: u64 = 10;
/// The producer pauses while so many messages wait, so that a run ends soon after its faults.
const BACKLOG_MAX: u64 = 30;

/// At which feature level a run begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Levels {
    /// This release's.
    Present,
    /// The previous release's. Nodes announce the present one from their first restart on.
    Rising,
}

pub(crate) struct Leasing {
    dice: Dice,
    workers: Vec<Worker>,
    reader: Reader,
    calling: Calling,
    record: Record,
    log: Option<ReplicatedLog>,
    is_set_up: bool,
    is_fair: bool,
    /// The set-up or a publish. Says whether it has succeeded.
    request: Option<Receiver<bool>>,
    next_request_at: Duration,
    is_draining: bool,
}

fn set_up(is_fair: bool) -> Change {
    let setting = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let mut billing = ChannelSetUp {
        name: channel(),
        settings: vec![
            setting("order", "on"),
            setting("http_receive", "on"),
            setting("max_in_flight", &IN_FLIGHT_MAX.to_string()),
        ],
    };
    if is_fair {
        billing.settings.push(setting("fair", "on"));
    }
    let set_up = SetUp {
        settings: vec![setting("order_key", "body")],
        channels: vec![billing],
        ..SetUp::default()
    };
    Change::Topic(topic(), TopicChange::SetUp(set_up))
}

impl Leasing {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            dice: Dice::new(seed, "leasing"),
            workers: (0..WORKERS).map(|number| Worker::new(seed, number)).collect(),
            reader: Reader::default(),
            calling: Calling::new(seed),
            record: Record::default(),
            log: None,
            is_set_up: false,
            is_fair: seed.is_multiple_of(2),
            request: None,
            next_request_at: Duration::ZERO,
            is_draining: false,
        }
    }

    /// To be called at each tick.
    pub(crate) fn act(&mut self, world: &World) {
        self.follow(world);
        self.produce(world);
        self.calling.act(world, self.is_draining);
        if self.is_set_up {
            for worker in &mut self.workers {
                worker.act(world, &mut self.record, self.is_draining);
            }
        }
    }

    fn follow(&mut self, world: &World) {
        let Some(log) = &mut self.log else {
            let mut clusters = world.clusters();
            let record = clusters.find_map(|cluster| cluster.metadata().borrow().topic(&topic()));
            self.log = record.map(|record| ReplicatedLog::new(record.group, record.seq_base).with_steps());
            return;
        };
        for (node, machine) in world.machines() {
            log.follow(node, &machine.disk.store());
        }
        self.reader.act(world, log.state().next_seq());
    }

    fn produce(&mut self, world: &World) {
        if let Some(request) = &self.request {
            match request.try_recv() {
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Disconnected) => {}
                Ok(has_succeeded) => self.is_set_up |= has_succeeded,
            }
            self.request = None;
            self.next_request_at = world.now() + self.dice.millis(0, 200);
        }
        if world.now() < self.next_request_at || self.is_draining || self.unfinished() >= BACKLOG_MAX {
            return;
        }
        let node = *self.dice.pick(&world.nodes());
        if !self.is_set_up {
            let is_fair = self.is_fair;
            self.request = world.ask(node, |broker| async move {
                broker.change(set_up(is_fair), ChangeOptions::default()).await.is_ok()
            });
            return;
        }
        let message = |_| NewMessage::new(format!("key {}", self.dice.below(KEYS)).into(), LogTime::new(1));
        let messages = Vec::from_iter((0..=self.dice.below(5)).map(message));
        self.request = world.ask(node, |broker| async move {
            broker.publish(&topic(), messages, None).await.is_ok()
        });
    }

    fn unfinished(&self) -> u64 {
        let Some(log) = &self.log else { return 0 };
        let channel = log.state().channel_by_name(&channel());
        channel.map_or(0, |channel| channel.unfinished_below(log.state().next_seq()))
    }

    /// Goes on without new messages, and with workers that do not fail. Returns whether all messages are finished.
    pub(crate) fn drain(&mut self, world: &World) -> bool {
        self.is_draining = true;
        self.act(world);
        self.unfinished() == 0 && self.calling.is_at_rest()
    }

    /// Returns how often the run came to each case that is checked.
    pub(crate) fn check(&self) -> Option<String> {
        let checked = self.record.check(self.log.as_ref()?);
        checked
            .and_then(|tally| Ok(format!("{tally}, {}", self.calling.check()?)))
            .inspect_err(|why| trace::fail(format_args!("leasing: {why}")))
            .ok()
    }
}
