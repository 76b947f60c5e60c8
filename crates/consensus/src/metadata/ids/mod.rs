//! Which message ids each topic's name has used. Ids of one name never repeat, and each new topic has its own range.

mod gaps;
mod stored_gaps;

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::FeatureLevel;
use nsquorum_ids::IDS_PER_RANGE;
use nsquorum_protocol::TopicName;
use nsquorum_topic::{MessageIds, Seq};

use super::command::UploadedTopic;
use super::topic_record::Topics;
use crate::metadata::levels::{LEVEL_13, LEVEL_18};
pub(super) use stored_gaps::Gaps;

/// Names of deleted topics that are kept. Any client can add more, with ephemeral topics.
pub(super) const RETIRED_MAX: usize = 10_000;

/// After so many topics the ranges are used again, so that ids stay below 2^63.
const RANGE_COUNT: u64 = 1 << 22;

/// Which message ids each topic's name has used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsedIds {
    /// Names that were deleted, with the last number used: ids of one name never repeat.
    pub(super) retired: BTreeMap<String, u64>,
    /// Topics whose ids have gaps: for each gap the number and the id of the next message.
    pub(super) id_steps: BTreeMap<String, Vec<(u64, u64)>>,
    /// Where the range of each topic and deleted name begins. Names from before feature level 18 have no entry.
    pub(super) id_offsets: BTreeMap<String, u64>,
    /// Ids up to here may have been used. New topics begin above.
    pub(super) ids_used: u64,
    /// Any name may have used the ids up to here, whatever `retired` says of it. Never above `ids_used`.
    pub(super) ids_forgotten: u64,
    pub(super) gaps: Gaps,
}

impl UsedIds {
    /// Which ids the topic's messages have.
    pub fn message_ids(&self, topic: &TopicName) -> MessageIds {
        let offset = self.id_offsets.get(topic.as_str()).copied().unwrap_or(0);
        self.ids_of(topic.as_str()).with_offset(offset)
    }

    /// Gives a new topic the first free range from this number on. A restored topic may have brought that one along.
    /// A name that is used again keeps its range.
    pub(super) fn give_range(&mut self, name: &str, number: u64) {
        let taken = BTreeSet::from_iter(self.id_offsets.values().copied());
        let mut offsets = (number..number + RANGE_COUNT).map(|number| number % RANGE_COUNT * IDS_PER_RANGE);
        let free = offsets.find(|offset| !taken.contains(offset)).unwrap_or_default();
        self.id_offsets.entry(name.to_owned()).or_insert(free);
    }

    /// Whether no topic has ever counted its ids from 1.
    pub(super) fn is_first_range_free(&self, topics: &Topics) -> bool {
        let has_later_range = |name: &String| self.id_offsets.get(name).is_some_and(|offset| *offset > 0);
        self.ids_used == 0 && topics.keys().chain(self.retired.keys()).all(has_later_range)
    }

    /// The ids without their offset, as the metadata store them.
    pub(super) fn ids_of(&self, topic: &str) -> MessageIds {
        let steps = self.id_steps.get(topic).into_iter().flatten();
        MessageIds::with_steps(steps.map(|(first, id)| (Seq::new(*first), *id)))
    }

    /// The number after which a new topic of this name begins.
    pub(super) fn next_seq_base(&self, name: &str) -> u64 {
        self.retired.get(name).copied().unwrap_or(0).max(self.ids_used)
    }

    /// Whether the name may have given ids above `seq_base` to its own messages. The messages of another topic must
    /// not come back under them.
    pub(crate) fn has_used_ids_above(&self, name: &str, seq_base: u64) -> bool {
        self.retired.get(name).is_some_and(|last_id| *last_id > seq_base)
    }

    /// Whether it is no longer known which names have used ids above `seq_base`. The messages of another topic need new
    /// ids then, under any name.
    pub(crate) const fn has_forgotten_ids_above(&self, seq_base: u64) -> bool {
        self.ids_forgotten > seq_base
    }

    /// Ids up to here may have been used by any name.
    pub(super) const fn floor(&self) -> u64 {
        self.ids_used
    }

    /// The last id of each deleted name.
    pub(super) fn retired(&self) -> impl ExactSizeIterator<Item = u64> + '_ {
        self.retired.values().copied()
    }

    /// Levels below 13 do not record which of the used ids are those of forgotten names.
    pub(super) const fn count_all_as_forgotten(&mut self) {
        self.ids_forgotten = self.ids_used;
    }

    pub(super) fn end_topic(&mut self, name: &str, seq_base: u64, last_seq: u64, level: FeatureLevel) {
        self.close_gaps(name, seq_base);
        // The next topic of the name counts on from the last id, so it needs no steps.
        let ids = self.ids_of(name);
        let mut last_id = ids.of(Seq::new(last_seq));
        // A restored topic may have had no message since. Forwarding nodes tell the next topic from it by the epoch.
        if self.id_steps.remove(name).is_some() && level >= LEVEL_18 {
            last_id = last_id.max(ids.epoch(Seq::new(seq_base)));
        }
        self.retire_ids(name, last_id);
    }

    /// Empties `retired`, and keeps its highest id, above which all new topics begin.
    pub(super) fn forget_deleted_names(&mut self, topics: &Topics, level: FeatureLevel) {
        self.keep_gaps_of_deleted_names(topics);
        self.id_offsets.retain(|name, _| topics.contains_key(name));
        let highest = std::mem::take(&mut self.retired).into_values().max().unwrap_or(0);
        self.ids_used = self.ids_used.max(highest);
        if level >= LEVEL_13 {
            self.ids_forgotten = self.ids_forgotten.max(highest);
        }
    }

    /// The name has used the ids up to `last_id`. A restored topic may end below what the name had used before.
    pub(super) fn retire_ids(&mut self, name: &str, last_id: u64) {
        let retired = self.retired.entry(name.to_owned()).or_default();
        *retired = last_id.max(*retired);
    }

    pub(super) fn add_uploaded(&mut self, uploaded: &UploadedTopic) {
        let name = &uploaded.name;
        let mut steps = if uploaded.gets_new_ids {
            vec![(uploaded.seq_base + 1, self.ids_used.saturating_add(1))]
        } else {
            uploaded.id_steps.clone()
        };
        steps.retain(|(first, _)| *first < uploaded.next_seq);
        let ids = MessageIds::with_steps(steps.iter().map(|(first, id)| (Seq::new(*first), *id)));
        let next_id = ids.of(Seq::new(uploaded.next_seq));
        self.retire_ids(name, next_id.max(uploaded.ids_used).max(self.ids_used));
        steps.push((uploaded.next_seq, self.retired[name].saturating_add(1)));
        self.id_steps.insert(name.clone(), steps);
        if uploaded.id_offset > 0 {
            self.id_offsets.insert(name.clone(), uploaded.id_offset);
        } else {
            self.id_offsets.remove(name);
        }
        if let Some(term) = uploaded.resend_after_term {
            self.add_topic_gap(uploaded, term, self.retired[name]);
        }
    }

    /// Messages get ids above `ids_used` from now on.
    pub(super) fn begin_anew(&mut self, ids_used: u64, next_seqs: &BTreeMap<u64, u64>, topics: &mut Topics) {
        self.ids_used = self.ids_used.max(ids_used);
        self.id_steps.retain(|name, _| topics.contains_key(name));
        for (name, topic) in topics {
            match next_seqs.get(&topic.group) {
                Some(next) => {
                    let steps = self.id_steps.entry(name.clone()).or_default();
                    // The same command may come again, if the first time was cut off before all was done.
                    steps.retain(|(first, _)| first < next);
                    steps.push((*next, self.ids_used + 1));
                }
                // Its log is empty.
                None => {
                    self.id_steps.remove(name);
                    topic.seq_base = self.ids_used;
                }
            }
        }
    }
}
