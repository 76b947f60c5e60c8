//! `/api/v1`: how its routes are answered.

mod actions;
mod audit;
mod disconnect;
mod figures;
mod find;
mod messages;
mod needs;
mod node_check;
mod previews;
mod restore;
mod sessions;

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Body as _;
use hyper::header::{HeaderName, HeaderValue};
use nsquorum_access::Refusal;
use nsquorum_api::v1::{self, Answer, Failure, Origin, Route};
use nsquorum_api::{Error, ErrorCode};
use nsquorum_http::{Method, Request, Response, StatusCode, read_body, team_of};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::admin::Admin;
use crate::change::status_of;

const BODY_BYTES_MAX: usize = 32 << 10;
/// An action may set up a topic with thousands of channels.
const ACTION_BYTES_MAX: usize = 1 << 20;
/// So long an action beyond [`BODY_BYTES_MAX`] may wait for its turn and take to arrive.
const LARGE_ACTION_TIME_MAX: Duration = Duration::from_secs(10);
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

pub(super) fn route(method: &Method, path: &str) -> Result<Route, Error> {
    let is_it =
        |route: &&Route| route.path() == path && method == if route.is_post() { Method::POST } else { Method::GET };
    Route::ALL
        .iter()
        .find(is_it)
        .copied()
        .ok_or_else(|| ErrorCode::NotFound.because("there is no such route with this method"))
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
    let bytes = read_body(request.body_mut(), bytes_max).await.map_err(invalid)?;
    serde_json::from_slice(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes)).map_err(invalid)
}

impl Admin {
    /// Whether it asks for `/api/v1`.
    pub fn is_api(request: &Request) -> bool {
        request.uri().path().starts_with("/api/v1/")
    }

    /// Answers such a request, if the caller has the right.
    pub async fn api(&self, request: &mut Request) -> Response {
        self.try_api(request)
            .await
            .unwrap_or_else(|error| guarded(status_of(error.code), &[JSON], to_bytes(&Failure::from(error))))
    }

    async fn try_api(&self, request: &mut Request) -> Result<Response, Error> {
        let (route, ok) = (route(request.method(), request.uri().path())?, StatusCode::OK);
        if let Some(answer) = self.change_by_api(route, request).await? {
            return Ok(guarded(ok, &[JSON], answer));
        }
        let query = request.uri().query().unwrap_or_default().to_owned();
        self.permit_api(route, &query, request).await?;
        Ok(match route {
            Route::SignIn => self.sign_in(request).await?,
            Route::SignOut => self.sign_out(request),
            Route::Body => {
                let headers = [
                    ("content-type", "application/octet-stream"),
                    ("content-disposition", "attachment; filename=message.bin"),
                ];
                guarded(ok, &headers, self.show(route, &query, request).await?)
            }
            _ => guarded(ok, &[JSON], self.show(route, &query, request).await?),
        })
    }

    /// The answer of a route that changes something, and so checks and records its own right. `None` for other routes.
    async fn change_by_api(&self, route: Route, request: &mut Request) -> Result<Option<Bytes>, Error> {
        let answer = match route {
            Route::Actions => {
                let action = self.read_action(request).await?;
                self.act(action, request).await?
            }
            Route::BeginRestore => Box::pin(self.begin_restore(request)).await?,
            Route::RestorePart => Box::pin(self.take_restore_part(request)).await?,
            Route::FinishRestore => Box::pin(self.finish_restore(request)).await?,
            Route::CheckNode => Box::pin(self.check_node(request)).await?,
            _ => return Ok(None),
        };
        Ok(Some(answer))
    }

    async fn read_action(&self, request: &mut Request) -> Result<v1::Action, Error> {
        if request.body().size_hint().lower() <= BODY_BYTES_MAX as u64 {
            return body(request, BODY_BYTES_MAX).await;
        }
        let reading = async {
            // The semaphore is never closed.
            let _turn = self.large_actions.acquire().await;
            body(request, ACTION_BYTES_MAX).await
        };
        let read = tokio::time::timeout(LARGE_ACTION_TIME_MAX, reading).await;
        read.unwrap_or_else(|_| Err(ErrorCode::Unavailable.because("the action has not arrived in time")))
    }

    /// The body of the answer to a GET that is allowed.
    pub(super) async fn show(&self, route: Route, query: &str, request: &Request) -> Result<Bytes, Error> {
        let origin = async || Ok::<_, Error>(self.monitor.snapshot().await?.origin());
        Ok(match route {
            Route::OpenApi => self.broker.environment().run_blocking(v1::openapi).await.into(),
            Route::Me => answer(origin().await?, self.access.me(request).await),
            Route::Node if self.broker.forwards() => self.forwarding_node(v1::parse(query)?).await?,
            Route::Topic => self.topic_detail(v1::parse(query)?, request).await?,
            Route::Channel => self.channel_detail(v1::parse(query)?, request).await?,
            Route::Clients => self.client_list(v1::parse(query)?, request).await?,
            Route::Messages => answer(origin().await?, self.messages_of(v1::parse(query)?).await?),
            Route::Message => answer(origin().await?, self.message_detail(v1::parse(query)?, request).await?),
            Route::Find => answer(origin().await?, self.find(v1::parse(query)?, request).await?),
            Route::Audit => answer(origin().await?, self.audit(v1::parse(query)?).await?),
            Route::Body => self.whole_body(v1::parse(query)?).await?,
            _ => self.of_snapshot(route, query, team_of(request)).await?,
        })
    }
}
