//! AUTH, and what the client may do.

use bytes::Bytes;
use nsquorum_access::Right;
use nsquorum_access::ServerGrants;
use nsquorum_environment::Monotonic;
use nsquorum_http::Refusal;
use nsquorum_protocol::{ChannelName, Command, ProtocolError, TopicName};
use serde::Serialize;

use super::authority::{Asking, Authority, Judgement};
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
        let known = matches!(&self.authority, Authority::Known { grants, .. } if grants.count() > 0);
        if known || matches!(self.authority, Authority::Account(_)) {
            self.refuse(ProtocolError::auth_already_set(), now);
            return None;
        }
        if self.config.access.required_accounts().is_some() {
            let Some(holder) = self.sign_in(&secret) else {
                self.refused = Some(Box::new((self.described("AUTH", None, None), Refusal::UnknownToken)));
                self.refuse(ProtocolError::no_authorizations(), now);
                return None;
            };
            self.reply(
                Reply::Response(welcome(&holder.account.name, "", holder.account.grants.len())),
                now,
            );
            return Some(Request::SignedIn(holder));
        }
        if self.config.auth.is_none() {
            // nsqjs sends its secret unasked, and needs its token before the nodes require one.
            match self
                .config
                .access
                .tokens()
                .and_then(|tokens| tokens.of_token(secret.trim_ascii()))
            {
                Some(holder) => {
                    self.record.set_identity(&holder.account.name, "");
                    self.reply(
                        Reply::Response(welcome(&holder.account.name, "", holder.account.grants.len())),
                        now,
                    );
                }
                None => self.refuse(ProtocolError::auth_disabled(), now),
            }
            return None;
        }
        self.asking = Some(Asking::Auth(secret.clone()));
        Some(Request::Authenticate { secret })
    }

    /// Whether `command` may run now.
    pub(super) fn judge(&mut self, command: &Command, now: Monotonic) -> Judgement {
        let Some((verb, topic, channel)) = demand(command) else {
            return Judgement::Allowed;
        };
        if self.config.access.required_accounts().is_some() {
            return self.judge_by_account(verb, topic, channel);
        }
        // nsqd checks a delay before the permission.
        if self.config.auth.is_none() || matches!(command, Command::LongDelay { .. }) {
            return Judgement::Allowed;
        }
        match &self.authority {
            Authority::Known { grants, until, secret } => {
                if *until <= now {
                    let secret = secret.clone();
                    self.asking = Some(Asking::Renewal(secret.clone()));
                    Judgement::Stale(Request::Authenticate { secret })
                } else if grants.allow(topic, channel) {
                    Judgement::Allowed
                } else {
                    Judgement::Refused(ProtocolError::unauthorized(verb, topic, channel))
                }
            }
            Authority::Account(_) | Authority::Unknown => Judgement::Refused(ProtocolError::auth_first(verb)),
        }
    }

    /// Tells operators of a refused publish, unless the client may not publish there: strangers must not raise alerts.
    pub(super) fn note_refusal(&self, topic: Option<&TopicName>, cause: impl std::fmt::Display, now: Monotonic) {
        let may_publish = match &self.authority {
            Authority::Unknown => self.config.auth.is_none() && self.config.access.required_accounts().is_none(),
            Authority::Known { grants, .. } => topic.is_none_or(|topic| grants.allow(topic, None)),
            Authority::Account(account) => {
                topic.is_none_or(|topic| account.check(Right::Publish, topic.as_str(), None).is_ok())
            }
        };
        if may_publish {
            self.outages.refusals().note(topic, cause, &self.record.client(), now);
        }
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
                return match self.held.take() {
                    Some(command) => self.refuse_command(&command, ProtocolError::auth_failed(), now),
                    None => self.refuse(ProtocolError::auth_failed(), now),
                };
            }
        };
        self.record.set_identity(&grants.identity, &grants.identity_url);
        let answer = match &asking {
            Asking::Auth(_) if grants.count() == 0 => Some(Reply::Error(ProtocolError::no_authorizations())),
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
            Some(Reply::Error(error)) => self.refuse(error, now),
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

/// What a command needs a permission for.
fn demand(command: &Command) -> Option<(&'static str, &TopicName, Option<&ChannelName>)> {
    match command {
        Command::Pub { topic, .. } => Some(("PUB", topic, None)),
        Command::Mpub { topic, .. } => Some(("MPUB", topic, None)),
        Command::LongDelay { topic, .. } | Command::Dpub { topic, .. } => Some(("DPUB", topic, None)),
        Command::Sub { topic, channel } => Some(("SUB", topic, Some(channel))),
        _ => None,
    }
}
