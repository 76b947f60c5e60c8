//! Which handler answers which route. The matches name every route, so one without a handler does not compile.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::body::Body as _;
use nsquorum_api::v1::{self, Failure, Route, RouteNeed};
use nsquorum_api::{Error, ErrorCode};
use nsquorum_http::{Method, Request, Response, StatusCode};

use super::{BODY_BYTES_MAX, JSON, answer, body, figures, guarded, to_bytes};
use crate::admin::Admin;
use crate::change::status_of;

/// An action may set up a topic with thousands of channels.
const ACTION_BYTES_MAX: usize = 1 << 20;
/// So long an action beyond [`BODY_BYTES_MAX`] may wait for its turn and take to arrive.
const LARGE_ACTION_TIME_MAX: Duration = Duration::from_secs(10);
const DOWNLOAD: [(&str, &str); 2] = [
    ("content-type", "application/octet-stream"),
    ("content-disposition", "attachment; filename=message.bin"),
];

pub(crate) fn route(method: &Method, path: &str) -> Result<Route, Error> {
    let method_of = |route: &Route| if route.is_post() { Method::POST } else { Method::GET };
    Route::at(path)
        .filter(|route| method == method_of(route))
        .ok_or_else(no_route)
}

fn no_route() -> Error {
    ErrorCode::NotFound.because("there is no such route with this method")
}

impl Admin {
    /// Whether it asks for `/api/v1`.
    pub fn is_api(request: &Request) -> bool {
        request.uri().path().starts_with("/api/v1/")
    }

    /// Answers such a request, if the caller has the right.
    pub fn api<'a>(&'a self, request: &'a mut Request) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            self.try_api(request)
                .await
                .unwrap_or_else(|error| guarded(status_of(error.code), &[JSON], to_bytes(&Failure::from(error))))
        })
    }

    async fn try_api(&self, request: &mut Request) -> Result<Response, Error> {
        let route = route(request.method(), request.uri().path())?;
        let query = request.uri().query().unwrap_or_default().to_owned();
        if route.need() != RouteNeed::Change {
            self.permit_api(route, &query, request).await?;
        }
        let json = match route {
            Route::SignIn => return self.sign_in(request).await,
            Route::SignOut => return Ok(self.sign_out(request)),
            Route::Body => {
                let body = self.show(route, &query, request).await?;
                return Ok(guarded(StatusCode::OK, &DOWNLOAD, body));
            }
            Route::Actions => {
                let action = self.read_action(request).await?;
                self.act(action, request).await?
            }
            Route::BeginRestore => Box::pin(self.begin_restore(request)).await?,
            Route::RestorePart => Box::pin(self.take_restore_part(request)).await?,
            Route::FinishRestore => Box::pin(self.finish_restore(request)).await?,
            Route::CheckNode => Box::pin(self.check_node(request)).await?,
            Route::Overview
            | Route::Problems
            | Route::Checks
            | Route::Topics
            | Route::Channels
            | Route::Clients
            | Route::Nodes
            | Route::Hosts
            | Route::Topic
            | Route::Channel
            | Route::Node
            | Route::History
            | Route::Jobs
            | Route::Me
            | Route::Messages
            | Route::Groups
            | Route::Message
            | Route::Find
            | Route::Audit
            | Route::OpenApi => self.show(route, &query, request).await?,
        };
        Ok(guarded(StatusCode::OK, &[JSON], json))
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
    pub(crate) async fn show(&self, route: Route, query: &str, request: &Request) -> Result<Bytes, Error> {
        let origin = async || Ok::<_, Error>(self.monitor.snapshot().await?.origin());
        Ok(match route {
            Route::OpenApi => self.broker.environment().run_blocking(v1::openapi).await.into(),
            Route::Me => answer(origin().await?, self.access.me(request).await),
            Route::Node if self.broker.forwards() => self.forwarding_node(v1::parse(query)?).await?,
            Route::Topic => self.topic_detail(v1::parse(query)?, request).await?,
            Route::Channel => self.channel_detail(v1::parse(query)?, request).await?,
            Route::Clients => self.client_list(v1::parse(query)?, request).await?,
            Route::Messages => answer(origin().await?, self.messages_of(v1::parse(query)?).await?),
            Route::Groups => answer(origin().await?, self.groups_of(v1::parse(query)?).await?),
            Route::Message => answer(origin().await?, self.message_detail(v1::parse(query)?, request).await?),
            Route::Find => answer(origin().await?, self.find(v1::parse(query)?, request).await?),
            Route::Audit => answer(origin().await?, self.audit(v1::parse(query)?).await?),
            Route::Body => self.whole_body(v1::parse(query)?).await?,
            Route::Overview => self.of_snapshot(query, request, figures::overview).await?,
            Route::Problems => self.of_snapshot(query, request, figures::problems).await?,
            Route::Checks => self.of_snapshot(query, request, figures::checks).await?,
            Route::Topics => self.of_snapshot(query, request, figures::topics).await?,
            Route::Channels => self.of_snapshot(query, request, figures::channels).await?,
            Route::Nodes => self.of_snapshot(query, request, figures::nodes).await?,
            Route::Hosts => self.of_snapshot(query, request, figures::hosts).await?,
            Route::Node => self.of_snapshot(query, request, figures::node).await?,
            Route::History => self.of_snapshot(query, request, figures::history).await?,
            Route::Jobs => self.of_snapshot(query, request, figures::jobs).await?,
            Route::Actions
            | Route::SignIn
            | Route::SignOut
            | Route::BeginRestore
            | Route::RestorePart
            | Route::FinishRestore
            | Route::CheckNode => return Err(no_route()),
        })
    }
}
