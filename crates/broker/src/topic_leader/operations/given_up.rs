//! Chooses the given-up messages that a redrive or a discard acts on. One event has room for all of them.

use nsquorum_api::{Bound, Error, ErrorCode, Selection};
use nsquorum_topic::{Channel, Seq, SeqRange, SeqSet};

use super::step::Leader;

/// With a bound it keeps to the messages of that dry run.
pub(super) fn choose(
    channel: &Channel,
    selection: &Selection,
    bound: Option<Bound>,
    leader: &Leader<'_>,
) -> Result<Vec<SeqRange>, Error> {
    // The right to a view does not cover the other messages of its channel.
    if channel.as_view().is_some() {
        return Err(
            ErrorCode::DeadLetterChannel.because("given-up messages belong to the channel itself: leave out .dead")
        );
    }
    let id = channel.incarnation();
    let given_up = leader.topic.state.given_up();
    let mut chosen = SeqSet::default();
    for seq in given_up.listed_from(id, Seq::default()) {
        let ordinal = given_up.get(id, seq).map(|message| message.ordinal);
        let was_previewed = bound.is_none_or(|bound| seq.get() < bound.end && ordinal < Some(bound.deaths));
        let is_selected = match selection {
            Selection::All => true,
            Selection::First(count) => chosen.len() < *count,
            Selection::One(wanted) => leader.id(seq) == *wanted,
            Selection::Among(wanted) => wanted.contains(&leader.id(seq)),
        };
        if was_previewed && is_selected {
            chosen.add(seq);
        }
    }
    check_none_is_held(channel, &chosen, leader)?;
    if !chosen.is_empty() {
        return Ok(chosen.ranges().collect());
    }
    if let Selection::One(wanted) = selection {
        return Err(
            ErrorCode::MessageNotFound.because(format!("{wanted} is not a given-up message of {}", channel.name()))
        );
    }
    // No message has the number 0. The request is remembered all the same, or its repetition would take later ones.
    Ok(vec![SeqRange::single(Seq::new(0))])
}

/// A late FIN may have given a message up while another consumer holds it. That one's FIN would undo a redrive.
fn check_none_is_held(channel: &Channel, chosen: &SeqSet, leader: &Leader<'_>) -> Result<(), Error> {
    let served = leader.dispatcher.channels().get(channel.incarnation());
    let in_flight = served.into_iter().flat_map(|served| served.in_flight.keys().copied());
    let mut held = in_flight.chain(leader.pipeline.leaving(channel.incarnation()));
    match held.find(|seq| chosen.contains(*seq)) {
        Some(seq) => Err(ErrorCode::InFlight.because(format!(
            "a consumer still holds {}: try again when it has answered or timed out",
            leader.id(seq)
        ))),
        None => Ok(()),
    }
}
