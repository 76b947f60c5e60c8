//! AUTH, and what the client may do, on a node that requires accounts.

use std::net::SocketAddr;
use std::sync::Arc;

use nsquorum_access::Right;
use nsquorum_api::v1::About;
use nsquorum_http::{Described, Holder, Refusal, RemoteClient};
use nsquorum_protocol::{ChannelName, ProtocolError, TopicName};

use super::authority::{Authority, Judgement};
use super::machine::Machine;
use super::request::Request;

impl Machine {
    /// Stock clients must send some secret even if they show a certificate, so an unknown one leaves it to that.
    pub(super) fn sign_in(&mut self, secret: &[u8]) -> Option<Holder> {
        let tokens = self.config.access.required_accounts()?;
        let by_certificate = || tokens.of_certificate(self.record.view().tls?.certificate.as_deref()?);
        let holder = tokens.of_token(secret.trim_ascii()).or_else(by_certificate)?;
        self.record.set_identity(&holder.account.name, "");
        self.authority = Authority::Account(Arc::clone(&holder.account));
        Some(holder)
    }

    pub(super) fn judge_by_account(
        &mut self,
        verb: &str,
        topic: &TopicName,
        channel: Option<&ChannelName>,
    ) -> Judgement {
        let Authority::Account(account) = &self.authority else {
            return match self.sign_in(b"") {
                Some(holder) => Judgement::Stale(Request::SignedIn(holder)),
                None => {
                    self.refused = Some(Box::new((
                        self.described(verb, Some(topic), channel),
                        Refusal::NoAccount,
                    )));
                    Judgement::Refused(ProtocolError::auth_first(verb))
                }
            };
        };
        let right = channel.map_or(Right::Publish, |_| Right::Consume);
        let Err(missing) = account.check(right, topic.as_str(), channel.map(ChannelName::as_str)) else {
            return Judgement::Allowed;
        };
        let error = ProtocolError::missing_right(verb, &missing);
        self.refused = Some(Box::new((
            self.described(verb, Some(topic), channel),
            Refusal::Right(missing),
        )));
        Judgement::Refused(error)
    }

    pub(super) fn note_missing_topic(&mut self, topic: &TopicName) {
        if let Authority::Account(account) = &self.authority
            && let Err(missing) = account.check(Right::Create, topic.as_str(), None)
        {
            self.refused = Some(Box::new((self.described("PUB", Some(topic), None), missing.into())));
        }
    }

    /// A command, for the audit trail.
    pub(super) fn described(&self, verb: &str, topic: Option<&TopicName>, channel: Option<&ChannelName>) -> Described {
        let (view, about) = (
            self.record.view(),
            About {
                topic: topic.map(ToString::to_string),
                channel: channel.map(ToString::to_string),
            },
        );
        let query = Vec::from_iter(about.topic.iter().chain(&about.channel).cloned()).join(" ");
        let client = RemoteClient {
            ip: view
                .client
                .remote_address
                .parse()
                .ok()
                .map(|address: SocketAddr| address.ip()),
            certificate: view.tls.and_then(|tls| tls.certificate.clone()),
            ..RemoteClient::default()
        };
        Described {
            client: Arc::new(client),
            identity: view.identity.map(|identity| identity.name.clone()),
            method: "TCP".to_owned(),
            path: verb.to_owned(),
            what: Some(format!("{verb} {query}").trim_end().to_owned()),
            query,
            about,
            ..Described::default()
        }
    }
}
