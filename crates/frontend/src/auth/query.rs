//! The question to the auth servers.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request};
use nsquorum_access::ServerGrants;
use nsquorum_environment::Random;
use nsquorum_http::{ServerAnswer, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;
use url::{Position, Url};

use super::address;
use super::exchange::exchange;
use super::{AuthError, AuthMethod, AuthSettings};

/// What Go leaves as it is in a query, beside letters and digits.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// Requests in one chain of redirects, as in Go.
const REQUESTS_MAX: usize = 10;
/// Clients that are asked about at the same time, in the whole process: each takes a socket.
static QUESTIONS: Semaphore = Semaphore::const_new(48);

/// The client, as the auth server is asked about it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Credentials {
    /// Of its certificate; empty without one.
    pub(crate) common_name: String,
    /// Empty for one that came through the file system.
    pub(crate) remote_ip: String,
    pub(crate) secret: Bytes,
    pub(crate) tls: bool,
}

/// Asks one server after the other, beginning anywhere, until one has answered as it should.
pub(crate) async fn ask(
    settings: &AuthSettings,
    credentials: &Credentials,
    random: &dyn Random,
) -> Result<ServerGrants, AuthError> {
    // The semaphore is never closed.
    let _question = QUESTIONS.acquire().await;
    let count = settings.addresses.len();
    let first = random.below(count as u64) as usize;
    let mut last = AuthError::Address(String::new());
    for at in 0..count {
        let address = &settings.addresses[(first + at) % count];
        match ask_one(settings, address, credentials).await {
            Ok(grants) => return Ok(grants),
            Err(error) => {
                tracing::warn!(address = address::redacted(address), %error, "an auth server did not authorize");
                last = error;
            }
        }
    }
    Err(last)
}

async fn ask_one(settings: &AuthSettings, address: &str, credentials: &Credentials) -> Result<ServerGrants, AuthError> {
    let url = address::parse(address).ok_or_else(|| AuthError::Address(address::redacted(address)))?;
    let (url, body) = question(settings.method, url, credentials);
    let mut answer = follow_redirects(settings, url.clone(), body.clone()).await?;
    if let Some(url) = over_tls(url, &answer) {
        answer = follow_redirects(settings, url, body).await?;
    }
    match answer.status {
        StatusCode::OK => Ok(ServerGrants::parse(&answer.body)?),
        status => Err(AuthError::Status(status.as_u16())),
    }
}

/// No error names a URL: its query holds the client's secret.
async fn follow_redirects(
    settings: &AuthSettings,
    mut url: Url,
    mut body: Option<Bytes>,
) -> Result<ServerAnswer, AuthError> {
    for _ in 0..REQUESTS_MAX {
        let answer = exchange(settings, &url, request(&url, body.clone())?).await?;
        match answer.status {
            StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND | StatusCode::SEE_OTHER => body = None,
            StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => {}
            _ => return Ok(answer),
        }
        url = redirected(&url, answer.headers.get("location"))?;
    }
    Err(AuthError::Redirect("there are too many"))
}

/// Only a location without a host keeps the user and the password.
pub(super) fn redirected(from: &Url, location: Option<&HeaderValue>) -> Result<Url, AuthError> {
    let to = location.and_then(|location| from.join(str::from_utf8(location.as_bytes()).ok()?).ok());
    let to = to.ok_or(AuthError::Redirect("it has no valid Location"))?;
    match (from.scheme(), to.scheme()) {
        (_, "https") | ("http", "http") => Ok(to),
        (_, "http") => Err(AuthError::Redirect("it leads from HTTPS to plain HTTP")),
        _ => Err(AuthError::Redirect("it leads to another protocol")),
    }
}

/// A server that wants TLS says at which port, as nsqd itself does.
fn over_tls(mut url: Url, answer: &ServerAnswer) -> Option<Url> {
    #[derive(Deserialize)]
    struct TlsRequired {
        https_port: u16,
    }
    if answer.status != StatusCode::FORBIDDEN || url.scheme() != "http" {
        return None;
    }
    let TlsRequired { https_port } = serde_json::from_slice(&answer.body).ok()?;
    url.set_scheme("https").ok()?;
    url.set_port(Some(https_port)).ok()?;
    Some(url)
}

/// The URL to ask, and the body if the question is a POST.
fn question(method: AuthMethod, mut url: Url, credentials: &Credentials) -> (Url, Option<Bytes>) {
    let Credentials {
        common_name,
        remote_ip,
        secret,
        tls,
    } = credentials;
    let tls = if *tls { "true" } else { "false" };
    match method {
        AuthMethod::Get => {
            let given = url.query().map(|query| format!("{query}&")).unwrap_or_default();
            let escape = |bytes: &[u8]| percent_encode(bytes, ESCAPED).to_string();
            let (common_name, remote_ip) = (escape(common_name.as_bytes()), escape(remote_ip.as_bytes()));
            let secret = escape(secret);
            let query = format!("{given}common_name={common_name}&remote_ip={remote_ip}&secret={secret}&tls={tls}");
            url.set_query(Some(&query));
            (url, None)
        }
        AuthMethod::Post => {
            let secret = String::from_utf8_lossy(secret);
            let body =
                json!({"common_name": [common_name], "remote_ip": [remote_ip], "secret": [secret], "tls": [tls]});
            (url, Some(body.to_string().into()))
        }
    }
}

fn request(url: &Url, body: Option<Bytes>) -> Result<Request<Full<Bytes>>, AuthError> {
    let mut builder = Request::get(&url[Position::BeforePath..Position::AfterQuery])
        .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
        .header(ACCEPT, "application/vnd.nsq; version=1.0");
    if let Some(authorization) = address::authorization(url) {
        builder = builder.header(AUTHORIZATION, authorization);
    }
    if body.is_some() {
        builder = builder.method(Method::POST).header(CONTENT_TYPE, "application/json");
    }
    Ok(builder.body(Full::new(body.unwrap_or_default()))?)
}
