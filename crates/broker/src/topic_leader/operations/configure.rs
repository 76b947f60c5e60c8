//! What a change of settings checks at the leader, and which event it needs. The state checks the settings themselves.

use nsquorum_api::{Error, ErrorCode, TopicChange};
use nsquorum_ids::FeatureLevel;
use nsquorum_topic::{ChannelSetUp, Event, SetUp, Setting, TopicState};

use super::step::Leader;
use crate::administration::refusals::{check_level, unavailable};
use crate::topic_leader::delivery::limit_refusal;

/// `None` if the topic is protected and all is as asked: a script may set the same again.
pub(super) fn configure(change: &TopicChange, set_up: SetUp, leader: &Leader<'_>) -> Result<Option<Event>, Error> {
    check_level(&set_up, leader.context.feature_level)?;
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
    if state.settings().is_protected() && !is_unprotecting {
        // Unlike `apply`, `channel set` may add no channel: one with a mistyped name could not be deleted.
        let may_add_channels = change.channel().is_none();
        if !changes_what_is_protected(&set_up, may_add_channels, state)? {
            return Ok(only_new_channels(set_up, state));
        }
    }
    if !leader.context.is_audit {
        let checked = state.config.check_protecting(&state.queue, &set_up);
        checked.map_err(|why| leader.explain(&why))?;
    }
    let is_off_for_topic = set_up.changes.contains(&Setting::HttpReceive(Some(false)));
    let event = event_for(change, set_up, leader);
    if leader.context.feature_level < FeatureLevel::CURRENT {
        let checked = state.config.check_window_of(&event);
        checked.map_err(|why| leader.explain(&why))?;
        if is_off_for_topic {
            let why = "until the upgrade is finished, only a channel can have http_receive=off";
            return Err(ErrorCode::UpgradeNotFinished.because(why));
        }
    }
    Ok(Some(event))
}

/// Whether a set-up changes a setting of a protected topic or of one of its channels.
///
/// # Errors
/// If protection does not allow that.
fn changes_what_is_protected(set_up: &SetUp, may_add_channels: bool, state: &TopicState) -> Result<bool, Error> {
    let mut has_change = has_allowed_change(&set_up.changes, &state.settings().all(), "")?;
    for channel in &set_up.channels {
        let name = &channel.name;
        match state.channel_by_name(name) {
            Some(found) => {
                has_change |= has_allowed_change(&channel.changes, &found.rules().shown(), &format!(" of {name}"))?;
            }
            None if may_add_channels => {}
            None => return Err(protected(&format!("adding {name}"))),
        }
    }
    Ok(has_change)
}

fn has_allowed_change(wanted: &[Setting], present: &[Setting], of_whom: &str) -> Result<bool, Error> {
    let changes = Vec::from_iter(wanted.iter().filter(|setting| !present.contains(setting)));
    for change in &changes {
        if !present.iter().any(|present| is_daily_work(present, change)) {
            return Err(protected(&format!("this change of {}{of_whom}", change.name())));
        }
    }
    Ok(!changes.is_empty())
}

/// The changes that protection allows. None of them can cost a message.
fn is_daily_work(present: &Setting, wanted: &Setting) -> bool {
    match (present, wanted) {
        (_, Setting::Rate(_) | Setting::MaxInFlight(_) | Setting::Fair(_) | Setting::Retry(_)) => true,
        (Setting::MaxAttempts(Some(Some(present))), Setting::MaxAttempts(Some(Some(wanted)))) => wanted > present,
        (Setting::MaxBytes(Some(present)), Setting::MaxBytes(Some(wanted))) => wanted > present,
        (Setting::Keep(Some(present)), Setting::Keep(Some(wanted))) => wanted > present,
        _ => false,
    }
}

fn protected(against: &str) -> Error {
    ErrorCode::Protected.because(format!(
        "the topic is protected against {against}: set protect=off first, by itself"
    ))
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
