//! Writes old unfinished messages into the log again, so that the log before can be deleted.
//!
//! Without this one message that waits for an hour would keep all log that came after it, on every node. The leader
//! looks at the log now and then. If less than a quarter of it is unfinished, it takes a *run* through the unfinished
//! messages, in the order of their numbers: some are read, become one event, and when that is applied the next ones are
//! read. So a run never takes much memory, and publishes go on between its batches. The newest part of the log is left
//! as it is, because most of its messages will be finished soon.
//!
//! A replica deletes log up to a checkpoint, and behind the old log that may be the one that it takes after the run. So
//! the log can stay until the next run. If no other one begins within half a minute, there is a *closing run*,
//! which leaves nothing out.
//!
//! A topic with `max_bytes` also takes a run whenever that passes the [test](super::rewrite) that every run must pass.
//!
//! A run that is cut off has written some messages twice, and nothing is missing: see [`Event::Retain`].

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::LogIndex;
use nsquorum_topic::batch::MESSAGE_ROW_BYTES;
use nsquorum_topic::{Channel, Event, MessageView, RetainedMessage, RetainedPart, Seq, SeqRange, SeqSet, TopicState};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::log_sizes::{LogBytes, LogSizes};
use super::rewrite::{Rejected, Rewrite, Test, Weight, next_to_read};
use super::size_limit::{backlog_begin, rewrite_for_room};
use crate::topic_leader::pipeline::CommandResult;
use crate::topic_shared::topic_context::LeaderLimits;

/// The time between two looks is longer with many channels, because each of them has to be asked.
const PER_CHANNEL: Duration = Duration::from_millis(1);
/// So many looks after a run the closing one begins.
const LOOKS_BEFORE_CLOSING: u32 = 30;
/// After a message could not be read.
const AFTER_FAILURE: Duration = Duration::from_secs(600);
/// Messages that are asked for at once.
const FETCH_MAX: usize = 4096;
/// Unfinished messages are written again if at most one in so many bytes of the log before is theirs.
const SHARE: u64 = 4;
/// One part in so many, the newest, is left as it is.
const NEWEST: u64 = 8;
/// An event is full when its messages take so much. The last one may be large.
const EVENT_BYTES: usize = 256 << 10;

/// See the module documentation.
#[derive(Debug)]
pub(in crate::topic_leader) struct Compaction {
    sizes: LogSizes,
    bytes_min: u64,
    look_every: Duration,
    /// Whether the log was looked at since something was applied.
    is_looked_at: bool,
    next_look: Monotonic,
    /// Bytes of new messages since the last look. A log that grows fast is looked at before `next_look`.
    bytes_since_look: u64,
    run: Option<Run>,
    /// What the run before has made superfluous, and replicas may still keep.
    superfluous: Option<Superfluous>,
    /// A message could not be read. What was written again before it is not written once more.
    has_failed: bool,
    /// How many messages this leader has written again in each part, by the part's last number.
    part_counts: BTreeMap<Seq, u64>,
    rejected: Rejected,
}

/// Log that can go after one more run.
#[derive(Clone, Copy, Debug)]
struct Superfluous {
    bytes: u64,
    closing_at: Monotonic,
}

/// A run through the unfinished messages of the old log.
#[derive(Debug)]
struct Run {
    /// Everything unfinished below it is written.
    from: Seq,
    end: Seq,
    /// Messages that are still to be read.
    wanted: SeqSet,
    found: BTreeMap<Seq, RetainedMessage>,
    stage: Stage,
    test: Test,
    /// There until its messages are weighed. Nothing is written before.
    weighing: Option<Weighing>,
    kind: RunKind,
    /// Its place among the runs of all topics.
    _place: OwnedSemaphorePermit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunKind {
    Usual,
    Closing,
    /// For a [sweep](super::sweeping).
    Sweep,
}

#[derive(Debug)]
struct Weighing {
    unread: SeqSet,
    weight: Weight,
    began: Monotonic,
}

#[derive(Debug)]
enum Stage {
    Ready,
    Reading,
    Storing(oneshot::Receiver<CommandResult>),
}

/// The log before the end of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct OldLog {
    /// All of its bytes.
    bytes: u64,
    /// Messages that were not written again before, finished or not, and what they take.
    original: (u64, u64),
}

impl OldLog {
    /// Whether writing the unfinished messages again saves most of the log. `original` of them were not written again
    /// before: their size is taken for average, and known after the first time. The others take `again` bytes.
    fn is_mostly_finished(self, original: u64, again: u64) -> bool {
        let (count, bytes) = self.original;
        let original = u128::from(bytes) * u128::from(original.min(count)) / u128::from(count.max(1));
        (original + u128::from(again)) * u128::from(SHARE) <= u128::from(self.bytes)
    }
}

impl Compaction {
    /// About how many bytes of log the topic needs.
    pub(in crate::topic_leader) fn log_bytes(&self) -> u64 {
        self.sizes.total()
    }

    pub(in crate::topic_leader) fn new(state: &TopicState, limits: &LeaderLimits) -> Self {
        let bytes_min = bytes_min(state, limits);
        Self {
            sizes: LogSizes::new(state, (bytes_min / 32).max(1)),
            bytes_min,
            look_every: limits.retain_look_every,
            is_looked_at: false,
            next_look: Monotonic::START,
            bytes_since_look: 0,
            run: None,
            superfluous: None,
            has_failed: false,
            part_counts: BTreeMap::new(),
            rejected: Rejected::default(),
        }
    }

    /// Begins anew if a change of `max_bytes` needs other bounds.
    pub(super) fn follow_settings(&mut self, state: &TopicState, limits: &LeaderLimits) {
        if self.run.is_none() && self.bytes_min != bytes_min(state, limits) {
            *self = Self::new(state, limits);
        }
    }

    /// A batch was applied, whose first message is, or would be, `first`.
    pub(in crate::topic_leader) fn applied(
        &mut self,
        index: LogIndex,
        first: Seq,
        bytes: LogBytes,
        state: &TopicState,
    ) {
        self.sizes.add(index, first, bytes);
        self.sizes.forget_before(state.purge_index());
        self.is_looked_at = false;
        self.bytes_since_look += bytes.messages;
        if self.bytes_since_look >= self.bytes_min && !self.has_failed {
            self.next_look = Monotonic::START;
        }
    }

    /// The log before `end`.
    fn old_log(&self, end: Seq, state: &TopicState) -> OldLog {
        let from = state.original_from();
        let (before, again) = (self.sizes.before(end), self.sizes.before(from));
        OldLog {
            bytes: before.all,
            original: (
                end.get().saturating_sub(from.get()),
                before.messages.saturating_sub(again.messages),
            ),
        }
    }

    /// Looks at the log, and begins a run if that is worth it and `places` has room for one more.
    pub(in crate::topic_leader) fn look(&mut self, state: &TopicState, places: &Arc<Semaphore>, now: Monotonic) {
        let channels = u32::try_from(state.channels().len()).unwrap_or(u32::MAX);
        self.next_look = now + self.look_every + PER_CHANNEL * channels;
        self.bytes_since_look = 0;
        let Ok(place) = Arc::clone(places).try_acquire_owned() else {
            return;
        };
        self.is_looked_at = true;
        let from = state.original_from();
        let closing = self.superfluous.take_if(|superfluous| superfluous.closing_at <= now);
        let newest = self.sizes.with_bytes_behind(self.sizes.total() / NEWEST);
        let newest = newest.unwrap_or(from).max(from).min(state.queue.retainable_end());
        let worth = match closing {
            Some(superfluous) => self.worth_writing(state.queue.retainable_end(), superfluous.bytes, state),
            // First try a run that ends before the backlog, which consumers may finish soon.
            None => {
                let without_backlog = backlog_begin(state)
                    .map(|begin| begin.max(from))
                    .filter(|end| *end < newest);
                // If neither pays, the given-up messages before all unfinished ones may.
                let unfinished_from = state.queue.needed_floor().max(from).min(state.queue.retainable_end());
                let given_up_first = state.given_up().numbers().first();
                let of_given_up = given_up_first
                    .is_some_and(|first| first < state.queue.needed_floor())
                    .then_some(unfinished_from);
                let mut ends = without_backlog.into_iter().chain([newest]).chain(of_given_up);
                ends.find_map(|end| self.worth_writing(end, 0, state))
                    .or_else(|| self.below_size_limit(state))
            }
        };
        let Some(Rewrite {
            range,
            wanted,
            test,
            must_be_weighed,
        }) = worth
        else {
            return;
        };
        tracing::debug!(%range, messages = wanted.len(), "writing unfinished messages into the log again");
        let weighing = must_be_weighed.then(|| Weighing {
            unread: wanted,
            weight: Weight::new(range),
            began: now,
        });
        self.run = Some(Run {
            from: range.first(),
            end: range.last().next(),
            wanted: state.needed_within(range),
            found: BTreeMap::new(),
            stage: Stage::Ready,
            test,
            weighing,
            kind: if closing.is_some() {
                RunKind::Closing
            } else {
                RunKind::Usual
            },
            _place: place,
        });
    }

    pub(super) const fn is_running(&self) -> bool {
        self.run.is_some()
    }

    /// Ends the run of a sweep, unless its reader has yet to answer.
    pub(super) fn end_sweep(&mut self) {
        self.run
            .take_if(|run| run.kind == RunKind::Sweep && !matches!(run.stage, Stage::Reading));
    }

    /// Begins a run through the range, however little that frees. False if `places` has no room for one more.
    pub(super) fn sweep(
        &mut self,
        range: SeqRange,
        bytes_max: u64,
        state: &TopicState,
        places: &Arc<Semaphore>,
        now: Monotonic,
    ) -> bool {
        let Ok(place) = Arc::clone(places).try_acquire_owned() else {
            return false;
        };
        let wanted = state.needed_within(range);
        self.run = Some(Run {
            from: range.first(),
            end: range.last().next(),
            wanted: wanted.clone(),
            found: BTreeMap::new(),
            stage: Stage::Ready,
            test: Test::of_at_most(bytes_max),
            weighing: Some(Weighing {
                unread: wanted,
                weight: Weight::new(range),
                began: now,
            }),
            kind: RunKind::Sweep,
            _place: place,
        });
        true
    }

    /// Finished messages must not keep a topic at its `max_bytes`.
    fn below_size_limit(&self, state: &TopicState) -> Option<Rewrite> {
        if self.has_failed {
            return None;
        }
        rewrite_for_room(state, &self.part_counts).filter(|rewrite| !self.rejected.rules_out(rewrite))
    }

    /// The rewrite up to `end`, if the log before is mostly finished. What it frees includes `superfluous_bytes`.
    fn worth_writing(&self, end: Seq, superfluous_bytes: u64, state: &TopicState) -> Option<Rewrite> {
        let from = state.original_from();
        let range = SeqRange::until(if self.has_failed { from } else { state.stored_floor() }, end)?;
        let mut old_log = self.old_log(end, state);
        old_log.bytes += superfluous_bytes;
        // Otherwise one large message at the end of the log could cause one run after the other.
        if old_log.bytes < self.bytes_min / 2 {
            return None;
        }
        // A channel that nobody reads has most messages of a long log. That is seen without going through them.
        let original_in = |channel: &Channel| channel.unfinished_below(end) - channel.unfinished_below(from);
        let may_begin = |channel| old_log.is_mostly_finished(original_in(channel), 0);
        if !state.channels().all(may_begin) {
            return None;
        }
        let wanted = state.needed_within(range);
        let original = SeqRange::until(from, end).map_or(0, |range| wanted.count_in(range));
        // One large message may be among thousands of small ones: their entry counts until all of them are finished.
        let is_wanted = |part: &RetainedPart| wanted.count_in(part.range) > 0;
        let again = state.retained.iter().filter(is_wanted).map(|part| part.bytes).sum();
        let rewrite = Rewrite {
            range,
            wanted,
            test: Test {
                old_bytes: old_log.bytes,
                is_full: false,
            },
            must_be_weighed: state
                .settings()
                .max_bytes()
                .is_none_or(|max| state.needed_bytes() < max),
        };
        (old_log.is_mostly_finished(original, again) && !self.rejected.rules_out(&rewrite)).then_some(rewrite)
    }
}

/// How long a log must be for a run. One old message must not keep a topic at its `max_bytes`.
fn bytes_min(state: &TopicState, limits: &LeaderLimits) -> u64 {
    limits
        .retain_bytes_min
        .min(state.settings().max_bytes().unwrap_or(u64::MAX) / 4)
}

/// What a run needs next.
#[derive(Debug)]
pub(super) enum NextStep {
    /// Propose this, and tell the sender when it is applied.
    Store(Event, oneshot::Sender<CommandResult>),
    /// Read these messages, and say what was [found](Compaction::found).
    Read(Vec<Seq>),
}

impl Compaction {
    /// When the log is to be looked at, if nothing is applied before.
    pub(super) fn next_look(&self) -> Option<Monotonic> {
        if self.run.is_some() {
            return None;
        }
        let is_long = self.sizes.total() >= self.bytes_min;
        let usual = (!self.is_looked_at && is_long).then_some(self.next_look);
        let closing = self
            .superfluous
            .map(|superfluous| superfluous.closing_at.max(self.next_look));
        usual.into_iter().chain(closing).min()
    }

    /// Nothing can be written again at the moment. A run ends as soon as its reader is done, and another one begins
    /// later.
    pub(super) fn put_off(&mut self, now: Monotonic) {
        if let Some(run) = self.run.take_if(|run| !matches!(run.stage, Stage::Reading)) {
            self.is_looked_at = false;
            if run.kind == RunKind::Closing {
                self.superfluous = Some(Superfluous {
                    bytes: run.test.old_bytes,
                    closing_at: now,
                });
            }
        }
        self.next_look = self.next_look.max(now + self.look_every);
    }

    /// Goes on with a run.
    pub(super) fn next_step(&mut self, state: &TopicState, now: Monotonic) -> Option<NextStep> {
        let run = self.run.as_mut()?;
        match run.is_ready() {
            ControlFlow::Continue(true) => {}
            ControlFlow::Continue(false) => return None,
            ControlFlow::Break(()) => {
                self.end_run(now);
                return None;
            }
        }
        let needed = |range| state.needed_within(range);
        if let Some(weighing) = &mut run.weighing {
            let to_read = next_to_read(&mut weighing.unread, FETCH_MAX, needed);
            let is_too_much = run.kind == RunKind::Sweep && !run.test.is_passed_by(weighing.weight.bytes);
            if is_too_much {
                self.end_run(now);
                return None;
            }
            if !to_read.is_empty() {
                run.stage = Stage::Reading;
                return Some(NextStep::Read(to_read));
            }
            if !run.test.is_passed_by(weighing.weight.bytes) {
                self.rejected.add(weighing.weight);
                // Given-up messages may have to go, which is decided after a look.
                self.is_looked_at &= state.given_up().count() == 0;
                // So reading in vain takes half of the time at most.
                self.next_look = now + now.since(weighing.began);
                self.end_run(now);
                return None;
            }
            run.weighing = None;
        }
        let to_read = next_to_read(&mut run.wanted, FETCH_MAX, needed);
        if let Some(event) = run.next_event() {
            if let Event::Retain { range, messages } = &event {
                let replaced = self.part_counts.extract_if(range.first()..=range.last(), |_, _| true);
                replaced.for_each(drop);
                self.part_counts.insert(range.last(), messages.len() as u64);
                self.part_counts = self.part_counts.split_off(&state.stored_floor());
            }
            let (answer, stored) = oneshot::channel();
            run.stage = Stage::Storing(stored);
            return Some(NextStep::Store(event, answer));
        }
        if run.wanted.is_empty() {
            self.superfluous = (run.kind == RunKind::Usual).then_some(Superfluous {
                bytes: run.test.old_bytes,
                closing_at: now + self.look_every * LOOKS_BEFORE_CLOSING,
            });
            self.end_run(now);
            return None;
        }
        run.stage = Stage::Reading;
        Some(NextStep::Read(to_read))
    }

    /// Messages have been read.
    pub(in crate::topic_leader) fn found(&mut self, messages: Vec<MessageView>) {
        let Some(run) = &mut self.run else { return };
        run.stage = Stage::Ready;
        for message in messages {
            if let Some(weighing) = &mut run.weighing {
                weighing.unread.remove(message.seq);
                weighing.weight.add(&message);
            } else {
                run.wanted.remove(message.seq);
                run.found.insert(message.seq, message.into());
            }
        }
    }

    /// A message cannot be read, because it was finished meanwhile and its log is gone.
    pub(in crate::topic_leader) fn is_gone(&mut self, seq: Seq) {
        let Some(run) = &mut self.run else { return };
        run.stage = Stage::Ready;
        run.wanted.remove(seq);
        if let Some(weighing) = &mut run.weighing {
            weighing.unread.remove(seq);
        }
    }

    /// A message cannot be read.
    pub(in crate::topic_leader) fn failed(&mut self, now: Monotonic) {
        self.run = None;
        self.has_failed = true;
        self.is_looked_at = false;
        self.next_look = now + AFTER_FAILURE;
    }

    /// What it has written is looked at like everything else, but not at once.
    fn end_run(&mut self, now: Monotonic) {
        self.run = None;
        self.next_look = self.next_look.max(now + self.look_every);
    }
}

impl Run {
    /// The next event, if enough messages are there.
    fn next_event(&mut self) -> Option<Event> {
        let mut end = self.wanted.first().unwrap_or(self.end).min(self.end);
        let mut bytes = 0;
        for (seq, message) in self.found.range(..end) {
            if bytes >= EVENT_BYTES {
                end = *seq;
                break;
            }
            bytes += message.body.len() + message.keys.headers.encoded().len() + MESSAGE_ROW_BYTES;
        }
        if bytes < EVENT_BYTES && !self.wanted.is_empty() {
            return None;
        }
        let range = SeqRange::until(self.from, end)?;
        let later = self.found.split_off(&end);
        let messages = std::mem::replace(&mut self.found, later).into_values().collect();
        self.from = end;
        Some(Event::Retain { range, messages })
    }

    /// Whether it can go on now; a break: it never can.
    fn is_ready(&mut self) -> ControlFlow<(), bool> {
        match &mut self.stage {
            Stage::Ready => ControlFlow::Continue(true),
            Stage::Reading => ControlFlow::Continue(false),
            Stage::Storing(answer) => match answer.try_recv() {
                Ok(Ok(_)) => {
                    self.stage = Stage::Ready;
                    ControlFlow::Continue(true)
                }
                Err(TryRecvError::Empty) => ControlFlow::Continue(false),
                // The topic was deleted.
                Ok(Err(_)) | Err(TryRecvError::Closed) => ControlFlow::Break(()),
            },
        }
    }
}
