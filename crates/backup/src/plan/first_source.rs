//! With which node a backup begins. Its metadata say which topics a restored cluster has.

use std::cmp::Reverse;

use nsquorum_api::cluster::Report;

/// The nodes that answer, the best first: the `preferred` ones in their order, then encrypted ones, then the one that
/// was asked. Nodes that are out come last.
pub(crate) fn first_sources(report: &Report, preferred: &[u64], avoided: &[u64]) -> Vec<u64> {
    let usable = report
        .nodes
        .iter()
        .filter(|node| node.alive && !avoided.contains(&node.id));
    let mut nodes: Vec<_> = usable.collect();
    nodes.sort_by_key(|node| {
        let preference = preferred.iter().position(|id| *id == node.id).unwrap_or(usize::MAX);
        let is_asked = node.id == report.asked.node;
        (
            node.is_out(),
            preference,
            Reverse(node.encryption_key.is_some()),
            Reverse(is_asked),
        )
    });
    nodes.into_iter().map(|node| node.id).collect()
}

/// Whether a node of the cluster is down or catches up.
pub(crate) fn is_awaited(node: u64, report: &Report) -> bool {
    let mut replicas = report.topics.iter().flat_map(|topic| &topic.group.replicas);
    report.nodes.iter().any(|known| known.id == node && !known.alive)
        || replicas.any(|replica| replica.node == node && replica.in_sync == Some(false))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::coverage::tests::report;

    #[test]
    fn the_last_sources_come_first_and_dead_or_damaged_nodes_never() {
        let mut report = report(&[]);
        report.nodes[3].encryption_key = Some("key".to_owned());
        assert_eq!(first_sources(&report, &[5, 3], &[]), [3, 4, 1, 2]);
        assert_eq!(first_sources(&report, &[3], &[3, 4]), [1, 2]);
        report.nodes[2].health = "out".to_owned();
        assert_eq!(first_sources(&report, &[3], &[]), [4, 1, 2, 3]);
    }
}
