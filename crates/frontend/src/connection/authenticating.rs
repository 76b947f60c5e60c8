//! AUTH: who the client is.

use std::sync::Arc;

use bytes::Bytes;
use nsquorum_access::{Account, Need, Refusal, ServerGrants};
use nsquorum_environment::Monotonic;
use nsquorum_http::Holder;
use nsquorum_protocol::ProtocolError;
use serde::Serialize;

use super::authority::{Asking, Authority};
use super::machine::Machine;
use super::replies::Reply;
use super::request::Request;
use crate::auth::AuthError;

/// The answer to AUTH, in nsqd's order of keys.
#[derive(Serialize)]
struct Welcome<'a> {
    identity: &'a str,
    identity_url: &'a str,
    permission_count: usize,
}

impl Machine {
    /// AUTH.
    pub(super) fn authenticate(&mut self, secret: Bytes, now: Monotonic) -> Option<Request> {
        let known = matches!(&self.authority, Authority::Known { grants, .. } if grants.is_known());
        if known || matches!(self.authority, Authority::Account(_)) {
            self.refuse(ProtocolError::auth_already_set(), now);
            return None;
        }
        let policy = self.config.tcp_policy();
        if policy.has_auth_server {
            self.asking = Some(Asking::Auth(secret.clone()));
            return Some(Request::Authenticate { secret });
        }
        if self.config.access.tokens().is_none() {
            self.refuse(ProtocolError::auth_disabled(), now);
            return None;
        }
        // Also where no account is needed: nsqjs sends its secret unasked.
        let Some(holder) = self.sign_in(&secret) else {
            self.note_refused("AUTH", Need::Public, Refusal::UnknownToken);
            self.refuse(ProtocolError::no_authorizations(), now);
            return None;
        };
        self.welcome_account(&holder.account, now);
        Some(Request::SignedIn(holder))
    }

    /// See [`nsquorum_access::Policy::requires_account_of`].
    pub(crate) fn requires_account(&self) -> bool {
        self.config.tcp_policy().requires_account_of(&self.stranger)
    }

    /// Whether only its address makes the client need an account. NSQ's clients send their token only if asked.
    pub(super) fn asks_outsider_for_token(&self) -> bool {
        self.stranger.is_outsider()
            && self.config.access.tokens().is_some()
            && !self.config.tcp_policy().demands_proof()
    }

    /// Stock clients must send some secret even if they show a certificate, so an unknown one leaves it to that.
    pub(super) fn sign_in(&mut self, secret: &[u8]) -> Option<Holder> {
        let tokens = self.config.access.tokens()?;
        let by_certificate = || tokens.of_certificate(self.record.view().tls?.certificate.as_deref()?);
        let holder = tokens.of_token(secret.trim_ascii()).or_else(by_certificate)?;
        self.record.set_identity(&holder.account.name, "");
        self.authority = Authority::Account(Arc::clone(&holder.account));
        self.refused = None;
        Some(holder)
    }

    fn welcome_account(&mut self, account: &Account, now: Monotonic) {
        self.reply(Reply::Response(welcome(&account.name, "", account.grants.len())), now);
    }

    /// What the auth server has said.
    pub(crate) fn authenticated(&mut self, result: Result<ServerGrants, AuthError>, now: Monotonic) {
        let asking = self
            .asking
            .take()
            .expect("an answer arrives only for a question that was asked");
        let grants = match result {
            Ok(grants) => grants,
            // Logged where it was asked.
            Err(_) => {
                self.note_refused("AUTH", Need::Public, Refusal::AuthFailed);
                return match self.held.take() {
                    Some(command) => self.refuse_command(&command, ProtocolError::auth_failed(), now),
                    None => self.refuse(ProtocolError::auth_failed(), now),
                };
            }
        };
        self.record.set_identity(&grants.identity, &grants.identity_url);
        let answer = match &asking {
            Asking::Auth(_) if !grants.is_known() => Some(Reply::Error(ProtocolError::no_authorizations())),
            Asking::Auth(_) => Some(Reply::Response(welcome(
                &grants.identity,
                &grants.identity_url,
                grants.count(),
            ))),
            Asking::Renewal(_) => None,
        };
        let (Asking::Auth(secret) | Asking::Renewal(secret)) = asking;
        self.authority = Authority::Known {
            secret,
            until: now + grants.time_to_live,
            grants: Box::new(grants),
        };
        match answer {
            Some(Reply::Error(error)) => {
                self.note_refused("AUTH", Need::Public, Refusal::NotAllowed);
                self.refuse(error, now);
            }
            Some(answer) => self.reply(answer, now),
            None => {}
        }
    }
}

fn welcome(identity: &str, identity_url: &str, permission_count: usize) -> Bytes {
    let welcome = Welcome {
        identity,
        identity_url,
        permission_count,
    };
    serde_json::to_vec(&welcome)
        .expect("numbers and texts always serialise")
        .into()
}
