//! All nodes but one are lost, whatever was under way, and the last one is recovered as a new cluster.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_consensus::Cluster as _;
use nsquorum_ids::{GroupId, LogIndex, NodeId};
use nsquorum_protocol::TopicName;
use nsquorum_recovery::{GroupsLeft, go_on_alone};
use nsquorum_storage::{GroupLog as _, NodeStore as _};
use nsquorum_topic::{Seq, TopicState};

use crate::records::history::History;
use crate::records::replicated::ReplicatedLog;
use crate::trace;
use crate::world::World;

type Logs = BTreeMap<TopicName, ReplicatedLog>;

/// Kills `survivor` and recovers it. From then on `logs` and `history` demand all that it had.
///
/// Returns `false`, after a plain restart, if the node has damage or lacks a topic, a channel or a setting. Then a
/// person would have to decide, or the checker could not follow.
pub(crate) fn recover(world: &mut World, survivor: NodeId, logs: &mut Logs, history: &History) -> bool {
    let cluster = world.running(survivor).and_then(|running| running.cluster());
    if cluster.is_none_or(|cluster| cluster.metadata().borrow().topics().count() < logs.len()) {
        return false;
    }
    world.kill(survivor);
    let Some(kept) = kept_by(world, survivor, logs) else {
        world.start(survivor);
        return false;
    };
    trace::line(format_args!("the majority is lost, and {survivor} is recovered"));
    *logs = kept;
    world.lose_all_but(survivor);
    let with_log: BTreeSet<GroupId> = logs
        .values()
        .map(ReplicatedLog::group)
        .chain([GroupId::METADATA])
        .collect();
    let groups = GroupsLeft {
        last: *with_log.last().expect("the metadata are there"),
        with_log,
        with_key_index: BTreeSet::new(),
        left_out: BTreeSet::new(),
        cluster: world.cluster,
        resends: true,
    };
    let now = world.wall_time();
    let disk = &mut world.machine(survivor).disk;
    if let Err(error) = disk.edit(|store| go_on_alone(store, survivor, groups, now)) {
        trace::fail(format_args!("the recovery fails: {error}"));
    }
    for (topic, log) in logs {
        let (state, finished) = (log.state().clone(), log.finished.clone());
        log.follow(survivor, &disk.store());
        // The recovery finishes unreadable messages, so ignore those FINs. Every other FIN must follow a delivery.
        let stored = disk.store().open_group(log.group()).expect("it was just recovered");
        let purged = stored.state().last_purged.map(|purged| purged.index);
        let is_readable = |seq| first_entry_to_read(&state, seq) > purged;
        log.finished
            .retain(|key, _| finished.contains_key(key) || is_readable(key.1));
        let last = log.state().applied().map(|(index, _)| index);
        log.journal.excuse(last, |seq| !is_readable(seq));
        history.keep_only(topic, &log.messages);
    }
    world.start(survivor);
    true
}

/// The entry at which a reader of this message begins. Messages that `state` does not know yet are in later entries.
fn first_entry_to_read(state: &TopicState, seq: Seq) -> Option<LogIndex> {
    if seq >= state.next_seq() {
        return state.applied().map(|(index, _)| index.next());
    }
    let retained = state.retained.at(seq).map(|part| part.index);
    retained.or_else(|| Some(state.points.at(seq)?.index))
}

fn kept_by(world: &mut World, node: NodeId, logs: &Logs) -> Option<Logs> {
    let store = world.machine(node).disk.store();
    let channels = |log: &ReplicatedLog| log.state().channels().count();
    let kept = |(topic, log): (&TopicName, &ReplicatedLog)| {
        let kept = log.kept_by(node, &store)?;
        let is_set_up = channels(&kept) == channels(log) && kept.state().settings() == log.state().settings();
        (!store.is_damaged() && is_set_up).then(|| (topic.clone(), kept))
    };
    logs.iter().map(kept).collect()
}
