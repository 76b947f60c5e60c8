//! The nodes, as a backup needs to reach them. Tokens, TLS and retries at other addresses are the caller's business.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use hyper::Method;
use nsquorum_api::cluster::Report;

/// The cluster's status, and where it came from.
#[derive(Clone, Debug)]
pub struct AskedReport {
    /// Of the node that has answered.
    pub address: String,
    /// Its answer.
    pub report: Report,
}

/// How a request has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The node does not know the backup. Behind a load balancer another node may.
    UnknownBackup,
    /// The node has refused it for another reason.
    Refused,
    /// There was no answer.
    NoAnswer,
}

/// A request to one node that has failed.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct RequestFailure {
    /// How.
    pub kind: FailureKind,
    /// Why, in words.
    pub text: String,
}

/// A list of addresses of one cluster.
pub trait Cluster {
    /// In the order in which they are tried.
    fn addresses(&self) -> &[String];
    /// Reaches this cluster through other addresses.
    fn at(&self, addresses: Vec<String>) -> Rc<dyn Cluster>;
    /// Asks the first node that answers for the status.
    fn report(&self) -> LocalBoxFuture<'_, anyhow::Result<AskedReport>>;
    /// Posts to the first node that answers. Doing it twice must do no harm.
    fn post<'a>(&'a self, path: &'a str) -> LocalBoxFuture<'a, anyhow::Result<()>>;
    /// Sends one request without a body to one address, and waits for at least `patience`.
    fn request<'a>(
        &'a self,
        address: &'a str,
        method: Method,
        path: &'a str,
        patience: Duration,
    ) -> LocalBoxFuture<'a, Result<Bytes, RequestFailure>>;
    /// The address at which the same node speaks TLS, if the operator's own addresses have TLS.
    fn with_tls(&self, address: &str) -> Option<String>;
    /// Whether this address lacks the TLS that the operator's own addresses have.
    fn is_downgraded(&self, address: &str) -> bool;
}
