//! What became of a message, as `find` and `dead show` say it.

use nsquorum_api::v1::{GetMessage, HistoryEvent, MessageDetail, MessageOutcome, Whereabouts};
use nsquorum_display::visible;
use nsquorum_node::process::complaint::{complain, explain};

use super::output::time;
use super::reaching::Nodes;

/// Follows `history_next` to the end, or until a node gets no further.
pub(super) async fn read_on(nodes: &Nodes, detail: &mut MessageDetail) {
    while detail.history_next.is_some() {
        let query = GetMessage {
            topic: detail.topic.clone(),
            id: Some(detail.message.id),
            key: None,
            after: detail.history_next.clone(),
        };
        let mut page = match nodes.get(&query).await {
            Ok(page) if page.history_next != detail.history_next => page,
            Ok(_) => return complain("the rest of the history cannot be read now"),
            Err(error) => return complain(&format!("the rest of the history cannot be read: {}", explain(&error))),
        };
        for place in &mut page.channels {
            if let Some(earlier) = detail.channels.iter().find(|earlier| earlier.channel == place.channel) {
                let later = std::mem::replace(&mut place.history, earlier.history.clone());
                place.history.extend(later);
                place.history.tidy();
                // An earlier page may have lost its oldest steps.
                place.history.is_complete &= place
                    .history
                    .steps
                    .first()
                    .is_some_and(|first| first.event == HistoryEvent::Published);
            }
        }
        *detail = page;
    }
}

pub(super) fn paragraph(detail: &MessageDetail) -> String {
    let mut lines = Vec::new();
    for place in detail.channels.iter().filter(|place| !place.history.steps.is_empty()) {
        lines.push(format!("{}: {}", place.channel, verdict(place)));
        if place.history.outcome == Some(MessageOutcome::BeforeChannel) {
            lines.push(format!("  {}", MessageOutcome::BEFORE_CHANNEL_NOTE));
            continue;
        }
        for step in &place.history.steps {
            let reason = step.reason.as_ref().map(|reason| format!(": {reason:?}"));
            lines.push(format!(
                "  {}  {}{}",
                time(step.time),
                step.words(),
                reason.unwrap_or_default()
            ));
        }
        lines.extend(place.waits_for.map(|cause| format!("  {}", cause.words(place.behind))));
        if place.given_up.is_some() {
            lines.push(format!(
                "  `nsquorum dead redrive {} {} --given-up --id {}` brings it back",
                detail.topic, place.channel, detail.message.id
            ));
        }
    }
    if detail.has_more_channels {
        lines.push("More channels are not shown; `nsquorum peek TOPIC CHANNEL --id ID` asks one.".to_owned());
    }
    if detail.history_next.is_some() {
        lines.push("The log was not read to its end; `nsquorum find --all` does that.".to_owned());
    }
    Vec::from_iter(lines.iter().map(|line| visible(line))).join("\n")
}

fn verdict(place: &Whereabouts) -> String {
    let words = place.history.outcome.map_or("not finished", MessageOutcome::words);
    if place.history.is_restored {
        format!("{words}; the topic was restored, so steps may be missing")
    } else if place.history.is_complete || place.history.outcome == Some(MessageOutcome::BeforeChannel) {
        words.to_owned()
    } else {
        format!("{words}; steps may be missing")
    }
}
