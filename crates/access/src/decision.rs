//! The one decision.

#[cfg(test)]
mod tests;

use crate::{Account, Caller, Need, Page, Refusal, Trust};

/// What a node demands of its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// `--require-accounts`.
    pub requires_accounts: bool,
    /// Whether an auth server says what clients may do.
    pub has_auth_server: bool,
    /// If clients must show a certificate: the port where HTTP is served over TLS, or 0 if there is none.
    pub certificate_at: Option<u16>,
    /// Whether clients may use the routes of nsqd and nsqlookupd without any proof, as under those programs.
    pub opens_routes_of_nsq: bool,
}

impl Policy {
    /// Whether a client must show anything before it may publish.
    pub const fn demands_proof(&self) -> bool {
        self.requires_accounts || self.has_auth_server || self.certificate_at.is_some()
    }

    /// Whether this caller is a client only by an account, and as far as that allows. For any other a token neither
    /// limits what it may do as a client, nor stands in for the auth server.
    pub fn requires_account_of(&self, caller: &Caller<'_>) -> bool {
        self.requires_accounts || (caller.is_outsider() && !self.has_auth_server)
    }
}

/// The answer of [`decide`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Decision {
    /// The request may go on.
    Allow,
    /// It may not.
    Refuse(Refusal),
    /// Ask the auth server about the caller's secret, and decide again with its answer.
    AskAuthServer,
}

/// Whether the caller may do what it needs to. Every publish comes through here, so allowing allocates nothing.
pub fn decide(policy: &Policy, caller: &Caller<'_>, need: Need<'_>) -> Decision {
    let is_open_without_account = match need {
        Need::LookupList(_) => !policy.requires_accounts && !caller.is_outsider(),
        _ => need.is_client_operation() && !policy.requires_account_of(caller),
    };
    let account = caller.account.filter(|_| !is_open_without_account);
    if is_for_foreign_page(caller.page, account.is_some(), need) {
        return Decision::Refuse(Refusal::ForeignPage);
    }
    match account {
        Some(account) => decide_for_account(policy, caller, account, need),
        None => decide_for_anonymous(policy, caller, need),
    }
}

/// Whether to refuse a cross-origin request. Requests for names pass, because the page cannot read the answer.
fn is_for_foreign_page(page: Page, has_account: bool, need: Need<'_>) -> bool {
    if matches!(need, Need::Public | Need::Lookup) || need.shows_names() {
        return false;
    }
    match page {
        Page::Own => false,
        Page::UnderOtherName => !has_account && need != Need::OwnPage,
        Page::Foreign => true,
    }
}

/// An account decides alone: its address and the auth server neither add nor take away anything.
fn decide_for_account(policy: &Policy, caller: &Caller<'_>, account: &Account, need: Need<'_>) -> Decision {
    // An account with rights belongs to a client, and shows the certificate that all clients must.
    let administers = need.shows_bodies() || need.is_change();
    let acts_as_client = need.is_client_operation() || (administers && !account.grants.is_empty());
    if acts_as_client && let Some(refusal) = missing_certificate(policy, caller) {
        return Decision::Refuse(refusal);
    }
    match account.check(need) {
        Ok(()) => Decision::Allow,
        Err(refusal) => Decision::Refuse(refusal),
    }
}

fn decide_for_anonymous(policy: &Policy, caller: &Caller<'_>, need: Need<'_>) -> Decision {
    if matches!(need, Need::Public | Need::OwnPage) || (need == Need::Lookup && policy.requires_accounts) {
        return Decision::Allow;
    }
    if caller.has_unknown_token && !policy.has_auth_server && need != Need::Lookup {
        return Decision::Refuse(Refusal::UnknownToken);
    }
    if policy.requires_accounts && !may_lack_account(caller, need) {
        let refusal = if caller.has_secret {
            Refusal::UnknownToken
        } else {
            Refusal::NoAccount
        };
        return Decision::Refuse(refusal);
    }
    let administers = need.shows_bodies() || need.is_change() || need == Need::Register;
    if caller.is_outsider() {
        return Decision::Refuse(if administers {
            Refusal::Network
        } else {
            Refusal::Outsider
        });
    }
    if policy.opens_routes_of_nsq && caller.uses_route_of_nsq {
        return Decision::Allow;
    }
    if need.shows_names() || matches!(need, Need::Lookup | Need::Create(_)) {
        return Decision::Allow;
    }
    if need.is_client_operation() {
        return decide_for_client(policy, caller, need);
    }
    match caller.trust {
        Trust::Stranger => Decision::Refuse(Refusal::Network),
        _ if need.shows_bodies() && caller.uses_other_host => Decision::Refuse(Refusal::ForeignHost),
        // A revoked token must not get more than it had, so the auth server judges it.
        Trust::Named if !caller.has_unknown_token => Decision::Allow,
        Trust::Named | Trust::Nearby => decide_for_client(policy, caller, need),
    }
}

/// Under `--require-accounts` a named address stands in for an administrator's account, but never for a client's.
fn may_lack_account(caller: &Caller<'_>, need: Need<'_>) -> bool {
    match need {
        Need::LookupList(_) => caller.trust.max(caller.client_trust) == Trust::Named,
        _ => caller.trust == Trust::Named && !need.is_client_operation(),
    }
}

/// Demands what the node demands of every client: a certificate, and the auth server's consent.
fn decide_for_client(policy: &Policy, caller: &Caller<'_>, need: Need<'_>) -> Decision {
    if let Some(refusal) = missing_certificate(policy, caller) {
        return Decision::Refuse(refusal);
    }
    if !policy.has_auth_server {
        return Decision::Allow;
    }
    if !caller.has_secret {
        return Decision::Refuse(Refusal::NoSecret);
    }
    match caller.server_grants {
        None => Decision::AskAuthServer,
        Some(grants) if grants.cover(need) => Decision::Allow,
        Some(_) => Decision::Refuse(Refusal::NotAllowed),
    }
}

fn missing_certificate(policy: &Policy, caller: &Caller<'_>) -> Option<Refusal> {
    match policy.certificate_at {
        Some(https_port) if !caller.has_certificate => Some(Refusal::NoCertificate { https_port }),
        _ => None,
    }
}
