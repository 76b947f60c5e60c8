//! A survey in words for an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use nsquorum_environment::rfc3339;

use crate::survey::{Remains, Survey, TopicRemains};

const NANOS_PER_SEC: u64 = 1_000_000_000;

impl Survey {
    /// Peer addresses of the cluster's nodes whose directories are not here.
    pub fn missing_nodes(&self) -> Vec<String> {
        let members = self.survivors.iter().flat_map(|survivor| &survivor.identity.members);
        let mut missing: BTreeMap<u64, &str> = members.map(|member| (member.node, &*member.address)).collect();
        for survivor in &self.survivors {
            missing.remove(&survivor.identity.node.get());
        }
        // A node that replaced another one has its address.
        let addresses: BTreeSet<&str> = missing.into_values().collect();
        addresses.into_iter().map(str::to_owned).collect()
    }

    /// Warnings about outdated directories, and about what each topic will lack.
    pub fn warnings(&self) -> Vec<String> {
        let outdated = self.survivors.iter().filter_map(|survivor| {
            let (path, why) = (survivor.path.display(), survivor.identity.retired.as_ref()?);
            Some(format!("{path} does not have the newest data of its node: {why}"))
        });
        outdated
            .chain(self.topics().iter().flat_map(TopicRemains::warnings))
            .collect()
    }
}

impl TopicRemains {
    /// Warnings about messages and channels that the new cluster will lack.
    pub fn warnings(&self) -> Vec<String> {
        let name = &self.name;
        let (damaged, missing_count) = match &self.remains {
            Remains::Log {
                damaged, missing_count, ..
            } => (damaged, missing_count),
            Remains::Nothing => {
                return vec![format!(
                    "nothing is left of {name}: it will be empty, without channels and settings"
                )];
            }
            Remains::LeftOut => return Vec::new(),
        };
        let damaged = damaged.iter().map(|path| {
            let path = path.display();
            format!("{path} has later messages of {name}, but its log is damaged or incomplete, and is not used")
        });
        let missing = missing_count.map(|count| {
            format!(
                "{name} was still being copied. The messages that the copy had not reached are lost; their number is \
                 not known. Older messages that are lost too, unless consumers had finished them: {count}"
            )
        });
        damaged.chain(missing).collect()
    }
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Cluster {}. These directories are used:", self.cluster)?;
        for survivor in &self.survivors {
            let identity = &survivor.identity;
            writeln!(f, "  {} of node {}", survivor.path.display(), identity.node)?;
            if let Some(why) = &identity.retired {
                writeln!(f, "    WARNING: not the newest data of this node: {why}")?;
            }
        }
        let names = self.topics().iter().map(|topic| topic.name.len());
        let width = names.chain(["TOPIC".len()]).max().unwrap_or_default();
        write!(f, "\n{:width$}  LAST WRITTEN          MESSAGES EVER  FROM", "TOPIC")?;
        for topic in self.topics() {
            write!(f, "\n{:width$}  ", topic.name)?;
            write_remains(f, topic)?;
            for warning in topic.warnings() {
                write!(f, "\n  WARNING: {warning}")?;
            }
        }
        Ok(())
    }
}

fn write_remains(f: &mut fmt::Formatter<'_>, topic: &TopicRemains) -> fmt::Result {
    let Remains::Log {
        directory,
        message_count,
        written_at,
        ..
    } = &topic.remains
    else {
        return f.write_str(match topic.remains {
            Remains::LeftOut => "given up, with all of its messages",
            _ => "-",
        });
    };
    let written_at = match written_at.get() {
        0 => "never".to_owned(),
        nanos => rfc3339(nanos / NANOS_PER_SEC),
    };
    write!(f, "{written_at:20}  {message_count:>13}  {}", directory.display())
}
