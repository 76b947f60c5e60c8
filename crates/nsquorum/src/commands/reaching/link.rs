//! One request to one node, over HTTP or HTTPS. Certificates are always verified.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use nsquorum_api::v1;
use nsquorum_frontend::tls::{LocalServer, local_server_verifier, server_verifier};
use nsquorum_http::{ExchangeError, Method, ServerAnswer, StatusCode, exchange};
use nsquorum_node::cli::node_address as address;
use nsquorum_node::config::credentials::client_config;
use nsquorum_node::network::addresses::is_own_address;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig};
use tokio_rustls::TlsConnector;

use super::trouble::{Refusal, Trouble};

/// The status of thousands of topics, or a part of a backup.
const ANSWER_BYTES_MAX: usize = 64 << 20;
const WITHOUT_TLS: &str = " Or show a token (--token-file), or name this machine in the node's --admin-networks.";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Files in PEM.
#[derive(Default)]
pub(super) struct TlsFiles {
    pub(super) authorities: Option<PathBuf>,
    /// From the configuration file of this machine's node.
    pub(super) local: Option<LocalServer>,
    /// A certificate and its key.
    pub(super) own: Option<(PathBuf, PathBuf)>,
}

impl TlsFiles {
    fn load(&self) -> anyhow::Result<Arc<ClientConfig>> {
        let verifier = match &self.local {
            Some(local) => local_server_verifier(self.authorities.as_deref(), local),
            None => server_verifier(self.authorities.as_deref()),
        };
        let verifier = verifier.context("--tls-ca must name the nodes' authorities")?;
        Ok(Arc::new(client_config(verifier, self.own.as_ref())?))
    }
}

/// What a command shows to nodes, and what it has learned of their ports.
#[derive(Clone, Default)]
pub(crate) struct Link(Arc<Parts>);

#[derive(Default)]
struct Parts {
    files: TlsFiles,
    /// Made on first use: reading the system's authorities takes longer than most commands.
    tls: OnceLock<Result<Arc<ClientConfig>, String>>,
    token: Option<String>,
    timeout: Option<Duration>,
    /// The port of the first `https://` address that was named. With one, the token never travels in the clear.
    https_port: Option<u16>,
    /// The named addresses, as they were written.
    named: Vec<String>,
    /// Where plain addresses speak TLS; at most one entry for each node.
    upgraded: Mutex<BTreeMap<String, String>>,
}

impl Link {
    pub(super) fn new(
        named: &[String],
        files: TlsFiles,
        token: Option<String>,
        timeout: Option<Duration>,
    ) -> anyhow::Result<Self> {
        let secure = named.iter().find(|named| address::is_tls(named));
        let link = Self(Arc::new(Parts {
            files,
            token,
            timeout,
            https_port: secure.and_then(|named| address::port(named)),
            named: named.to_vec(),
            ..Parts::default()
        }));
        if link.wants_tls() {
            link.tls()?;
        }
        Ok(link)
    }

    pub(super) fn tls(&self) -> anyhow::Result<Arc<ClientConfig>> {
        let load = || self.0.files.load().map_err(|error| format!("{error:#}"));
        self.0.tls.get_or_init(load).clone().map_err(|why| anyhow!(why))
    }

    /// Whether a flag, an address or a node has asked for TLS.
    pub(super) fn wants_tls(&self) -> bool {
        let Parts { files, https_port, .. } = &*self.0;
        files.authorities.is_some() || files.own.is_some() || https_port.is_some() || !self.0.upgraded.lock().is_empty()
    }

    /// Whether a node is asked without TLS, although an `https://` address was named.
    pub(crate) fn is_downgraded(&self, node: &str) -> bool {
        self.0.https_port.is_some() && !address::is_tls(node) && !self.0.upgraded.lock().contains_key(node)
    }

    /// Where such a node is likely to speak TLS.
    pub(crate) fn with_tls(&self, node: &str) -> Option<String> {
        Some(address::with_tls(node, self.0.https_port?)).filter(|_| self.is_downgraded(node))
    }

    /// Whether a node has not shown its certificate, although this command could verify one.
    pub(crate) fn is_unverified(&self, node: &str) -> bool {
        self.wants_tls() && !self.0.upgraded.lock().contains_key(node)
    }

    pub(crate) fn token(&self) -> Option<&str> {
        self.0.token.as_deref()
    }

    /// Whether `http://` was written for the node's host. A host that was not named shares the choice of all that were.
    pub(super) fn allows_clear_text(&self, node: &str) -> bool {
        let named = &self.0.named;
        let is_of_host =
            |written: &String| address::host(address::without_http(written).unwrap_or(written)) == address::host(node);
        let is_named = named.iter().any(is_of_host);
        let mut choices = named.iter().filter(|written| !is_named || is_of_host(written));
        !named.is_empty() && choices.all(|written| address::without_http(written).is_some())
    }

    /// Learns a node's HTTPS port from a request without the token.
    async fn find_tls(&self, node: &str) -> Result<(), Trouble> {
        let port = match self.once(node, &Method::GET, "/info", Bytes::new(), None).await {
            Err(Trouble::Refused(refusal)) => refusal.https_port,
            answer => answer.map(|_| None)?,
        };
        let port = port.ok_or_else(|| {
            Trouble::Tls(format!(
                "the token would travel in clear text. Name an https:// address, or allow that with http://{node}"
            ))
        })?;
        self.0
            .upgraded
            .lock()
            .insert(node.to_owned(), address::with_tls(node, port));
        Ok(())
    }

    /// `--timeout`, if it was given.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.0.timeout
    }

    /// An answer with status 200.
    pub(crate) async fn send(
        &self,
        node: &str,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<ServerAnswer, Trouble> {
        let time_max = self.timeout().unwrap_or(TIMEOUT_DEFAULT);
        self.send_within(time_max, node, method, path, body).await
    }

    /// The same with another limit of time.
    pub(crate) async fn send_within(
        &self,
        time_max: Duration,
        node: &str,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<ServerAnswer, Trouble> {
        // A slow resolver must not use up the node's time. The connections below reuse its answer.
        let resolving = nsquorum_dial::resolve(address::authority(node));
        let resolved = tokio::time::timeout(self.timeout().unwrap_or(Duration::MAX), resolving)
            .await
            .map_err(|_| Trouble::Connect("the name was not resolved within --timeout".to_owned()))?
            .map_err(|why| Trouble::Connect(why.to_string()))?;
        let following = async {
            let token = self.token();
            let clear_token = token.filter(|_| self.0.https_port.is_none());
            let is_plain = !address::is_tls(node) && !self.0.upgraded.lock().contains_key(node);
            let is_here = || resolved.iter().copied().all(is_own_address);
            if is_plain && clear_token.is_some() && !self.allows_clear_text(node) && !is_here() {
                self.find_tls(node).await?;
            }
            let known = self.0.upgraded.lock().get(node).cloned();
            let first = known.as_deref().unwrap_or(node);
            let shown = if address::is_tls(first) { token } else { clear_token };
            let refusal = match self.once(first, &method, path, body.clone(), shown).await {
                Err(Trouble::Refused(refusal)) if !address::is_tls(first) => refusal,
                answer => return answer,
            };
            // Other nodes announce only their plain ports. They are likely to have the named node's HTTPS port.
            let lacked_token = refusal.status == StatusCode::UNAUTHORIZED && self.0.token.is_some();
            let Some(port) = refusal.https_port.or(self.0.https_port.filter(|_| lacked_token)) else {
                return Err(Trouble::Refused(refusal));
            };
            let secure = address::with_tls(node, port);
            match self.once(&secure, &method, path, body, token).await {
                Err(Trouble::Connect(why) | Trouble::Tls(why)) => {
                    // A plain port that answers anything wants TLS only for the sake of a client certificate.
                    let info = self.once(node, &Method::GET, "/info", Bytes::new(), clear_token);
                    let is_open = !lacked_token && info.await.is_ok();
                    let other_way = if is_open { WITHOUT_TLS } else { "" };
                    Err(Trouble::Tls(format!(
                        "it demands TLS, and at {secure}: {why}{other_way}"
                    )))
                }
                answer => {
                    self.0.upgraded.lock().insert(node.to_owned(), secure);
                    answer
                }
            }
        };
        let answer = tokio::time::timeout(time_max, Box::pin(following)).await;
        answer.unwrap_or_else(|_| Err(Trouble::Lost(format!("no answer within {time_max:?}"))))
    }

    async fn once(
        &self,
        node: &str,
        method: &Method,
        path: &str,
        body: Bytes,
        token: Option<&str>,
    ) -> Result<ServerAnswer, Trouble> {
        let (authority, is_tls) = (address::authority(node), address::is_tls(node));
        let request = Request::builder().method(method).uri(path).header(HOST, authority);
        // What a browser says of a request that no page has caused.
        let mut request = request.header("sec-fetch-site", "none");
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        if v1::Route::at(path).is_some_and(|route| route.is_post() && route != v1::Route::RestorePart) {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        let unsent = |why: &dyn std::fmt::Display| Trouble::Connect(why.to_string());
        let request = request.body(Full::new(body)).map_err(|why| unsent(&why))?;
        let stream = nsquorum_dial::connect(authority, Duration::MAX)
            .await
            .map_err(|why| unsent(&why))?;
        stream.set_nodelay(true).map_err(|why| unsent(&why))?;
        let answer = if is_tls {
            let host = address::host(node).trim_matches(['[', ']']).to_owned();
            let name = ServerName::try_from(host).map_err(|why| unsent(&why))?;
            let connector = TlsConnector::from(self.tls().map_err(|why| unsent(&why))?);
            let stream = connector.connect(name, stream).await;
            let stream =
                stream.map_err(|error| Trouble::Tls(tls_failure(&error).unwrap_or(format!("TLS: {error}"))))?;
            exchange(stream, request, ANSWER_BYTES_MAX).await
        } else {
            exchange(stream, request, ANSWER_BYTES_MAX).await
        };
        match answer.map_err(|error| lost(&error))? {
            answer if answer.status == StatusCode::OK => Ok(answer),
            ServerAnswer { status, body, .. } => Err(Trouble::Refused(Refusal::parse(status, &body))),
        }
    }
}

/// In TLS 1.3 a node refuses a client's certificate only after the client's handshake is over.
fn lost(error: &ExchangeError) -> Trouble {
    if matches!(error, ExchangeError::Http(error) if error.is_parse()) {
        return Trouble::Lost(format!(
            "the answer is not HTTP ({error}); name the node's HTTP port, usually 4151"
        ));
    }
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |cause| cause.source());
    let refused = causes.filter_map(|cause| cause.downcast_ref()).find_map(tls_failure);
    refused.map_or_else(|| Trouble::Lost(error.to_string()), Trouble::Tls)
}

/// What went wrong in TLS itself, with the flags that help.
pub(super) fn tls_failure(error: &std::io::Error) -> Option<String> {
    let failure: &rustls::Error = error.get_ref()?.downcast_ref()?;
    let advice = match failure {
        rustls::Error::InvalidCertificate(CertificateError::Other(_)) => {
            "A node needs a certificate that is not marked as an authority's (CA:TRUE). Name its signer with --tls-ca."
        }
        rustls::Error::InvalidCertificate(_) => {
            "Name the certificate's authority with --tls-ca, and the node by a name in its certificate."
        }
        rustls::Error::AlertReceived(_) => "Show a certificate that the node accepts: --tls-cert, --tls-key.",
        _ => "This may be a port without TLS.",
    };
    Some(format!("{failure}. {advice}"))
}
