//! Requests about settings, messages and dead letters. They are carried out one at a time, so each is checked against
//! a state that has all earlier ones, and the next decision of apply is its own.
//!
//! [`changes`] says what each request needs; [`search`] finds messages; [`sweep`] goes through dead letters.

mod changes;
mod search;
mod sweep;

use std::collections::VecDeque;
use std::time::Duration;

use nsquorum_api::{ErrorCode, Operation};
use nsquorum_environment::Monotonic;
use nsquorum_topic::{Decision, Refusal, SessionId};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

pub(super) use changes::Leader;
use changes::{Next, Work};

use super::reader::{Found, ReaderJob};
use super::refusals::explained;
use crate::administration::AdminError;
use crate::topic_input::OperationResult;

const WAITING_MAX: usize = 256;

/// Whoever asked gives up a little later. A change is not begun after that, and a search ends.
const TIME_MAX: Duration = Duration::from_millis(4500);

/// Who waits for an answer.
#[derive(Debug)]
pub(super) enum Asker {
    Client(oneshot::Sender<OperationResult>),
    /// Another node, by the number of its question.
    Node(SessionId, u64),
}

#[derive(Debug)]
enum Awaited {
    Nothing,
    Reader,
    Apply(oneshot::Receiver<Result<(), AdminError>>),
}

#[derive(Debug)]
struct Asked {
    work: Work,
    is_change: bool,
    asker: Asker,
    deadline: Monotonic,
    awaited: Awaited,
    /// What apply has decided of its last event.
    decision: Option<Result<Decision, Refusal>>,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Operations {
    /// The first is being carried out.
    asked: VecDeque<Asked>,
    /// For other nodes.
    answers: Vec<(SessionId, u64, OperationResult)>,
    /// Answers that wait until a majority has confirmed this leader.
    unconfirmed: Vec<(oneshot::Receiver<()>, Asker, OperationResult)>,
    has_more: bool,
}

impl Operations {
    pub(super) fn add(&mut self, operation: Operation, asker: Asker, now: Monotonic) {
        if self.asked.len() >= WAITING_MAX {
            return self.answer(
                asker,
                Err(ErrorCode::Unavailable.because("too many requests wait for this topic")),
            );
        }
        self.asked.push_back(Asked {
            is_change: !matches!(operation, Operation::ShowSettings | Operation::Messages(_)),
            work: Work::New(operation),
            asker,
            deadline: now + TIME_MAX,
            awaited: Awaited::Nothing,
            decision: None,
        });
    }

    pub(super) fn answer(&mut self, asker: Asker, result: OperationResult) {
        match asker {
            // The client may be gone; ignore the error.
            Asker::Client(answer) => drop(answer.send(result)),
            Asker::Node(session, number) => self.answers.push((session, number, result)),
        }
    }

    pub(super) fn take_answers(&mut self) -> Vec<(SessionId, u64, OperationResult)> {
        std::mem::take(&mut self.answers)
    }

    /// Whether [`step`](Self::step) has more to do at once.
    pub(super) const fn has_more(&self) -> bool {
        self.has_more
    }

    pub(super) fn decided(&mut self, decision: Result<Decision, Refusal>) {
        if let Some(asked) = self.asked.front_mut() {
            asked.decision = Some(decision);
        }
    }

    pub(super) fn found(&mut self, found: Found, leader: &Leader<'_>) {
        if let Some(asked) = self.asked.front_mut() {
            asked.awaited = Awaited::Nothing;
            asked.work.found(found, leader);
        }
    }

    /// Goes on until something has to be waited for. Returns what is to be read for that.
    pub(super) fn step(&mut self, leader: &mut Leader<'_>) -> Option<ReaderJob> {
        self.has_more = false;
        let confirmed: Vec<_> = self
            .unconfirmed
            .extract_if(.., |(confirmed, ..)| confirmed.try_recv().is_ok())
            .collect();
        for (_, asker, result) in confirmed {
            self.answer(asker, result);
        }
        loop {
            let asked = self.asked.front_mut()?;
            let applied = match &mut asked.awaited {
                Awaited::Nothing => Ok(()),
                Awaited::Reader => return None,
                Awaited::Apply(applied) => match applied.try_recv() {
                    Err(TryRecvError::Empty) => return None,
                    applied => applied.unwrap_or(Err(AdminError::TopicNotFound)),
                },
            };
            asked.awaited = Awaited::Nothing;
            let next = applied.map_err(Into::into).and_then(|()| {
                let decision = asked.decision.take().transpose();
                let decision = decision.map_err(|why| explained(&why, &leader.context.ids))?;
                asked.work.next(decision, asked.deadline <= leader.now, leader)
            });
            let result = match next {
                Ok(Next::Store(event)) => {
                    let (answer, applied) = oneshot::channel();
                    leader.pipeline.command(event, Some(answer));
                    asked.awaited = Awaited::Apply(applied);
                    return None;
                }
                Ok(Next::Read(job)) => {
                    asked.awaited = Awaited::Reader;
                    return Some(job);
                }
                Ok(Next::Yield) => {
                    self.has_more = true;
                    return None;
                }
                Ok(Next::Answer(body)) => Ok(body),
                Err(error) => Err(error),
            };
            let asked = self.asked.pop_front()?;
            match asked.is_change {
                true => self.unconfirmed.push((leader.pipeline.confirm(), asked.asker, result)),
                false => self.answer(asked.asker, result),
            }
        }
    }
}
