//! What the audit trail is told of a request.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use hyper::StatusCode;
use nsquorum_access::{Need, ServerGrants};
use nsquorum_api::Effect;
use nsquorum_api::v1::About;
use nsquorum_protocol::{Headers, redacted_name};

use super::callers::{account_of, client_of};
use crate::{Query, RemoteClient, Request};

/// Why a request is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// It is about to change something.
    Change,
    /// A change has ended with this status.
    Changed(StatusCode),
    /// It is about to show bodies.
    Read,
    /// It has signed in to the console.
    SignedIn,
    /// It was refused with this status.
    Refused(StatusCode),
}

/// Whether an allowed request is recorded. A refusal always is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recording {
    /// If it changes something or shows bodies.
    Usual,
    /// No: it is a preview, or a further step of what is recorded already.
    OnlyRefusal,
}

impl Recording {
    /// For a change, or for its dry run.
    pub const fn of_change(is_dry_run: bool) -> Self {
        if is_dry_run { Self::OnlyRefusal } else { Self::Usual }
    }
}

/// A request, as the audit trail describes it. It has no part in the decision.
#[derive(Clone, Debug, Default)]
pub struct AuditEntry {
    /// Tells requests apart; empty until the first record is written.
    pub request: String,
    /// The other end.
    pub client: Arc<RemoteClient>,
    /// The name of its account, or who the auth server says it is.
    pub identity: Option<String>,
    /// A name that nobody vouches for. It counts only without `identity`.
    pub claimed_name: Option<String>,
    /// Whether programs repeat such a request every few seconds, as a scraper without its token does.
    pub is_polling: bool,
    /// Whether it is a producer's publish.
    pub is_publish: bool,
    /// Its method, or `TCP`.
    pub method: String,
    /// Its path, or its TCP command.
    pub path: String,
    /// Its query.
    pub query: String,
    /// What it asks, if path and query do not say that.
    pub what: Option<String>,
    /// The topic and the channel that it acts on.
    pub about: About,
    /// Why, in the caller's words.
    pub reason: Option<String>,
    /// Whether it is to go on although it cannot be recorded.
    pub unaudited: bool,
    /// What it did, once that is known.
    pub effect: Option<Effect>,
}

impl AuditEntry {
    /// Of an HTTP request. It is about what the need names, whatever else the query has.
    pub fn of(request: &Request, need: Need<'_>) -> Self {
        let uri = request.uri();
        let query = Query::parse(uri.query()).unwrap_or_default();
        Self {
            reason: text_in(&query, "reason"),
            unaudited: matches!(query.get("unaudited"), Some(b"true" | b"1")),
            ..Self::on_behalf_of(request, uri.path(), uri.query().unwrap_or_default(), need)
        }
    }

    /// Of another path and query, which the node asks for the caller of `request`.
    pub fn on_behalf_of(request: &Request, path: &str, query: &str, need: Need<'_>) -> Self {
        Self {
            client: client_of(request),
            identity: account_of(request).map(|account| account.name.clone()),
            method: request.method().to_string(),
            path: path.to_owned(),
            query: without_headers(query),
            about: need.target().into(),
            is_polling: need.shows_names(),
            is_publish: matches!(need, Need::Publish(_)),
            ..Self::default()
        }
    }

    /// Of a command of one of NSQ's TCP protocols.
    pub fn of_command(client: RemoteClient, verb: &str, need: Need<'_>) -> Self {
        let target = need.target();
        let names: Vec<&str> = target.topic.into_iter().chain(target.channel).collect();
        let query = names.join(" ");
        Self {
            client: Arc::new(client),
            method: "TCP".to_owned(),
            path: verb.to_owned(),
            what: Some(format!("{verb} {query}").trim_end().to_owned()),
            query,
            about: target.into(),
            is_polling: need == Need::Register,
            is_publish: matches!(need, Need::Publish(_)),
            ..Self::default()
        }
    }

    /// Takes all but `topic` and `channel` out of an HTTP request's query.
    pub(super) fn keep_only_names(&mut self) {
        let names: Vec<&str> = self.query.split('&').filter(|pair| is_name(pair)).collect();
        self.query = names.join("&");
    }

    /// Names the caller as the auth server does.
    pub fn name_by(&mut self, grants: &ServerGrants) {
        if grants.is_known() {
            self.identity = Some(grants.identity.clone());
        } else {
            self.claimed_name = Some(grants.identity.clone());
        }
    }
}

/// The topic and the channel that a query names, valid or not: a stranger gets 401 before 400.
pub fn names_in(query: Option<&str>) -> About {
    let query = Query::parse(query).unwrap_or_default();
    About {
        topic: text_in(&query, "topic"),
        channel: text_in(&query, "channel"),
    }
}

/// A message's headers are as private as its body, which the trail does not have either.
fn without_headers(query: &str) -> String {
    let is_header = |pair: &str| {
        let name = Query::parse(pair.split('=').next()).unwrap_or_default();
        name.pairs()
            .any(|(name, _)| name.starts_with(Headers::PREFIX.as_bytes()))
    };
    let pairs = query
        .split('&')
        .filter(|pair| !is_header(pair) && !is_name_with_more(pair));
    Vec::from_iter(pairs).join("&")
}

fn is_name(pair: &str) -> bool {
    pair.starts_with("topic=") || pair.starts_with("channel=")
}

/// Over TCP, headers follow the topic's name, and callers try that in a query too.
fn is_name_with_more(pair: &str) -> bool {
    if !is_name(pair) {
        return false;
    }
    let names = names_in(Some(pair));
    match names.topic.or(names.channel) {
        Some(name) => redacted_name(&name) != name,
        // The pair is malformed, so nothing tells where its name ends.
        None => true,
    }
}

fn text_in(query: &Query, name: &str) -> Option<String> {
    Some(String::from_utf8_lossy(query.get(name)?).into_owned())
}

/// Writes the audit trail.
pub trait Auditor: Send + Sync {
    /// Resolves to whether the request may go on: its record is stored, or need not be.
    fn record<'a>(
        &'a self,
        entry: &'a mut AuditEntry,
        occasion: Occasion,
    ) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>>;
}

/// A change whose first record is stored.
pub(super) struct BegunChange {
    pub(super) auditor: Arc<dyn Auditor>,
    pub(super) entry: AuditEntry,
}

/// A request that may go on.
#[must_use = "the outcome of a change has to be recorded"]
pub struct Permit(pub(super) Option<Box<BegunChange>>);

impl Permit {
    /// Records how a change was answered. The answer stands whether or not that succeeds.
    pub async fn answered(self, status: StatusCode, effect: Option<Effect>) {
        let Some(mut change) = self.0 else {
            return;
        };
        change.entry.effect = effect.filter(|effect| *effect != Effect::default());
        change
            .auditor
            .record(&mut change.entry, Occasion::Changed(status))
            .await;
    }
}
