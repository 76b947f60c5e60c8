//! The timeline of a message on each channel.

use nsquorum_api::v1::{HistoryEvent, HistoryStep, MessageDetail, MessageOutcome, Whereabouts};

use crate::context::Context;
use crate::widgets::block::Block;
use crate::widgets::inline::{Line, bold, link, small, styled, text};

/// Only what a consumer has finished is green.
pub(super) const fn colour(outcome: MessageOutcome) -> &'static str {
    match outcome {
        MessageOutcome::Consumed => "ok",
        MessageOutcome::GivenUp => "bad",
        MessageOutcome::BeforeChannel | MessageOutcome::Unknown => "dim",
        _ => "warn",
    }
}

/// `None` without channels.
pub(super) fn card(context: &Context<'_>, detail: &MessageDetail) -> Option<Block> {
    if detail.channels.is_empty() {
        return None;
    }
    let page = |after: &str, label| link(context.query.with("after", after), text(label)).class("btn flat accent");
    let earlier = (!context.query.text("after").is_empty()).then(|| page("", "First steps"));
    let later = detail.history_next.as_ref().map(|next| page(next, "Read further"));
    let timelines = detail.channels.iter().map(|place| timeline(context, place)).collect();
    Some(Block::Card(
        "History",
        Line::default() + detail.has_more_channels.then(|| small("More channels are not shown.")) + earlier + later,
        vec![Block::Group("timelines", timelines)],
    ))
}

fn timeline(context: &Context<'_>, place: &Whereabouts) -> Block {
    let mut rows = vec![Block::Row("free", bold(&place.channel))];
    if place.history.outcome == Some(MessageOutcome::BeforeChannel) {
        rows.push(Block::Row("", small(MessageOutcome::BEFORE_CHANNEL_NOTE)));
    } else {
        rows.extend(place.history.steps.iter().map(|step| step_row(context, step)));
    }
    if place.history.is_restored {
        rows.push(Block::Row("", small("The topic was restored. Steps may be missing.")));
    } else if !place.history.is_complete {
        rows.push(Block::Row("", small("Steps may be missing.")));
    }
    Block::Group("timeline", rows)
}

fn step_row(context: &Context<'_>, step: &HistoryStep) -> Block {
    let words = match step.outcome {
        Some(outcome) => styled(colour(outcome), step.words()),
        None if step.event == HistoryEvent::Dead => styled("bad", step.words()),
        None => text(step.words()),
    };
    let reason = step.reason.as_ref().map(|reason| small(reason).class("block warn"));
    Block::Row("event free", words + small(context.moment(step.time)) + reason)
}
