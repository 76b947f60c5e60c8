//! What administrators are told when the topic's state forbids a change.

use nsquorum_api::{Error, ErrorCode, Id};
use nsquorum_topic::{Channel, Event, MessageIds, Refusal, TopicState};

pub(super) fn explained(why: &Refusal, ids: &MessageIds) -> Error {
    let (code, advice) = match why {
        Refusal::ChannelNotFound => (ErrorCode::ChannelNotFound, ""),
        Refusal::Ephemeral => (ErrorCode::Ephemeral, ""),
        Refusal::DeadLetterChannel(_) => (ErrorCode::DeadLetterChannel, ""),
        Refusal::ViewNameUnusable(_) => (ErrorCode::DeadLetterNameUnusable, ""),
        Refusal::HasDeadLetters(_) => (ErrorCode::HasDeadLetters, ""),
        Refusal::KeysInUse | Refusal::KeysForgotten => (ErrorCode::KeysInUse, "; force the change if you accept that"),
        Refusal::TopicPaused => (ErrorCode::TopicPaused, ""),
        Refusal::WouldDrop(_) => (ErrorCode::WouldDrop, "; allow dropping them, or consume them first"),
        Refusal::NotKept(None) => (
            ErrorCode::NotKept,
            ", nor is any other: the setting keep keeps later ones",
        ),
        Refusal::NotKept(Some(oldest)) => {
            let oldest = Id(ids.of(*oldest));
            let detail = format!("messages before {oldest} are not kept; `begin` goes to that one");
            return Error {
                id: Some(oldest),
                ..ErrorCode::NotKept.because(detail)
            };
        }
    };
    code.because(format!("{why}{advice}"))
}

pub(super) fn check_unprotected(state: &TopicState) -> Result<(), Error> {
    match state.settings().is_protected() {
        true => Err(ErrorCode::Protected.because("the topic is protected: set protect=off first, by itself")),
        false => Ok(()),
    }
}

/// Whether one of NSQ's own commands may be carried out.
pub(super) fn check_command(event: &Event, state: &TopicState, ids: &MessageIds) -> Result<(), Error> {
    match event {
        Event::DeleteTopic | Event::EmptyTopic => check_unprotected(state),
        Event::DeleteChannel { channel } | Event::EmptyChannel { channel } => {
            let lasting = state.channel(*channel).filter(|found| !found.name().is_ephemeral());
            let is_deletion = matches!(event, Event::DeleteChannel { .. });
            if is_deletion && lasting.and_then(Channel::as_view).is_some() {
                let why = "it shows the dead letters of another channel, and goes with that one";
                return Err(ErrorCode::DeadLetterChannel.because(why));
            }
            lasting.map_or(Ok(()), |_| check_unprotected(state))
        }
        Event::CreateChannel { name } if state.channel_by_name(name).is_none() => state
            .channel_to_create(name)
            .map(drop)
            .map_err(|why| explained(&why, ids)),
        _ => Ok(()),
    }
}
