//! GET /console/…: the pages, made from answers of `/api/v1` with the rights of the caller.

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::header::ACCEPT;
use nsquorum_access::Need;
use nsquorum_api::ErrorCode;
use nsquorum_api::v1::{Action, Failure};
use nsquorum_console::Source;
use nsquorum_http::{Method, Request, Response, StatusCode};

use super::v1::guarded;
use crate::admin::Admin;

const HOME: &str = "/console/";

struct OfRequest<'a> {
    admin: &'a Admin,
    request: &'a Request,
}

impl Source for OfRequest<'_> {
    fn get(&self, path: String) -> BoxFuture<'_, Result<Bytes, Failure>> {
        Box::pin(async move {
            let (path, query) = path.split_once('?').unwrap_or((&path, ""));
            let route = super::v1::route(&Method::GET, path)?;
            // Nobody has asked for anything on the page for signing in, or by a poll of its frame.
            let page = self.request.uri().path().strip_prefix(HOME);
            let access = &self.admin.access;
            if matches!(page, Some("sign-in" | "frame"))
                && access.tokens().is_some()
                && !access.allows(self.request, Need::NameList(None)).await
            {
                return Err(ErrorCode::AuthRequired.because("that needs an account").into());
            }
            self.admin.permit_read(route, query, self.request).await?;
            Ok(self.admin.show(route, query, self.request).await?)
        })
    }

    fn preview(&self, action: Action) -> BoxFuture<'_, Result<Bytes, Failure>> {
        Box::pin(async move {
            Ok(self
                .admin
                .act(
                    Action {
                        dry_run: true,
                        ..action
                    },
                    self.request,
                )
                .await?)
        })
    }
}

/// Answers everything with what the node waits for.
struct Starting<'a>(&'a str);

impl Source for Starting<'_> {
    fn get(&self, _: String) -> BoxFuture<'_, Result<Bytes, Failure>> {
        Box::pin(async { Err(ErrorCode::Recovering.because(format!("The cause: {}", self.0)).into()) })
    }

    fn preview(&self, _: Action) -> BoxFuture<'_, Result<Bytes, Failure>> {
        self.get(String::new())
    }
}

impl Admin {
    /// Whether it asks for the console. Only a browser is led there from `/`. Other clients get nsqd's 404.
    pub fn is_console(request: &Request) -> bool {
        let path = request.uri().path();
        let leads_there = path == "/console" || path == "/" && request.headers().contains_key(ACCEPT);
        request.method() == Method::GET && (leads_there || path.starts_with(HOME))
    }

    /// Answers such a request.
    pub fn console<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Response> {
        Box::pin(async move { page(request, &OfRequest { admin: self, request }).await })
    }

    /// The console of a node that cannot serve yet, if the request asks for the console.
    pub fn console_while_starting(request: &Request, why: &str) -> Option<Response> {
        let mut response = Self::is_console(request).then(|| page(request, &Starting(why)).now_or_never())??;
        // Its styles and its script must load.
        if response.status().is_success() && !request.uri().path().contains('.') {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        Some(response)
    }
}

async fn page(request: &Request, source: &dyn Source) -> Response {
    let Some(name) = request.uri().path().strip_prefix(HOME) else {
        return guarded(StatusCode::FOUND, &[("location", HOME)], Bytes::new());
    };

    let page = nsquorum_console::page(name, request.uri().query().unwrap_or_default(), source).await;
    let status = StatusCode::from_u16(page.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    guarded(status, &[("content-type", page.content_type)], page.body)
}
