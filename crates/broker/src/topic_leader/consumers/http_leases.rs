//! Consumers over HTTP: their leases, how those end, and failure reasons.

use std::time::Duration;

use nsquorum_api::{Error, ErrorCode, Id};
use nsquorum_environment::Monotonic;
use nsquorum_topic::{ChannelIncarnation, Event, Failure, Seq};

use super::http_requests::Storing;
use super::subscriptions::has_room_for_requeue;
use crate::leases::{DeliveryToken, LeaseEvent, LeaseOutcome, LeaseStep, Settled, Settlement};
use crate::operation::{Answer, Consumption};
use crate::refusals::{no_channel, unavailable};
use crate::topic_leader::leader::TopicLeader;
use crate::topic_leader::pipeline::Mark;

impl TopicLeader {
    pub(in crate::topic_leader) fn step_settlements(&mut self, now: Monotonic) {
        for channel in self.http_requests.deadlines.due(now) {
            let last_lockout = self.context.last_lockout;
            let expired = self
                .topic
                .channels
                .get_mut(channel)
                .map(|served| served.polled.table.expire_after_lockout(now, last_lockout));
            self.lease_events(&expired.unwrap_or_default(), now);
            self.renew_deadline(channel);
        }
        while let Some(Storing {
            asker,
            channel,
            mut result,
            ..
        }) = self.http_requests.pop_stored()
        {
            // A seek or a deletion may have come before its events.
            if let (Ok(Answer::Settled(done)), None) =
                (&mut result, channel.and_then(|id| self.topic.state.channel(id)))
            {
                done.fill(Settled::LOST);
            }
            self.operations.answer(asker, result);
        }
        // Before all claims are here, the leases of the last leader look lost.
        if self.awaited.is_some() {
            return;
        }
        for (name, said, asker) in std::mem::take(&mut self.http_requests.arrived) {
            let channel = self.topic.state.channel_by_name(&name).map(|found| found.incarnation());
            let result = channel.ok_or_else(no_channel).and_then(|channel| match &said {
                Consumption::Settle(items) => self.settle(channel, items, now),
                Consumption::NoteFailure(id, reason) => {
                    self.note_failure_of(channel, *id, reason).map(|()| vec![Settled::DONE])
                }
            });
            let is_sure = self.is_confirmed
                && said.writes_nothing()
                && result.as_ref().is_ok_and(|done| !done.contains(&Settled::LOST));
            let (result, items) = (result.map(Answer::Settled), said.items());
            if is_sure {
                self.http_requests.items -= items;
                self.operations.answer(asker, result);
                continue;
            }
            self.http_requests.last_number += 1;
            let number = self.http_requests.last_number;
            let (is_stored, confirmed) = (
                self.pipeline.mark(Mark::Settled(number)).is_some(),
                self.pipeline.confirm(),
            );
            self.http_requests.storing.insert(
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
        self.http_requests.deadlines.set(channel, next);
    }

    fn settle(&mut self, id: ChannelIncarnation, items: &[Settlement], now: Monotonic) -> Result<Vec<Settled>, Error> {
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
                | LeaseStep::LongDelay { .. }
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
        let mut done = Vec::with_capacity(items.len());
        for item in items {
            let is_own = (item.group, item.token.channel) == own;
            let settled = if is_own { self.take_step(item, now) } else { None };
            done.push(settled.unwrap_or(Settled::LOST));
        }
        self.renew_deadline(id);
        self.dispatch(id);
        Ok(done)
    }

    /// `None` if it is lost.
    fn take_step(&mut self, item: &Settlement, now: Monotonic) -> Option<Settled> {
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
        match item.step {
            LeaseStep::Begin { lease, lease_max } => {
                let may_begin = is_unfinished && !channel.is_paused();
                Some(Settled::of(
                    may_begin && served.lease(&item.token, leased, [lease, lease_max], now),
                ))
            }
            LeaseStep::Extend(lease) => {
                held.filter(|_| is_unfinished)?;
                let deadline = served.polled.table.extend(seq, now + lease).ok()?;
                Some(Settled::granting(deadline.since(now)))
            }
            LeaseStep::End(outcome @ LeaseOutcome::Finished) => {
                if !(channel.begin()..state.readable_end()).contains(&seq) {
                    return None;
                }
                if !served.in_flight.contains_key(&seq) {
                    served.queue.take_away(seq, state);
                }
                self.lease_event(&LeaseEvent { token: leased, outcome }, now);
                Some(Settled::DONE)
            }
            LeaseStep::LongDelay { allowed_ms, wanted_ms } => {
                let of_schedule = channel.rules().retry.map(|schedule| schedule.longest());
                let of_settings = of_schedule.max(state.settings().max_defer()).unwrap_or_default();
                let of_settings_ms = u32::try_from(of_settings.as_millis()).unwrap_or(u32::MAX);
                let delay_ms = wanted_ms.min(allowed_ms.max(of_settings_ms));
                self.give_back(item, held, LeaseOutcome::Delayed { delay_ms }, now)?;
                Some(Settled::granting(Duration::from_millis(delay_ms.into())))
            }
            LeaseStep::End(outcome) => self.give_back(item, held, outcome, now),
        }
    }

    /// Ends a lease without a FIN. `held` is its delivery, if that still holds the message. `None` if it is lost.
    fn give_back(
        &mut self,
        item: &Settlement,
        held: Option<DeliveryToken>,
        outcome: LeaseOutcome,
        now: Monotonic,
    ) -> Option<Settled> {
        let seq = item.token.seq;
        let channel = self.topic.state.channel(item.token.channel)?;
        let is_unfinished = !channel.is_finished(seq);
        // A late reason does not replace that of a later attempt.
        if let Some(reason) = &item.reason
            && (held.is_some() || channel.failure(seq).is_none())
        {
            self.note_failure(item.token.channel, seq, reason);
        }
        self.lease_event(&LeaseEvent { token: held?, outcome }, now);
        is_unfinished.then_some(Settled::DONE)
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
