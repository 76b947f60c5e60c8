//! How a backup reaches the nodes: as every command does.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use nsquorum_api::ErrorCode;
use nsquorum_backup::{AskedReport, Cluster, FailureKind, RequestFailure};
use nsquorum_http::Method;

use crate::commands::reaching::{Nodes, Trouble};

fn failure_of(trouble: &Trouble) -> RequestFailure {
    let kind = match trouble {
        Trouble::Refused(refusal) if refusal.code == ErrorCode::BackupNotFound => FailureKind::UnknownBackup,
        Trouble::Refused(_) => FailureKind::Refused,
        Trouble::Connect(_) | Trouble::Tls(_) | Trouble::Lost(_) => FailureKind::NoAnswer,
    };
    let text = trouble.to_string();
    RequestFailure { kind, text }
}

impl Cluster for Nodes {
    fn addresses(&self) -> &[String] {
        &self.addresses
    }

    fn at(&self, addresses: Vec<String>) -> Rc<dyn Cluster> {
        Rc::new(Self::at(self, addresses))
    }

    fn report(&self) -> LocalBoxFuture<'_, anyhow::Result<AskedReport>> {
        Box::pin(async {
            let (address, report) = self.report_with_address().await?;
            Ok(AskedReport { address, report })
        })
    }

    fn post<'a>(&'a self, path: &'a str) -> LocalBoxFuture<'a, anyhow::Result<()>> {
        Box::pin(self.change(path))
    }

    fn request<'a>(
        &'a self,
        address: &'a str,
        method: Method,
        path: &'a str,
        patience: Duration,
    ) -> LocalBoxFuture<'a, Result<Bytes, RequestFailure>> {
        Box::pin(async move {
            let time_max = patience.max(self.link.timeout().unwrap_or_default());
            let answer = self
                .link
                .send_within(time_max, address, method, path, Bytes::new())
                .await;
            answer.map(|answer| answer.body).map_err(|trouble| failure_of(&trouble))
        })
    }

    fn with_tls(&self, address: &str) -> Option<String> {
        self.link.with_tls(address)
    }

    fn is_downgraded(&self, address: &str) -> bool {
        self.link.is_downgraded(address)
    }
}
