//! The entries with which one node goes on alone in all groups of its store.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_consensus::{NewBeginning, OfflineMetadata, only_replica};
use nsquorum_environment::WallTime;
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, NodeId, NodeIncarnation, Term};
use nsquorum_storage::{ENTRY_HEADER_BYTES, Entry, EntryKind, GroupLog, LogId, NodeStore, Vote};
use nsquorum_topic::{BatchBuilder, Event, Seq, SessionId, TopicState};

use crate::adopting::durably;
use crate::error::RecoveryError;
use crate::key_index;
use crate::missing_messages::give_up;
use crate::replaying::replay;

/// How many ids are left out if the clock does not say how many may have been used. No topic gets so many messages in
/// the time between the last message that is left and the first that is new.
const IDS_LEFT_OUT: u64 = 1 << 40;

/// What a store has of the old cluster's groups.
#[derive(Clone, Debug)]
pub struct GroupsLeft {
    /// Groups with an intact log that is not empty; the metadata must be among them. Other topics begin empty.
    pub with_log: BTreeSet<GroupId>,
    /// Groups whose index of dedup keys is right for their log. The others get a new one.
    pub with_key_index: BTreeSet<GroupId>,
    /// Groups whose topics the new cluster does not have.
    pub left_out: BTreeSet<GroupId>,
    /// The highest group of which there may be data.
    pub last: GroupId,
    /// The old cluster's id.
    pub cluster: ClusterId,
    /// Whether forwarding nodes should resend what the logs lack.
    pub resends: bool,
}

/// What the old cluster may have used.
#[derive(Clone, Copy, Debug)]
pub struct LastUsed {
    /// The node's last incarnation that the logs know of.
    pub incarnation: NodeIncarnation,
    /// New messages get higher ids.
    pub id: u64,
}

/// Makes a stopped node the only replica of all groups in its store. This is the part of
/// [`begin_anew`](crate::begin_anew) that needs no files, so simulated clusters run it too.
///
/// # Errors
/// See [`RecoveryError`].
pub fn go_on_alone(
    store: &impl NodeStore,
    node: NodeId,
    groups: GroupsLeft,
    now: WallTime,
) -> Result<LastUsed, RecoveryError> {
    let GroupsLeft {
        with_log,
        with_key_index,
        left_out,
        last: last_group,
        cluster,
        resends,
    } = groups;
    let log = store.open_group(GroupId::METADATA)?;
    let mut metadata = OfflineMetadata::default();
    replay(&log, &mut metadata)?;
    let state = metadata.state();
    let (mut next_seqs, mut last_known) = (BTreeMap::new(), NodeIncarnation::default());
    let mut terms = BTreeMap::new();
    let mut deleted = BTreeMap::new();
    for (name, topic) in state.topics().filter(|(_, topic)| !left_out.contains(&topic.group)) {
        if !with_log.contains(&topic.group) {
            // It will be empty. An earlier recovery that was cut off may have left something.
            durably(|done| store.delete_group(topic.group, done))?;
            continue;
        }
        let log = store.open_group(topic.group)?;
        let topic = take_topic(&log, node, topic.seq_base, with_key_index.contains(&topic.group))?;
        next_seqs.insert(log.group(), topic.next_seq());
        terms.insert(log.group(), topic.last_led_term());
        if topic.is_deleted() {
            deleted.insert(log.group(), name);
        }
        last_known = last_known.max(topic.sessions.last_of(node).unwrap_or_default());
    }
    // The metadata says which topics are there: they have to be, on disk.
    durably(|done| store.flush(done))?;
    let beginning = NewBeginning {
        node,
        // At least that of the batches above, so that an older release refuses the directory as a whole.
        level: state.feature_level().max(FeatureLevel::PREVIOUS),
        ids_used: ids_used(state.highest_id(&next_seqs), now),
        next_seqs,
        left_out,
        last_group,
        cluster,
        resend_after_terms: resends.then_some(terms),
        deleted,
    };
    let at = lead(&log, node, |at| vec![beginning.metadata_entry(at)]);
    log.save_committed(at);
    durably(|done| store.flush(done))?;
    Ok(LastUsed {
        incarnation: last_known,
        id: beginning.ids_used,
    })
}

/// Every id up to here may have been used. Ids count messages, and clocks microseconds: no topic has had more than a
/// million messages a second all the time. So what the clock shows is above all ids that any cluster with the same past
/// has given, whichever message was the last that is left here.
fn ids_used(highest_known: u64, now: WallTime) -> u64 {
    let micros = now.as_nanos() / 1000;
    if micros > highest_known {
        micros
    } else {
        // The clock still tells two restores of one backup apart.
        highest_known.saturating_add(IDS_LEFT_OUT + micros % IDS_LEFT_OUT)
    }
}

/// Appends what makes the node the group's only replica, and then these entries, in a new term that it leads. Returns
/// the end of the log. On disk after a flush.
fn lead(log: &dyn GroupLog, node: NodeId, entries: impl FnOnce(LogId) -> Vec<Entry>) -> LogId {
    let last = log.state().last.expect("only groups with a log are taken");
    let seen = log.vote().map_or(last.term, |vote| vote.term.max(last.term));
    let term = Term::new(seen.get() + 1);
    let first = LogId {
        term,
        index: last.index.next(),
    };
    let behind = LogId {
        term,
        index: first.index.next(),
    };
    let mut appended = vec![only_replica(log.group(), first, node)];
    appended.extend(entries(behind));
    let end = appended.last().map_or(first, Entry::log_id);
    let committed = true;
    // The flush hears of a failure.
    log.save_vote(Vote { term, node, committed }, Box::new(|_| {}));
    log.append(appended, Box::new(|_| {}));
    end
}

/// Makes the node a topic's only replica, and ends all publish sessions: those who would send a publish again belong to
/// the old cluster. Gives up messages that the log lacks. Returns the topic's state before that.
fn take_topic(
    log: &dyn GroupLog,
    node: NodeId,
    seq_base: Seq,
    has_key_index: bool,
) -> Result<TopicState, RecoveryError> {
    let mut state = TopicState::new(seq_base);
    replay(log, &mut state)?;
    let needs_keys = state.queue.kept().is_some();
    if !needs_keys || !has_key_index {
        log.clear_keys(Box::new(|_| {}));
    }
    if needs_keys && !has_key_index {
        key_index::rebuild(log, seq_base)?;
    }
    let mut events = Vec::new();
    if state.has_leases() {
        // It ends the leases, whose receipts are the old cluster's.
        events.push(Event::ForgetSessions);
    }
    events.extend(end_of_sessions(&state));
    if let Some(purged) = log.state().last_purged {
        events.extend(give_up(&state, purged.index));
    }
    let end = lead(log, node, |at| {
        entry_of(&events, log.group(), &state, at).into_iter().collect()
    });
    log.save_committed(end);
    Ok(state)
}

fn end_of_sessions(state: &TopicState) -> Vec<Event> {
    // In ascending order: the last of each node counts.
    let sessions = state.sessions.open().map(|session| (session.node, session.incarnation));
    let last: BTreeMap<NodeId, NodeIncarnation> = sessions.collect();
    let end = |(node, incarnation)| Event::EndSession {
        last: SessionId { node, incarnation },
    };
    last.into_iter().map(end).collect()
}

/// `None` if there are no events or the topic is deleted.
fn entry_of(events: &[Event], group: GroupId, state: &TopicState, at: LogId) -> Option<Entry> {
    if state.is_deleted() || events.is_empty() {
        return None;
    }
    let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
    events.iter().for_each(|event| batch.push_event(event));
    let payload = batch.finish(at.term, state.next_seq(), state.time(), FeatureLevel::PREVIOUS);
    Some(Entry::seal(payload, EntryKind::TopicBatch, group, at.term, at.index))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_restores_differ_also_with_ids_beyond_the_clock() {
        let highest = 1 << 60;
        let first = ids_used(highest, WallTime::from_nanos(1_000_000_000));
        let second = ids_used(highest, WallTime::from_nanos(2_000_000_000));
        assert!(highest < first && first < second);
    }
}
