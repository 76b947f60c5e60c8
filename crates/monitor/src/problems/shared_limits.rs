//! Advice on limits that one topic or client is about to use up for all.

use std::collections::BTreeMap;

use nsquorum_api::Severity::Warning;
use nsquorum_api::v1::{Channel, Topic};
use nsquorum_api::{LimitUse, Problem, ProblemCode, SharedLimit};
use nsquorum_display::{bytes, counted, visible};

use super::cluster::{Naming, about};
use super::problem;
use crate::table::{Now, Table};
use crate::wire::Vitals;

/// Topics that take less than a twentieth of a disk are not why it is full.
const DISK_SHARE_MIN: u64 = 20;

/// The topics that count for one limit, with their channels.
struct Users<'a> {
    topics: Vec<&'a Topic>,
    channels: &'a [Channel],
}

/// The name with the largest amount, and that amount.
struct Largest<'a> {
    name: &'a str,
    amount: u64,
}

impl<'a> Users<'a> {
    fn largest(&self, amount_of: impl Fn(&Topic) -> u64) -> Option<Largest<'a>> {
        let users = self.topics.iter().map(|topic| Largest {
            name: &topic.topic,
            amount: amount_of(topic),
        });
        users.filter(|user| user.amount > 0).max_by_key(|user| user.amount)
    }

    /// No record says who has created a topic, but a team's names begin alike.
    fn most_common_prefix(&self) -> Option<Largest<'a>> {
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for topic in &self.topics {
            let prefix = topic.topic.split_inclusive(['.', '_', '-']).next()?;
            let prefix = prefix.trim_end_matches(|character: char| character.is_ascii_digit());
            *counts.entry(prefix).or_default() += 1;
        }
        let users = counts.into_iter().map(|(name, amount)| Largest { name, amount });
        users.filter(|user| user.amount > 1).max_by_key(|user| user.amount)
    }

    fn deferred_by_topic(&self) -> BTreeMap<&'a str, u64> {
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for channel in self.channels {
            let count = counts.entry(&channel.topic).or_default();
            *count = channel.deferred.unwrap_or(0).max(*count);
        }
        counts
    }

    fn largest_user(&self, limit: &SharedLimit) -> Option<String> {
        match limit {
            SharedLimit::Topics | SharedLimit::Replicas => {
                let Largest { name, amount } = self.most_common_prefix()?;
                Some(format!("{name}*, with {}", counted(amount, "topic")))
            }
            SharedLimit::Channels => {
                let Largest { name, amount } = self.largest(|topic| topic.channels.unwrap_or(0))?;
                Some(format!("{name}, with {}", counted(amount, "channel")))
            }
            SharedLimit::Delayed => {
                let deferred = self.deferred_by_topic();
                let amount_of = |topic: &Topic| deferred.get(topic.topic.as_str()).copied().unwrap_or(0);
                let Largest { name, amount } = self.largest(amount_of)?;
                Some(format!("{name}, with {}", counted(amount, "message")))
            }
            SharedLimit::Disk => {
                let Largest { name, amount } = self.largest(|topic| topic.bytes.unwrap_or(0))?;
                Some(format!("{name}, with {}", bytes(amount)))
            }
            SharedLimit::Connections { largest_client, .. } => Some(visible(largest_client).to_string()),
            SharedLimit::Other => None,
        }
    }

    /// Other programs' files count as if the disk were smaller: no topic is to blame for them.
    fn disk_use(&self, vitals: &Vitals) -> Option<LimitUse> {
        let used: u64 = self.topics.iter().filter_map(|topic| topic.bytes).sum();
        if used < vitals.disk_size_bytes.unwrap_or(0) / DISK_SHARE_MIN {
            return None;
        }
        let left = vitals.disk_free_bytes?.saturating_sub(vitals.disk_reserve_bytes);
        Some(LimitUse {
            limit: SharedLimit::Disk,
            used,
            max: used.saturating_add(left),
        })
    }

    fn advise(&self, near: &LimitUse, node: &str) -> Option<Problem> {
        let LimitUse { limit, used, max } = near;
        let mut text = match limit {
            SharedLimit::Topics => format!("the cluster has {used} of {max} topics"),
            SharedLimit::Replicas => format!("{node} has {used} of the {max} topics that fit in its memory"),
            SharedLimit::Channels => format!("{node} has {used} of {max} channels"),
            SharedLimit::Delayed => format!("{node} has {used} of {max} deferred and requeued messages"),
            SharedLimit::Disk => format!("the topics of {node} take {} of {}", bytes(*used), bytes(*max)),
            SharedLimit::Connections { port, .. } => {
                format!("the port {} of {node} has {used} of {max} connections", visible(port))
            }
            SharedLimit::Other => return None,
        };
        if let Some(user) = self.largest_user(limit) {
            text += &format!("; the largest user is {user}");
        }
        let remedy = match limit {
            SharedLimit::Topics => "Delete unused topics, or raise --max-topics.",
            SharedLimit::Replicas => "Delete unused topics, or give the nodes more memory.",
            SharedLimit::Channels => "Delete unused channels.",
            SharedLimit::Delayed => "Defer fewer messages, or raise --memory-budget.",
            SharedLimit::Disk => "Consume the backlog, set the topic's max_bytes, or enlarge the disk.",
            SharedLimit::Connections { .. } | SharedLimit::Other => {
                "Close unused connections, or raise the limit on open files and --memory-budget."
            }
        };
        let advice = format!("At the limit, other teams are refused too. {remedy}");
        Some(problem(ProblemCode::NearLimit, Warning, text, advice))
    }
}

/// One for each limit of each node, and one for the cluster's topics.
pub(crate) fn near_limits(
    table: &Table,
    now: Now,
    topics: &[Topic],
    channels: &[Channel],
    name: Naming<'_>,
) -> Vec<Problem> {
    let mut of_cluster = None;
    let mut of_nodes = Vec::new();
    for (node, vitals) in table.current_vitals(now) {
        let id = node.to_string();
        let users = Users {
            topics: topics.iter().filter(|topic| topic.nodes.contains(&id)).collect(),
            channels,
        };
        let disk = users.disk_use(vitals).filter(LimitUse::is_near);
        for near in vitals.near_limits.iter().chain(&disk) {
            if near.limit == SharedLimit::Topics {
                of_cluster = Some(near.clone());
            } else {
                of_nodes.extend(users.advise(near, &name(node)).map(|found| about(node, found)));
            }
        }
    }
    let of_cluster = of_cluster.and_then(|near| {
        let topics = topics.iter().collect();
        Users { topics, channels }.advise(&near, "")
    });
    of_cluster.into_iter().chain(of_nodes).collect()
}
