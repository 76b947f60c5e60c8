//! The three steps that add one topic from a backup: begin, send the parts, finish. All go to the same node.

use std::num::NonZeroU8;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::position::Timestamp;

/// The longest part of an upload. That is also what nginx lets through by default.
pub const RESTORE_PART_BYTES_MAX: usize = 1 << 20;

/// The body of `POST /api/v1/restore`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BeginRestore {
    /// The name that the topic gets.
    pub topic: String,
    /// What will be uploaded. Only a dry run may leave it out.
    pub source: Option<RestoreSource>,
    /// Forwarding nodes do not resend what came after the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_resend: bool,
    /// Only check whether it would be refused.
    #[serde(default)]
    pub dry_run: bool,
    /// Why, for the audit trail.
    pub reason: Option<String>,
    /// Go on although the audit trail cannot be written.
    #[serde(default)]
    pub unaudited: bool,
}

/// A topic in a backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreSource {
    /// The id of the cluster that was backed up.
    pub cluster: String,
    /// Its name there.
    pub topic: String,
    /// The time of the backup or restore point.
    pub as_of: Timestamp,
    /// Its messages are numbered from this number plus one.
    pub seq_base: u64,
    /// Where the ids of its messages leave a gap, ascending.
    pub id_steps: Vec<IdStep>,
    /// What is added to each id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_offset: Option<u64>,
    /// The number of replicas, if an operator had set one for this topic.
    #[schema(value_type = Option<u8>, minimum = 1)]
    pub replicas: Option<NonZeroU8>,
    /// The length of the upload.
    pub bytes: u64,
}

/// The first message behind a gap in the ids.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IdStep {
    /// Its number.
    pub seq: u64,
    /// Its id.
    pub id: u64,
}

/// The answer to a [`BeginRestore`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RestoreBegun {
    /// Names the upload in the further steps; `null` after a dry run.
    pub upload: Option<u64>,
    /// Whether the messages get new ids, because the cluster has forgotten which ids the name has used.
    pub gives_new_ids: bool,
    /// Whether forwarding nodes resend what came after the backup.
    #[serde(default)]
    pub hosts_resend: bool,
}

/// The query of `POST /api/v1/restore/part`, whose body is the part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct RestorePart {
    /// From the answer to the first step.
    pub upload: u64,
    /// How many bytes of the upload lie before this part.
    pub offset: u64,
}

/// The body of `POST /api/v1/restore/finish`. It may be repeated, at any node once the topic exists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FinishRestore {
    /// The name that the topic gets.
    pub topic: String,
    /// From the answer to the first step.
    pub upload: u64,
    /// Why, for the audit trail.
    pub reason: Option<String>,
    /// Go on although the audit trail cannot be written.
    #[serde(default)]
    pub unaudited: bool,
}

/// The answer to a [`FinishRestore`]: the topic exists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Restored {
    /// False until the topic has its replicas and a leader.
    pub takes_publishes: bool,
}
