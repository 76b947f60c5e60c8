//! The plain HTTP port of a node that requires TLS.

use std::sync::Arc;

use nsquorum_http::{Reply, Request, Response, Service, TlsRequired};

/// Refuses everything but `/ready`: Kubernetes' probes cannot show a client certificate.
pub(super) struct ReadinessOnly<S> {
    pub(super) service: Arc<S>,
    pub(super) refusal: TlsRequired,
}

impl<S: Service> Service for ReadinessOnly<S> {
    async fn handle(&self, request: &mut Request) -> Response {
        if request.uri().path() != "/ready" {
            return self.refusal.handle(request).await;
        }
        // The cause may name a topic.
        let status = self.service.handle(request).await.status();
        let text = if status.is_success() {
            "OK"
        } else {
            "NOK - the HTTPS port says why"
        };
        Reply::Plain(status, text.to_owned()).into_response()
    }
}
