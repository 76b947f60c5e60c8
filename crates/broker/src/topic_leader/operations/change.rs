//! Carries a change out. A dry run takes the same steps, and stops before it proposes.

use nsquorum_api::{Bound, ChangeOptions, Effect, Error, ErrorCode, Position, Selection, SettingValues, TopicChange};
use nsquorum_ids::NodeId;
use nsquorum_topic::{
    ChannelIncarnation, ChannelSetUp, Decision, Event, Executed, Impact, RequestMark, Seq, TopicState,
};
use tokio::sync::oneshot;

use super::parked::note_parked;
use super::plan::{Plan, outdated, plan};
use super::search::Search;
use super::step::{Leader, Next};
use super::sweep::Sweep;
use crate::administration::operation::{Answer, parse_set_up, values, values_before, values_of_set_up};
use crate::administration::refusals::{explained, no_channel, unavailable};
use crate::administration::repeated_actions::{click_of, is_repeated};
use crate::topic_leader::delivery::Channels;
use crate::topic_leader::pipeline::CommandResult;
use crate::topic_leader::served_topic::ServedTopic;

#[derive(Debug)]
pub(super) struct RunningChange {
    pub(super) change: TopicChange,
    options: ChangeOptions,
    mark: RequestMark,
    /// What is left to do.
    rest: Plan,
    /// As foreseen, until apply has told.
    impact: Impact,
    /// What only the state before the change tells.
    effect: Effect,
}

impl RunningChange {
    /// `node` was asked for it.
    pub(super) fn new(change: TopicChange, options: ChangeOptions, node: NodeId) -> Self {
        let click = match click_of(&change) {
            Some(click) if options.is_from_nsqadmin() => click.into(),
            _ => Box::default(),
        };
        Self {
            change,
            options,
            mark: RequestMark {
                id: options.request.unwrap_or_default(),
                node,
                is_complete: true,
                click,
            },
            rest: Plan::Nothing,
            impact: Impact::default(),
            effect: Effect::default(),
        }
    }

    pub(super) fn search(&mut self) -> Option<&mut Search> {
        match &mut self.rest {
            Plan::Search(search) => Some(search),
            _ => None,
        }
    }

    /// The steps before the first event.
    pub(super) fn begin(&mut self, operation: u64, leader: &mut Leader<'_>) -> Result<Next, Error> {
        // The set-up that the topic was created with may be this very request.
        if leader.pipeline.is_setting_up() {
            return Ok(Next::Wait);
        }
        if let Some(answer) = self.answer_repetition(leader) {
            return answer;
        }
        if leader.dispatcher.awaits_claims() && !self.change.is_of_nsqd() {
            return Ok(Next::Wait);
        }
        if let (Plan::Search(search), TopicChange::Seek { to, .. }) = (&mut self.rest, &mut self.change) {
            if let Some(next) = search.step(operation, leader.topic, leader.dispatcher, leader.now)? {
                return Ok(next);
            }
            let target = search.seek_target(&leader.topic.state);
            *to = Position::Id(leader.id(target.map_err(|why| explained(&why, &leader.context.ids))?));
            self.rest = Plan::Nothing;
        }
        let mut bound = self.subject(leader);
        let plan = plan(&self.change, self.options.as_of, leader)?;
        self.options.as_of.unwrap_or(bound).check_subject(&bound)?;
        match &plan {
            Plan::Event(event) => bound.end = self.foresee(event, leader)?,
            Plan::Sweep(sweep) if self.options.dry_run => self.impact = sweep.foresee(&mut bound, leader),
            Plan::Nothing | Plan::Sweep(_) | Plan::Search(_) => {}
        }
        // A seek keeps dead letters, but would drop those that were redriven since its preview.
        if self.impact.dropped > 0
            && self
                .options
                .as_of
                .is_some_and(|previewed| previewed.deaths != bound.deaths)
        {
            return Err(
                ErrorCode::Changed.because("messages were redriven, or dead letters finished, since the preview")
            );
        }
        self.effect.as_of = self.options.as_of.or(Some(bound));
        self.effect.consumers = self.consumers(leader.dispatcher.channels());
        if self.hold_back_possible_tombstone(leader) {
            self.effect.skipped = true;
            return Ok(self.answer(leader));
        }
        match plan {
            Plan::Search(_) => {
                self.rest = plan;
                Ok(Next::Yield)
            }
            _ if self.options.dry_run => Ok(self.answer(leader)),
            Plan::Nothing => Ok(self.answer(leader)),
            Plan::Event(Event::ReleaseKey { .. }) if self.impact.messages == 0 => Ok(self.answer(leader)),
            Plan::Event(event) => Ok(self.propose(event, leader)),
            Plan::Sweep(sweep) => {
                if let (TopicChange::Retry(_, Selection::All), Some(served)) = (
                    &self.change,
                    leader
                        .dispatcher
                        .channels_mut()
                        .get_mut(ChannelIncarnation::new(bound.channel)),
                ) {
                    served.queue.retry_unrecorded();
                }
                self.sweep_on(sweep, leader)
            }
        }
    }

    /// Notes nsqadmin's request to delete the topic. True if it is not yet known to come from a Delete.
    fn hold_back_possible_tombstone(&self, leader: &mut Leader<'_>) -> bool {
        if self.change != TopicChange::DeleteTopic || self.options.dry_run || !self.options.is_from_nsqadmin() {
            return false;
        }
        let follows_another = leader.deletion_requests.add(self.mark.node, leader.now);
        !follows_another && self.options.nsqadmin_nodes > 1
    }

    /// The part of its bound that says what it acts on.
    fn subject(&self, leader: &Leader<'_>) -> Bound {
        use TopicChange::{Discard, Redrive, Seek};
        let mut bound = Bound {
            group: leader.context.group.get(),
            ..Bound::default()
        };
        let Some(channel) = self.change.channel().and_then(|name| leader.source_of(name)) else {
            return bound;
        };
        bound.channel = channel.incarnation().get();
        if let (Seek { .. } | Redrive(..) | Discard(..), Some(view), Some(dead)) =
            (&self.change, channel.view(), leader.topic.state.dead_letters(channel))
        {
            // Each view counts its deaths from 0.
            bound.channel = bound.channel.max(view.get());
            bound.deaths = dead.total().saturating_sub(dead.numbers().len());
        }
        if matches!(self.change, Seek { .. }) {
            // Both only rise, so the sum also changes when given-up messages are redriven.
            bound.deaths = bound.deaths.saturating_add(channel.last_intervention().get());
        }
        bound
    }

    /// The step after an event.
    pub(super) fn applied(&mut self, applied: CommandResult, leader: &mut Leader<'_>) -> Result<Next, Error> {
        if let TopicChange::ReleaseKey { id, .. } = self.change
            && let Some(seq) = leader.context.ids.seq_of(id.0)
        {
            self.keep_dead_letters(seq, leader);
        }
        if let Some(Decision::Sought(target)) = applied.map_err(|error| self.against_bound(error))? {
            self.impact.first = target;
        }
        if self.options.request.is_some() {
            // An ephemeral channel may have ended just before the event.
            self.impact = self.executed(leader.topic).ok_or_else(no_channel)?.impact;
        }
        match std::mem::replace(&mut self.rest, Plan::Nothing) {
            Plan::Sweep(sweep) if !self.mark.is_complete => self.sweep_on(sweep, leader),
            _ => Ok(self.answer(leader)),
        }
    }

    /// A release discards nothing if the key has expired since its check. What was [withheld](withhold) for it is
    /// then offered again.
    fn keep_dead_letters(&mut self, seq: Seq, leader: &mut Leader<'_>) {
        let state = &leader.topic.state;
        for channel in state.queue.channels.dead_in(seq) {
            self.effect.channels.retain(|name| name != channel.name().as_str());
            if let Some(view) = channel.view()
                && let Some(served) = leader.dispatcher.channels_mut().get_mut(view)
            {
                served.add_dead_letter(seq, state);
                leader.dispatcher.postpone(view);
            }
        }
    }

    fn executed<'a>(&self, topic: &'a ServedTopic) -> Option<&'a Executed> {
        topic.state.requests().get(self.options.request?)
    }

    /// For a request that has taken effect already, or whose click in nsqadmin has.
    fn answer_repetition(&mut self, leader: &Leader<'_>) -> Option<Result<Next, Error>> {
        let topic = leader.topic;
        let now = topic.clock(leader.now);
        if let Some(Executed { mark, impact, .. }) = self.executed(topic) {
            (self.impact, self.effect.repeated) = (*impact, true);
            if let Ok(Some(set_up)) = parse_set_up(&leader.context.settings.name, &self.change) {
                self.effect.values = values_of_set_up(&set_up, &self.change);
            }
            return Some(match mark.is_complete {
                true => Ok(self.answer(leader)),
                false => Err(unavailable(format!(
                    "a change of leader has stopped it after {} messages",
                    impact.messages
                ))),
            });
        }
        is_repeated(&self.mark, topic.state.requests(), now).then(|| {
            let (topic, click) = (&leader.context.settings.name, &*self.mark.click);
            tracing::info!(%topic, click, "not done again: another node has just asked for the same");
            metrics::counter!("nsquorum_actions_skipped_total", "why" => "repeated").increment(1);
            self.effect.skipped = true;
            Ok(self.answer(leader))
        })
    }

    /// Asks the state what the event would do. Returns the end for the change's [`Bound`].
    fn foresee(&mut self, event: &Event, leader: &Leader<'_>) -> Result<u64, Error> {
        let state = &leader.topic.state;
        let impact = state.impact_of(event, leader.topic.clock(leader.now));
        let impact = impact.map_err(|why| self.against_bound(explained(&why, &leader.context.ids)))?;
        self.impact = self.impact.followed_by(impact);
        self.effect.given_up = match event {
            Event::DeleteTopic => state.given_up().count(),
            Event::DeleteChannel { channel } => state.given_up().count_of(*channel),
            Event::ReleaseKey { seq, .. } if impact.messages > 0 => state.queue.given_up_in(*seq).count() as u64,
            _ => 0,
        };
        Ok(match event {
            Event::Seek { name, .. } => {
                self.effect.withdrawn = state.queue.withdrawn_from(name, impact.first).len();
                leader.id(impact.first).0
            }
            Event::ReleaseKey { seq, .. } if impact.messages > 0 => {
                let dead_in = state.queue.channels.dead_in(*seq);
                self.effect.channels = dead_in.map(|channel| channel.name().to_string()).collect();
                note_parked(*seq, state.queue.channels.dead_in(*seq), leader, &mut self.effect);
                0
            }
            Event::CreateChannel { name } if state.channel_by_name(name).is_none() => {
                let begin = if impact.messages > 0 {
                    impact.first
                } else {
                    state.readable_end()
                };
                self.effect.missed = begin.get().saturating_sub(state.kept_from().get());
                leader.id(state.next_seq()).0
            }
            Event::Withdraw { .. } if matches!(self.change, TopicChange::Finish(..)) => {
                let channel = self.change.channel().and_then(|name| leader.source_of(name));
                note_parked(impact.first, channel.into_iter(), leader, &mut self.effect);
                leader.id(state.next_seq()).0
            }
            Event::Configure { channel, changes, .. } => {
                let present = match channel {
                    Some(name) => values(&state.queue.channels.rules_for(name).shown()),
                    None => values(&state.settings().all()),
                };
                self.foresee_settings(values(changes), present, impact, state)?
            }
            Event::SetUp(set_up) => {
                for ChannelSetUp { name, .. } in &set_up.channels {
                    if state.channel_by_name(name).is_none() {
                        self.effect.channels.push(name.to_string());
                    }
                }
                let present = values_before(set_up, &self.change, state);
                self.foresee_settings(values_of_set_up(set_up, &self.change), present, impact, state)?
            }
            _ => leader.id(state.next_seq()).0,
        })
    }

    /// Notes new and present values. Returns the end for the change's [`Bound`]: 1 if it gives something up, else 0.
    fn foresee_settings(
        &mut self,
        new: SettingValues,
        mut present: SettingValues,
        impact: Impact,
        state: &TopicState,
    ) -> Result<u64, Error> {
        let loses = impact.kept > 0 || impact.keys > 0;
        if loses && self.options.as_of.is_some_and(|bound| bound.end == 0) {
            return Err(outdated());
        }
        present.retain(|name, _| new.contains_key(name));
        let order_key = new.get("order_key");
        if order_key.is_some_and(Option::is_some) && order_key != present.get("order_key") {
            self.effect.rekeyed = state.next_seq().get().saturating_sub(state.queue.needed_floor().get());
        }
        self.effect.values = new;
        self.effect.previous = present;
        Ok(loses.into())
    }

    /// The target of a previewed seek was kept, or was the end.
    fn against_bound(&self, error: Error) -> Error {
        if error.code == ErrorCode::NotKept && self.options.as_of.is_some() {
            outdated()
        } else {
            error
        }
    }

    fn consumers(&self, channels: &Channels) -> u64 {
        let channels = channels.iter().map(|(_, served)| served);
        let named = channels.filter(|served| self.change.channel().is_none_or(|name| *name == served.name));
        named.map(|served| served.consumers.iter().count() as u64).sum()
    }

    fn sweep_on(&mut self, mut sweep: Sweep, leader: &mut Leader<'_>) -> Result<Next, Error> {
        // A request that finds nothing is remembered too, or its repetition would take later messages.
        let nothing = self.options.request.map(|_| (sweep.empty_event(), true));
        let Some((event, is_last)) = sweep.next(leader).or(nothing) else {
            return Ok(self.answer(leader));
        };
        self.foresee(&event, leader)?;
        (self.rest, self.mark.is_complete) = (Plan::Sweep(sweep), is_last);
        Ok(self.propose(event, leader))
    }

    fn propose(&self, event: Event, leader: &mut Leader<'_>) -> Next {
        withhold(&event, &leader.topic.state, leader.dispatcher.channels_mut());
        let (answer, applied) = oneshot::channel();
        leader
            .pipeline
            .marked_command(event, Some(self.mark.clone()), Some(answer));
        Next::Apply(applied)
    }

    fn answer(&mut self, leader: &Leader<'_>) -> Next {
        let Impact {
            messages,
            dropped,
            kept,
            keys,
            first,
            end,
        } = self.impact;
        let is_of_settings = self.change.is_of_settings();
        let has_count = !matches!(self.change, TopicChange::Configure { .. });
        // Where the new channels of a set-up begin; 0 if it creates none.
        let begin = first.get();
        let is_in_effect = !self.options.dry_run || self.effect.repeated;
        let has_first = messages > 0 || matches!(self.change, TopicChange::Seek { .. });
        if is_of_settings {
            self.effect.missed = begin.saturating_sub(leader.topic.state.seq_base().next().get());
        }
        if let TopicChange::Redrive(name, _) = &self.change
            && let Some(channel) = leader.source_of(name)
        {
            self.effect.given_up = leader.topic.state.given_up().count_of(channel.incarnation());
        }
        Next::Answer(Answer::Effect(Box::new(Effect {
            count: has_count.then_some(messages),
            first_id: has_first.then(|| leader.id(first)),
            last_id: (messages > 0).then(|| leader.id(Seq::new(end.get().saturating_sub(1)))),
            dropped,
            kept,
            keys,
            settings: (is_of_settings && is_in_effect).then(|| leader.settings(self.change.channel())),
            ..std::mem::take(&mut self.effect)
        })))
    }
}

/// Takes the event's messages out of their queues, so that none is delivered before the event is applied.
fn withhold(event: &Event, state: &TopicState, channels: &mut Channels) {
    if let Event::ReleaseKey { seq, .. } = event {
        for view in state.queue.channels.dead_in(*seq).filter_map(|channel| channel.view()) {
            channels.get_mut(view).map(|served| served.queue.take_away(*seq, state));
        }
    }
    let (Event::Finish { channel, ranges }
    | Event::Drop { channel, ranges, .. }
    | Event::Withdraw { channel, ranges }
    | Event::Redrive { channel, ranges }) = event
    else {
        return;
    };
    let own = matches!(
        event,
        Event::Finish { .. } | Event::Drop { .. } | Event::Withdraw { .. }
    )
    .then_some(*channel);
    let view = state
        .channel(*channel)
        .and_then(|channel| state.channel(channel.view()?));
    let numbers = ranges.iter().flat_map(|range| range.first().get()..=range.last().get());
    for seq in numbers.map(Seq::new) {
        let dead_in = view
            .filter(|view| !view.is_finished(seq))
            .map(|view| view.incarnation());
        for place in own.into_iter().chain(dead_in) {
            channels.get_mut(place).map(|served| served.queue.take_away(seq, state));
        }
    }
}
