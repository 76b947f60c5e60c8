//! A group's *mark* is an entry that covers all that the group has acknowledged. No group is woken to find it.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// The term and the index of an entry.
pub(super) type Mark = (u64, u64);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Replica {
    pub(super) id: u64,
    /// The highest that it has seen.
    pub(super) term: u64,
    pub(super) last: Mark,
    pub(super) is_intact: bool,
    /// If it leads: the sets of voters of which it needs a majority each.
    pub(super) leads: Option<Vec<BTreeSet<u64>>>,
}

/// What a node says of its groups, by their numbers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) replicas: BTreeMap<u64, Replica>,
    /// If it leads the metadata: the topics that are not ephemeral.
    pub(super) topics: BTreeMap<u64, String>,
    pub(super) next_group: u64,
    /// Groups below `next_group` that may still become topics.
    #[serde(default)]
    pub(super) reserved: BTreeSet<u64>,
}

pub(super) type Positions = BTreeMap<NodeId, Position>;

/// The leader's last entry, if a majority knows no later term. With the leader's position.
fn mark_of(group: u64, positions: &Positions) -> Option<(Mark, &Position)> {
    let replicas = || {
        positions
            .values()
            .filter_map(|position| Some((position.replicas.get(&group)?, position)))
    };
    let (leader, position) = replicas()
        .filter(|(replica, _)| replica.leads.is_some())
        .max_by_key(|(replica, _)| replica.term)?;
    let follows = |voter: &&u64| replicas().any(|(replica, _)| replica.id == **voter && replica.term <= leader.term);
    let has_majority = leader
        .leads
        .iter()
        .flatten()
        .all(|voters| voters.iter().filter(follows).count() * 2 > voters.len());
    has_majority.then_some((leader.last, position))
}

/// The name and the mark of each group.
pub(super) fn marks(positions: &Positions) -> Result<BTreeMap<u64, (&str, Mark)>, String> {
    let (mark, known) = mark_of(GroupId::METADATA.get(), positions).ok_or("the metadata have no leader")?;
    let is_new = |group: &u64| *group >= known.next_group || known.reserved.contains(group);
    if positions.values().any(|position| position.replicas.keys().any(is_new)) {
        return Err("a topic is being created".to_owned());
    }
    let mut marks = BTreeMap::from([(GroupId::METADATA.get(), ("the metadata", mark))]);
    for (group, topic) in &known.topics {
        let (mark, _) = mark_of(*group, positions).ok_or_else(|| format!("{topic} has no leader"))?;
        marks.insert(*group, (topic, mark));
    }
    Ok(marks)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads in term 2. The others answer with these replicas and terms.
    fn has_mark(voters: &[&[u64]], others: &[(u64, u64)]) -> bool {
        let position = |&(id, term): &(u64, u64)| {
            let leads = (id == 1).then(|| voters.iter().map(|half| half.iter().copied().collect()).collect());
            let replicas = [(
                7,
                Replica {
                    id,
                    term,
                    last: (2, 10 + id),
                    is_intact: true,
                    leads,
                },
            )]
            .into();
            (
                NodeId::new(id),
                Position {
                    replicas,
                    ..Position::default()
                },
            )
        };
        let positions = others.iter().chain(&[(1, 2)]).map(position).collect();
        mark_of(7, &positions)
            .inspect(|(mark, _)| assert_eq!(*mark, (2, 11)))
            .is_some()
    }

    #[test]
    fn a_leader_that_may_be_deposed_gives_no_mark() {
        assert!(has_mark(&[&[1, 2, 3]], &[(2, 1), (3, 3)]));
        assert!(!has_mark(&[&[1, 2, 3]], &[(2, 3)]));
        assert!(!has_mark(&[&[1, 2, 3]], &[(4, 2)]));
        assert!(!has_mark(&[&[1, 2, 3], &[1, 3, 4]], &[(2, 2)]));
    }
}
