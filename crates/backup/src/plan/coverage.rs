//! Which nodes a backup takes: as few as have all topics together.

use std::collections::BTreeSet;

use nsquorum_api::cluster::Report;

/// What the backup does not have yet.
#[derive(Debug)]
pub(crate) struct Coverage {
    missing: BTreeSet<String>,
    /// Nodes that were taken, or asked for in vain.
    considered: BTreeSet<u64>,
}

fn topics_of(report: &Report) -> impl Iterator<Item = String> {
    report.topics.iter().map(|topic| topic.name.clone())
}

fn in_sync_on(report: &Report, node: u64) -> BTreeSet<&str> {
    let topics = report.topics.iter().filter(|topic| {
        let mut replicas = topic.group.replicas.iter();
        // The replicas of a stopped topic are in sync with a leader that lacks messages.
        !topic.stopped && replicas.any(|replica| replica.node == node && replica.in_sync == Some(true))
    });
    topics.map(|topic| topic.name.as_str()).collect()
}

impl Coverage {
    pub(crate) fn new(report: &Report) -> Self {
        Self {
            missing: topics_of(report).collect(),
            considered: BTreeSet::new(),
        }
    }

    /// The node's files are in the backup. They were frozen between the two reports, while topics may have moved.
    pub(crate) fn take(&mut self, node: u64, before: &Report, after: &Report) {
        if self.considered.is_empty() {
            // The first node's metadata says which topics a restored cluster has.
            let existing: BTreeSet<String> = topics_of(after).collect();
            self.missing.retain(|topic| existing.contains(topic));
        }
        self.considered.insert(node);
        for topic in in_sync_on(before, node).intersection(&in_sync_on(after, node)) {
            self.missing.remove(*topic);
        }
    }

    /// The node that has the most of what is missing; a preferred one if that has any. A node that is out comes last.
    pub(crate) fn next(&mut self, report: &Report, preferred: &[u64]) -> Option<u64> {
        let others = report.nodes.iter().filter(|node| !self.considered.contains(&node.id));
        let useful = others.filter_map(|node| {
            let topics = in_sync_on(report, node.id).into_iter();
            let count = topics.filter(|topic| self.missing.contains(*topic)).count();
            let rank = (!node.is_out(), preferred.contains(&node.id), count);
            (count > 0 && node.alive).then_some((rank, node.id))
        });
        let (_, node) = useful.max()?;
        self.considered.insert(node);
        Some(node)
    }

    /// This node is not to be taken.
    pub(crate) fn avoid(&mut self, node: u64) {
        self.considered.insert(node);
    }

    /// Topics of which no replica that was in sync is in the backup.
    pub(crate) fn missing(&self) -> Vec<String> {
        self.missing.iter().cloned().collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    pub(in crate::plan) fn report(topics: &[(&str, &[(u64, bool)])]) -> Report {
        let nodes = (1..=5).map(|node| {
            let state = if node == 5 { "down" } else { "up" };
            let address = format!("queue{node}");
            json!({"id": node, "alive": node != 5, "health": "fit", "state": state, "address": address, "http_port": 4151,
                "leads": 0})
        });
        let group = |replicas: &[(u64, bool)]| {
            let replicas = replicas
                .iter()
                .map(|(node, in_sync)| json!({"node": node, "in_sync": in_sync}));
            json!({
                "group": 1, "replication_factor": 3, "in_sync": 3, "under_replicated": false,
                "replicas": replicas.collect::<Vec<_>>(),
            })
        };
        let topics = topics.iter().map(|(name, replicas)| {
            let mut topic = group(replicas);
            topic["name"] = json!(name);
            topic
        });
        let report = json!({
            "state": "ok", "problems": [], "replication_factor": 3, "metadata": group(&[]),
            "asked": {"node": 1, "health": "OK"}, "feature_level": 17, "details": [], "advice": [],
            "time": "2026-01-01T00:00:00Z", "lineage": "",
            "nodes": nodes.collect::<Vec<_>>(), "topics": topics.collect::<Vec<_>>(),
        });
        serde_json::from_value(report).expect("as a node answers")
    }

    #[test]
    fn one_node_is_enough_if_it_has_all() {
        let topics: [(&str, &[(u64, bool)]); 2] = [("a", &[(1, true), (2, true)]), ("b", &[(1, true), (3, true)])];
        let report = report(&topics);
        let mut coverage = Coverage::new(&report);
        coverage.take(1, &report, &report);
        assert_eq!((coverage.next(&report, &[]), coverage.missing().len()), (None, 0));
    }

    #[test]
    fn others_are_taken_as_long_as_they_have_what_is_missing() {
        let topics: [(&str, &[(u64, bool)]); 5] = [
            ("a", &[(1, true)]),
            ("behind", &[(1, false), (2, true)]),
            ("b", &[(3, true), (4, true)]),
            ("c", &[(4, true), (5, true)]),
            ("down", &[(5, true)]),
        ];
        let report = report(&topics);
        let mut coverage = Coverage::new(&report);
        coverage.take(1, &report, &report);
        assert_eq!(coverage.next(&report, &[]), Some(4));
        coverage.take(4, &report, &report);
        assert_eq!(coverage.next(&report, &[]), Some(2));
        coverage.take(2, &report, &report);
        assert_eq!(
            (coverage.next(&report, &[]), coverage.missing()),
            (None, vec!["down".to_owned()])
        );
    }

    #[test]
    fn a_topic_that_moves_while_a_node_is_frozen_is_taken_from_another() {
        let before = report(&[("leaves", &[(1, true), (2, true)]), ("comes", &[(1, false), (2, true)])]);
        let after = report(&[("leaves", &[(2, true)]), ("comes", &[(1, true), (2, true)])]);
        let mut coverage = Coverage::new(&before);
        coverage.take(1, &before, &after);
        assert_eq!(coverage.missing(), ["comes", "leaves"]);
        assert_eq!(coverage.next(&after, &[]), Some(2));
    }

    #[test]
    fn topics_that_are_made_or_deleted_meanwhile_are_not_missing() {
        let (before, after) = (report(&[("deleted", &[(1, true)])]), report(&[("new", &[(1, true)])]));
        let mut coverage = Coverage::new(&before);
        coverage.take(1, &before, &after);
        assert!(coverage.missing().is_empty());
    }
}
