//! Compares what all nodes should have in common, for `doctor` and for the problems.

use std::collections::BTreeMap;

use nsquorum_ids::NodeId;

use crate::wire::{TOKENS_FLAG, Vitals};

/// The nodes that have each value.
#[derive(Debug, Default)]
pub(crate) struct Comparison<'a>(BTreeMap<&'a str, Vec<NodeId>>);

impl<'a> FromIterator<(NodeId, &'a str)> for Comparison<'a> {
    fn from_iter<T: IntoIterator<Item = (NodeId, &'a str)>>(values: T) -> Self {
        let mut comparison = Self::default();
        for (node, value) in values {
            comparison.0.entry(value).or_default().push(node);
        }
        comparison
    }
}

impl<'a> Comparison<'a> {
    pub(crate) fn is_same(&self) -> bool {
        self.0.len() <= 1
    }

    pub(crate) fn values(&self) -> Vec<&'a str> {
        self.0.keys().copied().collect()
    }

    /// The nodes with the commonest value. Of equally common values the last one counts, on all nodes alike.
    pub(crate) fn usual_nodes(&self) -> &[NodeId] {
        self.0
            .values()
            .max_by_key(|nodes| nodes.len())
            .map_or(&[], Vec::as_slice)
    }

    /// The nodes with any other value.
    pub(crate) fn odd_nodes(&self) -> impl Iterator<Item = NodeId> {
        let usual = self.usual_nodes();
        self.0.values().flatten().copied().filter(|node| !usual.contains(node))
    }
}

/// Compares one of the [flags whose difference is a problem](Vitals::problem_flags).
pub(crate) fn compare_flag<'a>(flag: &str, nodes: impl Iterator<Item = (NodeId, &'a Vitals)>) -> Comparison<'a> {
    let value = |vitals: &'a Vitals| {
        let tokens = vitals.tokens.as_deref()?;
        if flag == TOKENS_FLAG {
            return Some(tokens);
        }
        let mut flags = vitals.limits.split(' ');
        Some(flags.find(|given| given.starts_with(flag)).unwrap_or_default())
    };
    nodes
        .filter_map(|(node, vitals)| Some((node, value(vitals)?)))
        .collect()
}
