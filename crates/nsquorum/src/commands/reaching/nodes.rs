//! Asking the first node that answers.

use anyhow::Context as _;
use bytes::Bytes;
use nsquorum_api::ErrorCode;
use nsquorum_api::cluster::{self, Report};
use nsquorum_api::v1::{Answer, Get, List};
use nsquorum_display::visible;
use nsquorum_http::{Method, ServerAnswer, StatusCode};
use nsquorum_node::process::complaint::complain;
use serde::de::DeserializeOwned;

use super::link::Link;
use super::trouble::{Refusal, Trouble, Unreached};

/// The most rows that a node puts on a page.
pub(crate) const PAGE_ROWS: Option<u64> = Some(1000);
/// Ends a list whose pages never do.
const PAGES_MAX: usize = 1000;

/// Whether a request with an unknown outcome may be sent to the next node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    Harmless,
    Never,
}

/// The nodes that a command asks over HTTP, in this order.
#[derive(Clone, Default)]
pub(crate) struct Nodes {
    pub(crate) link: Link,
    pub(crate) addresses: Vec<String>,
}

impl Nodes {
    /// Other nodes, with the same token and certificates.
    pub(crate) fn at(&self, addresses: Vec<String>) -> Self {
        let link = self.link.clone();
        Self { link, addresses }
    }

    /// The first node that carries the request out, and its answer. What all nodes would refuse is a [`Refusal`].
    pub(crate) async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        repeat: Repeat,
    ) -> anyhow::Result<(String, ServerAnswer)> {
        let mut unreached = Unreached::default();
        // What nodes said that answered and could not reach a leader. That is no refusal: a change may happen.
        let mut unavailable = Vec::new();
        for address in &self.addresses {
            let trouble = match self.link.send(address, method.clone(), path, body.clone()).await {
                Ok(answer) => return Ok((address.clone(), answer)),
                Err(trouble) => trouble,
            };
            let open = match trouble {
                Trouble::Refused(refusal) if refusal.code == ErrorCode::Unavailable => {
                    let why = match refusal.text.is_empty() {
                        true => refusal.to_string(),
                        false => visible(&refusal.text).into_owned(),
                    };
                    unavailable.push(format!("{address}: {why}"));
                    why
                }
                Trouble::Refused(refusal) if !is_of_this_node(&refusal, repeat) => return Err(refusal.into()),
                Trouble::Lost(why) => why,
                other => {
                    unreached.note(address, &other);
                    continue;
                }
            };
            anyhow::ensure!(
                repeat == Repeat::Harmless,
                "{address}: {open}. Look whether it has happened before you try again"
            );
            unreached.add(address, open);
        }
        anyhow::ensure!(unavailable.is_empty(), "{}", unavailable.join("; "));
        Err(unreached.into())
    }

    /// A GET.
    pub(crate) async fn read(&self, path: &str) -> anyhow::Result<(String, Bytes)> {
        let (address, answer) = self.ask(Method::GET, path, Bytes::new(), Repeat::Harmless).await?;
        Ok((address, answer.body))
    }

    /// A POST that does nothing more when it is repeated. `path` has the arguments.
    pub(crate) async fn change(&self, path: &str) -> anyhow::Result<()> {
        self.ask(Method::POST, path, Bytes::new(), Repeat::Harmless)
            .await
            .map(drop)
    }

    /// The cluster as the first node sees it that answers, and that node's address.
    pub(crate) async fn report_with_address(&self) -> anyhow::Result<(String, Report)> {
        let (address, answer) = self.read(cluster::STATUS).await?;
        Ok((address, parse(&answer)?))
    }

    /// The same without the address.
    pub(crate) async fn report(&self) -> anyhow::Result<Report> {
        Ok(self.report_with_address().await?.1)
    }

    /// A query of `/api/v1`.
    pub(crate) async fn answer<Query: Get>(&self, query: &Query) -> anyhow::Result<Answer<Query::Answer>> {
        parse(&self.read(&query.path()).await?.1)
    }

    /// The same, and says on standard error which nodes the answer lacks.
    pub(crate) async fn get<Query: Get>(&self, query: &Query) -> anyhow::Result<Query::Answer> {
        let answer = self.answer(query).await?;
        let missing = answer.origin.missing_nodes.iter().map(|node| visible(&node.name));
        let missing = missing.collect::<Vec<_>>().join(", ");
        if !missing.is_empty() {
            complain(&format!("the answer lacks current metrics of {missing}"));
        }
        Ok(answer.content)
    }

    /// All pages of a list. `page` makes the query for what comes after a page.
    pub(crate) async fn list<Row, Query: Get<Answer = List<Row>>>(
        &self,
        page: impl Fn(Option<String>) -> Query,
    ) -> anyhow::Result<Vec<Row>> {
        let mut list = self.get(&page(None)).await?;
        for _ in 0..PAGES_MAX {
            if list.next.is_none() {
                return Ok(list.items);
            }
            let more = self.answer(&page(list.next)).await?.content;
            list.items.extend(more.items);
            list.next = more.next;
        }
        anyhow::bail!("the list has more than {PAGES_MAX} pages")
    }
}

/// Whether another node may do what this one has refused.
fn is_of_this_node(refusal: &Refusal, repeat: Repeat) -> bool {
    matches!(refusal.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
        && refusal.code != ErrorCode::MissingRight
        || matches!(
            refusal.code,
            ErrorCode::NotFound | ErrorCode::Recovering | ErrorCode::AuthFailed
        )
        || refusal.code == ErrorCode::Other && refusal.status.is_server_error() && repeat == Repeat::Harmless
}

/// For figures that a command can do without. A failure is told.
pub(crate) fn or_unknown<T>(answer: anyhow::Result<T>) -> Option<T> {
    let tell = |error: &anyhow::Error| complain(&format!("some figures are unknown: {error:#}"));
    answer.inspect_err(tell).ok()
}

/// Reads a node's JSON answer.
pub(crate) fn parse<Parsed: DeserializeOwned>(json: impl AsRef<[u8]>) -> anyhow::Result<Parsed> {
    serde_json::from_slice(json.as_ref()).context("the node's answer is not understood")
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// The error of a change that a node answers with this, after the node's address.
    async fn error_of(code: ErrorCode, detail: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nodes = Nodes::default().at(vec![listener.local_addr().unwrap().to_string()]);
        let node = async {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let (status, body) = (code.status(), serde_json::to_string(&code.because(detail)).unwrap());
            let answer = format!("HTTP/1.1 {status} x\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            lines.get_mut().write_all(answer.as_bytes()).await.unwrap();
        };
        let (asked, ()) = tokio::join!(nodes.change("/topic/configure?topic=invoices"), node);
        asked.unwrap_err().to_string().replace(&nodes.addresses[0], "NODE")
    }

    #[tokio::test]
    async fn an_open_outcome_is_called_neither_a_refusal_nor_silence() {
        let text = error_of(ErrorCode::Unavailable, "it may still happen").await;
        assert_eq!(text, "NODE: it may still happen");
    }

    #[tokio::test]
    async fn a_refusal_is_not_called_silence() {
        let text = error_of(ErrorCode::NotInAdminNetworks, "").await;
        assert!(
            text.starts_with("refused: NODE") && text.contains("--token-file"),
            "{text}"
        );
    }
}
