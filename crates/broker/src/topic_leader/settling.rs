//! Consumers over HTTP: their leases, how those end, and failure reasons.

use nsquorum_api::{Error, ErrorCode, Id};
use nsquorum_environment::Monotonic;
use nsquorum_topic::{ChannelIncarnation, Event, Failure, Seq};

use super::batch_content::Mark;
use super::consumers::has_room_for_requeue;
use super::leader::TopicLeader;
use super::settlements::Storing;
use crate::leases::{DeliveryToken, LeaseEvent, LeaseOutcome, LeaseStep, Settlement};
use crate::operation::{Answer, Consumption};
use crate::refusals::{no_channel, unavailable};

impl TopicLeader {
    pub(super) fn step_settlements(&mut self, now: Monotonic) {
        for channel in self.settlements.deadlines.due(now) {
            let expired = self
                .topic
                .channels
                .get_mut(channel)
                .map(|served| served.polled.table.expire(now));
            self.lease_events(&expired.unwrap_or_default(), now);
            self.renew_deadline(channel);
        }
        while let Some(Storing {
            asker,
            channel,
            mut result,
            ..
        }) = self.settlements.pop_stored()
        {
            // A seek or a deletion may have come before its events.
            if let (Ok(Answer::Settled(done)), None) =
                (&mut result, channel.and_then(|id| self.topic.state.channel(id)))
            {
                done.fill(false);
            }
            self.operations.answer(asker, result);
        }
        // Before all claims are here, the leases of the last leader look lost.
        if self.awaited.is_some() {
            return;
        }
        for (name, said, asker) in std::mem::take(&mut self.settlements.arrived) {
            let channel = self.topic.state.channel_by_name(&name).map(|found| found.incarnation());
            let result = channel.ok_or_else(no_channel).and_then(|channel| match &said {
                Consumption::Settle(items) => self.settle(channel, items, now),
                Consumption::NoteFailure(id, reason) => self.note_failure_of(channel, *id, reason).map(|()| vec![true]),
            });
            let is_sure =
                self.is_confirmed && said.writes_nothing() && result.as_ref().is_ok_and(|done| !done.contains(&false));
            let (result, items) = (result.map(Answer::Settled), said.items());
            if is_sure {
                self.settlements.items -= items;
                self.operations.answer(asker, result);
                continue;
            }
            self.settlements.last_number += 1;
            let number = self.settlements.last_number;
            let (is_stored, confirmed) = (
                self.pipeline.mark(Mark::Settled(number)).is_some(),
                self.pipeline.confirm(),
            );
            self.settlements.storing.insert(
                number,
                Storing {
                    asker,
                    channel,
                    result,
                    items,
                    is_stored,
                    confirmed,
                },
            );
        }
    }

    fn renew_deadline(&mut self, channel: ChannelIncarnation) {
        let next = self
            .topic
            .channels
            .get(channel)
            .and_then(|served| served.polled.table.next_deadline());
        self.settlements.deadlines.set(channel, next);
    }

    fn settle(&mut self, id: ChannelIncarnation, items: &[Settlement], now: Monotonic) -> Result<Vec<bool>, Error> {
        let channel = self.topic.state.channel(id).ok_or_else(no_channel)?;
        if !channel.rules().http_receive {
            let why = if channel.takes_settings() {
                "lacks the setting"
            } else {
                "cannot have settings, such as"
            };
            return Err(ErrorCode::HttpReceiveOff.because(format!("{} {why} http_receive=on", channel.name())));
        }
        let has_room = has_room_for_requeue(&self.topic.state, &self.context);
        for item in items {
            match item.step {
                LeaseStep::End(LeaseOutcome::Buried) if channel.view().is_none() => {
                    return Err(ErrorCode::InvalidRequest.because("bury needs max_attempts on the channel"));
                }
                // Only this leader would know of it, and `done` says that it is on disk.
                LeaseStep::End(LeaseOutcome::Requeued { .. } | LeaseOutcome::Delayed { .. })
                    if !has_room && channel.exception(item.token.seq).is_none() =>
                {
                    return Err(unavailable(
                        "too many messages wait for their time to store a retry; finish the others alone",
                    ));
                }
                _ => {}
            }
        }
        let own = (self.context.group, id);
        let done = items
            .iter()
            .map(|item| (item.group, item.token.channel) == own && self.take_step(item, now) == Some(true));
        let done = done.collect();
        self.renew_deadline(id);
        self.dispatch(id);
        Ok(done)
    }

    /// Returns whether it is done.
    fn take_step(&mut self, item: &Settlement, now: Monotonic) -> Option<bool> {
        let (id, seq) = (item.token.channel, item.token.seq);

        let (state, served) = (&self.topic.state, self.topic.channels.get_mut(id)?);
        let (channel, leased) = (
            state.channel(id)?,
            DeliveryToken {
                delivery: item.token.delivery | DeliveryToken::LEASED,
                ..item.token
            },
        );
        // The attempts are the leader's, whatever the receipt says.
        let held = served
            .in_flight
            .get(&seq)
            .filter(|held| held.is(&leased))
            .map(|held| held.token(id, seq));
        let is_unfinished = !channel.is_finished(seq);
        Some(match item.step {
            LeaseStep::Begin { lease, lease_max } => {
                is_unfinished && !channel.is_paused() && served.lease(&item.token, leased, [lease, lease_max], now)
            }
            LeaseStep::Extend(lease) => {
                is_unfinished && held.is_some() && served.polled.table.extend(seq, now + lease).is_ok()
            }
            LeaseStep::End(outcome @ LeaseOutcome::Finished) => {
                if !(channel.begin()..state.readable_end()).contains(&seq) {
                    return None;
                }
                if !served.in_flight.contains_key(&seq) {
                    served.queue.take_away(seq, state);
                }
                self.lease_event(&LeaseEvent { token: leased, outcome }, now);
                true
            }
            LeaseStep::End(outcome) => {
                // A late reason does not replace that of a later attempt.
                if let Some(reason) = item
                    .reason
                    .as_ref()
                    .filter(|_| held.is_some() || channel.failure(seq).is_none())
                {
                    self.note_failure(id, seq, reason);
                }
                self.lease_event(&LeaseEvent { token: held?, outcome }, now);
                is_unfinished
            }
        })
    }

    fn note_failure_of(&mut self, channel: ChannelIncarnation, id: Id, reason: &str) -> Result<(), Error> {
        let noted = self
            .context
            .ids
            .seq_of(id.0)
            .and_then(|seq| self.note_failure(channel, seq, reason));
        noted.ok_or_else(|| ErrorCode::MessageNotFound.because(format!("the channel has no unfinished message {id}")))
    }

    /// `None` unless the message is unfinished. Through a view it reaches only dead letters.
    fn note_failure(&mut self, id: ChannelIncarnation, seq: Seq, reason: &str) -> Option<()> {
        let state = &self.topic.state;
        let named = state
            .channel(id)
            .filter(|named| seq < state.readable_end() && !named.is_finished(seq))?;
        let (channel, reason) = (named.as_view().map_or(id, |dead| dead.source()), Failure::cut(reason));
        self.pipeline.requeue(Event::NoteFailure { channel, seq, reason });
        metrics::counter!("nsquorum_failure_reasons_total").increment(1);
        Some(())
    }
}
