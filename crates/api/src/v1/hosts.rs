//! The forwarding nodes that report to a cluster.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::as_word;
use crate::position::Timestamp;

/// The forwarding nodes, those that need attention first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetHosts {}

/// How a forwarding node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HostState {
    /// It has reported a backlog, and then nothing for a minute.
    Silent,
    /// It has not reported lately, so its backlog is unknown.
    Unknown,
    /// It has not yet resent all that a restore may have lost.
    Resending,
    /// The cluster lacks some of its messages: they are dead letters, have waited for over 10 s, or are not resent.
    Backlog,
    /// It forwards, and keeps up.
    Ok,
}
as_word!(HostState);

/// A forwarding node. Its figures are `null` until the node that answers has heard a report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Host {
    /// The id of its data directory.
    pub id: String,
    /// What it calls itself. Untrusted.
    pub name: String,
    /// The account with which it reports.
    pub account: Option<String>,
    /// How it is.
    pub state: HostState,
    /// When it has last reported.
    pub reported_at: Option<Timestamp>,
    /// Messages that it had yet to forward then.
    pub waiting: Option<u64>,
    /// Messages that the cluster had refused.
    pub dead_letters: Option<u64>,
    /// Whether it has `--forward-keep`.
    pub keeps: Option<bool>,
}
