//! What the monitors of a cluster say to each other, as JSON. A field that a node does not know is passed over.

use std::collections::BTreeMap;

use nsquorum_api::host_report::{ChannelOfTopic, Holdings};
use nsquorum_api::v1::{Client, Finding, GetClients};
use nsquorum_api::{LimitUse, RefusedAccount, Timestamp};
use nsquorum_broker::{Erasure, RefusedPublishes, TimedOutPublishes, TopicFigures};
use nsquorum_ids::ClusterId;
use serde::{Deserialize, Serialize};

use crate::pushed::PushedCounts;

/// What a node says of itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    /// Its release.
    pub version: String,
    /// `--hold-feature-level`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_level: Option<u16>,
    /// When its process began.
    pub started_at: Option<Timestamp>,
    /// Free space of its disk.
    pub disk_free_bytes: Option<u64>,
    /// The size of its disk.
    pub disk_size_bytes: Option<u64>,
    /// With less free space it refuses publishes.
    pub disk_reserve_bytes: u64,
    /// Of the last minute, if it had any.
    pub sync_p99_seconds: Option<f64>,
    /// The same of publishes.
    pub publish_p99_seconds: Option<f64>,
    /// How far its clock is ahead of most others.
    pub clock_error_seconds: Option<f64>,
    /// TCP clients.
    pub connections: Option<u64>,
    /// Its resident set.
    pub memory_bytes: Option<u64>,
    /// The limits that clients notice, as flags. They should be the same on all nodes.
    pub limits: String,
    /// Its checks of its machine and its flags.
    pub findings: Vec<Finding>,
    /// Whether `--cluster-seeds` names this node alone.
    #[serde(default)]
    pub is_sole_seed: bool,
    /// The digest of its tokens file, or `none`.
    pub tokens: Option<String>,
    /// A digest for each account of that file. It is sent only while the files of the nodes differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accounts: Option<BTreeMap<String, String>>,
    /// The fingerprint of the key with which its directory is encrypted.
    pub encryption_key: Option<String>,
    /// It has a key, and a directory that is not encrypted.
    pub awaits_encryption: bool,
    /// The fingerprints of all keys in its key file, if it has one.
    pub known_keys: Option<Vec<String>>,
    /// The fingerprints of the cluster secrets that it runs with; it uses the first.
    pub secrets: Option<Vec<u64>>,
    /// Why it could not start again with its files as they are now.
    pub start_failure: Option<String>,
    /// The shared settings in which a difference is advice, by flag.
    pub access_flags: BTreeMap<String, String>,
    /// The flags in which a difference is a problem. Their values are in `tokens` and `limits`.
    pub problem_flags: Vec<String>,
    /// The names of its `--admin-hosts` that stand for this node alone.
    pub own_hosts: Vec<String>,
    /// Where it answers HTTPS, if its flags name a port.
    pub https_port: Option<u16>,
    /// Its sign-on, if it has one.
    pub sign_on: Option<SignOnFlags>,
    /// An address of another node's sign-on proxy, whose visitors would all be operators here.
    pub trusted_proxy: Option<String>,
    /// The last file of its database that another program has deleted and that it has saved, within the last day.
    pub saved_file: Option<String>,
    /// Known accounts whose publishes it has refused lately.
    pub refused_accounts: Vec<RefusedAccount>,
    /// The last address that it has refused lately for not being in `--client-networks`.
    pub refused_client: Option<String>,
    /// The shared limits of which 80% or more are used, but for its disk.
    pub near_limits: Vec<LimitUse>,
    /// Of a node with `--erase-within`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub erasure: Option<Erasure>,
}

/// Its value is [`Vitals::tokens`].
pub(crate) const TOKENS_FLAG: &str = "--admin-tokens-file";
/// Its value in [`Vitals::access_flags`] is a list with commas.
pub(crate) const ADMIN_HOSTS_FLAG: &str = "--admin-hosts";

/// `--sign-on-proxies` and `--sign-on-header`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SignOnFlags {
    /// Addresses and networks.
    pub proxies: Vec<String>,
    /// The header's name.
    pub header: String,
}

/// A client, with what its topic's leader knows it by.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientRow {
    /// The client.
    pub client: Client,
    /// Its subscription on its node.
    pub subscription: Option<u64>,
}

/// What a host has said in its last report, beside its record.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Contact {
    /// Of its record.
    pub(crate) key: String,
    pub(crate) holdings: Holdings,
    pub(crate) keeps: bool,
    /// It has resent for the restore of this cluster, if any, and for so many restores of topics.
    pub(crate) resent_for: Option<u64>,
    pub(crate) missing_channels: Vec<ChannelOfTopic>,
    /// Only in the one contact that stands for no host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rival: Option<Rival>,
}

/// A second cluster of this one's lineage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rival {
    pub(crate) cluster: ClusterId,
    /// The host that reaches both. Untrusted.
    pub(crate) host: String,
}

/// What was seen of a channel over time. It travels with the figures, so that the next leader goes on with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Observed {
    /// When it was first seen.
    pub(crate) since: Timestamp,
    pub(crate) last_finish: Option<Timestamp>,
    pub(crate) last_consumer: Option<String>,
    /// Since when it has had consumers, or has had none.
    pub(crate) consumers_changed: Timestamp,
    /// The failed deliveries since the last finish: when the first was seen, and how many there are.
    #[serde(default)]
    pub(crate) failing: Option<(Timestamp, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicRow {
    pub(crate) topic: String,
    pub(crate) group: u64,
    /// False once the sender leads it no more.
    pub(crate) is_led: bool,
    pub(crate) figures: TopicFigures,
    /// One for each channel of the figures.
    pub(crate) observed: Vec<Observed>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) vitals: Vitals,
    /// Members from which it has had no answer for a while.
    pub(crate) unheard: Vec<u64>,
    pub(crate) last_backup: Option<Timestamp>,
    pub(crate) last_restore_point: Option<Timestamp>,
    pub(crate) rows: Vec<TopicRow>,
    pub(crate) refused: Vec<RefusedPublishes>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) timed_out: Vec<TimedOutPublishes>,
    /// When it joined as a new node, if it did so at its start.
    pub(crate) replaced_at: Option<Timestamp>,
    /// The forwarding nodes that have reported to it since its last report.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) hosts: Vec<Contact>,
}

/// More topics or channels than this take milliseconds.
pub(crate) const MANY_ROWS: usize = 200;

impl Report {
    pub(crate) fn is_long(&self) -> bool {
        self.rows.iter().map(|row| 1 + row.observed.len()).sum::<usize>() > MANY_ROWS
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Question {
    /// The figures of this topic, if the node leads it.
    pub(crate) topic: Option<String>,
    pub(crate) clients: Option<GetClients>,
    /// This node is to close the connection from this address.
    pub(crate) close: Option<(String, String)>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reply {
    pub(crate) row: Option<TopicRow>,
    pub(crate) clients: Vec<ClientRow>,
    /// Clients that fit, those beyond the limit included.
    pub(crate) total: u64,
    pub(crate) has_closed: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Report(Box<Report>),
    Question(u64, Question),
    Reply(u64, Box<Reply>),
    Pushed(PushedCounts),
}
