//! The topics, channels and forwarding nodes that have a problem, one by one, so that an alert can name each.

use std::collections::BTreeSet;

use nsquorum_api::ProblemCode as Code;
use nsquorum_api::v1::HostState;

use super::{Snapshot, Sources};
use crate::problems::{groups_that_need_full_nodes, shortest_erase_seconds, timeouts_by_topic};

/// One subject of a problem, or of advice. Names that do not apply are empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Affected<'a> {
    /// The kind of the problem.
    pub code: Code,
    /// A topic.
    pub topic: &'a str,
    /// A channel of that topic.
    pub channel: &'a str,
    /// A forwarding node. Untrusted.
    pub host: &'a str,
}

impl<'a> Affected<'a> {
    const fn topic(code: Code, topic: &'a str) -> Self {
        Self {
            code,
            topic,
            channel: "",
            host: "",
        }
    }

    const fn channel(code: Code, topic: &'a str, channel: &'a str) -> Self {
        Self {
            channel,
            ..Self::topic(code, topic)
        }
    }

    const fn host(code: Code, host: &'a str) -> Self {
        Self {
            host,
            ..Self::topic(code, "")
        }
    }
}

impl Snapshot {
    /// Also those that one problem names together.
    pub fn affected(&self) -> BTreeSet<Affected<'_>> {
        let Sources {
            status,
            table,
            host_warnings,
            now,
            ..
        } = &self.sources;
        let mut all = BTreeSet::new();
        let mut codes = BTreeSet::new();
        for problem in self.problems.iter().chain(&self.advice) {
            codes.insert(problem.code);
            if let Some(topic) = &problem.subject.topic {
                all.insert(Affected::channel(
                    problem.code,
                    topic,
                    problem.subject.channel.as_deref().unwrap_or_default(),
                ));
            }
        }
        let timed_out = timeouts_by_topic(status, table, *now).into_keys();
        for topic in timed_out.chain(groups_that_need_full_nodes(status)) {
            if self.topic(topic).is_ok() {
                all.insert(Affected::topic(Code::RefusesPublishes, topic));
            }
        }
        for (topic, _) in status.topics.iter().filter(|(_, group)| group.leader.is_none()) {
            all.insert(Affected::topic(Code::NoLeader, topic.as_str()));
        }
        for few in &status.few_copies {
            if !few.is_chosen || self.topic(few.topic.as_str()).is_ok_and(|(row, _)| row.protected) {
                all.insert(Affected::topic(Code::FewCopies, few.topic.as_str()));
            }
        }
        for topic in host_warnings
            .incomplete_topics
            .iter()
            .chain(&host_warnings.stranded_topics)
        {
            all.insert(Affected::topic(Code::ResendIncomplete, topic.as_str()));
        }
        let erase_seconds = shortest_erase_seconds(table, *now);
        for host in &self.sources.hosts {
            if host.row.state == HostState::Silent {
                all.insert(Affected::host(Code::HostSilent, &host.row.name));
            }
            if host.is_erase_overdue() || host.erases_slower_than(erase_seconds) {
                all.insert(Affected::host(Code::EraseOverdue, &host.row.name));
            }
            if host.is_incomplete {
                all.insert(Affected::host(Code::ResendIncomplete, &host.row.name));
            }
        }
        all.retain(|affected| codes.contains(&affected.code));
        all
    }
}
