//! A channel's messages by the kinds of their last failures. It reads no message.

use std::collections::BTreeMap;

use nsquorum_api::v1::{Group, Groups};
use nsquorum_api::{Error, GROUP_PREFIX, Grouping, StateFilter};
use nsquorum_display::visible;
use nsquorum_topic::{
    Channel, FURTHER_KINDS, FailureKinds, NO_REASON, RequeueCause, Seq, SeqSet, TopicState, has_number,
};

use super::search::{shows_state, state_of, wanted_state};
use super::step::Leader;
use crate::administration::refusals::no_channel;

const GIVEN_UP: &str = "Given up";

/// The messages of a channel that have failed.
pub(super) struct Failed<'a> {
    /// By their labels.
    groups: BTreeMap<String, SeqSet>,
    /// The whole reasons that the topic still has, of the messages whose last failures they explain.
    reasons: BTreeMap<Seq, &'a str>,
}

impl<'a> Failed<'a> {
    /// The groups are those of all its messages, so a label means the same whichever of them are looked at.
    pub(super) fn of(channel: &'a Channel, state: &'a TopicState) -> Self {
        let id = channel.incarnation();
        let dead = state.dead_letters(channel);
        let of_given_up = state.given_up().reasons(id);
        let mut reasons = BTreeMap::from_iter(channel.reasons().chain(of_given_up));
        let mut kinds = channel.failure_kinds().clone();
        // The state has no kind for given-up messages, nor for failures from before feature level 17.
        let deaths = dead.into_iter().flat_map(|dead| dead.newest_deaths());
        let unexplained = deaths
            .filter(|(seq, death)| {
                let is_silent = matches!(death.cause, RequeueCause::Timeout | RequeueCause::Disconnect);
                is_silent && channel.failure(*seq).is_none_or(|failure| failure.at < death.at)
            })
            .map(|(seq, death)| (seq, FailureKinds::words_of(death.cause)));
        for (seq, words) in unexplained {
            if !kinds.members().contains(seq) {
                kinds.add(seq, words);
                reasons.remove(&seq);
            }
        }
        for (seq, reason) in &reasons {
            if !kinds.members().contains(*seq) {
                kinds.add(*seq, reason);
            }
        }
        let known = kinds.members().clone();
        let mut groups = kinds.into_groups();
        let mut nameless = dead.map(|dead| dead.numbers().clone()).unwrap_or_default();
        for (seq, _) in channel.exceptions().filter(|(_, retry)| retry.attempts.get() > 0) {
            nameless.add(seq);
        }
        let given_up = state.given_up().of(id).cloned().unwrap_or_default();
        for (label, mut numbers) in [(NO_REASON, nameless), (GIVEN_UP, given_up)] {
            numbers.remove_all(&known);
            groups.entry(label.to_owned()).or_default().append(&numbers);
        }
        Self { groups, reasons }
    }

    /// The messages that `--match` selects with this text.
    pub(super) fn matching(&self, text: &str) -> SeqSet {
        let exact = text.strip_prefix(GROUP_PREFIX);
        let mut numbers = SeqSet::default();
        for (label, of_group) in &self.groups {
            let fits = match exact {
                Some(exact) => label == exact || visible(label) == exact,
                None => ![NO_REASON, FURTHER_KINDS].contains(&label.as_str()) && has_text(label, text),
            };
            if fits {
                numbers.append(of_group);
            }
        }
        if exact.is_none() {
            let fitting = self.reasons.iter().filter(|(_, reason)| has_text(reason, text));
            fitting.for_each(|(seq, _)| _ = numbers.add(*seq));
        }
        numbers
    }

    /// The messages of which a text was compared only with a label that leaves something out.
    fn abridged(&self) -> SeqSet {
        let mut numbers = SeqSet::default();
        let is_abridged = |label: &str| label.contains('#') || label == FURTHER_KINDS;
        let masked = self.groups.iter().filter(|(label, _)| is_abridged(label));
        masked.for_each(|(_, of_group)| numbers.append(of_group));
        self.reasons.keys().for_each(|seq| _ = numbers.remove(*seq));
        numbers
    }

    fn all(&self) -> SeqSet {
        let mut numbers = SeqSet::default();
        self.groups.values().for_each(|of_group| numbers.append(of_group));
        numbers
    }
}

/// Whether a reason has a text, also as commands print it. A match cuts no number: `RE-422` is not in `RE-4220`.
fn has_text(reason: &str, text: &str) -> bool {
    let is_digit = |character: char| character.is_ascii_digit();
    if text.chars().all(is_digit) {
        return has_number(reason, text);
    }
    let is_in = |reason: &str| {
        reason.match_indices(text).any(|(start, _)| {
            let before = &reason[..start];
            let behind = &reason[start + text.len()..];
            let cuts_first_number = before.ends_with(is_digit) && text.starts_with(is_digit);
            let cuts_last_number = behind.starts_with(is_digit) && text.ends_with(is_digit);
            !cuts_first_number && !cuts_last_number
        })
    };
    is_in(reason) || text.contains("<U+") && is_in(&visible(reason))
}

/// Those of the failed messages that are in this state.
fn in_state(mut numbers: SeqSet, state: Option<StateFilter>, channel: &Channel, leader: &Leader<'_>) -> SeqSet {
    let topic = leader.topic;
    let mut wanted = topic
        .state
        .given_up()
        .of(channel.incarnation())
        .cloned()
        .unwrap_or_default();
    let dead = topic.state.dead_letters(channel).map(|dead| dead.numbers());
    match state {
        Some(StateFilter::Any) => return numbers,
        None => return numbers.split_off_missing(&wanted),
        Some(StateFilter::GivenUp | StateFilter::Finished) => {}
        Some(StateFilter::Dead) => dead.into_iter().for_each(|dead| wanted.append(dead)),
        Some(state @ (StateFilter::Waiting | StateFilter::InFlight | StateFilter::Deferred)) => {
            numbers.remove_all(&std::mem::take(&mut wanted));
            dead.into_iter().for_each(|dead| numbers.remove_all(dead));
            let fits = |seq: &Seq| Some(state_of(*seq, channel, topic, leader.dispatcher, leader.now)) == state.state();
            numbers.iter().filter(fits).for_each(|seq| _ = wanted.add(seq));
        }
    }
    numbers.split_off_missing(&wanted);
    numbers
}

/// The largest group first.
pub(super) fn groups(asked: &Grouping, leader: &Leader<'_>) -> Result<Groups, Error> {
    let state = &leader.topic.state;
    let named = state.channel_by_name(&asked.channel).ok_or_else(no_channel)?;
    let channel = leader.source_of(&asked.channel).ok_or_else(no_channel)?;
    if !shows_state(named, asked.state) {
        return Ok(Groups::default());
    }
    let failed = Failed::of(channel, state);
    let mut chosen = in_state(failed.all(), wanted_state(named, asked.state), channel, leader);
    let mut abridged = 0;
    if let Some(text) = &asked.matching {
        let others = chosen.split_off_missing(&failed.matching(text));
        if !text.starts_with(GROUP_PREFIX) {
            abridged = others.count_common(&failed.abridged());
        }
    }
    if let Some(beyond) = asked.count.and_then(|count| chosen.iter().nth(count as usize)) {
        let mut later = chosen.clone();
        later.remove_below(beyond);
        chosen.remove_all(&later);
    }
    let mut groups = Vec::new();
    for (label, mut numbers) in failed.groups {
        numbers.split_off_missing(&chosen);
        let Some(first) = numbers.first() else { continue };
        let rest = label == FURTHER_KINDS;
        groups.push(Group {
            reason: Some(label).filter(|label| !rest && label != NO_REASON),
            count: numbers.len(),
            first_id: leader.id(first),
            rest,
        });
    }
    groups.sort_by_key(|group| (group.rest, std::cmp::Reverse(group.count)));
    Ok(Groups { groups, abridged })
}
