//! Topics that have fewer replicas than they are configured to have, in a cluster that once had enough nodes.

use nsquorum_protocol::TopicName;

use super::state::MetadataState;

/// A topic that will not get its configured replicas without an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FewCopies {
    /// Its name.
    pub topic: TopicName,
    /// The replicas that it has, or is to get.
    pub copies: usize,
    /// Its own number of replicas if it lacks some of those, otherwise the cluster's replication factor.
    pub configured: usize,
    /// Whether an operator has set this topic to so few replicas.
    pub is_chosen: bool,
    /// Whether the nodes that are to join after a restore or recovery have not come yet.
    pub awaits_nodes: bool,
}

impl MetadataState {
    pub(crate) fn few_copies(&self, names_others: bool) -> Vec<FewCopies> {
        let factor = self.nodes.replication_factor();
        let nodes = self.nodes.nodes_for_replicas();
        let mut found = Vec::new();
        for (topic, record) in self.topics() {
            let group = record.group.get();
            let copies = self
                .replicas
                .wanted_nodes(&record)
                .len()
                .max(self.replicas_wanted(group, nodes));
            let own = self.replicas.factor(group).unwrap_or(factor);
            let is_chosen = copies >= own;
            let configured = if is_chosen { factor } else { own };
            let once_possible = self.nodes.replicas_possible(self.nodes.nodes_peak(), configured);
            if copies < once_possible || copies < configured && self.has_yet_to_grow() {
                found.push(FewCopies {
                    topic,
                    copies,
                    configured,
                    is_chosen,
                    awaits_nodes: self.has_yet_to_grow() && self.wants_copies(record.group, names_others),
                });
            }
        }
        found
    }
}
