//! An answer is true if the topic had a state that gives it, between the request and the answer. What a state gives is
//! worked out here message by message, without the leader's code.

use std::collections::BTreeMap;

use bytes::Bytes;
use nsquorum_api::{ChangeOptions, Effect, ErrorCode, TopicChange};
use nsquorum_ids::{GroupId, LogIndex, NodeId};
use nsquorum_topic::{Channel, Seq, TopicState};

use crate::records::replicated::ReplicatedLog;

/// A later topic of the name has a higher group.
pub(super) type LogPosition = (GroupId, LogIndex);

#[derive(Clone, Debug)]
pub(super) enum Asked {
    Publish(Bytes),
    Change(TopicChange, ChangeOptions),
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) asked: Asked,
    pub(super) node: NodeId,
    /// `None` before the first topic.
    pub(super) sent: Option<LogPosition>,
    pub(super) answer: Option<(Option<LogPosition>, Result<Effect, ErrorCode>)>,
}

type Logs = BTreeMap<GroupId, ReplicatedLog>;

fn require(holds: bool, otherwise: &'static str) -> Result<(), &'static str> {
    holds.then_some(()).ok_or(otherwise)
}

/// The states before and after each batch in which the request took effect.
fn executions<'a>(request: &Request, logs: &'a Logs) -> Vec<(&'a TopicState, &'a TopicState)> {
    let Asked::Change(_, options) = &request.asked else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for [before, step] in logs.values().flat_map(|log| log.steps.array_windows()) {
        let own = step
            .requests
            .iter()
            .filter(|id| Some(**id) == options.request && step.state.requests().get(**id).is_some());
        found.extend(own.map(|_| (&before.state, &step.state)));
    }
    found
}

pub(super) fn check(request: &Request, all: &[Request], logs: &Logs) -> Result<(), &'static str> {
    let executed = executions(request, logs);
    require(executed.len() <= 1, "took effect twice")?;
    let Some((answered, answer)) = request
        .answer
        .as_ref()
        .filter(|(_, answer)| *answer != Err(ErrorCode::Unavailable))
    else {
        return Ok(());
    };
    let steps = logs
        .values()
        .flat_map(|log| log.steps.iter().map(move |step| (log, step)));
    let meanwhile = steps.filter(|(log, step)| (request.sent..=*answered).contains(&Some((log.group(), step.index))));
    let was_absent = request.sent.is_none() || meanwhile.clone().any(|(_, step)| step.state.is_deleted());
    let mut meanwhile = meanwhile
        .map(|(log, step)| (log, &step.state))
        .filter(|(_, state)| !state.is_deleted());
    let (change, options) = match &request.asked {
        Asked::Change(change, options) => (change, options),
        Asked::Publish(body) => {
            let is_stored =
                meanwhile.any(|(log, state)| log.messages.range(..state.next_seq()).any(|(_, stored)| stored == body));
            return require(is_stored, "was answered OK, and the topic did not have it");
        }
    };
    let said = answer
        .as_ref()
        .map(|effect| effect.count.map(|count| count + effect.dropped))
        .map_err(|code| *code);
    let gives_it = |state| said == expected(change, state);
    let (is_deletion, is_of_settings) = (*change == TopicChange::DeleteTopic, change.is_of_settings());
    if let Some((before, after)) = executed.first() {
        require(
            !options.dry_run && answer.as_ref().is_ok_and(|effect| !effect.skipped),
            "took effect, and says otherwise",
        )?;
        if let (TopicChange::DropWaiting(name), Ok(effect)) = (change, answer) {
            // It spares what is applied between its check and its event.
            let left = |state: &TopicState| {
                state
                    .channel_by_name(name)
                    .map_or(0, |of| unfinished(of, before).count() as u64)
            };
            let is_right =
                effect.count == Some(left(before) - left(after)) && meanwhile.any(|(_, state)| gives_it(state));
            return require(is_right, "has a wrong count");
        }
        require(is_in_effect(change, before, after), "is in the log, without its effect")?;
        // Another channel may come or go earlier in the batch, and a leader may end with its topic.
        let is_uncertain = before.channels().len() <= 1
            && matches!(
                change,
                TopicChange::Seek { .. } | TopicChange::CreateChannel(_) | TopicChange::SetUp(_)
            )
            || is_deletion && said == Ok(None);
        return require(is_uncertain || gives_it(before), "has a wrong count");
    }
    match answer {
        Ok(effect) if effect.skipped => {
            let is_same = |other: &Request| matches!(&other.asked, Asked::Change(done, _) if done == change);
            let mut done = all
                .iter()
                .filter(|other| is_same(other) && !executions(other, logs).is_empty());
            let is_from_nsqadmin = options.nsqadmin_nodes > 0;
            let is_repeated = done.any(|other| is_deletion || (is_from_nsqadmin && other.node != request.node));
            require(
                options.from_nsq_route && (is_repeated || (is_deletion && is_from_nsqadmin)),
                "was skipped for no reason",
            )
        }
        Err(ErrorCode::TopicNotFound) => require(was_absent, "did not find a topic that was there"),
        // The id was of an earlier topic's range.
        Err(ErrorCode::MessageNotFound) if was_absent => Ok(()),
        Ok(_) if was_absent && said == Ok(None) && is_of_settings && options.dry_run => Ok(()),
        Ok(_) if !options.dry_run => {
            let had_nothing_to_do = meanwhile.any(|(_, state)| gives_it(state) && is_in_effect(change, state, state));
            require(had_nothing_to_do, "says done, and is not in the log")
        }
        _ => require(
            meanwhile.any(|(_, state)| gives_it(state)),
            "has an answer that no state gave meanwhile",
        ),
    }
}

fn unfinished<'a>(channel: &'a Channel, state: &TopicState) -> impl Iterator<Item = Seq> + use<'a> {
    (state.seq_base().get() + 1..state.readable_end().get())
        .map(Seq::new)
        .filter(|seq| !channel.is_finished(*seq))
}

/// The count, with the messages that a seek drops. The topic has neither consumers nor dead letters.
fn expected(change: &TopicChange, state: &TopicState) -> Result<Option<u64>, ErrorCode> {
    use TopicChange::*;
    let count = |channel| unfinished(channel, state).count() as u64;
    let channel = change
        .channel()
        .and_then(|name| state.channel_by_name(name))
        .ok_or(ErrorCode::ChannelNotFound);
    let unprotected = if state.settings().is_protected() {
        Err(ErrorCode::Protected)
    } else {
        Ok(())
    };
    let all = state.queue.held_count() + state.channels().map(count).sum::<u64>();
    // Until a channel has finished a message, a new one gets as many as the one that has most.
    let is_shared = state.queue.unclaimed.is_shared();
    let shared = state.channels().map(count).max().filter(|_| is_shared).unwrap_or(0);
    Ok(Some(match change {
        Configure { settings, .. } if settings[0].0 == "protect" || is_in_effect(change, state, state) => {
            return Ok(None);
        }
        Configure { .. } | ReleaseKey { .. } | Release => return unprotected.and(Ok(None)),
        SetUp(set_up) => {
            if !has_settings(&set_up.settings, state) {
                unprotected?;
            }
            let mut names = set_up.channels.iter().map(|channel| &channel.name);
            let creates_none = names.all(|name| state.channel_by_name(name).is_some());
            if creates_none {
                0
            } else {
                state.queue.held_count() + shared
            }
        }
        PauseTopic | UnpauseTopic => all,
        DeleteTopic => unprotected.and(Ok(all))?,
        EmptyTopic => unprotected.and(Ok(state.queue.held_count()))?,
        CreateChannel(_) => channel.map_or(
            shared + state.queue.paused_at().map_or(state.queue.held_count(), |_| 0),
            count,
        ),
        PauseChannel(_) | UnpauseChannel(_) => count(channel?),
        DeleteChannel(_) | EmptyChannel(_) | DropWaiting(_) => unprotected.and(Ok(count(channel?)))?,
        Redrive(..) | TopicChange::RedriveGivenUp(..) | Retry(..) => channel.and(Ok(0))?,
        Discard(..) | TopicChange::DiscardGivenUp(..) => unprotected.and(channel).and(Ok(0))?,
        Finish(_, id) => {
            unprotected?;
            let is_stored = state.seq_base().get() < id.0 && id.0 < state.next_seq().get();
            if is_stored && channel.is_ok() && id.0 >= state.readable_end().get() {
                return Err(ErrorCode::TopicPaused);
            }
            (is_stored && unfinished(channel?, state).any(|seq| seq.get() == id.0))
                .then_some(1)
                .ok_or(ErrorCode::MessageNotFound)?
        }
        Seek { may_drop, .. } => {
            unprotected?;
            let passed = channel.map_or(0, count) + state.queue.paused_at().map_or(state.queue.held_count(), |_| 0);
            (passed == 0 || *may_drop)
                .then_some(channel.map_or(0, count) + state.queue.held_count())
                .ok_or(ErrorCode::WouldDrop)?
        }
    }))
}

fn has_settings(wanted: &[(String, String)], state: &TopicState) -> bool {
    let present = state.settings().all();
    wanted.iter().all(|(name, value)| {
        let mut same_name = present.iter().filter(|set| set.name() == name);
        same_name.any(|set| set.value().as_ref() == Some(value))
    })
}

fn is_in_effect(change: &TopicChange, before: &TopicState, after: &TopicState) -> bool {
    use TopicChange::*;
    let channel = change.channel().and_then(|name| after.channel_by_name(name));
    match change {
        Configure { settings, .. } => has_settings(settings, after),
        SetUp(set_up) => {
            let is_there = |name| after.channel_by_name(name).is_some();
            has_settings(&set_up.settings, after) && set_up.channels.iter().all(|channel| is_there(&channel.name))
        }
        PauseTopic | UnpauseTopic => after.queue.paused_at().is_some() == (*change == PauseTopic),
        ReleaseKey { id, .. } => after.queue.released().contains(Seq::new(id.0)),
        DeleteTopic => after.is_deleted(),
        EmptyTopic | Release => after.readable_end() >= before.next_seq(),
        DeleteChannel(_) => channel.is_none(),
        CreateChannel(_)
        | Redrive(..)
        | TopicChange::RedriveGivenUp(..)
        | Retry(..)
        | Discard(..)
        | TopicChange::DiscardGivenUp(..) => channel.is_some(),
        PauseChannel(_) | UnpauseChannel(_) => {
            channel.map(Channel::is_paused) == Some(matches!(change, PauseChannel(_)))
        }
        EmptyChannel(_) | DropWaiting(_) | Seek { .. } => {
            channel.is_some_and(|channel| unfinished(channel, before).count() == 0)
        }
        Finish(_, id) => channel.is_some_and(|channel| channel.is_finished(Seq::new(id.0))),
    }
}
