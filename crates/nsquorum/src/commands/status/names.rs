//! What the nodes are called on the page.

use std::collections::BTreeMap;

use nsquorum_api::cluster::{Node, node_name};

/// Of a column of names, unless one is longer.
const WIDTH_MIN: usize = 14;

/// Names by node id.
pub(crate) struct Names(BTreeMap<u64, String>);

impl Names {
    pub(crate) fn of(nodes: &[Node]) -> Self {
        let hosts = nodes.iter().filter_map(|node| node.hostname.as_deref());
        let name = |node: &Node| (node.id, node_name(node.id, node.hostname.as_deref(), hosts.clone()));
        Self(nodes.iter().map(name).collect())
    }

    /// Of a column of names. They are never cut: commands take them.
    pub(super) fn width(&self) -> usize {
        self.0
            .values()
            .map(|name| name.chars().count())
            .fold(WIDTH_MIN, usize::max)
    }

    pub(crate) fn of_node(&self, id: u64) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| id.to_string())
    }

    /// A sentence of the node that was asked, which says "node" and the id.
    pub(super) fn in_sentence(&self, sentence: &str) -> String {
        let mut parts = sentence.split("node ");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
            let id = &part[..part.len() - rest.len()];
            match id.parse().ok().and_then(|id: u64| self.0.get(&id)) {
                Some(name) if name != id => text.extend([name, rest]),
                _ => text.extend(["node ", part]),
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(hosts: &[Option<&str>]) -> Vec<String> {
        let node = |(index, host): (usize, &Option<&str>)| Node {
            id: 1_000_000_001 + index as u64,
            hostname: host.map(str::to_owned),
            ..Node::default()
        };
        let nodes: Vec<Node> = hosts.iter().enumerate().map(node).collect();
        let names = Names::of(&nodes);
        nodes.iter().map(|node| names.of_node(node.id)).collect()
    }

    #[test]
    fn nodes_are_called_as_their_hosts_if_that_tells_them_apart() {
        assert_eq!(
            names(&[Some("queue1.example"), Some("queue2.example")]),
            ["queue1", "queue2"]
        );
        assert_eq!(
            names(&[Some("vm"), Some("vm"), Some("other")]),
            ["1000000001", "1000000002", "other"]
        );
        assert_eq!(names(&[Some("10.0.0.1"), None]), ["10.0.0.1", "1000000002"]);
        assert_eq!(names(&[Some("ip-10-0-100-200")]), ["ip-10-0-100-200"]);
    }

    #[test]
    fn sentences_have_the_same_names() {
        let names = Names(BTreeMap::from([(1, "node-1".to_owned()), (12, "12".to_owned())]));
        for (sentence, named) in [
            ("node 1 (127.0.0.1:4151) is down", "node-1 (127.0.0.1:4151) is down"),
            (
                "node 12 led, now node 1: no node may",
                "node 12 led, now node-1: no node may",
            ),
        ] {
            assert_eq!(names.in_sentence(sentence), named);
        }
    }
}
