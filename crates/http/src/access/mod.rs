//! Who may do what over HTTP and at the lookup service: one policy for all ports of a node.
//!
//! What a client has to prove before it may publish over TCP, it has to prove here too. Administration is possible from
//! the networks that an operator names. docs/operating/security.md tells operators.

mod foreign_pages;
mod networks;
mod refusal;

use std::fmt;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use hyper::header::AUTHORIZATION;
use metrics::counter;

pub use networks::{InvalidNetwork, Network};
pub use refusal::Refusal;

use crate::{Query, RemoteClient, Request};

/// What a request does, as far as rights go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Shows something. Everybody may.
    Read,
    /// Publishes messages to the topic that the query names.
    Publish,
    /// Changes topics, channels, settings, or what the lookup service says.
    Administer,
}

/// What a client wants to do that has shown a secret. Names are as they came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wish<'a> {
    /// Who.
    pub client: &'a RemoteClient,
    /// What it would send with AUTH.
    pub secret: &'a [u8],
    /// Where.
    pub topic: &'a [u8],
    /// A channel of the topic, if it is about one.
    pub channel: Option<&'a [u8]>,
}

/// An answer of [`Authority::allows`].
pub type Judgement<'a> = Pin<Box<dyn Future<Output = Result<(), Refusal>> + Send + 'a>>;

/// Knows what clients with a secret may do.
pub trait Authority: Send + Sync {
    /// Refuses the wish, or does not.
    fn allows<'a>(&'a self, wish: Wish<'a>) -> Judgement<'a>;
}

/// Settings of [`Access`].
#[derive(Clone)]
pub struct AccessSettings {
    /// From where topics, channels and settings may be administered, and producers registered.
    pub admin_networks: Vec<Network>,
    /// If clients must show a certificate: the port where HTTP is served over TLS, 0 if nowhere.
    pub certificate_at: Option<u16>,
    /// If clients must AUTH: who is asked.
    pub authority: Option<Arc<dyn Authority>>,
}

type IsMember = Box<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// Decides about requests. Clones are the same.
#[derive(Clone)]
pub struct Access(Arc<Policy>);

struct Policy {
    settings: AccessSettings,
    is_member: OnceLock<IsMember>,
}

/// Whether a client may administer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Stranger,
    /// If it proves what all clients have to.
    Permitted,
    /// Its address was named.
    Trusted,
}

impl Access {
    /// The policy of these settings.
    pub fn new(settings: AccessSettings) -> Self {
        Self(Arc::new(Policy {
            settings,
            is_member: OnceLock::new(),
        }))
    }

    /// As nsqd and nsqlookupd: everybody may do everything, except a browser for a foreign page.
    pub fn of_nsqd() -> Self {
        Self::new(AccessSettings {
            admin_networks: vec![Network::All],
            certificate_at: None,
            authority: None,
        })
    }

    /// From now on other nodes of the cluster are recognised. A second call changes nothing.
    pub fn recognise_members(&self, is_member: impl Fn(IpAddr) -> bool + Send + Sync + 'static) {
        drop(self.0.is_member.set(Box::new(is_member)));
    }

    /// Whether a request may do this.
    ///
    /// # Errors
    /// Why not.
    pub async fn check(&self, request: &Request, action: Action) -> Result<(), Refusal> {
        if action == Action::Read {
            return Ok(());
        }
        // Every connection has one. Who is nobody may nothing.
        let nobody = RemoteClient::default();
        let client = request.extensions().get::<Arc<RemoteClient>>();
        let client = client.map_or(&nobody, |client| &**client);
        let judged = self.judge(client, request, action).await;
        if let Err(refusal) = judged {
            refusal.note(client, request.uri().path());
        }
        judged
    }

    /// Whether a client may register a producer. There is no way for it to prove anything.
    pub fn may_register(&self, client: &RemoteClient) -> bool {
        let may = match self.standing(client) {
            Standing::Trusted => true,
            Standing::Permitted => !self.demands_proof(),
            Standing::Stranger => false,
        };
        if !may {
            counter!("nsquorum_requests_refused_total", "why" => "register").increment(1);
        }
        may
    }

    async fn judge(&self, client: &RemoteClient, request: &Request, action: Action) -> Result<(), Refusal> {
        if foreign_pages::is_from_foreign_page(request.headers()) {
            return Err(Refusal::ForeignPage);
        }
        if action == Action::Administer {
            match self.standing(client) {
                Standing::Trusted => return Ok(()),
                Standing::Permitted => {}
                Standing::Stranger => return Err(Refusal::Network),
            }
        }
        self.prove(client, request).await
    }

    fn standing(&self, client: &RemoteClient) -> Standing {
        let is_member = |ip| self.0.is_member.get().is_some_and(|is_member| is_member(ip));
        let networks = self.0.settings.admin_networks.iter();
        let standings = networks.map(|network| match network {
            Network::Addresses(addresses) if client.ip.is_some_and(|ip| addresses.contains(&ip)) => Standing::Trusted,
            Network::All => Standing::Permitted,
            Network::Local if client.is_here => Standing::Permitted,
            Network::Cluster if client.ip.is_some_and(is_member) => Standing::Permitted,
            Network::Addresses(_) | Network::Local | Network::Cluster => Standing::Stranger,
        });
        standings.max().unwrap_or(Standing::Stranger)
    }

    fn demands_proof(&self) -> bool {
        let settings = &self.0.settings;
        settings.certificate_at.is_some() || settings.authority.is_some()
    }

    /// Asks for what TCP clients have to prove.
    async fn prove(&self, client: &RemoteClient, request: &Request) -> Result<(), Refusal> {
        if let (Some(https_port), None) = (self.0.settings.certificate_at, &client.certificate) {
            return Err(Refusal::NoCertificate { https_port });
        }
        let Some(authority) = &self.0.settings.authority else {
            return Ok(());
        };
        let secret = bearer(request).ok_or(Refusal::NoSecret)?;
        let query = Query::parse(request.uri().query()).unwrap_or_default();
        let wish = Wish {
            client,
            secret,
            topic: query.get("topic").unwrap_or_default(),
            channel: query.get("channel"),
        };
        authority.allows(wish).await
    }
}

/// The secret behind `Authorization: Bearer`: go-nsq sends its own that way to lookup services.
fn bearer(request: &Request) -> Option<&[u8]> {
    let (scheme, secret) = request.headers().get(AUTHORIZATION)?.as_bytes().split_at_checked(7)?;
    let secret = secret.trim_ascii();
    (scheme.eq_ignore_ascii_case(b"bearer ") && !secret.is_empty()).then_some(secret)
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("admin_networks", &self.0.settings.admin_networks)
            .field("demands_proof", &self.demands_proof())
            .finish_non_exhaustive()
    }
}
