//! Which nodes a backup takes: as few as have all topics together.

use std::collections::BTreeSet;

use crate::status::{Node, Report, Topic};

/// What the backup does not have yet.
#[derive(Debug)]
pub(super) struct Coverage {
    nodes: Vec<Node>,
    missing: Vec<Topic>,
    /// Nodes that were taken, or asked for in vain.
    taken: BTreeSet<u64>,
}

fn is_complete_on(topic: &Topic, node: u64) -> bool {
    let mut replicas = topic.group.replicas.iter();
    replicas.any(|replica| replica.node == node && replica.in_sync == Some(true))
}

impl Coverage {
    pub(super) fn new(report: Report) -> Self {
        Self {
            nodes: report.nodes,
            missing: report.topics,
            taken: BTreeSet::new(),
        }
    }

    /// The node's data are in the backup.
    pub(super) fn take(&mut self, node: u64) {
        self.taken.insert(node);
        self.missing.retain(|topic| !is_complete_on(topic, node));
    }

    /// The HTTP address of the node that has the most of what is missing.
    pub(super) fn next(&mut self) -> Option<String> {
        let count = |node: u64| self.missing.iter().filter(|topic| is_complete_on(topic, node)).count();
        let others = self.nodes.iter().filter(|node| !self.taken.contains(&node.id));
        let useful = others.filter_map(|node| {
            let address = format!("{}:{}", node.address.as_ref()?, node.http_port?);
            let count = Some(count(node.id)).filter(|count| *count > 0 && node.state == "up")?;
            Some((count, node.id, address))
        });
        let (_, node, address) = useful.max()?;
        self.taken.insert(node);
        Some(address)
    }

    /// Topics that no node has completely of those that answer.
    pub(super) fn missing(&self) -> Vec<&str> {
        self.missing.iter().map(|topic| topic.name.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(topics: &[(&str, &[(u64, bool)])]) -> Report {
        let nodes = (1..=5).map(|node| {
            let state = if node == 5 { "down" } else { "up" };
            let address = format!("queue{node}");
            json!({"id": node, "alive": node != 5, "state": state, "address": address, "http_port": 4151})
        });
        let group = |replicas: &[(u64, bool)]| {
            let replicas = replicas
                .iter()
                .map(|(node, in_sync)| json!({"node": node, "in_sync": in_sync}));
            json!({
                "replication_factor": 3, "in_sync": 3, "under_replicated": false,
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
            "nodes": nodes.collect::<Vec<_>>(), "topics": topics.collect::<Vec<_>>(),
        });
        serde_json::from_value(report).expect("as a node answers")
    }

    #[test]
    fn one_node_is_enough_if_it_has_all() {
        let topics: [(&str, &[(u64, bool)]); 2] = [("a", &[(1, true), (2, true)]), ("b", &[(1, true), (3, true)])];
        let mut coverage = Coverage::new(report(&topics));
        coverage.take(1);
        assert_eq!((coverage.next(), coverage.missing().len()), (None, 0));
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
        let mut coverage = Coverage::new(report(&topics));
        coverage.take(1);
        assert_eq!(coverage.next().as_deref(), Some("queue4:4151"));
        coverage.take(4);
        assert_eq!(coverage.next().as_deref(), Some("queue2:4151"));
        coverage.take(2);
        assert_eq!((coverage.next(), coverage.missing()), (None, vec!["down"]));
    }
}
