//! What this node has found of loss and damage stays on its disk until it is repaired, so that no restart hides it.
//!
//! A replica with committed entries that its leader lacks is also noted in the metadata, which stops its topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nsquorum_ids::{GroupId, LogIndex, Term};
use nsquorum_storage::{LogId, StorageError};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::GroupContext;
use crate::metadata::MetadataCommand;
use crate::peers::command_submission::Commands;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A node that refuses the metadata's leader never sees its note there, and repeats it this often at most.
const REPEAT_AFTER_MAX: Duration = Duration::from_secs(64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Committed {
    term: u64,
    index: u64,
}

/// The stored form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Findings {
    /// Whose they are. A directory can become that of a new node.
    node: u64,
    /// By group.
    lost_commits: BTreeMap<u64, Committed>,
    /// The groups whose replicas should be replaced.
    damaged: BTreeSet<u64>,
    /// Why the whole node should be.
    node_damage: Option<String>,
}

impl Findings {
    fn of(context: &GroupContext) -> Self {
        let faults = context.registry.faults();
        let lost_commits = faults.last_copies().all().into_iter().map(|(group, committed)| {
            let term = committed.term.get();
            let index = committed.index.get();
            (group.get(), Committed { term, index })
        });
        let node_damage = faults.node_damage().borrow().as_ref().map(|error| match error {
            StorageError::Corrupt { what, .. } => what.to_string(),
            other => other.to_string(),
        });
        Self {
            node: context.identity.node.get(),
            lost_commits: lost_commits.collect(),
            damaged: faults.damaged().into_iter().map(GroupId::get).collect(),
            node_damage,
        }
    }

    fn is_empty(&self) -> bool {
        self.lost_commits.is_empty() && self.damaged.is_empty() && self.node_damage.is_none()
    }

    fn restore(self, context: &GroupContext) {
        let faults = context.registry.faults();
        for (group, Committed { term, index }) in self.lost_commits {
            let committed = LogId {
                term: Term::new(term),
                index: LogIndex::new(index),
            };
            faults.last_copies().note(GroupId::new(group), committed);
        }
        for group in self.damaged {
            faults.set_damaged(GroupId::new(group));
        }
        if let Some(what) = self.node_damage {
            faults.set_node_damaged(StorageError::Corrupt {
                group: None,
                index: None,
                what: what.into(),
            });
        }
    }
}

/// Takes over what earlier starts have found. To be called before any group is opened.
pub(crate) async fn restore(context: &GroupContext) -> Result<(), StorageError> {
    let store = Arc::clone(&context.store);
    let stored = context.environment.run_blocking(move || store.findings()).await?;
    match serde_json::from_slice::<Findings>(&stored) {
        Ok(findings) if findings.node == context.identity.node.get() => findings.restore(context),
        Err(error) if !stored.is_empty() => tracing::warn!(%error, "the stored findings cannot be read"),
        Ok(_) | Err(_) => {}
    }
    Ok(())
}

/// Stores and announces the findings whenever they change, until `stop`.
pub(crate) async fn follow(context: GroupContext, commands: Commands, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        () = keep_stored(&context) => {}
        () = keep_announced(&context, commands) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

async fn keep_stored(context: &GroupContext) {
    let mut stored = Findings::of(context);
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        forget_repaired(context);
        let findings = Findings::of(context);
        if findings == stored && findings.is_empty() {
            continue;
        }
        let store = Arc::clone(&context.store);
        let bytes = serde_json::to_vec(&findings).expect("plain data always serializes");
        // It compares with the file, because somebody may have deleted that.
        let keep = move || {
            if store.findings().is_ok_and(|found| found == bytes) {
                return Ok(());
            }
            store.keep_findings(&bytes)
        };
        match context.environment.run_blocking(keep).await {
            Ok(()) => stored = findings,
            Err(error) => tracing::warn!(%error, "cannot store the findings of loss and damage"),
        }
    }
}

/// A replica that has committed more has a leader with its entries.
fn forget_repaired(context: &GroupContext) {
    let last_copies = context.registry.faults().last_copies();
    for (group, committed) in last_copies.all() {
        let replica = context.registry.get(group);
        if replica.is_some_and(|replica| replica.log.committed() > Some(committed)) {
            tracing::info!(
                group = group.get(),
                "a leader has this replica's committed entries again"
            );
            last_copies.forget(group);
        }
    }
}

async fn keep_announced(context: &GroupContext, commands: Commands) {
    let node = context.identity.node;
    let mut announced = BTreeSet::new();
    let mut repeat_after = LOOK_EVERY;
    let mut repeat_at = context.environment.clock.now();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let groups: BTreeSet<GroupId> = context.registry.faults().last_copies().all().into_keys().collect();
        let metadata = Arc::clone(&context.metadata.borrow());
        if metadata.nodes.lost_commits_at(node) == groups {
            continue;
        }
        if groups != announced {
            repeat_after = LOOK_EVERY;
        } else if context.environment.clock.now() < repeat_at {
            continue;
        }
        let command = MetadataCommand::NoteLostCommits {
            node: node.get(),
            groups: groups.iter().map(|group| group.get()).collect(),
        };
        // The next look shows whether the metadata have it.
        drop(commands.clone().submit(command).await);
        announced = groups;
        repeat_at = context.environment.clock.now() + repeat_after;
        repeat_after = REPEAT_AFTER_MAX.min(repeat_after * 2);
    }
}
