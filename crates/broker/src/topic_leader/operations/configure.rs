//! What a change of settings checks at the leader, and which event it needs. The state checks the settings themselves.

use nsquorum_api::{Error, TopicChange};
use nsquorum_topic::{ChannelSetUp, Event, SetUp, Setting, TopicState};

use super::step::Leader;
use crate::administration::refusals::{check_unprotected, unavailable};
use crate::topic_leader::delivery::limit_refusal;

/// `None` if the topic is protected and all is as asked: a script may set the same again.
pub(super) fn configure(change: &TopicChange, set_up: SetUp, leader: &Leader<'_>) -> Result<Option<Event>, Error> {
    let state = &leader.topic.state;
    // A set-up creates a channel without settings as `channel create` does.
    let is_only_created = |channel: &ChannelSetUp| change.channel().is_none() && channel.changes.is_empty();
    let mut new_count = 0;
    for channel in &set_up.channels {
        if !is_only_created(channel) {
            leader.check_no_ended_view(&channel.name)?;
        }
        new_count += usize::from(state.channel_by_name(&channel.name).is_none());
    }
    if new_count > 0
        && let Some(why) = limit_refusal(state, leader.pipeline.creating() + new_count - 1, leader.context)
    {
        return Err(unavailable(why));
    }
    let is_unprotecting =
        set_up.channels.is_empty() && matches!(set_up.changes[..], [Setting::Protect(None | Some(false))]);
    if !is_unprotecting && let Err(protected) = check_unprotected(state) {
        let present = state.settings().all();
        let is_topic_so = set_up.changes.iter().all(|change| present.contains(change));
        // Unlike `apply`, `channel set` may add no channel: one with a mistyped name could not be deleted.
        let may_add_channels = change.channel().is_none();
        let is_allowed = |channel: &ChannelSetUp| match state.channel_by_name(&channel.name) {
            Some(_) => is_as_asked(channel, state),
            None => may_add_channels,
        };
        if !is_topic_so || !set_up.channels.iter().all(is_allowed) {
            return Err(protected);
        }
        return Ok(only_new_channels(set_up, state));
    }
    if !leader.context.is_audit {
        let checked = state.config.check_protecting(&state.queue, &set_up);
        checked.map_err(|why| leader.explain(&why))?;
    }
    Ok(Some(event_for(change, set_up, leader)))
}

fn is_as_asked(channel: &ChannelSetUp, state: &TopicState) -> bool {
    state.channel_by_name(&channel.name).is_some_and(|found| {
        let present = found.rules().shown();
        channel.changes.iter().all(|change| present.contains(change))
    })
}

/// What is left of a set-up that changes nothing that exists.
fn only_new_channels(set_up: SetUp, state: &TopicState) -> Option<Event> {
    let mut channels = set_up.channels;
    channels.retain(|channel| state.channel_by_name(&channel.name).is_none());
    if channels.is_empty() {
        return None;
    }
    Some(Event::SetUp(SetUp {
        channels,
        ..SetUp::default()
    }))
}

/// `Configure` serves one channel, because it looks at no other. It also serves the audit topic, which is protected
/// beside ephemeral channels too.
fn event_for(change: &TopicChange, mut set_up: SetUp, leader: &Leader<'_>) -> Event {
    if change.channel().is_some()
        && let Some(ChannelSetUp { name, changes }) = set_up.channels.pop()
    {
        return Event::Configure {
            channel: Some(name),
            changes,
            force: false,
        };
    }
    if leader.context.is_audit && is_protecting_alone(&set_up) {
        return Event::Configure {
            channel: None,
            changes: set_up.changes,
            force: set_up.force,
        };
    }
    Event::SetUp(set_up)
}

fn is_protecting_alone(set_up: &SetUp) -> bool {
    set_up.channels.is_empty() && set_up.changes.contains(&Setting::Protect(Some(true)))
}
