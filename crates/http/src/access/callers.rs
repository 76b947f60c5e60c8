//! Whose request it is.

use std::sync::Arc;

use hyper::header::{AUTHORIZATION, COOKIE, HeaderMap};
use nsquorum_access::{Account, Need};

use super::tokens::{Holder, Tokens};
use crate::Request;
use crate::remote::RemoteClient;

/// Among the extensions of a request whose holder has shown a cookie.
#[derive(Clone)]
pub(super) struct SignedIn;

/// Among the extensions of a request for a route that nsqd or nsqlookupd has too.
#[derive(Clone)]
pub struct RouteOfNsq;

/// Whether a proxy says by this header that it has passed a request on.
pub(crate) fn is_proxy_header(name: &[u8]) -> bool {
    const PREFIX: &[u8] = b"x-forwarded-";
    let has_prefix = name
        .get(..PREFIX.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(PREFIX));
    let is_named = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
    has_prefix || ["forwarded", "x-real-ip", "via"].into_iter().any(is_named)
}

/// Whether a proxy says that it has passed the request on.
pub fn is_proxied(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| is_proxy_header(name.as_ref()))
}

/// Gives a request its [`Holder`], once: a token that is revoked meanwhile must not lift the filters of its answer.
/// `by_connection` is asked only if the request has neither a token nor a cookie.
pub(super) fn identify(
    request: &mut Request,
    tokens: &Tokens,
    cookie_name: &str,
    now: u64,
    by_connection: impl FnOnce(&Request) -> Option<Holder>,
) {
    if let Some(holder) = bearer(request).and_then(|token| tokens.of_token(token)) {
        request.extensions_mut().insert(holder);
    } else if let Some(holder) = by_cookie(request, tokens, cookie_name, now) {
        request.extensions_mut().insert(holder);
        request.extensions_mut().insert(SignedIn);
    } else if let Some(holder) = by_connection(request) {
        request.extensions_mut().insert(holder);
    }
}

fn by_cookie(request: &Request, tokens: &Tokens, cookie_name: &str, now: u64) -> Option<Holder> {
    let lines = request.headers().get_all(COOKIE).into_iter();
    let cookies = lines.flat_map(|line| line.to_str().unwrap_or_default().split(';'));
    cookies
        .filter_map(|cookie| cookie.trim().split_once('='))
        .filter(|(name, _)| *name == cookie_name)
        .find_map(|(_, value)| tokens.of_session(value, now))
}

/// The other end of the request's connection. A request without that information is treated as a stranger's.
pub fn client_of(request: &Request) -> Arc<RemoteClient> {
    request.extensions().get().cloned().unwrap_or_default()
}

/// The account that a request has shown.
pub fn account_of(request: &Request) -> Option<&Arc<Account>> {
    request.extensions().get::<Holder>().map(|holder| &holder.account)
}

/// The account that a request has shown, if that sees only its own topics.
pub fn team_of(request: &Request) -> Option<Arc<Account>> {
    let account = account_of(request)?;
    (!account.allows(Need::AllNames)).then(|| Arc::clone(account))
}

/// The secret behind `Authorization: Bearer`: go-nsq sends its own that way to lookup services.
pub(super) fn bearer(request: &Request) -> Option<&[u8]> {
    let (scheme, secret) = request.headers().get(AUTHORIZATION)?.as_bytes().split_at_checked(7)?;
    let secret = secret.trim_ascii();
    (scheme.eq_ignore_ascii_case(b"bearer ") && !secret.is_empty()).then_some(secret)
}
