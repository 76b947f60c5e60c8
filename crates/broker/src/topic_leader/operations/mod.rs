//! What administrators change and read.
//!
//! A change waits for earlier changes of its channel and of the whole topic, so it is checked against a state that has
//! them. Reads wait for each other, and so do the steps of searches for a text. [`change`] carries a change out, by the
//! [`plan`] for its kind; [`search`] finds messages; [`sweep`] goes through many of them.

mod change;
mod configure;
mod dry_runs;
mod export;
mod plan;
mod search;
mod step;
mod sweep;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use nsquorum_api::{Error, ErrorCode, Read};
use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use nsquorum_storage::{KeyRow, StorageError};
use nsquorum_topic::{MessageIds, SessionId, TopicState};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use self::change::RunningChange;
pub(super) use self::dry_runs::DryRunExclusions;
use self::export::Export;
use self::search::Search;
pub(super) use self::step::Leader;
use self::step::Next;
use super::pipeline::CommandResult;
use super::reads::{FetchResult, ReadError, ReaderJob, TextSearch};
use super::served_topic::ServedTopic;
use crate::operation::{Answer, Operation, OperationResult};
use crate::refusals::{no_topic, unavailable};
use crate::sifting::{SearchPlace, Sifted};
use crate::wire::{Reply, earlier};

/// Of each queue.
const WAITING_MAX: [usize; 3] = [256, 4096, 64];

/// Whoever asked gives up a little later. A change is not begun after that, and a search ends.
const TIME_MAX: Duration = Duration::from_millis(4500);

/// Who waits for an answer.
#[derive(Debug)]
pub(super) enum Asker {
    Client(oneshot::Sender<OperationResult>),
    /// Another node, by the number of its question; with the question if it has the form of an earlier release.
    Node(SessionId, u64, Option<earlier::Question>),
}

#[derive(Debug)]
enum Work {
    Read(Read),
    Search(Box<Search>),
    /// A text search, with the result of each attempt.
    Find(String, SearchPlace, Vec<Result<Sifted, ReadError>>),
    Export(Export),
    Change(Box<RunningChange>),
}

impl Work {
    /// Of a peek, or of a seek that looks for the message of its time.
    fn search(&mut self) -> Option<&mut Search> {
        match self {
            Self::Search(search) => Some(search),
            Self::Change(change) => change.search(),
            Self::Read(_) | Self::Find(..) | Self::Export(_) => None,
        }
    }
}

#[derive(Debug)]
enum Awaited {
    Nothing,
    /// FINs that wait for an entry are stored first, so that the request finds their messages finished.
    Finishes(Option<oneshot::Receiver<()>>),
    Reader,
    Apply(oneshot::Receiver<CommandResult>),
    /// An answer that rests on no entry of its own is true only if this node still led.
    Confirmation(oneshot::Receiver<()>, OperationResult),
}

#[derive(Debug)]
struct Asked {
    number: u64,
    work: Work,
    asker: Asker,
    deadline: Monotonic,
    awaited: Awaited,
    /// A change may drop messages, so none begins while a cut is made.
    awaits_cut: bool,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Operations {
    /// Reads, changes, and steps of searches.
    queues: [VecDeque<Asked>; 3],
    count: u64,
    /// For other nodes.
    replies: Vec<(SessionId, u64, Reply)>,
    has_more: bool,
}

impl Operations {
    pub(super) fn add(&mut self, operation: Operation, asker: Asker, me: NodeId, now: Monotonic) {
        let node = match &asker {
            Asker::Client(_) => me,
            Asker::Node(proxy, ..) => proxy.node,
        };
        let (queue, work) = match operation {
            Operation::Barrier => return self.answer(asker, Ok(Answer::Barrier)),
            Operation::Consume(..) => unreachable!("consumers do not wait behind administrators"),
            Operation::Read(read) => (0, Work::Read(read)),
            Operation::Export(from) => (2, Work::Export(Export::new(from))),
            Operation::Find(text, place) => (2, Work::Find(text, place, Vec::new())),
            Operation::Change(change, options) => {
                (1, Work::Change(Box::new(RunningChange::new(change, options, node))))
            }
        };
        if self.queues[queue].len() >= WAITING_MAX[queue] {
            return self.answer(asker, Err(unavailable("too many requests wait for this topic")));
        }
        let sees_finishes = match &work {
            Work::Read(Read::Messages(peek)) => peek.channel.is_some(),
            Work::Change(running) => !running.change.is_of_nsqd(),
            _ => false,
        };
        self.count += 1;
        self.queues[queue].push_back(Asked {
            number: self.count,
            awaits_cut: matches!(work, Work::Change(_)),
            work,
            asker,
            deadline: now + TIME_MAX,
            awaited: if sees_finishes {
                Awaited::Finishes(None)
            } else {
                Awaited::Nothing
            },
        });
    }

    pub(super) fn answer(&mut self, asker: Asker, result: OperationResult) {
        match asker {
            // The client may be gone; ignore the error.
            Asker::Client(answer) => drop(answer.send(result)),
            Asker::Node(proxy, number, None) => self.replies.push((proxy, number, Reply::Operation(result))),
            Asker::Node(proxy, number, Some(asked)) => {
                self.replies.push((proxy, number, Reply::Earlier(asked.reply(result))))
            }
        }
    }

    pub(super) fn take_replies(&mut self) -> Vec<(SessionId, u64, Reply)> {
        std::mem::take(&mut self.replies)
    }

    /// Whether [`step`](Self::step) has more to do at once.
    pub(super) const fn has_more(&self) -> bool {
        self.has_more
    }

    /// The work of a request whose reader is done, unless the request has ended meanwhile.
    fn resume(&mut self, number: u64) -> Option<&mut Work> {
        let asked = self.queues.iter_mut().flatten().find(|asked| asked.number == number)?;
        asked.awaited = Awaited::Nothing;
        Some(&mut asked.work)
    }

    pub(super) fn fetch_done(
        &mut self,
        number: u64,
        messages: FetchResult,
        topic: &ServedTopic,
        ids: &MessageIds,
        now: Monotonic,
    ) {
        let Some(work) = self.resume(number) else { return };
        if let Work::Export(export) = work {
            export.fetch_done(messages);
        } else if let Some(search) = work.search() {
            search.fetch_done(messages, topic, ids, now);
        }
    }

    pub(super) fn lookup_done(&mut self, number: u64, row: Result<Option<KeyRow>, StorageError>, state: &TopicState) {
        if let Some(search) = self.resume(number).and_then(Work::search) {
            search.lookup_done(row, state);
        }
    }

    pub(super) fn search_done(&mut self, number: u64, sifted: Result<Sifted, ReadError>) {
        if let Some(Work::Find(.., attempts)) = self.resume(number) {
            attempts.push(sifted);
        }
    }

    /// Goes on until every request has to wait. Returns what is to be read for them.
    pub(super) fn step(&mut self, leader: &mut Leader<'_>) -> Vec<ReaderJob> {
        let mut jobs = Vec::new();
        self.has_more = false;
        for queue in 0..self.queues.len() {
            let (mut place, mut busy) = (0, BTreeSet::<String>::new());
            while let Some(asked) = self.queues[queue].get_mut(place) {
                let has_turn = asked
                    .channel()
                    .map_or(busy.is_empty(), |channel| !busy.contains(channel));
                if has_turn && let Some(result) = asked.step(leader, &mut jobs, &mut self.has_more) {
                    let asked = self.queues[queue].remove(place).expect("it was just looked at");
                    self.answer(asked.asker, result);
                    continue;
                }
                if !matches!(asked.awaited, Awaited::Confirmation(..)) {
                    let Some(channel) = asked.channel() else { break };
                    busy.insert(channel.to_owned());
                }
                place += 1;
            }
        }
        jobs
    }
}

impl Asked {
    /// The channel that it changes, which is the same for a view. `None`: it runs alone in its queue.
    fn channel(&self) -> Option<&str> {
        let Work::Change(running) = &self.work else { return None };
        Some(running.change.channel()?.as_str().trim_end_matches(".dead"))
    }

    /// Returns the answer, once there is one.
    fn step(
        &mut self,
        leader: &mut Leader<'_>,
        jobs: &mut Vec<ReaderJob>,
        has_more: &mut bool,
    ) -> Option<OperationResult> {
        self.awaits_cut &= leader.pipeline.is_held();
        if self.awaits_cut {
            return None;
        }
        let applied = match &mut self.awaited {
            Awaited::Finishes(stored @ None) if leader.pipeline.finishes_waiting() > 0 => {
                *stored = Some(leader.pipeline.confirm_finishes());
                return None;
            }
            Awaited::Finishes(Some(stored)) => received(stored).map(|_| None)?,
            Awaited::Nothing | Awaited::Finishes(None) => None,
            Awaited::Reader => return None,
            Awaited::Apply(applied) => Some(received(applied)?.flatten()),
            Awaited::Confirmation(confirmed, result) => return Some(received(confirmed)?.and(result.clone())),
        };
        let needs_confirmation = applied.is_none() && matches!(self.work, Work::Change(_));
        self.awaited = Awaited::Nothing;
        let result = match self.next(applied, leader) {
            Ok(Next::Answer(answer)) => Ok(answer),
            Err(error) if matches!(error.code, ErrorCode::Unavailable | ErrorCode::TopicNotFound) => {
                return Some(Err(error));
            }
            Err(error) => Err(error),
            Ok(Next::Apply(applied)) => {
                self.awaited = Awaited::Apply(applied);
                return None;
            }
            Ok(Next::Read(job)) => {
                self.awaited = Awaited::Reader;
                jobs.push(job);
                return None;
            }
            Ok(Next::Yield) => {
                *has_more = true;
                return None;
            }
            Ok(Next::Claims) => return None,
        };
        if !needs_confirmation {
            return Some(result);
        }
        self.awaited = Awaited::Confirmation(leader.pipeline.confirm(), result);
        None
    }

    fn next(&mut self, applied: Option<CommandResult>, leader: &mut Leader<'_>) -> Result<Next, Error> {
        let operation = self.number;
        match (&mut self.work, applied) {
            (Work::Change(change), Some(applied)) => change.applied(applied, leader),
            _ if leader.topic.state.is_deleted() => Err(no_topic()),
            _ if self.deadline <= leader.now => Err(unavailable(
                "it has waited or searched too long; a search is shorter from an id",
            )),
            (Work::Change(change), None) => change.begin(operation, leader),
            // A leader that was replaced would miss the newest messages and settings.
            (Work::Find(..) | Work::Export(_) | Work::Read(Read::Settings), _) if !leader.is_confirmed => {
                Ok(Next::Claims)
            }
            (Work::Export(export), _) => export.step(operation, leader),
            (Work::Find(text, place, attempts), _) => match attempts.last() {
                Some(Ok(sifted)) => Ok(Next::Answer(Answer::Sifted(sifted.clone()))),
                Some(Err(error)) if attempts.len() > search::FAILURES_MAX as usize => {
                    Err(unavailable(format!("the log cannot be read: {error}")))
                }
                _ => Ok(
                    match TextSearch::new(
                        text,
                        place,
                        &leader.topic.state,
                        leader.topic.applied_end,
                        &leader.context.ids,
                    ) {
                        Some(search) => Next::Read(ReaderJob::Search {
                            term: leader.topic.term,
                            operation,
                            search: Box::new(search),
                        }),
                        None => Next::Answer(Answer::Sifted(Sifted::default())),
                    },
                ),
            },
            (Work::Read(Read::Settings), _) => Ok(Next::Answer(Answer::Settings(leader.settings(None)))),
            (Work::Read(_), _) if !leader.has_claims => Ok(Next::Claims),
            (Work::Read(Read::Messages(peek)), _) => {
                self.work = Work::Search(Box::new(Search::new(peek, &leader.topic.state, &leader.context.ids)?));
                self.next(None, leader)
            }
            (Work::Search(search), _) => match search.step(operation, leader.topic, leader.now)? {
                Some(next) => Ok(next),
                None => Ok(Next::Answer(Answer::Messages(search.take_messages()?))),
            },
        }
    }
}

/// The pipeline drops a sender only when the topic ends.
fn received<T>(receiver: &mut oneshot::Receiver<T>) -> Option<Result<T, Error>> {
    match receiver.try_recv() {
        Err(TryRecvError::Empty) => None,
        received => Some(received.map_err(|_| no_topic())),
    }
}
