//! Compares what all nodes should have in common, for `doctor` and for the problems.

use std::collections::BTreeMap;

use nsquorum_ids::NodeId;

use crate::wire::Vitals;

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

/// A part of a node's set-up in which a difference lets callers do more at one node than at another, or unrecorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SharedSetting {
    Tokens,
    RequiredAccounts,
    AuditTopic,
}

impl SharedSetting {
    pub(crate) const ALL: [Self; 3] = [Self::Tokens, Self::RequiredAccounts, Self::AuditTopic];

    pub(crate) const fn flag(self) -> &'static str {
        match self {
            Self::Tokens => "--admin-tokens-file",
            Self::RequiredAccounts => "--require-accounts",
            Self::AuditTopic => "--audit-topic",
        }
    }

    /// Compares the nodes that say it. A release without accounts says none of these.
    pub(crate) fn compare<'a>(self, nodes: impl Iterator<Item = (NodeId, &'a Vitals)>) -> Comparison<'a> {
        let value = |vitals: &'a Vitals| {
            let tokens = vitals.tokens.as_deref()?;
            let mut flags = vitals.limits.split(' ');
            match self {
                Self::Tokens => Some(tokens),
                _ => Some(flags.find(|given| given.starts_with(self.flag())).unwrap_or_default()),
            }
        };
        nodes
            .filter_map(|(node, vitals)| Some((node, value(vitals)?)))
            .collect()
    }
}
