//! Random histories in which settings are switched at any time: 300 unless [`crate::histories`] is told otherwise.

use std::time::Duration;

use nsquorum_api::Id;
use nsquorum_api::TopicChange;
use nsquorum_dice::Dice;
use nsquorum_storage::SpaceState;
use nsquorum_topic::Seq;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::promises::field;
use super::rig::{DEDUP, REQ, Rig};
use crate::administration::operation::OperationResult;
use crate::consuming::leases::{DeliveryToken, LeaseOutcome};
use crate::histories;
use crate::limits::shared_budget::SharedBudget;
use crate::publishing::publish::{PublishError, PublishResult, Receipt};
use crate::topic_leader::tests::channel;
use crate::topic_leader::tests::group::{ME, OTHER};
use crate::topic_leader::{ReaderDone, ReaderJob};
use crate::topic_shared::topic_context::LeaderLimits;

const CHANNELS: [&str; 2] = ["billing", "archive"];

/// Longer than all ticks of a history without its [pauses](History::pause).
const WINDOW: &str = "dedup_window=8s";

/// What the histories contained: agreement proves little about the rest.
#[derive(Debug, Default)]
struct Census {
    void: u64,
    retained: u64,
    released: u64,
    duplicates: u64,
    successors: u64,
    deaths: u64,
    seeks: u64,
}

struct History {
    rig: Rig,
    dice: Dice,
    /// One in so many ticks.
    refusal: u64,
    upheaval: u64,
    padding: String,
    key_count: u64,
    /// Messages that were published under the dedup rule since the last pause.
    repeatable: Vec<String>,
    publishes: Vec<(Vec<String>, oneshot::Receiver<PublishResult>)>,
    operations: Vec<(String, oneshot::Receiver<OperationResult>)>,
    /// What slow readers have found, and whether it is a lookup of keys.
    found: Vec<(ReaderDone, bool)>,
    /// Deliveries that have timed out, and whose consumers may still finish them.
    overdue: Vec<DeliveryToken>,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let mut pick = |from: &[u64]| dice.pick(from).expect("not empty");
        let limits = LeaderLimits {
            batch_bytes_max: pick(&[200, 1 << 20]) as usize,
            proposals_max: pick(&[1, 2, 4]) as usize,
            state_bytes_max: pick(&[200, 1 << 20, 1 << 20]),
            burst_max: pick(&[1, 3, 1024]) as usize,
            requeued_max: pick(&[0, 3, 1000, 1000]),
            retain_bytes_min: 2000,
            retain_look_every: Duration::from_millis(20),
            erase_within: seed.is_multiple_of(3).then_some(Duration::from_millis(400)),
            ..LeaderLimits::default()
        };
        let mut rig = Rig::with("", limits, pick(&[0, 2000, 4 << 20]) as usize);
        rig.dice = Dice::new(!seed);
        rig.roles
            .set_blocked_budget(SharedBudget::new(pick(&[700, 1 << 20]), 300));
        for settings in ["order_key=json:/o", "order=on", "max_attempts=2", "keep=2s"] {
            if pick(&[0, 1]) == 1 {
                rig.set(settings);
            }
        }
        Self {
            rig,
            refusal: pick(&[10, 40, u64::MAX]),
            upheaval: pick(&[50, 200, u64::MAX]),
            padding: "p".repeat(pick(&[0, 300, 3000]) as usize),
            key_count: 0,
            repeatable: Vec::new(),
            publishes: Vec::new(),
            operations: Vec::new(),
            found: Vec::new(),
            overdue: Vec::new(),
            dice,
        }
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        self.dice.pick(from).expect("not empty")
    }

    fn tick(&mut self) {
        match self.dice.below(48) {
            0..4 => self.publish(),
            4 => self.subscribe(),
            5..20 => self.consume(),
            20..27 => _ = self.rig.apply(),
            27..34 => _ = self.rig.hear(),
            34..38 => self.run_job(),
            38..42 => self.deliver_found(),
            42 => self.rig.group.purge(),
            43..45 => self.administer(),
            _ => self.rig.now = self.rig.now + Duration::from_millis(self.dice.below(12)),
        }
        self.rig.refusals |= u32::from(self.dice.one_in(self.refusal));
        if self.rig.group.leader == OTHER && self.dice.one_in(6) {
            self.rig.elect(ME);
        } else if self.dice.one_in(self.upheaval) {
            self.upheave();
        }
        if self.dice.one_in(200) {
            self.pause();
        }
        if !self.dice.one_in(4) {
            self.rig.step();
        }
    }

    fn publish(&mut self) {
        let mut words = Vec::new();
        for _ in 0..self.pick(&[1, 1, 2, 4]) {
            let earlier = self
                .dice
                .place(self.repeatable.len().min(6))
                .filter(|_| self.dice.one_in(2));
            if let Some(back) = earlier {
                let conflict = if self.dice.one_in(8) { "other" } else { "" };
                words.push(format!(
                    "{}{conflict}",
                    self.repeatable[self.repeatable.len() - 1 - back]
                ));
                continue;
            }
            self.key_count += 1;
            words.push(format!("k{}/c{}/{}", self.key_count, self.dice.below(4), self.padding));
            if self.rig.group.state.settings().dedup_key().is_some() {
                self.repeatable.extend(words.last().cloned());
            }
        }
        let defer_ms = self.pick(&[0, 0, 0, 0, 0, 30, 500]);
        let answer = self.rig.start_publish(&words.join(" "), defer_ms);
        let keys = words.iter().filter_map(|word| word.split('/').next());
        self.publishes.push((keys.map(str::to_owned).collect(), answer));
    }

    fn subscribe(&mut self) {
        // Without a limit this name would be that of an ordinary channel.
        let has_view = self
            .rig
            .group
            .state
            .queue
            .channels
            .rules_for(&channel("later"))
            .max_attempts
            .is_some();
        let name = match self.dice.one_in(6) && has_view {
            true => "billing.dead",
            false => self.pick(&CHANNELS),
        };
        let id = self.rig.start_subscribe(name, 0);
        self.rig.ready(id, 3);
    }

    fn consume(&mut self) {
        if self.dice.one_in(10) {
            if let Some(id) = self.dice.place(self.rig.consumers.len()) {
                let count = self.pick(&[0, 1, 2, 8]);
                self.rig.ready(id, count);
            }
        } else if let Some(token) = self.overdue.pop_if(|_| self.dice.one_in(20)) {
            self.rig.report(token, LeaseOutcome::Finished);
        } else if let Some((id, seq)) = self.dice.pick(&self.all_held()) {
            let outcome = match self.dice.below(12) {
                0..2 => REQ,
                2 => LeaseOutcome::Requeued { delay_ms: 40 },
                3 => LeaseOutcome::TimedOut,
                4 => LeaseOutcome::Returned,
                _ => LeaseOutcome::Finished,
            };
            let token = self.rig.start_end(id, seq, outcome);
            self.overdue
                .extend(Some(token).filter(|_| outcome == LeaseOutcome::TimedOut));
        }
    }

    fn all_held(&self) -> Vec<(usize, u64)> {
        let of = |id| self.rig.held(id).into_iter().map(move |seq| (id, seq));
        (0..self.rig.consumers.len()).flat_map(of).collect()
    }

    fn run_job(&mut self) {
        let place = self.dice.place(self.rig.jobs.len());
        if let Some(job) = place.and_then(|place| self.rig.jobs.remove(place)) {
            self.rig.group.log.chunk = self.pick(&[1, 3, 50]);
            let is_lookup = matches!(job, ReaderJob::LookUpKeys { .. });
            self.found.push((job.run_from_disk(&self.rig.group.log), is_lookup));
        }
    }

    fn deliver_found(&mut self) {
        let Some(place) = self.dice.place(self.found.len()) else {
            return;
        };
        let (done, is_lookup) = self.found.remove(place);
        // The shell takes what happened in the log first: a read may have failed because of it. But the index has a
        // batch's keys before the leader can hear of it.
        while !is_lookup && self.rig.hear() {}
        self.rig.tell(|roles, now| roles.reader_done(done, now));
    }

    fn administer(&mut self) {
        let name = self.pick(&CHANNELS);
        let next = self.rig.group.state.next_seq().get();
        let id = Id(next.saturating_sub(self.dice.below(12)));
        let of_channel = format!("/channel/configure?channel={name}");
        let path = match self.dice.below(29) {
            24..28 => {
                let limit = self.pick(&["retry=1s", "rate=200/s", "max_in_flight=2", "last_attempt=shared"]);
                format!(
                    "{of_channel}&{}",
                    self.pick(&[limit, "retry=&rate=&max_in_flight=&last_attempt="])
                )
            }
            28 => format!("/channel/retry?channel={name}"),
            0..2 => format!("/topic/configure?{DEDUP}&{WINDOW}"),
            2 => "/topic/configure?order_key=json:/o&force=true".to_owned(),
            3 => format!(
                "/topic/configure?{}",
                self.pick(&["keep=2s", "keep=", "max_attempts=3"])
            ),
            4..8 => format!(
                "{of_channel}&order={}",
                self.pick(&["on&fair=on", "on&fair=off", "off"])
            ),
            8..10 => format!("{of_channel}&max_attempts={}", self.pick(&["1", "2", "4", "off"])),
            10..14 => format!("/channel/redrive?channel={name}{}", self.pick(&["", "&count=1"])),
            14 => format!("/channel/discard?channel={name}&count=1"),
            15 => format!("/channel/seek?channel={name}&to={id}&drop={}", self.dice.one_in(2)),
            16 => format!(
                "/channel/seek?channel={name}&to={}",
                self.pick(&["begin", "begin&with_withdrawn=true", "1970-01-01T00:00:01Z"])
            ),
            17..19 => format!("/channel/finish?channel={name}&id={id}"),
            19 => format!(
                "/messages?channel={name}&state={}",
                self.pick(&["waiting", "dead", "finished"])
            ),
            20 => {
                let name = self.pick(&[name, "billing.dead"]);
                return self.rig.start_change(name, TopicChange::EmptyChannel);
            }
            _ => {
                let space = self.pick(&[SpaceState::Ok, SpaceState::Ok, SpaceState::Ok, SpaceState::RefuseAll]);
                return self.rig.roles.set_space(space);
            }
        };
        let answer = self.rig.start(&path);
        self.operations.push((path, answer));
    }

    fn upheave(&mut self) {
        match self.dice.below(8) {
            0..3 => self.rig.elect(ME),
            3..5 => self.rig.elect(OTHER),
            5 => {
                self.rig.restart();
                self.found.clear();
                self.rig.elect(ME);
            }
            _ => self.rig.append_void(),
        }
    }

    /// Everything that is under way ends.
    fn calm_down(&mut self) {
        self.rig.refusals = 0;
        if self.rig.group.leader == OTHER {
            self.rig.elect(ME);
        }
        while !self.found.is_empty() {
            self.deliver_found();
        }
        self.rig.rest();
    }

    /// So much time passes that kept messages expire.
    fn pause(&mut self) {
        self.calm_down();
        self.repeatable.clear();
        let ms = self.pick(&[600, 5000]);
        self.rig.pass_ms(ms);
    }

    /// With consumers that succeed, and without another change of leader, every channel comes to its end.
    fn heal(&mut self) {
        self.rig.roles.set_space(SpaceState::Ok);
        self.calm_down();
        for name in CHANNELS {
            self.rig.subscribe(name, 20);
        }
        let left = |rig: &Rig| CHANNELS.map(|name| rig.unfinished(name));
        let mut idle_rounds = 0;
        while left(&self.rig).iter().any(|left| !left.is_empty()) {
            let before = left(&self.rig);
            for (id, seq) in self.all_held() {
                self.rig.start_end(id, seq, LeaseOutcome::Finished);
            }
            self.rig.pass_ms(300);
            for name in CHANNELS {
                self.rig.count(&format!("/channel/redrive?channel={name}"));
            }
            idle_rounds = if left(&self.rig) == before { idle_rounds + 1 } else { 0 };
            assert!(idle_rounds < 10, "never delivered: {before:?}");
        }
    }

    fn check_answers(&mut self, census: &mut Census) {
        let stored = self.rig.group.stored.values();
        let stored: Vec<String> = stored.filter_map(|message| field(&message.body, "d")).collect();
        for (keys, answer) in &mut self.publishes {
            match answer
                .try_recv()
                .map(|result| result.map_err(|error| error.cause().clone()))
            {
                Ok(Ok(receipt)) => {
                    assert!(keys.iter().all(|key| stored.contains(key)), "not stored: {keys:?}");
                    if let Receipt::Checked { id, duplicates } = receipt {
                        assert_eq!(stored[id.0 as usize - 1], keys[0], "the id of another message");
                        census.duplicates += u64::from(duplicates);
                    }
                }
                Ok(Err(PublishError::KeyReused(id) | PublishError::DuplicateInFlight(id))) => {
                    assert!(keys.contains(&stored[id.0 as usize - 1]));
                }
                // Its session has stored it, and the disk is full now.
                Ok(Err(PublishError::TimedOut)) => assert!(keys.iter().all(|key| stored.contains(key)), "{keys:?}"),
                // Closed by a restart.
                Ok(Err(PublishError::KeyReusedWithin | PublishError::DiskFull)) | Err(TryRecvError::Closed) => {}
                other => panic!("{keys:?}: {other:?}"),
            }
        }
        for (path, answer) in &mut self.operations {
            let answer = answer.try_recv();
            assert_ne!(answer, Err(TryRecvError::Empty), "{path}");
            census.seeks += u64::from(path.contains("seek") && matches!(answer, Ok(Ok(_))));
        }
        assert_eq!(self.rig.unreadable, 0, "the leader has given up on an intact log");
    }
}

#[test]
fn random_histories_with_settings_keep_every_promise() {
    let mut census = Census::default();
    let kept_at = "topic_leader/tests/guarantees/seeds.txt";
    let (count, first) = histories::run_all(include_str!("seeds.txt"), kept_at, 300, |seed| {
        let mut history = History::new(seed);
        for _ in 0..300 + history.dice.below(900) {
            history.tick();
        }
        history.heal();
        history.check_answers(&mut census);
        let Rig { group, promises, .. } = history.rig;
        census.void += group.void;
        census.retained += group.retained;
        census.released += u64::from(group.state.queue.kept().is_some_and(|kept| kept.from() > Seq::new(1)));
        census.successors += promises.successors;
        census.deaths += promises.deaths;
    });
    println!("{count} histories from seed {first}: {census:?}");
    let counts = [census.void, census.duplicates, census.successors, census.deaths];
    let rare = [census.retained, census.released, census.seeks];
    let is_rich = counts.iter().all(|seen| *seen > count) && rare.iter().all(|seen| *seen > count / 10);
    assert!(count < 100 || is_rich, "{census:?}");
}
