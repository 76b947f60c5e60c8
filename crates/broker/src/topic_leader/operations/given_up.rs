//! The part of a redrive or a discard that acts on given-up messages.

use nsquorum_api::{Error, ErrorCode, Id, Selection};
use nsquorum_topic::{Channel, ChannelIncarnation, Seq, SeqSet};

use super::dry_runs::DryRun;
use super::step::Leader;

/// The given-up messages of a channel that were chosen at one moment.
#[derive(Debug, Default)]
pub(super) struct ChosenGivenUp {
    channel: ChannelIncarnation,
    numbers: SeqSet,
    /// A message with this ordinal or a later one was given up again since.
    total: u64,
}

impl ChosenGivenUp {
    /// A count is left to the caller, who shares it with the other dead letters.
    pub(super) fn of(channel: ChannelIncarnation, selection: &Selection, leader: &Leader<'_>) -> Result<Self, Error> {
        let given_up = leader.topic.state.given_up();
        let mut numbers = given_up.of(channel).cloned().unwrap_or_default();
        let ids = match selection {
            Selection::All | Selection::First(_) | Selection::Matching(..) => None,
            Selection::One(id) => Some(vec![*id]),
            Selection::Among(ids) => Some(Vec::from_iter(ids.iter().copied())),
        };
        if let Some(ids) = ids {
            let mut named = SeqSet::default();
            for seq in ids.iter().filter_map(|id| leader.context.ids.seq_of(id.0)) {
                named.add(seq);
            }
            numbers.split_off_missing(&named);
        }
        if let (Selection::One(id), Some(seq)) = (selection, numbers.first())
            && leader.held(channel).contains(seq)
        {
            let why = format!("a consumer still holds {id}: try again when it has answered or timed out");
            return Err(ErrorCode::InFlight.because(why));
        }
        Ok(Self {
            channel,
            numbers,
            total: given_up.total(),
        })
    }

    /// For a redrive that leaves them. Fails if it is of one message, and that is given up.
    pub(super) fn none(channel: &Channel, id: Option<Id>, leader: &Leader<'_>) -> Result<Self, Error> {
        let is_given_up = |seq: Seq| leader.topic.state.given_up().contains(channel.incarnation(), seq);
        match id.filter(|id| leader.context.ids.seq_of(id.0).is_some_and(is_given_up)) {
            Some(id) => Err(ErrorCode::MessageNotFound.because(format!(
                "{id} was given up, and may have been handled: only --given-up redrives it"
            ))),
            None => Ok(Self::default()),
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.numbers.is_empty()
    }

    pub(super) fn keep_among(&mut self, numbers: &SeqSet) {
        self.numbers.split_off_missing(numbers);
    }

    /// Leaves only what a dry run has chosen too.
    pub(super) fn keep_to(&mut self, previewed: &DryRun) {
        self.numbers.split_off_missing(&previewed.given_up);
        self.total = previewed.given_up_total;
    }

    /// The oldest of them that can be acted on now. A late FIN may have given a message up while another consumer holds
    /// it, whose FIN would undo a redrive.
    pub(super) fn oldest(&self, count_max: u64, leader: &Leader<'_>) -> SeqSet {
        let (given_up, held) = (leader.topic.state.given_up(), leader.held(self.channel));
        let is_free = |seq: &Seq| {
            let is_newer = given_up
                .get(self.channel, *seq)
                .is_some_and(|how| how.ordinal >= self.total);
            given_up.contains(self.channel, *seq) && !is_newer && !held.contains(*seq)
        };
        let mut numbers = SeqSet::default();
        let count_max = usize::try_from(count_max).unwrap_or(usize::MAX);
        for seq in self.numbers.iter().filter(is_free).take(count_max) {
            numbers.add(seq);
        }
        numbers
    }

    /// Removes the [oldest](Self::oldest), and those that it has passed over.
    pub(super) fn take(&mut self, count_max: u64, leader: &Leader<'_>) -> SeqSet {
        let taken = self.oldest(count_max, leader);
        match taken.last() {
            Some(last) => self.numbers.remove_below(last.next()),
            None => self.numbers = SeqSet::default(),
        }
        taken
    }
}
