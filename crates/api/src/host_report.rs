//! `POST /forward/report`: a forwarding node tells its cluster how it is, in JSON.

use nsquorum_ids::{ClusterId, ClusterIdentity};
use nsquorum_protocol::{ChannelName, TopicName};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::query::invalid;

/// POST with a [`HostReport`] answers a [`ReportAnswer`].
pub const REPORT: &str = "/forward/report";

/// The longest report.
pub const REPORT_BYTES_MAX: usize = 16 << 10;
/// The most names in each list of a report.
pub const LISTED_MAX: usize = 32;
/// The longest name of a host.
pub const NAME_BYTES_MAX: usize = 255;

/// How a forwarding node is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostReport {
    /// The id of its data directory.
    pub directory: ClusterId,
    /// What it calls itself. Untrusted.
    pub name: String,
    /// Its cluster, once it knows one. Another cluster only says who it is.
    pub cluster: Option<ClusterIdentity>,
    /// What it has on its disk. Without this the node only asks who answers.
    pub holdings: Option<Holdings>,
    /// Whether it has `--forward-keep`.
    #[serde(default)]
    pub keeps: bool,
    /// The restores for which it has resent all that it can.
    pub resent_for: Option<Restores>,
    /// The processes of the cluster's nodes for which `resent_for` holds. Another one may run on an old copy of its
    /// directory. Empty if the node has heard of none.
    #[serde(default)]
    pub cluster_processes: Vec<u64>,
    /// Its own processes since its last report, the present one last. They may have had other names.
    #[serde(default)]
    pub processes: Vec<u64>,
    /// Another cluster of its cluster's lineage, while both answer.
    #[serde(default)]
    pub rival: Option<ClusterId>,
    /// Channels that its clients have asked for.
    #[serde(default)]
    pub refused_channels: Vec<ChannelOfTopic>,
    /// Whether this is its last report.
    #[serde(default)]
    pub stops: bool,
}

/// The sums over the topics of a forwarding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    /// Messages that it has yet to forward.
    pub waiting: u64,
    /// Whether some of them have waited for over 10 s.
    pub is_behind: bool,
    /// Messages that the cluster has refused.
    pub dead_letters: u64,
    /// Topics of which the cluster lacks forwarded messages that the node does not resend.
    #[serde(default)]
    pub incomplete_topics: Vec<String>,
    /// Other clusters that have taken such messages.
    #[serde(default)]
    pub stranded_at: Vec<ClusterId>,
    /// Whether it keeps forwarded messages.
    #[serde(default)]
    pub has_copies: bool,
    /// Its `--erase-within`.
    #[serde(default)]
    pub erase_within_seconds: Option<u64>,
    /// Whether it has bodies beyond that time.
    #[serde(default)]
    pub is_erase_overdue: bool,
}

/// Changes with every restore after which hosts may have to resend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restores {
    /// The cluster's id, which a restore of the whole cluster changes.
    pub cluster: ClusterId,
    /// Counts the restores of single topics.
    pub of_topics: u64,
}

/// A channel's full name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChannelOfTopic {
    /// The topic.
    pub topic: String,
    /// The channel.
    pub channel: String,
}

/// The cluster's answer to a [`HostReport`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportAnswer {
    /// Who answers.
    pub cluster: ClusterIdentity,
    /// If an operator has admitted the hosts of the report's cluster: how long ago that was.
    pub adopted_ms_ago: Option<u64>,
    /// The clusters that `hosts adopt --resend` has named.
    #[serde(default)]
    pub recalled: Vec<ClusterId>,
    /// Changes with each start of the node that answers.
    #[serde(default)]
    pub process: Option<u64>,
    /// `None` from a node that may not know of all restores.
    pub restores: Option<Restores>,
    /// Those of the refused channels that the cluster has.
    pub existing_channels: Vec<ChannelOfTopic>,
}

impl Holdings {
    /// Whether the node has old messages or dead letters that the cluster lacks.
    pub const fn is_backlog(&self) -> bool {
        self.is_behind || self.dead_letters > 0
    }
}

impl HostReport {
    /// Reads and checks a request's body.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(body: &[u8]) -> Result<Self, Error> {
        let report: Self = serde_json::from_slice(body).map_err(|why| {
            invalid(format!(
                "the body is no report of a forwarding node: {:.200}",
                why.to_string()
            ))
        })?;
        if !(1..=NAME_BYTES_MAX).contains(&report.name.len()) {
            return Err(invalid(format!("a host's name has 1 to {NAME_BYTES_MAX} bytes")));
        }
        let incomplete = report
            .holdings
            .as_ref()
            .map_or(&[][..], |holdings| &holdings.incomplete_topics);
        let stranded = report
            .holdings
            .as_ref()
            .map_or(0, |holdings| holdings.stranded_at.len());
        if report.refused_channels.len().max(incomplete.len()).max(stranded) > LISTED_MAX {
            return Err(invalid(format!("each list of a report has at most {LISTED_MAX} names")));
        }
        let is_topic = |name: &String| name.parse::<TopicName>().is_ok();
        let is_channel = |name: &ChannelOfTopic| is_topic(&name.topic) && name.channel.parse::<ChannelName>().is_ok();
        if !incomplete.iter().all(is_topic) || !report.refused_channels.iter().all(is_channel) {
            return Err(invalid("the report has an invalid name of a topic or channel"));
        }
        Ok(report)
    }
}
