//! The verdict on one publish while it is made, message by message. Nothing of it counts before it is finished.
//!
//! A resend drops a message only if the topic has had the same one, or if the cluster had ignored it the first time.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::forward::FirstVerdict;
use nsquorum_api::{Id, Timestamp};
use nsquorum_ids::{FeatureLevel, Gap, LogIndex, Mark, Original};
use nsquorum_keys::Caution;
use nsquorum_storage::KeyRow;
use nsquorum_topic::batch::MESSAGE_ROW_BYTES;
use nsquorum_topic::{
    DedupConflict, Event, Key, KeyError, KeyFault, Keys, LogTime, MessageIds, NewMessage, NewestAccepted, Seq,
    SeqRange, SeqSet, TopicState,
};

use super::admitted_keys::{AdmittedKeys, Holder};
use super::held_duplicates::{is_due, is_held};
use crate::forwarding_state::forward_requests::{Forwarded, ForwardedSource};
use crate::publishing::publish::{BadMessage, ForwardRefusal, PublishError, PublishResult, Receipt};
use crate::statistics::figures::Incident;
use crate::statistics::stats::KeyCounts;
use crate::topic_leader::delivery::Dispatcher;
use crate::topic_leader::pipeline::Verdict;
use crate::topic_leader::reads::{IndexAnswer, KeysOfMessage, PublishKeys, ReadError, Unkeyed, is_same};

/// What a leader tells operators of its verdicts.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::topic_leader) struct Observations {
    pub(in crate::topic_leader) counts: KeyCounts,
    /// The last message that was stored with a doubtful key.
    pub(in crate::topic_leader) doubtful: Option<Incident>,
}

/// What a verdict reads of the topic.
#[derive(Debug)]
pub(super) struct PublishInputs<'a> {
    pub(in crate::topic_leader) state: &'a TopicState,
    pub(super) dispatcher: &'a Dispatcher,
    pub(super) feature_level: FeatureLevel,
    /// When the lookup began, earlier entries might have been deleted.
    pub(super) first_needed_entry: LogIndex,
    pub(in crate::topic_leader) ids: &'a MessageIds,
    pub(super) gaps: &'a [Gap],
    /// Of the kept log, now.
    pub(in crate::topic_leader) age: Duration,
    pub(super) clock: LogTime,
    /// The same by the wall clock.
    pub(super) now: LogTime,
    /// What is left of `max_bytes`. The publish that uses it up may have more.
    pub(super) room_bytes: u64,
}

impl PublishInputs<'_> {
    pub(in crate::topic_leader) fn id(&self, seq: Seq) -> Id {
        Id(self.ids.of(seq))
    }

    /// Whether a consumer on this machine may hold the message. `None` stands for any machine.
    pub(super) fn is_held(&self, seq: Seq, machine: Option<IpAddr>) -> bool {
        is_held(seq, machine, self.state, self.dispatcher)
    }

    /// A row counts while its message is kept or pending, and not released.
    fn seq_if_kept(&self, row: KeyRow) -> Option<Seq> {
        let seq = Seq::new(row.seq);
        let is_kept = seq >= self.state.kept_from() || self.is_pending(row);
        (is_kept && !self.state.queue.released().contains(seq)).then_some(seq)
    }

    /// Whether the row's key outlasts the dedup window, because its message is not finished.
    fn is_pending(&self, row: KeyRow) -> bool {
        let is_readable = self.state.has_level_18() && row.index >= self.first_needed_entry;
        is_readable && self.state.queue.is_pending(Seq::new(row.seq))
    }

    fn is_from_backup(&self, seq: Seq) -> bool {
        self.ids.without_offset().of(seq) < self.ids.epoch(self.state.seq_base())
    }

    fn is_recent(&self, timestamp: LogTime) -> bool {
        self.is_within_window(Duration::from_nanos(self.now.get().saturating_sub(timestamp.get())))
    }

    fn is_within_window(&self, distance: Duration) -> bool {
        distance < self.state.settings().dedup_window()
    }
}

/// For a message whose first answer was lost: the stored message that it was a duplicate of.
fn original_of_repeat(looked_up: &KeysOfMessage) -> Option<Seq> {
    let lookup = looked_up.first.as_ref()?;
    let row = lookup.row?;
    (matches!(lookup.is_same, Ok(true)) && !lookup.is_first_arrival).then_some(Seq::new(row.seq))
}

/// The earlier message that has a key.
struct Earlier {
    seq: Seq,
    is_same: Result<bool, Arc<ReadError>>,
    is_resent: bool,
}

/// What becomes of one message.
enum Fate {
    /// It is stored with this number.
    Stored(Seq),
    /// The message with this number stands for it.
    Duplicate(Seq),
    /// The message with this number has its key and another body, and `dedup_conflict=ignore` drops it.
    Ignored(Seq),
    Refused(PublishError),
}

/// See the module documentation.
pub(super) struct VerdictDraft<'a> {
    known: &'a PublishInputs<'a>,
    /// The keys of earlier publishes that the index may not show yet.
    admitted: &'a AdmittedKeys,
    /// The number of its first new message.
    begin: Seq,
    /// The number of its next new message.
    next: Seq,
    keys: Vec<Option<Keys>>,
    events: Vec<Event>,
    duplicates: u32,
    /// The producer's machine, and the originals of its duplicates that a consumer there may hold.
    machine: Option<IpAddr>,
    held: Vec<Seq>,
    is_from_keeping_host: bool,
    changes: Changes,
}

/// What a verdict that stores its publish changes at the leader.
pub(super) struct Changes {
    /// The dedup keys of the new messages.
    pub(super) holders: BTreeMap<Key, Holder>,
    /// The stored messages whose duplicates were dropped.
    pub(super) originals: Vec<Seq>,
    /// What the new messages count towards `max_bytes`.
    pub(in crate::topic_leader) bytes: u64,
    pub(in crate::topic_leader) observations: Observations,
}

impl<'a> VerdictDraft<'a> {
    pub(super) const fn new(
        known: &'a PublishInputs<'a>,
        admitted: &'a AdmittedKeys,
        begin: Seq,
        observations: Observations,
        machine: Option<IpAddr>,
    ) -> Self {
        Self {
            known,
            admitted,
            begin,
            next: begin,
            keys: Vec::new(),
            events: Vec::new(),
            duplicates: 0,
            machine,
            held: Vec::new(),
            is_from_keeping_host: false,
            changes: Changes {
                holders: BTreeMap::new(),
                originals: Vec::new(),
                bytes: 0,
                observations,
            },
        }
    }

    /// Judges a producer's publish, which is stored whole or not at all. If its call was stored before, from
    /// `first_of_call` on, only a message whose key was released can be new.
    pub(super) fn decide_whole(
        &mut self,
        messages: &[NewMessage],
        looked_up: PublishKeys,
        first_of_call: Option<Seq>,
    ) -> Result<PublishResult, Arc<ReadError>> {
        let mut first = None;
        let mut is_checked = true;
        let refusal = |index: usize, why: PublishError, key_part: String| {
            if messages.len() == 1 || !why.is_of_message() {
                return why;
            }
            let place = u32::try_from(index + 1).unwrap_or(u32::MAX);
            PublishError::InBatch(Box::new(BadMessage { place, why, key_part }))
        };
        for (index, (message, looked_up)) in messages.iter().zip(looked_up).enumerate() {
            let looked_up = match looked_up {
                Ok(looked_up) => looked_up,
                Err(Unkeyed { index, why }) => {
                    // Other details may quote the body, which does not belong in a log.
                    let names_part = matches!(
                        why.error,
                        KeyError::Missing | KeyError::OrderMissing | KeyError::Ambiguous
                    );
                    let key_part = if names_part { why.detail } else { String::new() };
                    return Ok(Err(refusal(index, why.error.into(), key_part)));
                }
            };
            is_checked &= looked_up.first.is_some() || first_of_call.is_some();
            let row = looked_up.first.as_ref().and_then(|answer| answer.row);
            let indexed = row.map(|row| Seq::new(row.seq));
            let is_released = indexed.is_some_and(|seq| self.known.state.queue.released().contains(seq));
            let fate = match first_of_call {
                Some(first) if messages.len() > 1 && !is_released => Fate::Duplicate(indexed.unwrap_or(first)),
                _ => self.judge_message(message, looked_up)?,
            };
            self.count_dropped(&fate);
            match fate {
                Fate::Duplicate(seq) | Fate::Ignored(seq) if message.defer_ms > 0 && self.known.is_held(seq, None) => {
                    return Ok(Err(PublishError::DuplicateInFlight(self.known.id(seq))));
                }
                Fate::Duplicate(seq) | Fate::Ignored(seq) => {
                    first.get_or_insert(seq);
                    if self.machine.is_some() && self.known.is_held(seq, self.machine) {
                        self.held.push(seq);
                    }
                }
                Fate::Stored(seq) => _ = first.get_or_insert(seq),
                // The key's holder is in this same publish, so its id will never exist.
                Fate::Refused(PublishError::KeyReused(id)) if id >= self.known.id(self.begin) => {
                    return Ok(Err(refusal(index, PublishError::KeyReusedWithin, String::new())));
                }
                Fate::Refused(why) => return Ok(Err(refusal(index, why, String::new()))),
            }
        }
        // The answer may yet fail, and the retry would store a message without a key again.
        if !is_checked && let Some(original) = self.held.first() {
            return Ok(Err(PublishError::DuplicateInFlight(self.known.id(*original))));
        }
        Ok(Ok(match first {
            Some(first) if is_checked => Receipt::Checked {
                id: self.known.id(first),
                duplicates: self.duplicates,
            },
            Some(first) => Receipt::Stored(self.known.id(first)),
            None => Receipt::Unchecked,
        }))
    }

    /// Judges a forwarded request. Messages that were accepted before are skipped, and a bad one is refused alone.
    pub(super) fn decide_forwarded(
        &mut self,
        messages: &[NewMessage],
        looked_up: PublishKeys,
        forwarded: &Forwarded,
    ) -> Result<PublishResult, Arc<ReadError>> {
        self.is_from_keeping_host = forwarded.mark.is_some();
        // The sender must resend first, or these messages would overtake the lost ones.
        if let Some(gap) = self.gap_of(forwarded) {
            self.keys.resize(messages.len(), None);
            return Ok(Ok(Receipt::InGap(gap)));
        }
        let known_newest = self.known.state.forwarded.newest(forwarded.run);
        // The accepted numbers may be those of a clone, unless the sender has the newest of them too.
        if let Some(newest) = known_newest
            && newest != forwarded.newest
        {
            self.keys.resize(messages.len(), None);
            return Ok(Ok(Receipt::OtherNewest(newest)));
        }
        let mut newest = forwarded.newest;
        let accepted_before = self.known.state.forwarded.accepted(forwarded.run);
        let mut accepted = SeqSet::default();
        let mut refused = Vec::new();
        let mut skipped = Vec::new();
        let mut ignored = Vec::new();
        let mut originals = Vec::new();
        let ids = self.known.ids.without_offset();
        for ((message, looked_up), source) in messages.iter().zip(looked_up).zip(&forwarded.sources) {
            let number = source.number.get();
            let original = |seq: Seq| Original {
                number,
                id: ids.of(seq),
            };
            if accepted_before.is_some_and(|numbers| numbers.contains(source.number)) {
                self.keys.push(None);
                skipped.push(number);
                originals.extend(looked_up.ok().as_ref().and_then(original_of_repeat).map(original));
                // It may be the witness of this answer's mark, so its run must count as used until now.
                accepted.add(source.number);
                continue;
            }
            let fate = match looked_up {
                Ok(looked_up) => self.judge_forwarded(message, looked_up, source)?,
                Err(unkeyed) => Fate::Refused(unkeyed.why.error.into()),
            };
            self.count_dropped(&fate);
            match fate {
                Fate::Stored(_) => {}
                Fate::Duplicate(seq) => {
                    skipped.push(number);
                    originals.push(original(seq));
                }
                Fate::Ignored(seq) => {
                    skipped.push(number);
                    ignored.push(number);
                    originals.push(original(seq));
                }
                Fate::Refused(why) if why.is_of_message() || matches!(why, PublishError::DuplicateInFlight(_)) => {
                    refused.push(ForwardRefusal { number, why });
                    self.keys.push(None);
                    continue;
                }
                Fate::Refused(why) => return Ok(Err(why)),
            }
            accepted.add(source.number);
            if source.number > newest.number {
                newest = NewestAccepted {
                    number: source.number,
                    fingerprint: source.fingerprint,
                };
            }
        }
        if !accepted.is_empty() {
            self.events.push(Event::Forwarded {
                run: forwarded.run,
                account: forwarded.account,
                newest,
                ranges: accepted.ranges().collect(),
            });
        }
        let is_copy = |source: &ForwardedSource| source.is_resent || source.first_verdict == FirstVerdict::Stored;
        if forwarded.sources.iter().any(is_copy)
            && let Some(range) = SeqRange::until(self.begin, self.next)
        {
            self.events.push(Event::Resent { range });
        }
        if !self.is_from_keeping_host {
            originals.clear();
        }
        let mark = Some(self.mark());
        Ok(Ok(Receipt::Forwarded {
            refused,
            mark,
            skipped,
            ignored,
            originals,
        }))
    }

    fn gap_of(&self, forwarded: &Forwarded) -> Option<Gap> {
        let mark = forwarded.mark?;
        mark.gap_at(self.mark(), self.known.gaps)
            .or_else(|| self.known.state.check_witness(forwarded.witness?, mark, self.known.ids))
    }

    fn judge_forwarded(
        &mut self,
        message: &NewMessage,
        looked_up: KeysOfMessage,
        source: &ForwardedSource,
    ) -> Result<Fate, Arc<ReadError>> {
        // A duplicate stays one. While its original is kept, their keys and bodies decide.
        let state = self.known.state;
        let original = source
            .original
            .and_then(|id| state.queue.seq_in_log(id, &self.known.ids.without_offset()));
        if let Some(seq) = original.filter(|seq| *seq < state.kept_from()) {
            return Ok(Fate::Duplicate(seq));
        }
        // Without timestamps, nothing tells a retry from the key's next use. The host keeps it as a dead letter.
        let lacks_timestamp = !source.is_resent && source.first_verdict == FirstVerdict::Stored;
        if lacks_timestamp || source.may_be_next_use {
            for lookup in [&looked_up.first, &looked_up.second] {
                if let Some(earlier) = self.earlier(lookup.as_ref(), message, &looked_up)
                    && (lacks_timestamp || earlier.is_resent)
                    && matches!(earlier.is_same, Ok(true))
                {
                    return Ok(Fate::Refused(PublishError::KeyReused(self.known.id(earlier.seq))));
                }
            }
        }
        // Some frameworks retry by a deferred publish. It can arrive after the `FIN` of its original, so it is enough
        // that the original is due. The forwarding node keeps it as a dead letter.
        let may_be_retry = message.defer_ms > 0 && !source.is_resent && source.original.is_none();
        Ok(match self.judge_message(message, looked_up)? {
            Fate::Duplicate(seq) | Fate::Ignored(seq) if may_be_retry && is_due(seq, state) => {
                Fate::Refused(PublishError::DuplicateInFlight(self.known.id(seq)))
            }
            fate => fate,
        })
    }

    /// How far the topic has come with the messages that were judged so far.
    fn mark(&self) -> Mark {
        Mark {
            epoch: self.known.ids.epoch(self.known.state.seq_base()),
            term: self.known.state.last_led_term().get(),
            next_id: self.known.ids.without_offset().of(self.next),
        }
    }

    /// The verdict that stores the messages which were judged to be new.
    pub(in crate::topic_leader) fn finish(self, receipt: Receipt) -> (Verdict, Changes) {
        let verdict = Verdict {
            keys: self.keys,
            events: self.events,
            result: Ok(receipt),
            held: self.held,
        };
        (verdict, self.changes)
    }

    /// A refusal changes nothing.
    fn judge_message(&mut self, message: &NewMessage, mut looked_up: KeysOfMessage) -> Result<Fate, Arc<ReadError>> {
        // A stored conflicting copy is looked for first: the original's key may have expired, or the topic may refuse
        // conflicts by now.
        let under_second = self.earlier(looked_up.second.as_ref(), message, &looked_up);
        if let Some(earlier) = &under_second
            && earlier.is_same.clone()?
        {
            return Ok(Fate::Duplicate(earlier.seq));
        }
        let Some(earlier) = self.earlier(looked_up.first.as_ref(), message, &looked_up) else {
            if self.is_key_used_again_since(message, &looked_up) {
                looked_up.first = looked_up.second.take();
                looked_up.keys.dedup = looked_up.first.as_ref().map(|lookup| lookup.key.clone());
            }
            let fault = looked_up.fault.map(KeyFault::NoKey);
            return Ok(self.store(message, looked_up, fault));
        };
        let mut on_conflict = self.known.state.settings().dedup_conflict();
        if on_conflict == DedupConflict::Ignore && !self.may_ignore(&looked_up, &earlier) {
            // It waits at its host as a dead letter.
            on_conflict = DedupConflict::Refuse;
        }
        Ok(match on_conflict {
            DedupConflict::Ignore if matches!(earlier.is_same, Ok(false)) => Fate::Ignored(earlier.seq),
            DedupConflict::Ignore => Fate::Duplicate(earlier.seq),
            _ if earlier.is_same? => Fate::Duplicate(earlier.seq),
            DedupConflict::Refuse => Fate::Refused(PublishError::KeyReused(self.known.id(earlier.seq))),
            DedupConflict::Store => {
                looked_up.first = looked_up.second.take();
                if under_second.is_some() {
                    // A producer has given this very key to another message, which keeps it.
                    looked_up.first = None;
                }
                looked_up.keys.dedup = looked_up.first.as_ref().map(|lookup| lookup.key.clone());
                self.store(message, looked_up, Some(KeyFault::Reused))
            }
        })
    }

    /// Whether the cluster would have ignored this conflict also if it had not been restored.
    fn may_ignore(&self, looked_up: &KeysOfMessage, earlier: &Earlier) -> bool {
        if looked_up.is_resent || looked_up.first_verdict != FirstVerdict::Other {
            return looked_up.first_verdict == FirstVerdict::Ignored;
        }
        // The restore may have undone the release of such a key.
        let is_key_from_before_restore = earlier.is_resent || self.known.is_from_backup(earlier.seq);
        !(self.is_from_keeping_host && is_key_from_before_restore)
    }

    fn holder_of(&self, key: &Key) -> Option<&Holder> {
        self.changes.holders.get(key).or_else(|| self.admitted.holder_of(key))
    }

    /// The timestamp of the message that holds the key, if that message or the new one is resent. A resend brings at
    /// once what was published over days, so its arrival says nothing about the window.
    fn deciding_timestamp(&self, lookup: &IndexAnswer, is_resent: bool) -> Option<LogTime> {
        match self.holder_of(&lookup.key) {
            Some(holder) => (is_resent || holder.is_resent).then_some(holder.published_at),
            None => lookup.deciding_timestamp,
        }
    }

    fn earlier(
        &self,
        lookup: Option<&IndexAnswer>,
        message: &NewMessage,
        looked_up: &KeysOfMessage,
    ) -> Option<Earlier> {
        let lookup = lookup?;
        let holder = self.holder_of(&lookup.key);
        let timestamp = self.deciding_timestamp(lookup, looked_up.is_resent);
        let distance = match timestamp {
            Some(timestamp) => Duration::from_nanos(timestamp.get().abs_diff(message.published_at.get())),
            None if holder.is_some() => Duration::ZERO,
            None => self.known.age.saturating_sub(lookup.row?.age),
        };
        let earlier = match holder {
            Some(holder) => Earlier {
                seq: holder.seq,
                is_same: Ok(is_same(
                    self.known.state.settings(),
                    (&holder.body, &holder.keys),
                    (&message.body, &looked_up.keys),
                )),
                is_resent: holder.is_resent,
            },
            None => Earlier {
                seq: self.known.seq_if_kept(lookup.row?)?,
                is_same: lookup.is_same.clone(),
                is_resent: lookup.is_resent,
            },
        };
        let is_pending = timestamp.is_none() && lookup.row.is_some_and(|row| self.known.is_pending(row));
        if !self.known.is_within_window(distance) && !is_pending {
            // Any publisher can claim an old timestamp, so that gives no second body to a key that is in force.
            let is_in_force = timestamp.is_some_and(|at| at > message.published_at && self.known.is_recent(at));
            return (is_in_force && !matches!(earlier.is_same, Ok(true))).then_some(earlier);
        }
        let is_older = timestamp.is_some_and(|timestamp| timestamp <= message.published_at);
        let is_other_use = looked_up.is_resent && is_older && !lookup.is_first_arrival;
        if looked_up.first_verdict == FirstVerdict::Stored && is_other_use && self.had_both(&earlier) {
            return None;
        }
        Some(earlier)
    }

    /// For a resent message that the cluster had stored: whether it had this equal, older one too. The key was then
    /// released between them, or had expired. Any message that is not from the backup may be a retry that seems older.
    fn had_both(&self, older: &Earlier) -> bool {
        matches!(older.is_same, Ok(true)) && self.known.is_from_backup(older.seq) && !older.is_resent
    }

    /// Whether this is a resent message whose key belongs to a use after its window. That later use keeps the key.
    fn is_key_used_again_since(&self, message: &NewMessage, looked_up: &KeysOfMessage) -> bool {
        if !looked_up.is_resent {
            return false;
        }
        let timestamp = looked_up
            .first
            .as_ref()
            .and_then(|lookup| self.deciding_timestamp(lookup, true));
        timestamp.is_some_and(|timestamp| {
            let later_by = Duration::from_nanos(timestamp.get().saturating_sub(message.published_at.get()));
            !self.known.is_within_window(later_by)
        })
    }

    fn store(&mut self, message: &NewMessage, looked_up: KeysOfMessage, fault: Option<KeyFault>) -> Fate {
        let settings = self.known.state.settings();
        let max_defer = settings.max_defer();
        if max_defer.is_some_and(|max| u128::from(message.defer_ms) > max.as_millis()) {
            return Fate::Refused(PublishError::DeferTooLong);
        }
        if self.known.room_bytes == 0 {
            return Fate::Refused(PublishError::TopicFull);
        }
        let seq = self.next;
        self.next = seq.next();
        self.changes.bytes += (message.body.len() + looked_up.keys.headers.encoded().len() + MESSAGE_ROW_BYTES) as u64;
        self.changes.observations.counts.without_key += u64::from(settings.misses_a_key(&looked_up.keys));
        for caution in &looked_up.cautions {
            let counts = &mut self.changes.observations.counts;
            match caution {
                Caution::Mislabelled => counts.mislabelled += 1,
                Caution::SellerWithoutScheme | Caution::SeveralSellerIds => counts.weak_sellers += 1,
            }
        }
        if looked_up.is_doubtful {
            self.changes.observations.counts.doubtful += 1;
            self.changes.observations.doubtful = Some(self.incident(message, seq));
        }
        self.events.extend(fault.map(|fault| Event::KeyFault { seq, fault }));
        if let Some(lookup) = looked_up.first {
            let holder = Holder {
                seq,
                body: message.body.clone(),
                keys: looked_up.keys.clone(),
                published_at: message.published_at,
                is_resent: looked_up.is_resent || looked_up.first_verdict == FirstVerdict::Stored,
            };
            self.changes.holders.insert(lookup.key, holder);
        }
        self.keys.push(Some(looked_up.keys));
        Fate::Stored(seq)
    }

    /// Counts the message if it is dropped for an earlier one.
    fn count_dropped(&mut self, fate: &Fate) {
        let (Fate::Duplicate(original) | Fate::Ignored(original)) = fate else {
            return;
        };
        self.changes.originals.push(*original);
        self.changes.observations.counts.ignored_conflicts += u64::from(matches!(fate, Fate::Ignored(_)));
        self.changes.observations.counts.duplicates += 1;
        self.duplicates = self.duplicates.saturating_add(1);
        self.keys.push(None);
    }

    fn incident(&self, message: &NewMessage, seq: Seq) -> Incident {
        Incident {
            id: self.known.id(seq),
            at: Timestamp(message.published_at.get()),
        }
    }
}
