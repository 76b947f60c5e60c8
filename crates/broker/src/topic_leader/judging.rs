//! Which messages of a publish are new.
//!
//! A key is known if the index has it, or if this leader has admitted it and the index may not show it yet. Every
//! verdict rides through the pipeline, also one that stores nothing: only an applied batch proves that this node still
//! led, and that the first publish of a key is stored. A leader that ends forgets all verdicts.

use std::collections::{BTreeMap, VecDeque};

use nsquorum_api::Id;
use nsquorum_storage::KeyRow;
use nsquorum_topic::batch::MESSAGE_ROW_BYTES;
use nsquorum_topic::{Key, MessageIds, Seq, SessionVerdict, TopicState};

use super::batch_content::Verdict;
use super::examining::{Examination, Examined, ExaminedPublish};
use super::pipeline::Pipeline;
use crate::publish::{PublishError, Receipt};
use crate::stats::KeyCounts;
use crate::topic_input::Publish;

/// One examination takes publishes until they have so many bytes, so that the first of them do not wait long.
const EXAMINED_BYTES_MAX: usize = 1 << 20;

/// The same for messages: each costs a lookup.
const EXAMINED_MESSAGES_MAX: usize = 2048;

/// The message that has a dedup key.
#[derive(Clone, Copy, Debug)]
struct Holder {
    seq: Seq,
    /// Length and CRC32C of its body.
    body: (usize, u32),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Job {
    #[default]
    None,
    Running,
    /// Its publishes have left the pipeline.
    Obsolete,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Judging {
    /// Keys that were admitted, and not yet applied when the last examination began.
    admitted: BTreeMap<Key, Holder>,
    /// The same, by their numbers.
    in_order: VecDeque<(Seq, Key)>,
    job: Job,
    counts: KeyCounts,
}

/// Whether a publish for one channel is refused: the log does not note its channel, and an import sends equal bodies to
/// several.
pub(super) fn refuses_one_channel(state: &TopicState) -> bool {
    state.settings().has_key_rule() || state.kept().is_some()
}

impl Judging {
    pub(super) const fn counts(&self) -> KeyCounts {
        self.counts
    }

    /// The next examination, if none runs and publishes wait for one.
    pub(super) fn begin(&mut self, pipeline: &Pipeline, state: &TopicState) -> Option<Examination> {
        if self.job != Job::None {
            return None;
        }
        while let Some((_, key)) = self.in_order.pop_front_if(|(seq, _)| *seq < state.next_seq()) {
            self.admitted.remove(&key);
        }
        let (mut publishes, mut bytes, mut count) = (Vec::new(), 0, 0);
        for publish in pipeline.to_judge() {
            let bodies: Vec<_> = publish.messages.iter().map(|message| message.body.clone()).collect();
            bytes += bodies.iter().map(|body| body.len()).sum::<usize>();
            count += bodies.len();
            publishes.push((publish.given.clone(), bodies));
            if bytes >= EXAMINED_BYTES_MAX || count >= EXAMINED_MESSAGES_MAX {
                break;
            }
        }
        if publishes.is_empty() {
            return None;
        }
        self.job = Job::Running;
        let settings = state.settings().clone();
        Some(Examination { settings, publishes })
    }

    /// The examination has ended. Returns whether its publishes still wait for it.
    pub(super) fn end(&mut self) -> bool {
        std::mem::take(&mut self.job) == Job::Running
    }

    /// The publishes that waited have left the pipeline, which numbers on from `admitted_end`.
    pub(super) fn forget_from(&mut self, admitted_end: Seq) {
        if self.job == Job::Running {
            self.job = Job::Obsolete;
        }
        while let Some((_, key)) = self.in_order.pop_back_if(|(seq, _)| *seq >= admitted_end) {
            self.admitted.remove(&key);
        }
    }

    /// Judges the first publish that waits in the pipeline.
    pub(super) fn judge(&mut self, examined: ExaminedPublish, pipeline: &mut Pipeline, known: &mut Known<'_>) {
        let Some(publish) = pipeline.to_judge().next() else {
            return;
        };
        let origin = publish.messages.first().and_then(|message| message.origin);
        let is_stored = origin.is_some_and(|origin| known.state.session_verdict(&origin) == SessionVerdict::Stored);
        let verdict = match examined {
            examined if is_stored => Verdict::only(Ok(known.receipt_of_stored(examined))),
            _ if publish.only.is_some() && refuses_one_channel(known.state) => {
                Verdict::only(Err(PublishError::TopicHasSettings))
            }
            Err(why) => Verdict::only(Err(why.into())),
            Ok(examined) => self.verdict(publish, examined, pipeline.admitted_end(), known),
        };
        pipeline.judged(verdict);
    }

    /// New messages begin at `begin`.
    fn verdict(&mut self, publish: &Publish, examined: Vec<Examined>, begin: Seq, known: &mut Known<'_>) -> Verdict {
        let settings = known.state.settings();
        let (mut keys, mut new) = (Vec::with_capacity(examined.len()), BTreeMap::new());
        let (mut next, mut first, mut bytes) = (begin, None, 0);
        let (mut counts, mut is_checked) = (self.counts, true);
        for (message, examined) in publish.messages.iter().zip(examined) {
            let body = (message.body.len(), message.crc32c);
            let holder = examined.keys.dedup.as_ref().and_then(|key| {
                let admitted = new.get(key).or(self.admitted.get(key)).copied();
                admitted.or_else(|| known.holder(examined.row?))
            });
            first.get_or_insert(holder.map_or(next, |holder| holder.seq));
            is_checked &= examined.keys.dedup.is_some();
            let Some(holder) = holder else {
                if settings
                    .max_defer()
                    .is_some_and(|max| u128::from(message.defer_ms) > max.as_millis())
                {
                    return Verdict::only(Err(PublishError::DeferTooLong));
                }
                if known.room_bytes == 0 {
                    return Verdict::only(Err(PublishError::TopicFull));
                }
                bytes += (message.body.len() + MESSAGE_ROW_BYTES) as u64;
                counts.without_key += u64::from(settings.misses_a_key(&examined.keys));
                new.extend(examined.keys.dedup.clone().map(|key| (key, Holder { seq: next, body })));
                keys.push(Some(examined.keys));
                next = next.next();
                continue;
            };
            if holder.body != body && !settings.ignores_conflicts() {
                return Verdict::only(Err(match holder.seq < begin {
                    true => PublishError::KeyReused(known.id(holder.seq)),
                    false => PublishError::KeyReusedWithin,
                }));
            }
            counts.duplicates += 1;
            counts.ignored_conflicts += u64::from(holder.body != body);
            keys.push(None);
        }
        let duplicates = u32::try_from(counts.duplicates - self.counts.duplicates).unwrap_or(u32::MAX);
        self.counts = counts;
        known.room_bytes = known.room_bytes.saturating_sub(bytes);
        self.remember(new);
        let checked = |first| Receipt::Checked {
            id: known.id(first),
            duplicates,
        };
        let result = Ok(first.filter(|_| is_checked).map_or(Receipt::Unchecked, checked));
        Verdict { keys, result }
    }

    fn remember(&mut self, new: BTreeMap<Key, Holder>) {
        let mut in_order: Vec<(Seq, Key)> = new.iter().map(|(key, holder)| (holder.seq, key.clone())).collect();
        in_order.sort_unstable_by_key(|(seq, _)| *seq);
        self.in_order.extend(in_order);
        self.admitted.extend(new);
    }
}

/// What verdicts go by, beside the examination.
#[derive(Debug)]
pub(super) struct Known<'a> {
    pub(super) state: &'a TopicState,
    pub(super) ids: &'a MessageIds,
    /// Of the kept log, now.
    pub(super) age: std::time::Duration,
    /// What is left of `max_bytes`. The publish that uses it up may have more.
    pub(super) room_bytes: u64,
}

impl Known<'_> {
    fn id(&self, seq: Seq) -> Id {
        Id(self.ids.of(seq))
    }

    /// A row counts while its message is kept and younger than the window.
    fn holder(&self, row: KeyRow) -> Option<Holder> {
        let (seq, body) = (Seq::new(row.seq), (row.length as usize, row.crc32c));
        let is_young = self.age.saturating_sub(row.age) < self.state.settings().dedup_window();
        (seq >= self.state.kept_from() && is_young).then_some(Holder { seq, body })
    }

    /// For a publish that its session has stored: only its answer was lost. Of several messages nobody knows any more
    /// which were duplicates.
    fn receipt_of_stored(&self, examined: ExaminedPublish) -> Receipt {
        match examined.as_deref() {
            Ok([Examined { row: Some(row), .. }]) => Receipt::Checked {
                id: self.id(Seq::new(row.seq)),
                duplicates: 0,
            },
            _ => Receipt::Unchecked,
        }
    }
}
