//! The address of an auth server, which may hold a user and a password.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::percent_decode_str;
use url::Url;

/// The address as it may be shown in `/config`.
///
/// Everything up to the last `@` counts, so that a password is also hidden in an address that is not a valid URL.
pub fn without_password(address: &str) -> String {
    let Some((before, host)) = address.rsplit_once('@') else {
        return address.to_owned();
    };
    let scheme = before.find(':').filter(|at| before[*at..].starts_with("://"));
    let (scheme, user) = before.split_at(scheme.map_or(0, |at| at + "://".len()));
    match user.split_once(':') {
        Some((name, password)) if !password.is_empty() => format!("{scheme}{name}:xxxxx@{host}"),
        // A name without a password is a token.
        _ => format!("{scheme}xxxxx@{host}"),
    }
}

/// The address as it may be logged. Its query may hold a token.
pub(super) fn redacted(address: &str) -> String {
    let shown = without_password(address);
    match shown.split_once('?') {
        Some((before_query, _)) => format!("{before_query}?…"),
        None => shown,
    }
}

/// `None` unless the address is `[HOST]:PORT` or a URL of HTTP or HTTPS.
pub(super) fn parse(address: &str) -> Option<Url> {
    let url = match address {
        url if url.contains("://") => url.to_owned(),
        port if port.starts_with(':') => format!("http://127.0.0.1{port}/auth"),
        host => format!("http://{host}/auth"),
    };
    Url::parse(&url)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
}

/// The header `Authorization` for the URL's user, if it has one.
pub(super) fn authorization(url: &Url) -> Option<String> {
    let user = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    let decoded: Vec<u8> = percent_decode_str(&user).collect();
    (user != ":").then(|| format!("Basic {}", BASE64_STANDARD.encode(decoded)))
}
