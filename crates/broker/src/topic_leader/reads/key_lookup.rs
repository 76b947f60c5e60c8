//! Finding the keys of publishes and looking them up: on the topic's task if memory suffices and they are few.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nsquorum_api::forward::FirstVerdict;
use nsquorum_consensus::TopicLog;
use nsquorum_keys::Caution;
use nsquorum_protocol::GivenKeys;
use nsquorum_storage::{KeyRow, StorageError};
use nsquorum_topic::{
    BatchView, Event, Key, KeyError, KeyRule, Keys, LogTime, MessageKeys, MessageView, NewMessage, NoKey, RunId, Seq,
    Settings,
};

use super::last_batch::LastBatch;
use super::log_part::{ReadError, Source, message_of, missing};
use crate::forwarding_state::forward_requests::{ForwardedSource, Forwarding};
use crate::limits::read_cache::ReadCache;

/// Reading more bytes of bodies takes too long for an async worker.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// What the lookup of a key costs, in such bytes.
const LOOKUP_BYTES: usize = 512;

/// The keys of a message, and what the index has under them.
#[derive(Debug)]
pub(crate) struct KeysOfMessage {
    pub(in crate::topic_leader) keys: Keys,
    pub(in crate::topic_leader) is_resent: bool,
    /// `Other` unless its sender calls it resent.
    pub(in crate::topic_leader) first_verdict: FirstVerdict,
    pub(in crate::topic_leader) is_doubtful: bool,
    pub(in crate::topic_leader) cautions: Vec<Caution>,
    /// Under `missing_key=store`: why `refuse` would have refused it.
    pub(in crate::topic_leader) fault: Option<KeyError>,
    /// Of its dedup key. `None` if it has none, and at a forwarding node.
    pub(in crate::topic_leader) first: Option<IndexAnswer>,
    /// Of its [second key](Key::second), if the topic may have such keys or the message is resent.
    pub(in crate::topic_leader) second: Option<IndexAnswer>,
}

/// What the index has under one key.
#[derive(Debug)]
pub(in crate::topic_leader) struct IndexAnswer {
    pub(in crate::topic_leader) key: Key,
    pub(in crate::topic_leader) row: Option<KeyRow>,
    /// Whether the row's message is the same. An error counts only if the row does: an expired one may have no entry.
    pub(in crate::topic_leader) is_same: Result<bool, Arc<ReadError>>,
    /// The timestamp of the row's message, if that message or the new one is resent.
    pub(in crate::topic_leader) deciding_timestamp: Option<LogTime>,
    /// Whether the row's message came in a resend.
    pub(in crate::topic_leader) is_resent: bool,
    /// Whether the row's entry has accepted this very message before. The topic may have forgotten its run since.
    pub(in crate::topic_leader) is_first_arrival: bool,
}

/// The messages of one publish, each with its keys or why it has none. A publish that is refused as a whole has that
/// one error and nothing else.
pub(in crate::topic_leader) type PublishKeys = Vec<Result<KeysOfMessage, Unkeyed>>;

/// A message that has no usable key.
#[derive(Debug)]
pub(crate) struct Unkeyed {
    /// In its publish, from 0.
    pub(in crate::topic_leader) index: usize,
    pub(in crate::topic_leader) why: NoKey,
}

/// What a lookup needs of a publish.
#[derive(Clone, Debug)]
pub(in crate::topic_leader) struct PublishToLookUp {
    pub(in crate::topic_leader) messages: Vec<NewMessage>,
    pub(in crate::topic_leader) given: GivenKeys,
    pub(in crate::topic_leader) forwarding: Option<Forwarding>,
}

/// Publishes, in their order, and the settings under which they will be stored.
#[derive(Clone, Debug)]
pub(crate) struct KeyLookup {
    pub(in crate::topic_leader) settings: Settings,
    pub(in crate::topic_leader) publishes: Vec<PublishToLookUp>,
    pub(in crate::topic_leader) has_second_keys: bool,
    /// No message from this number on was resent.
    pub(in crate::topic_leader) resent_end: Seq,
    /// If messages were written into the log again: all of them lie below this number.
    pub(in crate::topic_leader) rewritten_end: Option<Seq>,
    pub(in crate::topic_leader) last_batch: LastBatch,
    pub(in crate::topic_leader) cache: ReadCache,
}

impl KeyLookup {
    fn is_quick(&self) -> bool {
        let bytes = self
            .publishes
            .iter()
            .flat_map(|publish| &publish.messages)
            .map(|message| message.body.len() + LOOKUP_BYTES);
        !self.settings.has_key_rule() || bytes.sum::<usize>() <= INLINE_BYTES_MAX
    }

    /// A lookup that fails ends it: its key must never be taken for new. An error is about the first publish; a later
    /// one is left to the next lookup. `None` if it is too much for this source.
    pub(in crate::topic_leader) fn run(
        &self,
        log: &dyn TopicLog,
        source: Source,
    ) -> Option<Result<Vec<PublishKeys>, StorageError>> {
        if source == Source::Memory && !self.is_quick() {
            return None;
        }
        let mut looked_up = Vec::with_capacity(self.publishes.len());
        for publish in &self.publishes {
            let mut messages = self.find_keys(publish);
            match look_up(&mut messages, self.rewritten_end, log, source)? {
                Ok(()) => looked_up.push(messages),
                Err(error) if looked_up.is_empty() => return Some(Err(error)),
                Err(_) => break,
            }
        }
        self.compare(&mut looked_up, log, source)?;
        Some(Ok(looked_up))
    }

    fn find_keys(&self, publish: &PublishToLookUp) -> PublishKeys {
        let mut all = Vec::with_capacity(publish.messages.len());
        for (index, message) in publish.messages.iter().enumerate() {
            let given = publish.given.of_message(index);
            let looked_up = match &publish.forwarding {
                None => self.keys_of(message, given, given, None),
                Some(Forwarding::Outbound) => Ok(as_given(given)),
                Some(Forwarding::Inbound(from)) => {
                    let source = &from.sources[index];
                    self.keys_of(message, &self.expected(&source.given), &source.given, Some(source))
                }
            };
            let looked_up = looked_up.map_err(|why| Unkeyed { index, why });
            if looked_up.is_err() && !matches!(publish.forwarding, Some(Forwarding::Inbound(_))) {
                return vec![looked_up];
            }
            all.push(looked_up);
        }
        all
    }

    /// The given keys that the rules take. A forwarding node passes on any, also a header that middleware has added.
    fn expected(&self, given: &GivenKeys) -> GivenKeys {
        let mut expected = GivenKeys::default();
        if self.settings.dedup_key().is_some_and(KeyRule::is_given) {
            expected.dedup.clone_from(&given.dedup);
        }
        if self.settings.order_key().is_some_and(KeyRule::is_given) {
            expected.order.clone_from(&given.order);
        }
        expected
    }

    /// The rules apply to the keys that are `given`. `sent` has all that the producer gave.
    fn keys_of(
        &self,
        message: &NewMessage,
        given: &GivenKeys,
        sent: &GivenKeys,
        source: Option<&ForwardedSource>,
    ) -> Result<KeysOfMessage, NoKey> {
        let is_resent = source.is_some_and(|source| source.is_resent);
        let found = self.settings.keys_of(&message.body, given);
        let MessageKeys {
            mut keys,
            doubt,
            cautions,
            fault,
        } = found?;
        keys.headers = sent.headers.clone();
        let mut second = None;
        if self.has_second_keys || is_resent {
            // Whatever the order rule is, so that a retry finds its second key after a change of that rule.
            let sent_order = sent.order.as_deref().and_then(Key::fitted);
            second = keys
                .dedup
                .as_ref()
                .map(|key| key.second(sent_order.as_ref(), &message.body));
        }
        Ok(KeysOfMessage {
            first: keys.dedup.clone().map(IndexAnswer::of),
            second: second.map(IndexAnswer::of),
            keys,
            is_resent,
            first_verdict: source.map(|source| source.first_verdict).unwrap_or_default(),
            is_doubtful: doubt.is_some(),
            cautions,
            fault: fault.map(|fault| fault.error),
        })
    }

    /// Reads the stored messages that have the length and the checksum of these, or whose timestamps may be needed:
    /// each entry once, and one at a time.
    fn compare(&self, looked_up: &mut [PublishKeys], log: &dyn TopicLog, source: Source) -> Option<()> {
        let mut by_entry = BTreeMap::<_, Vec<_>>::new();
        for (looked_up, publish) in looked_up.iter_mut().zip(&self.publishes) {
            for (index, (looked_up, message)) in looked_up.iter_mut().zip(&publish.messages).enumerate() {
                let Ok(looked_up) = looked_up else { continue };
                let is_alike = |row: &KeyRow| (row.length as usize, row.crc32c) == (message.body.len(), message.crc32c);
                let is_resent = looked_up.is_resent;
                for lookup in looked_up.first.iter_mut().chain(&mut looked_up.second) {
                    let is_needed = |row: &KeyRow| is_alike(row) || is_resent || row.seq < self.resent_end.get();
                    if let Some(row) = lookup.row.filter(is_needed) {
                        by_entry.entry(row.index).or_default().push(Comparison {
                            stored: Seq::new(row.seq),
                            body: &message.body,
                            keys: &looked_up.keys,
                            forwarded: publish.forwarded_at(index),
                            is_resent,
                            lookup,
                        });
                    }
                }
            }
        }
        for (index, alike) in by_entry {
            let batch = self.last_batch.read(log, source, index, &self.cache)?.map_err(Arc::new);
            let retained = batch.iter().flat_map(BatchView::retained);
            let rewritten = BTreeMap::from_iter(retained.map(|message| (message.seq, MessageView::from(message))));
            for comparison in alike {
                let seq = comparison.stored;
                let lookup = comparison.lookup;
                lookup.is_same = batch.as_ref().map_err(Arc::clone).and_then(|batch| {
                    let stored = message_of(batch, seq)
                        .or_else(|| rewritten.get(&seq).cloned())
                        .filter(MessageView::is_intact)
                        .ok_or_else(|| missing(seq, index.next()))?;
                    lookup.is_resent = seq < self.resent_end && is_resent_in(batch, seq);
                    lookup.is_first_arrival = comparison.forwarded.is_some_and(|message| has_accepted(batch, message));
                    if comparison.is_resent || lookup.is_resent {
                        lookup.deciding_timestamp = Some(stored.published_at);
                    }
                    let own = (comparison.body, comparison.keys);
                    Ok(is_same(&self.settings, own, (&stored.body, &stored.keys)))
                });
            }
        }
        Some(())
    }
}

impl IndexAnswer {
    const fn of(key: Key) -> Self {
        Self {
            key,
            row: None,
            is_same: Ok(false),
            deciding_timestamp: None,
            is_resent: false,
            is_first_arrival: false,
        }
    }
}

/// A message of a lookup, and the number of the stored message that has its key.
struct Comparison<'a> {
    stored: Seq,
    body: &'a Bytes,
    keys: &'a Keys,
    forwarded: Option<NumberInRun>,
    is_resent: bool,
    lookup: &'a mut IndexAnswer,
}

#[derive(Clone, Copy)]
struct NumberInRun {
    run: RunId,
    number: Seq,
}

impl PublishToLookUp {
    fn forwarded_at(&self, index: usize) -> Option<NumberInRun> {
        let Some(Forwarding::Inbound(from)) = &self.forwarding else {
            return None;
        };
        let source = &from.sources[index];
        Some(NumberInRun {
            run: from.run,
            number: source.number,
        })
    }
}

fn has_accepted(batch: &BatchView, message: NumberInRun) -> bool {
    batch.events().any(|event| match event {
        Event::Forwarded { run, ranges, .. } => {
            run == message.run && ranges.iter().any(|range| range.contains(message.number))
        }
        _ => false,
    })
}

fn is_resent_in(batch: &BatchView, seq: Seq) -> bool {
    batch
        .events()
        .any(|event| matches!(event, Event::Resent { range } if range.contains(seq)))
}

/// Finds the rows of all keys. `None` if the disk is needed.
fn look_up(
    messages: &mut PublishKeys,
    rewritten_end: Option<Seq>,
    log: &dyn TopicLog,
    source: Source,
) -> Option<Result<(), StorageError>> {
    for looked_up in messages.iter_mut().flatten() {
        for lookup in looked_up.first.iter_mut().chain(&mut looked_up.second) {
            lookup.row = match row_of(&lookup.key, rewritten_end, log, source)? {
                Ok(row) => row,
                Err(error) => return Some(Err(error)),
            };
        }
    }
    Some(Ok(()))
}

/// The row of the newest message with this key, in the newest entry that has that message.
fn row_of(
    key: &Key,
    rewritten_end: Option<Seq>,
    log: &dyn TopicLog,
    source: Source,
) -> Option<Result<Option<KeyRow>, StorageError>> {
    let read = |key: &Key| match source {
        Source::Memory => log.key_cached(key.bytes()).map(Ok),
        Source::Disk => Some(log.key(key.bytes())),
    };
    let first = match read(key)? {
        Ok(first) if rewritten_end.is_some_and(|end| first.is_none_or(|row| row.seq < end.get())) => first,
        result => return Some(result),
    };
    let newest = |again: Option<KeyRow>| first.into_iter().chain(again).max_by_key(|row| (row.seq, row.index));
    Some(read(&key.of_rewritten())?.map(newest))
}

/// Reads the newest row of a key that an operator has typed from the disk.
pub(super) fn row_of_any(key: &[u8], log: &dyn TopicLog) -> Result<Option<KeyRow>, StorageError> {
    let found = Key::fitted(key).and_then(|key| row_of(&key, Some(Seq::new(u64::MAX)), log, Source::Disk));
    found.unwrap_or(Ok(None))
}

/// At a forwarding node: the keys as they were given. It refuses none, and drops none, since the rules are unknown.
fn as_given(given: &GivenKeys) -> KeysOfMessage {
    let dedup = given.dedup.as_deref().or(given.idempotency_key.as_deref());
    let keys = Keys {
        dedup: dedup.and_then(Key::fitted),
        order: given.order.as_deref().and_then(Key::fitted),
        headers: given.headers.clone(),
    };
    KeysOfMessage {
        keys,
        is_resent: false,
        first_verdict: FirstVerdict::Other,
        is_doubtful: false,
        cautions: Vec::new(),
        fault: None,
        first: None,
        second: None,
    }
}

/// The order key, unless a rule has found it: such a key follows from the body, and differs only under another rule.
fn given_order<'a>(settings: &Settings, keys: &'a Keys) -> Option<&'a Key> {
    if settings.order_key().is_some_and(KeyRule::is_given) {
        keys.order.as_ref()
    } else {
        None
    }
}

/// Whether two messages with one dedup key are the same.
pub(in crate::topic_leader) fn is_same(settings: &Settings, one: (&Bytes, &Keys), other: (&Bytes, &Keys)) -> bool {
    let given = given_order(settings, one.1).zip(given_order(settings, other.1));
    one.0 == other.0 && given.is_none_or(|(one, other)| one == other)
}
