//! Whose request it is, and what it needs of an account.

use std::sync::Arc;

use hyper::header::{AUTHORIZATION, COOKIE};
use nsquorum_access::{Account, Right};
use nsquorum_api::Right;
use nsquorum_api::v1::{Role, Scope};

use super::audit::Described;
use super::refusal::Refusal;
use super::tokens::{Holder, Tokens};
use crate::Request;
use crate::remote::RemoteClient;

/// The name of a session's cookie, or its beginning.
pub const SESSION_COOKIE: &str = "nsquorum-session";

/// What a request does, as far as rights go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Health checks and lookup. Everybody may.
    Read,
    /// Signs in or out. Everybody may, except for a foreign page.
    Enter,
    /// Shows names and numbers.
    Show,
    /// Shows names and numbers under any host name, unless a browser says that it asks for a foreign page.
    View,
    /// Shows bodies and keys.
    Inspect,
    /// Does what a TCP client can: publishes to the topic, or consumes the channel, that the query names.
    Publish,
    /// Changes topics, channels, settings, or what the lookup service says.
    Administer,
}

impl From<Role> for Action {
    fn from(role: Role) -> Self {
        match role {
            Role::Team | Role::Viewer => Self::View,
            Role::Reader => Self::Inspect,
            Role::Operator => Self::Administer,
        }
    }
}

/// Among the extensions of a request whose holder has shown a cookie.
#[derive(Clone)]
pub(super) struct SignedIn;

/// Gives a request its [`Holder`], once: a token that is revoked meanwhile must not lift the filters of its answer.
pub(super) fn identify(request: &mut Request, tokens: &Tokens, cookie_name: &str, now: u64) {
    let by_token = bearer(request).and_then(|token| tokens.of_token(token));
    let lines = request
        .headers()
        .get_all(COOKIE)
        .into_iter()
        .filter(|_| by_token.is_none());
    let by_session = lines
        .flat_map(|line| line.to_str().unwrap_or_default().split(';'))
        .find_map(|cookie| {
            let (name, value) = cookie.trim().split_once('=')?;
            tokens
                .of_session(value, now)
                .filter(|_| name == cookie_name || name == SESSION_COOKIE)
        });
    let extensions = request.extensions_mut();
    if by_session.is_some() {
        extensions.insert(SignedIn);
    }
    let by_certificate = || tokens.of_certificate(extensions.get::<Arc<RemoteClient>>()?.certificate.as_deref()?);
    if let Some(holder) = by_token.or(by_session).or_else(by_certificate) {
        extensions.insert(holder);
    }
}

/// The account that a request has shown.
pub fn account_of(request: &Request) -> Option<&Arc<Account>> {
    request.extensions().get::<Holder>().map(|holder| &holder.account)
}

/// The same if it sees only its own topics.
pub fn team_of(request: &Request) -> Option<Arc<Account>> {
    account_of(request)
        .filter(|account| account.role == Role::Team)
        .cloned()
}

pub(super) fn judge(account: &Account, action: Action, asked: &Described) -> Result<(), Refusal> {
    let (right, role) = match action {
        Action::Read | Action::Enter => return Ok(()),
        Action::Show | Action::View => (None, Role::Viewer),
        Action::Inspect => (Some(Right::Read), Role::Reader),
        Action::Publish if asked.scope == Scope::Channel => (Some(Right::Consume), Role::Operator),
        Action::Publish => (Some(Right::Publish), Role::Operator),
        Action::Administer => (Some(Right::Operate), Role::Operator),
    };
    let topic = asked
        .about
        .topic
        .as_deref()
        .filter(|topic| asked.scope != Scope::Cluster && !topic.is_empty());
    match (right, topic) {
        _ if account.role >= role => Ok(()),
        (None, Some(topic)) if account.sees(topic) => Ok(()),
        (_, None)
            if asked.scope == Scope::Topics && right.is_none_or(|right| !account.topics_with(right).is_empty()) =>
        {
            Ok(())
        }
        (_, Some(topic)) if !account.grants.is_empty() || action == Action::Publish => {
            if asked.scope == Scope::TopicAndChannel || asked.adds_messages {
                account.check(Right::Publish, topic, None)?;
            }
            Ok(account.check(right.unwrap_or(Right::Read), topic, asked.about.channel.as_deref())?)
        }
        _ => Err(Refusal::Role(role)),
    }
}

/// The secret behind `Authorization: Bearer`: go-nsq sends its own that way to lookup services.
pub(super) fn bearer(request: &Request) -> Option<&[u8]> {
    let (scheme, secret) = request.headers().get(AUTHORIZATION)?.as_bytes().split_at_checked(7)?;
    let secret = secret.trim_ascii();
    (scheme.eq_ignore_ascii_case(b"bearer ") && !secret.is_empty()).then_some(secret)
}
