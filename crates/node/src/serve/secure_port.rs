//! The HTTPS port. It also answers the lookup routes, because go-nsq sends its token to the lookup service.

use std::collections::BTreeSet;
use std::sync::Arc;

use nsquorum_frontend::HttpFrontend;
use nsquorum_http::{Gate, Request, Response, Service};
use nsquorum_lookup::LookupFrontend;
use reqwest::header::HeaderName;

pub(super) struct SecurePort {
    node: Arc<Gate<HttpFrontend>>,
    lookup: Arc<Gate<LookupFrontend>>,
    /// Where both have a path, such as `/topic/delete`, the node answers.
    lookup_paths: BTreeSet<&'static str>,
}

impl SecurePort {
    /// A forwarding node has no consumers, and so `has_lookup` is false there.
    pub(super) fn new(node: Arc<Gate<HttpFrontend>>, lookup: Arc<Gate<LookupFrontend>>, has_lookup: bool) -> Self {
        let mut lookup_paths = BTreeSet::new();
        if has_lookup {
            lookup_paths.extend(LookupFrontend::routes().map(|(_, path)| path));
        }
        for (_, path) in HttpFrontend::routes() {
            lookup_paths.remove(path);
        }
        Self {
            node,
            lookup,
            lookup_paths,
        }
    }
}

impl Service for SecurePort {
    fn extra_header(&self) -> Option<HeaderName> {
        self.node.extra_header()
    }

    async fn handle(&self, request: &mut Request) -> Response {
        if self.lookup_paths.contains(request.uri().path()) {
            Box::pin(self.lookup.handle(request)).await
        } else {
            self.node.handle(request).await
        }
    }
}
