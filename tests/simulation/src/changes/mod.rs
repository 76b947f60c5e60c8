//! Random changes, dry runs and repeated publishes through any node, also one that stands still, to a topic that is
//! deleted now and then. [`check`] holds every answer against the logs.

mod check;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use nsquorum_api::{
    Change, ChangeOptions, ChannelSetUp, Effect, ErrorCode, Id, Position, Selection, SetUp, TopicChange,
};
use nsquorum_consensus::Cluster as _;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_protocol::TopicName;
use nsquorum_storage::{GroupLog as _, NodeStore as _};
use nsquorum_topic::{LogTime, NewMessage};

use self::check::{Asked, LogPosition, Request};
use crate::dice::Dice;
use crate::records::replicated::ReplicatedLog;
use crate::trace;
use crate::world::World;

/// So few, that most publishes are duplicates.
const BODIES: u64 = 8;

pub(crate) struct Changes {
    dice: Dice,
    next_at: Duration,
    /// Whether this run [aims](Self::aim) at paused nodes.
    aims: bool,
    /// Of each topic that has had the name.
    logs: BTreeMap<GroupId, ReplicatedLog>,
    /// What the latest of them adds to the numbers of its messages.
    id_offset: u64,
    requests: Vec<Request>,
    /// By their places in `requests`.
    unanswered: Vec<(usize, Receiver<Result<Effect, ErrorCode>>)>,
}

fn topic() -> TopicName {
    "changing".parse().expect("a valid name")
}

impl Changes {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            dice: Dice::new(seed, "changes"),
            next_at: Duration::ZERO,
            aims: seed.is_multiple_of(2),
            logs: BTreeMap::new(),
            id_offset: 0,
            requests: Vec::new(),
            unanswered: Vec::new(),
        }
    }

    /// Sends the next request, if it is due.
    pub(crate) fn send(&mut self, world: &World) -> Option<()> {
        (world.now() >= self.next_at).then(|| self.next_at = world.now() + self.dice.millis(0, 120))?;
        let node: NodeId = *self.dice.pick(&world.nodes());
        let metadata = Arc::clone(&world.running(node)?.cluster()?.metadata().borrow());
        let group = metadata.topic(&topic()).map_or(0, |record| record.group.get());
        let (place, asked) = (self.requests.len(), self.aim(self.choose(group), node, world)?);
        trace::line(format_args!("changing/{place} goes to {node}: {asked:?}"));
        self.requests.push(Request {
            asked: asked.clone(),
            node,
            sent: self.committed(),
            answer: None,
        });
        let asked = match asked {
            Asked::Change(TopicChange::Finish(channel, seq), options) => {
                Asked::Change(TopicChange::Finish(channel, Id(seq.0 + self.id_offset)), options)
            }
            other => other,
        };
        let answer = world.ask(node, |broker| async move {
            match asked {
                Asked::Change(change, options) => broker
                    .change(Change::Topic(topic(), change), options)
                    .await
                    .map_err(|error| error.code),
                Asked::Publish(body) => {
                    let stored = broker
                        .publish(&topic(), vec![NewMessage::new(body, LogTime::new(1))], None)
                        .await;
                    stored.map(|()| Effect::default()).map_err(|_| ErrorCode::Unavailable)
                }
            }
        })?;
        self.unanswered.push((place, answer));
        Some(())
    }

    /// Deletes the topic of a paused node, and only then asks that node what it could answer without an entry.
    /// Any other request would hold those up until the node knows that it leads no more.
    fn aim(&self, asked: Asked, node: NodeId, world: &World) -> Option<Asked> {
        let Some((paused, _)) = world.machines().find(|(_, machine)| self.aims && machine.is_paused()) else {
            return Some(asked);
        };
        let known = world.running(paused)?.cluster()?.metadata().borrow().topic(&topic())?;
        match (asked, node == paused, self.logs.get(&known.group)?.state().is_deleted()) {
            (_, true, false) => None,
            (Asked::Change(_, options), false, false) => Some(Asked::Change(TopicChange::DeleteTopic, options)),
            (Asked::Change(change, options), true, true) => Some(Asked::Change(
                change,
                ChangeOptions {
                    dry_run: true,
                    from_nsq_route: false,
                    nsqadmin_nodes: 0,
                    ..options
                },
            )),
            (asked, ..) => Some(asked),
        }
    }

    /// Bodies name the group that the node knows, so that no later topic makes an outdated `OK` true by chance.
    fn choose(&self, group: u64) -> Asked {
        let dice = &self.dice;
        let channel = dice.pick(&["a", "b"]).parse().expect("a valid name");
        let set = |name: &str, value: &str| TopicChange::Configure {
            channel: None,
            settings: vec![(name.to_owned(), value.to_owned())],
            force: false,
        };
        let end = self.logs.values().last().map_or(1, |log| log.state().next_seq().get());
        let change = match dice.below(100) {
            0..4 => TopicChange::DeleteTopic,
            4..7 => TopicChange::EmptyTopic,
            7 => TopicChange::PauseTopic,
            8..10 => TopicChange::UnpauseTopic,
            10..20 => set("dedup_key", "body"),
            20..25 => set("protect", if dice.percent(20) { "on" } else { "off" }),
            25..36 => TopicChange::CreateChannel(channel),
            36..39 => TopicChange::DeleteChannel(channel),
            39..45 => TopicChange::EmptyChannel(channel),
            45..48 => TopicChange::DropWaiting(channel),
            48..51 => dice.pick(&[TopicChange::PauseChannel, TopicChange::UnpauseChannel])(channel),
            51..53 => dice.pick(&[TopicChange::Redrive, TopicChange::Discard])(channel, Selection::All),
            53..56 => TopicChange::Finish(channel, Id(end.saturating_sub(dice.below(3)))),
            56..60 => TopicChange::Seek {
                channel,
                to: Position::End,
                may_drop: dice.percent(50),
                with_withdrawn: false,
            },
            60 => TopicChange::Retry(channel, Selection::All),
            61..66 => TopicChange::SetUp(SetUp {
                settings: vec![("dedup_key".to_owned(), "body".to_owned())],
                channels: vec![ChannelSetUp {
                    name: channel,
                    settings: Vec::new(),
                }],
                force: false,
            }),
            _ => return Asked::Publish(format!("body {group}/{}", dice.below(BODIES)).into()),
        };
        let dry_run = dice.percent(25);
        let from_nsq_route = !dry_run && change.is_of_nsqd() && dice.percent(25);
        Asked::Change(
            change,
            ChangeOptions {
                dry_run,
                from_nsq_route,
                nsqadmin_nodes: u32::from(from_nsq_route && dice.percent(50)),
                may_be_tombstone: false,
                as_of: None,
                request: Some(dice.next()),
            },
        )
    }

    /// Takes what was committed and what was answered. To be called after each tick.
    pub(crate) fn follow(&mut self, world: &World) {
        let topic = topic();
        for cluster in world.clusters() {
            let metadata = Arc::clone(&cluster.metadata().borrow());
            let Some(record) = metadata.topic(&topic) else {
                continue;
            };
            self.logs
                .entry(record.group)
                .or_insert_with(|| ReplicatedLog::new(record.group, record.seq_base).with_steps());
            if self.logs.keys().next_back() == Some(&record.group) {
                self.id_offset = metadata.ids.message_ids(&topic).offset();
            }
        }
        for log in self.logs.values_mut().filter(|log| !log.state().is_deleted()) {
            world
                .machines()
                .for_each(|(node, machine)| log.follow(node, &machine.disk.store()));
        }
        for (place, answer) in std::mem::take(&mut self.unanswered) {
            match answer.try_recv() {
                Ok(answer) => {
                    trace::line(format_args!("changing/{place} is answered: {answer:?}"));
                    self.requests[place].answer = Some((self.written(world), answer));
                }
                Err(TryRecvError::Empty) => self.unanswered.push((place, answer)),
                Err(TryRecvError::Disconnected) => {}
            }
        }
    }

    /// No answer to a later request may rest on an earlier state.
    fn committed(&self) -> Option<LogPosition> {
        let (group, log) = self.logs.last_key_value()?;
        Some((*group, log.steps.last()?.index))
    }

    /// No answer so far can rest on a later state.
    fn written(&self, world: &World) -> Option<LogPosition> {
        let (group, committed) = self.committed()?;
        let stores = world.machines().map(|(_, machine)| machine.disk.store());
        // Opening a log that is not there would make one.
        let stores = stores.filter(|store| store.groups().is_ok_and(|groups| groups.contains(&group)));
        let ends = stores.filter_map(|store| Some(store.open_group(group).ok()?.state().last?.index));
        Some((group, ends.fold(committed, Ord::max)))
    }

    /// Returns how many answers there were.
    pub(crate) fn check(&self) -> usize {
        for (place, request) in self.requests.iter().enumerate() {
            if let Err(why) = check::check(request, &self.requests, &self.logs) {
                trace::fail(format_args!("changing/{place} {why}: {request:?}"));
            }
        }
        self.requests.iter().filter(|request| request.answer.is_some()).count()
    }
}
