//! One row for each setting that the nodes of a cluster should share.
//!
//! Nodes of the previous release compare the same texts, so the form of a value stays as it is.

use std::collections::BTreeSet;
use std::time::Duration;

use nsquorum_consensus::PinnedValue;
use nsquorum_frontend::tls::ClientAuth;
use nsquorum_http::Access;

use crate::cli::duration::millis;
use crate::cli::{ServeArgs, TlsRequirement};

/// What nodes compare of a setting.
pub(super) enum Value {
    Text(String),
    Switch(bool),
    /// It is not compared at this node, or it comes from a file that may change, and is read for each report.
    Nothing,
}

/// What `status` makes of a difference between nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Difference {
    /// A warning, which fails `status --strict`. No further setting may get it: that would change exit codes.
    Problem,
    Advice,
}

pub(super) struct SharedSetting {
    /// Without its dashes.
    pub(super) flag: &'static str,
    pub(super) value: fn(&ServeArgs, &Access) -> Value,
    pub(super) difference: Difference,
    /// Whether it is a part of the check `limits` of `doctor`, in the order of the rows.
    pub(super) is_limit: bool,
    /// Of a setting that can be pinned: its strength, or `None` while it is off.
    pub(super) guard: Option<fn(&ServeArgs) -> Option<PinnedValue>>,
}

impl SharedSetting {
    const fn new(flag: &'static str, value: fn(&ServeArgs, &Access) -> Value) -> Self {
        Self {
            flag,
            value,
            difference: Difference::Advice,
            is_limit: false,
            guard: None,
        }
    }

    const fn problem(mut self) -> Self {
        self.difference = Difference::Problem;
        self
    }

    const fn limit(mut self) -> Self {
        self.is_limit = true;
        self
    }

    const fn pinned(mut self, guard: fn(&ServeArgs) -> Option<PinnedValue>) -> Self {
        self.guard = Some(guard);
        self
    }
}

/// The name of the pin that asks for an encrypted directory.
pub(super) const ENCRYPTION: &str = "encryption-key-file";

/// These are pinned only where `--pin-settings` is written, because each has a value on every node.
pub(super) const PINNED_ON_REQUEST: [&str; 4] = ["max-msg-size", "max-body-size", "max-req-timeout", "max-msg-timeout"];

/// A lower limit is weaker, because it refuses what the cluster has taken.
pub(super) const TABLE: &[SharedSetting] = &[
    SharedSetting::new("max-msg-size", |args, _| debug(args.max_msg_size))
        .limit()
        .pinned(|args| size(args.max_msg_size)),
    SharedSetting::new("max-body-size", |args, _| debug(args.max_body_size))
        .limit()
        .pinned(|args| size(args.max_body_size)),
    SharedSetting::new("msg-timeout", |args, _| debug(args.msg_timeout)).limit(),
    SharedSetting::new("max-req-timeout", |args, _| debug(args.max_req_timeout))
        .limit()
        .pinned(|args| time(args.max_req_timeout)),
    SharedSetting::new("max-rdy-count", |args, _| debug(args.max_rdy_count)).limit(),
    SharedSetting::new("audit-topic", |args, _| list(args.console.audit_topic.as_slice()))
        .problem()
        .limit()
        .pinned(audit_topic),
    SharedSetting::new("require-accounts", |args, _| {
        Value::Switch(args.access.require_accounts)
    })
    .problem()
    .limit()
    .pinned(|args| guard(args.access.require_accounts.into(), true)),
    SharedSetting::new("admin-tokens-file", |_, _| Value::Nothing).problem(),
    SharedSetting::new("max-msg-timeout", |args, _| debug(args.max_msg_timeout))
        .pinned(|args| time(args.max_msg_timeout)),
    // An address may hold a password, and each node may have an auth server beside it.
    SharedSetting::new("auth-http-address", |_, access| debug(access.policy().has_auth_server))
        .pinned(|args| guard((!args.session.auth_addresses().is_empty()).into(), "ADDRESS")),
    SharedSetting::new("tls-required", |args, _| debug(args.tls.requirement())).pinned(tls_required),
    SharedSetting::new("tls-client-auth-policy", |args, _| {
        debug(args.tls.tls_client_auth_policy)
    })
    .pinned(client_certificates),
    SharedSetting::new("tls-root-ca-file", |_, _| Value::Nothing),
    SharedSetting::new("tls-min-version", |args, _| debug(args.tls.min_version())),
    SharedSetting::new(ENCRYPTION, |args, _| debug(args.encryption_key_file.is_some()))
        .pinned(|args| guard(args.encryption_key_file.is_some().into(), "FILE")),
    SharedSetting::new("erase-within", |args, _| debug(args.erase_within)).pinned(erase_within),
    SharedSetting::new("client-networks", |_, access| list(access.client_networks())),
    SharedSetting::new("admin-networks", |_, access| list(access.admin_networks())),
    SharedSetting::new("admin-hosts", |args, _| list(&args.access.admin_host_names())),
    SharedSetting::new("sign-on-proxies", |args, _| list(&args.access.sign_on_proxies)),
    SharedSetting::new("sign-on-header", sign_on_header),
    SharedSetting::new("replace-after", |args, _| debug(args.replace_after)),
    SharedSetting::new("late-after", |args, _| debug(args.console.late_after)),
    SharedSetting::new("never-late", |args, _| list(&args.console.never_late)),
    // Zones differ, but replicas are spread only if every node has one.
    SharedSetting::new("topology-zone", |args, _| debug(args.session.topology_zone.is_empty())),
    SharedSetting::new("pin-settings", |args, _| debug(args.pin_settings)),
];

/// In one order, so that the same set gives the same text.
pub(crate) fn sorted(values: &[impl ToString]) -> Vec<String> {
    let distinct: BTreeSet<String> = values.iter().map(ToString::to_string).collect();
    distinct.into_iter().collect()
}

fn list(values: &[impl ToString]) -> Value {
    Value::Text(sorted(values).join(","))
}

fn debug(value: impl std::fmt::Debug) -> Value {
    Value::Text(format!("{value:?}"))
}

fn sign_on_header(args: &ServeArgs, _: &Access) -> Value {
    match args.access.sign_on() {
        Some(sign_on) => Value::Text(sign_on.header.to_string()),
        None => Value::Nothing,
    }
}

fn guard(strength: u64, value: impl std::fmt::Display) -> Option<PinnedValue> {
    if strength == 0 {
        return None;
    }
    Some(PinnedValue {
        strength,
        value: value.to_string(),
        is_exact: false,
    })
}

/// A node with another name would let clients write to the cluster's trail.
fn audit_topic(args: &ServeArgs) -> Option<PinnedValue> {
    Some(PinnedValue {
        strength: 1,
        value: args.console.audit_topic.as_ref()?.to_string(),
        is_exact: true,
    })
}

fn size(bytes: usize) -> Option<PinnedValue> {
    guard(bytes as u64, bytes)
}

/// In the largest unit that gives a whole number.
fn typed(time: Duration) -> String {
    let ms = millis(time);
    for (unit, unit_ms) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)] {
        if ms.is_multiple_of(unit_ms) {
            return format!("{}{unit}", ms / unit_ms);
        }
    }
    format!("{ms}ms")
}

fn time(longest: Duration) -> Option<PinnedValue> {
    guard(millis(longest), typed(longest))
}

/// A shorter time is stronger.
fn erase_within(args: &ServeArgs) -> Option<PinnedValue> {
    let within = args.erase_within?;
    guard(u64::MAX - millis(within), typed(within))
}

fn tls_required(args: &ServeArgs) -> Option<PinnedValue> {
    match args.tls.requirement() {
        TlsRequirement::Nobody => None,
        TlsRequirement::TcpClients => guard(1, "tcp-https"),
        TlsRequirement::Everybody => guard(2, "true"),
    }
}

fn client_certificates(args: &ServeArgs) -> Option<PinnedValue> {
    match args.tls.tls_client_auth_policy {
        ClientAuth::NotAsked => None,
        ClientAuth::Any => guard(1, "require"),
        ClientAuth::Verified => guard(2, "require-verify"),
    }
}
