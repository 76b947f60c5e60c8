//! POST /cluster/node/… and /cluster/topic/….

use nsquorum_api::{Error, ErrorCode};
use nsquorum_broker::{NodeChange, NodeId, PlacementError, TopicMove};
use nsquorum_http::{HttpError, Query, Reply};

use super::operations::refusal;
use super::routes::{NodeAction, PlacementAction};
use super::{HttpFrontend, HttpResult, topic_argument};

fn node_argument(arguments: &Query, name: &str, missing: &'static str) -> Result<NodeId, HttpError> {
    let number = arguments.get(name).ok_or(HttpError::bad_request(missing))?;
    let number = std::str::from_utf8(number).ok().and_then(|number| number.parse().ok());
    number
        .map(NodeId::new)
        .ok_or(HttpError::bad_request("INVALID_ARG_NODE"))
}

pub(super) fn placement_error(error: PlacementError) -> Error {
    match error {
        PlacementError::TopicNotFound => ErrorCode::TopicNotFound.because("there is no such topic"),
        PlacementError::NodeNotFound => {
            ErrorCode::NodeNotFound.because("the cluster has no such node, or it is drained or leaving")
        }
        PlacementError::LastNode => ErrorCode::LastNode.because("there is no other node that could take its topics"),
        PlacementError::ReplicaNotThere => {
            ErrorCode::ReplicaNotThere.because("the topic is not on that node, or on the other one already")
        }
        PlacementError::OldReplicaThere => {
            ErrorCode::OldReplicaThere.because("the other node still deletes what it had of the topic")
        }
        PlacementError::Unavailable(cause) => {
            tracing::warn!(cause, "a node or a topic could not be moved");
            ErrorCode::Unavailable.because("too few nodes answer to note that: try again")
        }
    }
}

fn placed(result: Result<(), PlacementError>) -> HttpResult {
    Ok(result.map_or_else(|error| refusal(&placement_error(error)), |()| Reply::Empty))
}

impl HttpFrontend {
    pub(super) async fn change_node(&self, action: NodeAction, arguments: &Query) -> HttpResult {
        let node = node_argument(arguments, "node", "MISSING_ARG_NODE")?;
        let change = match action {
            NodeAction::Drain => NodeChange::Drain(node),
            NodeAction::Undrain => NodeChange::Undrain(node),
            NodeAction::Remove => NodeChange::Remove(node),
        };
        placed(self.broker.change_node(change).await)
    }

    pub(super) async fn move_topic(&self, action: PlacementAction, arguments: &Query) -> HttpResult {
        let topic = topic_argument(arguments, "INVALID_TOPIC")?;
        let change = match action {
            PlacementAction::Replicas => {
                let count = arguments.get("replicas");
                let count = count.ok_or(HttpError::bad_request("MISSING_ARG_REPLICAS"))?;
                let count = std::str::from_utf8(count).ok().and_then(|count| count.parse().ok());
                let count = count.filter(|count| (1..=9).contains(count));
                TopicMove::Replicas(count.ok_or(HttpError::bad_request("INVALID_ARG_REPLICAS"))?)
            }
            PlacementAction::Move => TopicMove::Move {
                from: node_argument(arguments, "from", "MISSING_ARG_FROM")?,
                to: node_argument(arguments, "to", "MISSING_ARG_TO")?,
            },
        };
        placed(self.broker.move_topic(&topic, change).await)
    }
}
