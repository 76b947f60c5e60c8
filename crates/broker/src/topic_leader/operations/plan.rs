//! What each request needs, step by step: checks, events, and its answer.

use bytes::Bytes;
use nsquorum_api::{
    ChannelSettings, Count, Error, ErrorCode, Id, Operation, Position, SettingValues, Sought, SweepKind, Swept,
    TopicSettings,
};
use nsquorum_environment::Monotonic;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Channel, Decision, Event, LogTime, Refusal, SeekTarget, Seq, SeqRange, Setting, TopicState};

use super::search::{Search, SearchStep};
use super::sweep::Sweep;
use crate::administration::{AdminError, parse_settings};
use crate::topic_context::TopicContext;
use crate::topic_leader::pipeline::Pipeline;
use crate::topic_leader::reader::{Found, ReaderJob};
use crate::topic_leader::refusals::{check_unprotected, explained};
use crate::topic_leader::served_topic::ServedTopic;

/// The parts of a leader that requests use.
#[derive(Debug)]
pub(in crate::topic_leader) struct Leader<'a> {
    pub(in crate::topic_leader) topic: &'a mut ServedTopic,
    pub(in crate::topic_leader) pipeline: &'a mut Pipeline,
    pub(in crate::topic_leader) context: &'a TopicContext,
    pub(in crate::topic_leader) now: Monotonic,
}

/// What a request needs next.
#[derive(Debug)]
pub(super) enum Next {
    Store(Event),
    Read(ReaderJob),
    /// Another step, after other work has had its turn.
    Yield,
    Answer(Bytes),
}

/// How far a request has come.
#[derive(Debug)]
pub(super) enum Work {
    New(Operation),
    /// The settings of the topic or of this channel are the answer.
    Configured(Option<ChannelName>),
    Peeking(Box<Search>),
    /// Looks for the target of a seek: the channel, and whether it may drop.
    SeekingTime(Box<Search>, ChannelName, bool),
    Sought,
    Sweeping(Sweep),
    /// A dry run has found this.
    Counted(Swept),
    /// So many messages are finished with the event.
    Finished(u64),
}

impl Work {
    pub(super) fn found(&mut self, found: Found, leader: &Leader<'_>) {
        if let Self::Peeking(search) | Self::SeekingTime(search, ..) = self {
            search.found(found, leader.topic, &leader.context.ids, leader.now);
        }
    }

    /// `decision` is that of the event that it asked for last. `is_late`: nobody waits for the answer any more.
    pub(super) fn next(
        &mut self,
        decision: Option<Decision>,
        is_late: bool,
        leader: &mut Leader<'_>,
    ) -> Result<Next, Error> {
        let ids = &leader.context.ids;
        match self {
            Self::New(_) | Self::Peeking(_) | Self::SeekingTime(..) if is_late => {
                Err(ErrorCode::Unavailable
                    .because("it takes too long, and nothing was changed; begin a search at an id"))
            }
            Self::New(operation) => {
                let (work, event) = begin(operation, leader)?;
                *self = work;
                event.map_or_else(|| self.next(None, is_late, leader), |event| Ok(Next::Store(event)))
            }
            Self::Configured(channel) => settings_answer(channel.as_ref(), leader),
            Self::Peeking(search) => Ok(match search.step(leader.topic, leader.now)? {
                SearchStep::Read(job) => Next::Read(job),
                SearchStep::Yield => Next::Yield,
                SearchStep::Done => Next::Answer(search.take_lines()?),
            }),
            Self::SeekingTime(search, name, may_drop) => Ok(match search.step(leader.topic, leader.now)? {
                SearchStep::Read(job) => Next::Read(job),
                SearchStep::Yield => Next::Yield,
                SearchStep::Done => {
                    let target = search
                        .seek_target(&leader.topic.state)
                        .map_err(|why| explained(&why, ids))?;
                    let event = Event::Seek {
                        name: name.clone(),
                        target,
                        may_drop: *may_drop,
                    };
                    *self = Self::Sought;
                    Next::Store(event)
                }
            }),
            Self::Sought => match decision {
                Some(Decision::Sought(seq)) => Ok(answer(&Sought { id: Id(ids.of(seq)) })),
                _ => unreachable!("apply decides every seek"),
            },
            Self::Sweeping(sweep) => Ok(match sweep.next(decision, leader.topic, leader.pipeline) {
                Some(event) => Next::Store(event),
                None => answer(&Count { count: sweep.count() }),
            }),
            Self::Counted(swept) => Ok(answer(swept)),
            Self::Finished(count) => Ok(answer(&Count { count: *count })),
        }
    }
}

/// Checks a request. Returns how it goes on, and the event that has to be applied before.
fn begin(operation: &Operation, leader: &mut Leader<'_>) -> Result<(Work, Option<Event>), Error> {
    let (state, ids) = (&leader.topic.state, &leader.context.ids);
    if matches!(
        operation,
        Operation::Discard(..) | Operation::Seek { .. } | Operation::Finish(..) | Operation::DropHeld(_)
    ) {
        check_unprotected(state)?;
    }
    let sweep = |kind, name, selection| {
        let sweep = Sweep::new(kind, source_of(name, state)?, selection, leader.topic, ids)?;
        Ok((Work::Sweeping(sweep), None))
    };
    match operation {
        Operation::ShowSettings => Ok((Work::Configured(None), None)),
        Operation::Configure {
            channel,
            settings,
            force,
        } => {
            let changes = parse_settings(&leader.context.settings.name, channel.as_ref(), settings)?;
            let event = configure(channel.clone(), changes, *force, state)?;
            Ok((Work::Configured(channel.clone()), event))
        }
        Operation::Messages(peek) => Ok((Work::Peeking(Box::new(Search::new(peek, state, ids)?)), None)),
        Operation::Redrive(name, selection) => sweep(SweepKind::Redrive, name, *selection),
        Operation::Discard(name, selection) => sweep(SweepKind::Discard, name, *selection),
        Operation::Seek { channel, to, may_drop } => {
            let target = match *to {
                Position::Begin => SeekTarget::Begin,
                Position::End => SeekTarget::End,
                Position::Id(id) if id.0 == ids.of(state.next_seq()) => SeekTarget::At(state.next_seq()),
                Position::Id(id) => SeekTarget::At(stored(id, leader)?),
                Position::Time(time) if state.kept().is_some() => {
                    let search = Box::new(Search::for_seek(LogTime::new(time.0), state));
                    return Ok((Work::SeekingTime(search, channel.clone(), *may_drop), None));
                }
                Position::Time(_) => return Err(explained(&Refusal::NotKept(None), ids)),
            };
            let event = Event::Seek {
                name: channel.clone(),
                target,
                may_drop: *may_drop,
            };
            Ok((Work::Sought, Some(event)))
        }
        Operation::Finish(name, id) => Ok((Work::Finished(1), Some(finish(name, *id, leader)?))),
        Operation::Sweep(name, asked) => {
            let channel = source_of(name, state)?;
            if asked.kind == SweepKind::Drop && channel.name() != name {
                return Err(ErrorCode::DeadLetterChannel.because("it shows dead letters: discard them instead"));
            }
            if asked.kind != SweepKind::Redrive && !name.is_ephemeral() {
                check_unprotected(state)?;
            }
            let sweep = Sweep::new(asked.kind, channel, asked.selection, leader.topic, ids)?;
            match asked.bound {
                None => Ok((Work::Counted(sweep.dry_run(leader.topic)), None)),
                Some(bound) => Ok((Work::Sweeping(sweep.within(bound, channel, leader.topic)?), None)),
            }
        }
        Operation::Release => {
            let is_kept = state.channels().len() == 0 && state.kept_from() <= state.purge_floor();
            let count = if is_kept { state.held_count() } else { 0 };
            Ok((Work::Finished(count), (count > 0).then_some(Event::EmptyTopic)))
        }
        Operation::DropHeld(end) => {
            // The event has no bound: it drops every message that is ahead of it in the pipeline, applied or not.
            if ids.of(leader.pipeline.admitted_end()) != end.0 || leader.pipeline.to_judge().next().is_some() {
                return Err(ErrorCode::Changed.because("messages were published since the preview"));
            }
            let count = state.held_count();
            Ok((Work::Finished(count), (count > 0).then_some(Event::EmptyTopic)))
        }
    }
}

/// `None` if the topic is protected and all is as asked: a script may set the same again.
fn configure(
    channel: Option<ChannelName>,
    changes: Vec<Setting>,
    force: bool,
    state: &TopicState,
) -> Result<Option<Event>, Error> {
    let is_unprotecting = matches!(changes[..], [Setting::Protect(None | Some(false))]);
    if let (Err(protected), false) = (check_unprotected(state), is_unprotecting) {
        let present = match &channel {
            None => Some(state.settings().all().to_vec()),
            Some(name) => state.channel_by_name(name).map(|found| found.rules().shown().to_vec()),
        };
        let is_so = present.is_some_and(|present| changes.iter().all(|change| present.contains(change)));
        return is_so.then_some(None).ok_or(protected);
    }
    Ok(Some(Event::Configure {
        channel,
        changes,
        force,
    }))
}

fn finish(name: &ChannelName, id: Id, leader: &mut Leader<'_>) -> Result<Event, Error> {
    let seq = stored(id, leader)?;
    let ServedTopic { state, channels, .. } = &mut *leader.topic;
    let named = state.channel_by_name(name).ok_or(AdminError::ChannelNotFound)?;
    if named.is_finished(seq) || seq >= state.readable_end() {
        return Err(ErrorCode::MessageNotFound.because(format!("{name} has no unfinished message {id}")));
    }
    let places = [Some(named.incarnation()), named.view()].into_iter().flatten();
    // One that is on its way back is in no queue yet, and would be delivered again before the event is applied.
    let is_held = |place| {
        channels
            .get(place)
            .is_some_and(|served| served.in_flight.contains_key(&seq))
            || leader.pipeline.leaving(place).any(|leaving| leaving == seq)
    };
    if places.clone().any(is_held) {
        return Err(ErrorCode::InFlight.because(format!("a consumer holds {id}: pause the channel until it is back")));
    }
    for place in places {
        // So that it is not delivered before the event is applied.
        channels.get_mut(place).map(|served| served.queue.take_away(seq, state));
    }
    Ok(Event::Finish {
        channel: named.incarnation(),
        ranges: vec![SeqRange::single(seq)],
    })
}

/// The number of a message that was stored.
fn stored(id: Id, leader: &Leader<'_>) -> Result<Seq, Error> {
    let state = &leader.topic.state;
    let seq = leader.context.ids.seq_of(id.0);
    seq.filter(|seq| state.seq_base() < *seq && *seq < state.next_seq())
        .ok_or_else(|| ErrorCode::MessageNotFound.because(format!("the topic has no message {id}")))
}

/// The channel of this name; for a view, the channel whose dead letters it shows.
fn source_of<'a>(name: &ChannelName, state: &'a TopicState) -> Result<&'a Channel, Error> {
    let named = state.channel_by_name(name).ok_or(AdminError::ChannelNotFound)?;
    Ok(named
        .as_view()
        .and_then(|dead| state.channel(dead.source()))
        .unwrap_or(named))
}

fn settings_answer(channel: Option<&ChannelName>, leader: &Leader<'_>) -> Result<Next, Error> {
    let (state, topic) = (&leader.topic.state, leader.context.settings.name.to_string());
    if let Some(name) = channel {
        let settings = values(&source_of(name, state)?.rules().shown());
        return Ok(answer(&ChannelSettings {
            topic,
            channel: name.to_string(),
            settings,
        }));
    }
    let channels = state.channels().filter(|channel| channel.takes_settings());
    let oldest = Some(state.kept_from()).filter(|oldest| *oldest < state.next_seq());
    Ok(answer(&TopicSettings {
        topic,
        settings: values(&state.settings().all()),
        channels: channels
            .map(|channel| (channel.name().to_string(), values(&channel.rules().shown())))
            .collect(),
        oldest_kept_id: oldest.map(|oldest| Id(leader.context.ids.of(oldest))),
    }))
}

fn values(settings: &[Setting]) -> SettingValues {
    settings
        .iter()
        .map(|setting| (setting.name().to_owned(), setting.value()))
        .collect()
}

fn answer(value: &impl serde::Serialize) -> Next {
    Next::Answer(serde_json::to_vec(value).expect("an answer is plain data").into())
}
