//! What each kind of change checks, and which events it needs. Nothing here changes anything.

use nsquorum_api::{Bound, Error, ErrorCode, Id, Position, Selection, TopicChange};
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Channel, ChannelIncarnation, Event, LogTime, Refusal, SeekTarget, Seq, SeqRange};

use super::configure::configure;
use super::search::Search;
use super::step::Leader;
use super::sweep::{Sweep, SweepKind};
use crate::administration::operation::parse_set_up;
use crate::administration::refusals::{check_unprotected, explained, no_channel, unavailable};
use crate::topic_leader::delivery::limit_refusal;

#[derive(Debug)]
pub(super) enum Plan {
    /// All is as it should be.
    Nothing,
    Event(Event),
    Sweep(Sweep),
    /// A seek has to find the message of its time first.
    Search(Box<Search>),
}

pub(super) fn plan(change: &TopicChange, bound: Option<Bound>, leader: &Leader<'_>) -> Result<Plan, Error> {
    let state = &leader.topic.state;
    let found = |name| state.channel_by_name(name).ok_or_else(no_channel);
    let unprotected = |name| {
        let channel = found(name)?.incarnation();
        if name.is_ephemeral() {
            Ok(channel)
        } else {
            check_unprotected(state).map(|()| channel)
        }
    };
    let may_withdraw = || {
        check_unprotected(state).and(
            state
                .queue
                .check_withdrawal()
                .map_err(|why| explained(&why, &leader.context.ids)),
        )
    };
    let sweep = |kind, name, selection: &Selection| {
        let is_only_given_up = matches!(
            change,
            TopicChange::RedriveGivenUp(..) | TopicChange::DiscardGivenUp(..)
        );
        Sweep::new(kind, name, (selection, is_only_given_up), bound, leader).map(Plan::Sweep)
    };
    if let TopicChange::Seek { channel, .. } = change {
        leader.check_no_ended_view(channel)?;
    }
    Ok(Plan::Event(match change {
        TopicChange::PauseTopic => Event::PauseTopic,
        TopicChange::UnpauseTopic => Event::UnpauseTopic,
        TopicChange::DeleteTopic => check_unprotected(state).map(|()| Event::DeleteTopic)?,
        TopicChange::EmptyTopic => {
            check_unprotected(state)?;
            // The event has no bound: it drops every message that is ahead of it in the pipeline, applied or not.
            let (end, has_undecided) = (
                leader.id(leader.pipeline.admitted_end()),
                leader.pipeline.awaiting_verdicts().next().is_some(),
            );
            if bound.is_some_and(|bound| bound.end != end.0 || has_undecided) {
                return Err(outdated());
            }
            Event::EmptyTopic
        }
        TopicChange::Release => match state.channels().len() == 0 && state.kept_from() <= state.queue.purge_floor() {
            true if state.queue.held_count() > 0 => Event::EmptyTopic,
            _ => return Ok(Plan::Nothing),
        },
        TopicChange::Configure { .. } | TopicChange::SetUp(_) => {
            let set_up = parse_set_up(&leader.context.settings.name, change)?.unwrap_or_default();
            return Ok(configure(change, set_up, leader)?.map_or(Plan::Nothing, Plan::Event));
        }
        TopicChange::CreateChannel(name) => {
            check_creation(name, leader).map(|()| Event::CreateChannel { name: name.clone() })?
        }
        TopicChange::PauseChannel(name) => Event::PauseChannel {
            channel: found(name)?.incarnation(),
        },
        TopicChange::UnpauseChannel(name) => Event::UnpauseChannel {
            channel: found(name)?.incarnation(),
        },
        TopicChange::DeleteChannel(name) | TopicChange::DropWaiting(name) if found(name)?.as_view().is_some() => {
            let why = "it shows the dead letters of another channel, and goes with that one: discard them instead";
            return Err(ErrorCode::DeadLetterChannel.because(why));
        }
        TopicChange::Retry(name, _) if found(name)?.as_view().is_some() => {
            return Err(ErrorCode::DeadLetterChannel.because("dead letters wait for no retry: redrive them"));
        }
        TopicChange::Retry(name, selection) => return sweep(SweepKind::Retry, name, selection),
        TopicChange::DeleteChannel(name) => Event::DeleteChannel {
            channel: unprotected(name)?,
        },
        TopicChange::EmptyChannel(name) => {
            found(name)?.as_view().map_or(Ok(()), |_| may_withdraw())?;
            Event::EmptyChannel {
                channel: unprotected(name)?,
            }
        }
        TopicChange::DropWaiting(name) => return unprotected(name).and(sweep(SweepKind::Drop, name, &Selection::All)),
        TopicChange::Redrive(name, selection) | TopicChange::RedriveGivenUp(name, selection) => {
            return sweep(SweepKind::Redrive, name, selection);
        }
        TopicChange::Discard(name, selection) | TopicChange::DiscardGivenUp(name, selection) => {
            return may_withdraw().and(sweep(SweepKind::Discard, name, selection));
        }
        TopicChange::ReleaseKey { id, force } => may_withdraw().and(release_key(*id, *force, leader))?,
        TopicChange::Finish(name, id) => may_withdraw().and(finish(name, *id, leader))?,
        TopicChange::Seek {
            channel,
            to,
            may_drop,
            with_withdrawn,
        } => return seek(channel, *to, (*may_drop, *with_withdrawn), bound, leader),
    }))
}

pub(super) fn outdated() -> Error {
    ErrorCode::Changed.because("messages were published or have expired since the preview")
}

/// For a change that creates the channel if it is missing.
fn check_creation(name: &ChannelName, leader: &Leader<'_>) -> Result<(), Error> {
    let state = &leader.topic.state;
    if state.channel_by_name(name).is_some() {
        return Ok(());
    }
    state
        .config
        .check_against_protection(&state.queue, name)
        .map_err(|why| leader.explain(&why))?;
    let refusal = limit_refusal(state, leader.pipeline.creating(), leader.context);
    refusal.map_or(Ok(()), |why| Err(unavailable(why)))
}

fn seek(
    name: &ChannelName,
    to: Position,
    (may_drop, with_withdrawn): (bool, bool),
    bound: Option<Bound>,
    leader: &Leader<'_>,
) -> Result<Plan, Error> {
    let (state, ids) = (&leader.topic.state, &leader.context.ids);
    check_unprotected(state)?;
    check_creation(name, leader)?;
    let previewed = bound.map(|bound| ids.seq_from(bound.end));
    let target = match (to, previewed) {
        // A pause holds the end still, where nothing may be kept.
        (Position::End, _) if previewed.is_none() || previewed == state.queue.paused_at() => SeekTarget::End,
        (Position::Begin, _) if previewed.is_none() || !may_drop => SeekTarget::Begin,
        (Position::Id(id), _) if id == leader.id(state.next_seq()) => SeekTarget::At(state.next_seq()),
        (Position::Id(id), _) => SeekTarget::At(stored(id, leader)?),
        // Both ends move on, and the seek must drop no more than its preview has shown.
        (_, Some(previewed)) => SeekTarget::At(previewed),
        (Position::Time(time), None) if state.queue.kept().is_some() => {
            return Ok(Plan::Search(Box::new(Search::for_seek(LogTime::new(time.0), state))));
        }
        (_, None) => return Err(explained(&Refusal::NotKept(None), ids)),
    };
    Ok(Plan::Event(Event::Seek {
        name: name.clone(),
        target,
        may_drop,
        with_withdrawn,
    }))
}

fn finish(name: &ChannelName, id: Id, leader: &Leader<'_>) -> Result<Event, Error> {
    let seq = stored(id, leader)?;
    let state = &leader.topic.state;
    let named = state.channel_by_name(name).ok_or_else(no_channel)?;
    if seq >= state.readable_end() && named.as_view().is_none() {
        let why = format!("the topic is paused and holds {id} back: pause {name}, unpause the topic, and try again");
        return Err(ErrorCode::TopicPaused.because(why));
    }
    if named.is_finished(seq) || seq >= state.readable_end() {
        return Err(ErrorCode::MessageNotFound.because(format!("{name} has no unfinished message {id}")));
    }
    let mut places = [Some(named.incarnation()), named.view()].into_iter().flatten();
    if places.any(|place| is_held(place, seq, leader)) {
        return Err(ErrorCode::InFlight.because(format!("a consumer holds {id}: pause the channel until it is back")));
    }
    Ok(Event::Withdraw {
        channel: named.incarnation(),
        ranges: vec![SeqRange::single(seq)],
    })
}

fn release_key(id: Id, force: bool, leader: &Leader<'_>) -> Result<Event, Error> {
    let seq = stored(id, leader)?;
    let is_read = |channel: &&Channel| channel.view().is_some_and(|view| is_held(view, seq, leader));
    match leader.topic.state.queue.channels.dead_in(seq).find(is_read) {
        Some(channel) => Err(ErrorCode::InFlight.because(format!("a consumer of {}.dead holds {id}", channel.name()))),
        None => Ok(Event::ReleaseKey { seq, force }),
    }
}

/// One that is on its way back is in no queue yet, and would be delivered again before an event is applied.
fn is_held(channel: ChannelIncarnation, seq: Seq, leader: &Leader<'_>) -> bool {
    let served = leader.dispatcher.channels().get(channel);
    served.is_some_and(|served| served.in_flight.contains_key(&seq))
        || leader.pipeline.leaving(channel).any(|leaving| leaving == seq)
}

/// The number of a message that was stored.
fn stored(id: Id, leader: &Leader<'_>) -> Result<Seq, Error> {
    let state = &leader.topic.state;
    let seq = leader.context.ids.seq_of(id.0);
    seq.filter(|seq| state.seq_base() < *seq && *seq < state.next_seq())
        .ok_or_else(|| ErrorCode::MessageNotFound.because(format!("the topic has no message {id}")))
}
