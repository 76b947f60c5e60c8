//! Adds outcomes and histories to a message. What cannot be read in time is unknown, and fails no request.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use nsquorum_api::v1::{HistoryEvent, HistoryStep, MessageDetail, MessageOutcome, Whereabouts};
use nsquorum_api::{Error, ErrorCode, MessageState};
use nsquorum_broker::TraceRequest;
use nsquorum_protocol::TopicName;

use super::budget::Budget;
use super::invalid;
use crate::admin::Admin;

impl Admin {
    /// `after` is the `history_next` of an earlier answer.
    pub(super) async fn add_histories(
        &self,
        topic: &TopicName,
        after: Option<&str>,
        detail: &mut MessageDetail,
    ) -> Result<(), Error> {
        let after = after.map(|text| URL_SAFE_NO_PAD.decode(text)).transpose();
        let mut request = TraceRequest {
            id: detail.message.id,
            channels: detail
                .channels
                .iter()
                .filter_map(|place| place.channel.parse().ok())
                .collect(),
            after: after.map_err(|_| invalid("after is not from the history of this message"))?,
        };
        if request.after.is_none() {
            for place in &mut detail.channels {
                place
                    .history
                    .steps
                    .push(HistoryStep::new(HistoryEvent::Published, detail.message.timestamp));
            }
        }
        let mut budget = Budget::new();
        let read = tokio::time::timeout_at(
            budget.until,
            self.read_histories(topic, &mut request, &mut budget, &mut detail.channels),
        );
        if let Ok(Err(error)) = Box::pin(read).await
            && error.code == ErrorCode::InvalidRequest
        {
            return Err(error);
        }
        detail.history_next = request.after.map(|next| URL_SAFE_NO_PAD.encode(next));
        let metadata = self.broker.cluster().metadata();
        let predates_restore = metadata.is_some_and(|metadata| {
            let offset = metadata.ids.message_ids(topic).offset();
            detail.message.id.0 < metadata.epoch_of(topic).saturating_add(offset)
        });
        for place in &mut detail.channels {
            place.history.tidy();
            agree_with_state(place);
            place.history.is_restored = predates_restore;
        }
        Ok(())
    }

    /// Leaves in `request` where reading goes on.
    async fn read_histories(
        &self,
        topic: &TopicName,
        request: &mut TraceRequest,
        budget: &mut Budget,
        places: &mut [Whereabouts],
    ) -> Result<(), Error> {
        let _turn = self.searches.enter_history().await;
        loop {
            let mut traced = self.broker.leaders().trace(topic, request.clone()).await?;
            for place in places.iter_mut() {
                place
                    .history
                    .extend(traced.histories.remove(&place.channel).unwrap_or_default());
            }
            budget.bytes += traced.bytes;
            request.after = traced.next;
            if request.after.is_none() || budget.is_spent() {
                return Ok(());
            }
        }
    }
}

/// The state and the history are read separately. If they disagree, the state wins.
fn agree_with_state(place: &mut Whereabouts) {
    let history = &mut place.history;
    // Both hold if a worker has finished it after its lease, and another worker has it by then.
    if place.state == Some(MessageState::InFlight) && history.outcome == Some(MessageOutcome::Consumed) {
        return;
    }
    let is_finished = match place.state {
        Some(state) => state == MessageState::Finished,
        // Only a complete history then proves that it is unfinished.
        None => history.outcome.is_some() || !history.is_complete,
    };
    if is_finished == history.outcome.is_some() {
        return;
    }
    history.is_complete = false;
    history.outcome = if place.given_up.is_some() {
        Some(MessageOutcome::GivenUp)
    } else {
        is_finished.then_some(MessageOutcome::Unknown)
    };
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn agreed(state: MessageState, outcome: MessageOutcome) -> Whereabouts {
        let read = json!({"channel": "billing", "state": state, "outcome": outcome, "history_complete": true});
        let mut place = serde_json::from_value(read).unwrap();
        agree_with_state(&mut place);
        place
    }

    #[test]
    fn a_message_in_flight_may_be_consumed_by_a_late_finish() {
        let history = agreed(MessageState::InFlight, MessageOutcome::Consumed).history;
        assert_eq!(history.outcome, Some(MessageOutcome::Consumed));
        assert!(history.is_complete);
    }

    #[test]
    fn any_other_outcome_of_an_unfinished_message_yields_to_the_state() {
        let waiting = agreed(MessageState::Waiting, MessageOutcome::Consumed);
        let in_flight = agreed(MessageState::InFlight, MessageOutcome::Emptied);
        for place in [waiting, in_flight] {
            assert_eq!(place.history.outcome, None);
            assert!(!place.history.is_complete);
        }
    }
}
