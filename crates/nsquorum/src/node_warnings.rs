//! Warnings of `status` that only the asked node can give, from its flags and its directory.

use std::sync::Arc;

use nsquorum_consensus::ClusterStatus;
use nsquorum_frontend::NodeWarnings;
use nsquorum_storage::former_nodes;

use crate::cli::ServeArgs;

pub(crate) fn of(args: &ServeArgs) -> NodeWarnings {
    let (names_peers, directory) = (args.has_company(), args.data_path.clone());
    Arc::new(move |status: &ClusterStatus| {
        let me = status.asked.node;
        let mut warnings = Vec::new();
        if !names_peers && status.nodes.len() > 1 {
            warnings.push(format!(
                "warning: node {me} has neither --join nor --cluster-seeds, so with an empty disk it would begin a \
                 cluster of its own: add --join with the peer addresses of the others"
            ));
        }
        // A folder that cannot be listed was logged at the start.
        for former in former_nodes(&directory).unwrap_or_default() {
            warnings.push(format!(
                "warning: node {me} keeps the old data of node {former} in former/ until its topics are copied, or \
                 until the copy needs the space"
            ));
        }
        warnings
    })
}
