//! Who may do what.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::as_word;

/// What a caller may do. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Only what its rights on topics and channels allow.
    Team,
    /// See names and numbers.
    Viewer,
    /// See bodies, keys and the audit trail.
    Reader,
    /// Make backups.
    Backup,
    /// Change things.
    Operator,
}
as_word!(Role);

/// The caller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Me {
    /// The name of its token or certificate.
    pub name: Option<String>,
    /// What it may do.
    pub role: Role,
    /// Its rights on topics and channels, such as `consume=invoices/billing`.
    #[serde(default)]
    pub rights: Vec<String>,
    /// Why it is no operator.
    pub why: Option<String>,
    /// Whether the node has `--admin-tokens-file`.
    pub may_sign_in: bool,
    /// Whether it has shown the cookie of a session.
    pub signed_in: bool,
}

/// The body of a request to sign in.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SignIn {
    /// A token of `--admin-tokens-file`.
    pub token: String,
}
