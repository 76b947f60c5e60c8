//! Below [`FeatureLevel::PREVIOUS`](nsquorum_ids::FeatureLevel::PREVIOUS) a node runs only the metadata group.

use std::sync::Arc;

use tokio::sync::watch;

use super::GroupContext;
use crate::metadata::MetadataState;

/// Waits until the cluster [may serve](MetadataState::may_serve). Returns `false` if the node stops first.
pub(crate) async fn wait_for_serving_level(
    mut metadata: watch::Receiver<Arc<MetadataState>>,
    mut stop: watch::Receiver<bool>,
) -> bool {
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => false,
        reached = metadata.wait_for(|metadata| metadata.may_serve()) => reached.is_ok(),
    }
}

/// Starts the task once the cluster may serve, unless the node stops first.
pub(crate) fn spawn_at_serving_level(
    context: &GroupContext,
    stop: &watch::Receiver<bool>,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let waiting = wait_for_serving_level(context.metadata.clone(), stop.clone());
    context.environment.spawn.spawn(Box::pin(async move {
        if waiting.await {
            task.await;
        }
    }));
}
