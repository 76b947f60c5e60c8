//! A topic is created only on nodes of which a majority answers. Otherwise it could neither elect a leader nor move.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_ids::NodeId;
use nsquorum_protocol::TopicName;

use crate::error::ConsensusError;
use crate::metadata::{FirstSetUp, MetadataCommand};
use crate::peers::command_submission::Commands;
use crate::status::StatusSources;

/// Nodes that have just been linked answer their first heartbeat within a few looks.
const LOOKS_MAX: usize = 30;
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Creates the topic unless it exists.
pub(crate) async fn create_topic(
    name: TopicName,
    request: Option<u64>,
    set_up: Option<FirstSetUp>,
    sources: StatusSources,
    commands: Commands,
) -> Result<(), ConsensusError> {
    for _ in 0..LOOKS_MAX {
        if let Some(command) = command_for(&name, set_up.as_ref(), &sources) {
            return commands.submit(command.once(request)).await;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Err(ConsensusError::NoLeader)
}

/// `None` if the topic would have no majority.
fn command_for(name: &TopicName, set_up: Option<&FirstSetUp>, sources: &StatusSources) -> Option<MetadataCommand> {
    let metadata = Arc::clone(&sources.metadata.borrow());
    let answers = |node: NodeId| sources.health.is_active(node);
    let unfit = metadata.members().filter(|node| !sources.health.takes_replicas(*node));
    let avoid: BTreeSet<u64> = unfit.map(NodeId::get).collect();
    let me = sources.identity.node;
    // The node that is named here can get a replica even if it is among those to avoid.
    let at = sources.health.verdict(me).is_dependable().then_some(me.get());
    let has_majority = || {
        let nodes = metadata.first_nodes(at, &avoid);
        nodes.iter().filter(|node| answers(NodeId::new(**node))).count() * 2 > nodes.len()
    };
    // Choosing the nodes walks over all topics, so it is left to the cases in which it can matter.
    let may_create = metadata.members().all(answers) || metadata.topic(name).is_some() || has_majority();
    if !may_create {
        return None;
    }
    let name = name.as_str().to_owned();
    Some(match set_up.cloned() {
        Some(set_up) => MetadataCommand::CreateWithSetUp {
            name,
            at,
            avoid,
            set_up,
        },
        None => MetadataCommand::CreateTopic { name, at, avoid },
    })
}
