//! The plain HTTP port of a node that requires TLS.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use nsquorum_api::cluster;
use nsquorum_api::v1::Route;
use nsquorum_http::{RemoteClient, Reply, Request, Response, Service, TlsRequired, is_proxied};

/// Refuses all that Kubernetes' probes and stop hook do not need. They cannot show a client certificate.
pub(super) struct ProbesOnly<S> {
    pub(super) service: Arc<S>,
    pub(super) refusal: TlsRequired,
    /// `--plain-node-check`.
    pub(super) answers_node_check: bool,
}

/// A sidecar proxy passes callers on from other addresses of this machine.
fn is_node_check_from_localhost(request: &Request) -> bool {
    let client = request.extensions().get::<Arc<RemoteClient>>();
    let Some(ip) = client.and_then(|client| client.ip) else {
        return false;
    };
    let paths = [cluster::STATUS, Route::Node.path(), Route::CheckNode.path()];
    let is_localhost = (ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST) && !is_proxied(request.headers());
    is_localhost && paths.contains(&request.uri().path())
}

impl<S: Service> Service for ProbesOnly<S> {
    async fn handle(&self, request: &mut Request) -> Response {
        if self.answers_node_check && is_node_check_from_localhost(request) {
            return self.service.handle(request).await;
        }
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
