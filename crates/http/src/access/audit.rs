//! Which requests are written into the audit trail, and when.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use hyper::StatusCode;
use nsquorum_api::v1::About;

use crate::{Query, RemoteClient, Request};

/// Why a request is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// It is about to change something.
    Change,
    /// It has been answered so.
    Changed(StatusCode),
    /// It is about to show bodies.
    Read,
    /// It was refused so.
    Refused(StatusCode),
}

/// A request, as the audit trail describes it.
#[derive(Clone, Debug, Default)]
pub struct Described {
    /// Tells requests apart; empty until the first record is written.
    pub request: String,
    /// The other end.
    pub client: Arc<RemoteClient>,
    /// The name of its token, or who the auth server says it is.
    pub identity: Option<String>,
    /// Its method.
    pub method: String,
    /// Its path.
    pub path: String,
    /// Its query.
    pub query: String,
    /// What it asks, if path and query do not say that.
    pub what: Option<String>,
    /// The topic and the channel that it names.
    pub about: About,
    /// Why, in the caller's words.
    pub reason: Option<String>,
    /// Whether it is to go on although it cannot be recorded.
    pub unaudited: bool,
}

impl Described {
    /// By its query.
    pub fn of(request: &Request) -> Self {
        let query = Query::parse(request.uri().query()).unwrap_or_default();
        let text = |name| query.get(name).map(|value| String::from_utf8_lossy(value).into_owned());
        Self {
            client: request.extensions().get().cloned().unwrap_or_default(),
            method: request.method().to_string(),
            path: request.uri().path().to_owned(),
            query: request.uri().query().unwrap_or_default().to_owned(),
            about: About {
                topic: text("topic"),
                channel: text("channel"),
            },
            reason: text("reason"),
            unaudited: matches!(query.get("unaudited"), Some(b"true" | b"1")),
            ..Self::default()
        }
    }
}

/// Writes the audit trail.
pub trait Auditor: Send + Sync {
    /// Resolves to whether the request may go on: its record is stored, or need not be.
    fn record<'a>(
        &'a self,
        request: &'a mut Described,
        occasion: Occasion,
    ) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>>;
}

/// A request that may go on.
#[must_use = "the outcome of a change has to be recorded"]
pub struct Permit(pub(super) Option<(Arc<dyn Auditor>, Described)>);

impl Permit {
    /// Records how a change was answered. The answer stands whether or not that succeeds.
    pub async fn answered(self, status: StatusCode) {
        if let Some((auditor, mut request)) = self.0 {
            auditor.record(&mut request, Occasion::Changed(status)).await;
        }
    }
}
