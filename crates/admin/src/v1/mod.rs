//! `/api/v1`: how its routes are answered.

mod actions;
mod audit;
mod budget;
mod disconnect;
mod figures;
mod find;
mod handlers;
mod history;
mod messages;
mod needs;
mod node_check;
mod previews;
mod restore;
mod sessions;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{HeaderName, HeaderValue};
use nsquorum_access::Refusal;
use nsquorum_api::v1::{Answer, Origin};
use nsquorum_api::{Error, ErrorCode};
use nsquorum_http::{Request, Response, StatusCode, read_body};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(super) use handlers::route;

const BODY_BYTES_MAX: usize = 32 << 10;
const JSON: (&str, &str) = ("content-type", "application/json; charset=utf-8");
const GUARDS: [(&str, &str); 4] = [
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
    ("referrer-policy", "same-origin"),
    (
        "content-security-policy",
        "default-src 'self'; frame-ancestors 'none'; base-uri 'none'",
    ),
];

/// A response that a browser neither keeps, nor frames, nor lets load anything from elsewhere.
pub(super) fn guarded(status: StatusCode, headers: &[(&'static str, &str)], body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let valid = |(name, value): &(&'static str, &str)| {
        Some((HeaderName::from_static(name), HeaderValue::from_str(value).ok()?))
    };
    response
        .headers_mut()
        .extend(headers.iter().filter_map(valid).chain(GUARDS.iter().filter_map(valid)));
    response
}

fn refused(refusal: Refusal) -> Error {
    refusal.code().because(refusal)
}

fn invalid(why: impl std::fmt::Display) -> Error {
    ErrorCode::InvalidRequest.because(format!("{:.300}", why.to_string()))
}

fn to_bytes(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("an answer is plain data").into()
}

fn answer(origin: Origin, content: impl Serialize) -> Bytes {
    to_bytes(&Answer { origin, content })
}

async fn body<T: DeserializeOwned>(request: &mut Request, bytes_max: usize) -> Result<T, Error> {
    let bytes = read_body(request, bytes_max).await.map_err(invalid)?;
    serde_json::from_slice(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes)).map_err(invalid)
}
