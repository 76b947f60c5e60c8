//! Which connections belong to one worker. A worker that uses lookup has a connection to every node.
//!
//! The workers of one machine often share a name, but none has two connections to one node. So the first connections of
//! a name at all nodes count as one worker, the second ones as another, and so on.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::NodeId;

/// `None` is the leader's own node.
type Node = Option<NodeId>;

/// The numbers of the workers that have a connection at one node: those below `end` that are not `free`.
#[derive(Debug, Default)]
struct Numbers {
    end: usize,
    free: BTreeSet<usize>,
}

/// The workers of one name.
#[derive(Debug)]
struct Namesakes<C> {
    numbers: BTreeMap<Node, Numbers>,
    connections: BTreeMap<usize, Vec<C>>,
}

/// `C` names a connection.
#[derive(Debug)]
pub(super) struct Workers<C> {
    by_name: BTreeMap<Box<str>, Namesakes<C>>,
}

impl<C> Default for Workers<C> {
    fn default() -> Self {
        Self {
            by_name: BTreeMap::new(),
        }
    }
}

impl<C: PartialEq> Workers<C> {
    /// Returns the number of the connection's worker among the workers of that name.
    pub(super) fn add(&mut self, name: &str, node: Node, connection: C) -> usize {
        let namesakes = self.by_name.entry(name.into()).or_insert_with(|| Namesakes {
            numbers: BTreeMap::new(),
            connections: BTreeMap::new(),
        });
        let numbers = namesakes.numbers.entry(node).or_default();
        let number = numbers.free.pop_first().unwrap_or(numbers.end);
        numbers.end = numbers.end.max(number + 1);
        namesakes.connections.entry(number).or_default().push(connection);
        number
    }

    pub(super) fn remove(&mut self, name: &str, number: usize, node: Node, connection: &C) {
        let Some(namesakes) = self.by_name.get_mut(name) else {
            return;
        };
        namesakes.numbers.entry(node).or_default().free.insert(number);
        let connections = namesakes.connections.entry(number).or_default();
        connections.retain(|other| other != connection);
        if connections.is_empty() {
            namesakes.connections.remove(&number);
        }
        if namesakes.connections.is_empty() {
            self.by_name.remove(name);
        }
    }

    /// The connections of one worker: at most one for each node.
    pub(super) fn connections(&self, name: &str, number: usize) -> &[C] {
        let connections = self
            .by_name
            .get(name)
            .and_then(|namesakes| namesakes.connections.get(&number));
        connections.map_or(&[], Vec::as_slice)
    }
}
