//! Asks [`decide`] about each command that publishes or subscribes, and answers a refusal in nsqd's words.

use std::net::SocketAddr;

use nsquorum_access::{Caller, Decision, Need, Refusal, Target, decide};
use nsquorum_environment::Monotonic;
use nsquorum_http::{AuditEntry, RemoteClient};
use nsquorum_protocol::{ChannelName, Command, ProtocolError, TopicName};

use super::authority::{Asking, Authority, RefusedCommand};
use super::machine::Machine;
use super::request::{Clearance, Request};

/// A command that not every client may send.
struct Guarded<'a> {
    verb: &'static str,
    topic: &'a TopicName,
    /// Only SUB has one.
    channel: Option<&'a ChannelName>,
}

impl<'a> Guarded<'a> {
    const fn of(command: &'a Command) -> Option<Self> {
        let (verb, topic, channel) = match command {
            Command::Pub { topic, .. } => ("PUB", topic, None),
            Command::Mpub { topic, .. } => ("MPUB", topic, None),
            Command::LongDelay { topic, .. } | Command::Dpub { topic, .. } => ("DPUB", topic, None),
            Command::Sub { topic, channel } => ("SUB", topic, Some(channel)),
            _ => return None,
        };
        Some(Self { verb, topic, channel })
    }

    fn need(&self) -> Need<'a> {
        match self.channel {
            Some(channel) => Need::Consume(Target::new(self.topic.as_str(), Some(channel.as_str()))),
            None => Need::Publish(Some(self.topic.as_str())),
        }
    }

    fn error(&self, refusal: &Refusal) -> ProtocolError {
        match refusal {
            Refusal::Right(missing) => ProtocolError::missing_right(self.verb, missing),
            Refusal::Outsider => ProtocolError::missing_right(self.verb, refusal),
            Refusal::NotAllowed => ProtocolError::unauthorized(self.verb, self.topic, self.channel),
            _ => ProtocolError::auth_first(self.verb),
        }
    }
}

impl Machine {
    /// Whether `command` may run now.
    pub(super) fn clearance(&mut self, command: &Command, now: Monotonic) -> Clearance {
        let Some(guarded) = Guarded::of(command) else {
            return Clearance::Allowed;
        };
        let policy = self.config.tcp_policy();
        // nsqd checks a delay before the permission.
        if policy.has_auth_server && matches!(command, Command::LongDelay { .. }) {
            return Clearance::Allowed;
        }
        if let Authority::Known { until, secret, .. } = &self.authority
            && *until <= now
        {
            let secret = secret.clone();
            self.asking = Some(Asking::Renewal(secret.clone()));
            return Clearance::After(Request::Authenticate { secret });
        }
        let refusal = match decide(&policy, &self.caller(), guarded.need()) {
            Decision::Allow => return Clearance::Allowed,
            Decision::Refuse(refusal) => refusal,
            // A connection has a secret only together with the auth server's answer.
            Decision::AskAuthServer => Refusal::NoSecret,
        };
        // A client with a certificate of the tokens file need not send AUTH.
        if matches!(refusal, Refusal::NoAccount | Refusal::Outsider)
            && self.requires_account()
            && let Some(holder) = self.sign_in(b"")
        {
            return Clearance::After(Request::SignedIn(holder));
        }
        let error = guarded.error(&refusal);
        self.note_refused(guarded.verb, guarded.need(), refusal);
        Clearance::Refused(error)
    }

    fn caller(&self) -> Caller<'_> {
        match &self.authority {
            Authority::Unknown => self.stranger,
            Authority::Account(account) => Caller {
                account: Some(account),
                ..self.stranger
            },
            Authority::Known { grants, .. } => Caller {
                has_secret: true,
                server_grants: Some(grants),
                ..self.stranger
            },
        }
    }

    /// Tells operators of a refused publish, unless the client may not publish there: strangers must not raise alerts.
    pub(super) fn note_refusal(&self, topic: Option<&TopicName>, cause: impl std::fmt::Display, now: Monotonic) {
        let policy = self.config.tcp_policy();
        let may_publish = match topic {
            Some(topic) => decide(&policy, &self.caller(), Need::Publish(Some(topic.as_str()))) == Decision::Allow,
            None if matches!(self.authority, Authority::Unknown) => {
                !policy.demands_proof() && !self.stranger.is_outsider()
            }
            None => true,
        };
        if may_publish {
            self.outages.refusals().note(topic, cause, &self.record.client(), now);
        }
    }

    /// A publish has failed because its topic does not exist.
    pub(super) fn note_missing_topic(&mut self, topic: &TopicName) {
        let need = Need::Create(Target::new(topic.as_str(), None));
        if let Decision::Refuse(refusal) = decide(&self.config.tcp_policy(), &self.caller(), need) {
            self.note_refused("PUB", need, refusal);
        }
    }

    /// Keeps a refusal for the log and the audit trail.
    pub(super) fn note_refused(&mut self, verb: &str, need: Need<'_>, refusal: Refusal) {
        let entry = self.audit_entry(verb, need);
        self.refused = Some(Box::new(RefusedCommand { entry, refusal }));
    }

    /// A command, for the audit trail.
    pub(super) fn audit_entry(&self, verb: &str, need: Need<'_>) -> AuditEntry {
        let view = self.record.view();
        let address = view.client.remote_address.parse::<SocketAddr>();
        let client = RemoteClient {
            ip: address.ok().map(|address| address.ip()),
            certificate: view.tls.and_then(|tls| tls.certificate.clone()),
            ..RemoteClient::default()
        };
        let mut entry = AuditEntry::of_command(client, verb, need);
        match &self.authority {
            Authority::Known { grants, .. } => entry.name_by(grants),
            Authority::Account(_) | Authority::Unknown => {
                entry.identity = view.identity.map(|identity| identity.name.clone())
            }
        }
        entry
    }
}
