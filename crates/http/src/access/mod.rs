//! Who may do what over HTTP and at the lookup service: one policy for all ports of a node.
//!
//! What a client has to prove before it may publish over TCP, it has to prove here too. Administration is possible from
//! the networks that an operator names. docs/operating/security.md tells operators.

mod audit;
mod foreign_pages;
mod networks;
mod refusal;
mod tokens;

use std::fmt;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use hyper::header::{AUTHORIZATION, COOKIE};
use metrics::counter;
use nsquorum_api::v1::{Me, Role, Scope};

pub use audit::{Auditor, Described, Occasion, Permit};
pub use networks::{InvalidNetwork, Network};
pub use refusal::Refusal;
pub use tokens::{SESSION_SECONDS, Tokens};

use crate::{RemoteClient, Request};
use foreign_pages::{is_for_foreign_host, is_from_foreign_page, is_own_name};
use tokens::Holder;

/// The name of the cookie of a session.
pub const SESSION_COOKIE: &str = "nsquorum-session";

/// What a request does, as far as rights go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Shows something. Everybody may.
    Read,
    /// Shows names and numbers under any host name, unless a browser says that it asks for a foreign page.
    View,
    /// Shows bodies and keys.
    Inspect,
    /// Does what a TCP client can: publishes to the topic, or consumes the channel, that the query names.
    Publish,
    /// Changes topics, channels, settings, or what the lookup service says.
    Administer,
}

impl From<Role> for Action {
    fn from(role: Role) -> Self {
        match role {
            Role::Viewer => Self::View,
            Role::Reader => Self::Inspect,
            Role::Operator => Self::Administer,
        }
    }
}

/// Who has a role, and under which names the node is reached.
pub struct Operators {
    /// `--admin-tokens-file`.
    pub tokens: Option<Arc<Tokens>>,
    /// `--admin-hosts`.
    pub own_names: Vec<String>,
    /// Seconds since 1970.
    pub now: Box<dyn Fn() -> u64 + Send + Sync>,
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
pub type Judgement<'a> = Pin<Box<dyn Future<Output = Result<(String, bool), Refusal>> + Send + 'a>>;

/// Knows what clients with a secret may do.
pub trait Authority: Send + Sync {
    /// Says who the client is, and whether it has the permission.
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
    operators: OnceLock<Operators>,
    auditor: OnceLock<Arc<dyn Auditor>>,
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
            operators: OnceLock::new(),
            auditor: OnceLock::new(),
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

    /// From now on tokens and own host names count. A second call changes nothing.
    pub fn recognise_operators(&self, operators: Operators) {
        drop(self.0.operators.set(operators));
    }

    /// From now on there is an audit trail. A second call changes nothing.
    pub fn audit_with(&self, auditor: Arc<dyn Auditor>) {
        drop(self.0.auditor.set(auditor));
    }

    /// The tokens, if the node has a file of them.
    pub fn tokens(&self) -> Option<&Tokens> {
        self.0.operators.get()?.tokens.as_deref()
    }

    /// Whether a request may do this to what its query names. It is recorded in the audit trail.
    ///
    /// # Errors
    /// Why not.
    pub async fn check(&self, request: &Request, action: Action, scope: Scope) -> Result<Permit, Refusal> {
        let asks_nobody = action == Action::Publish && !self.demands_proof() && !self.is_foreign(request, false);
        if action == Action::Read || asks_nobody {
            return Ok(Permit(None));
        }
        self.check_described(request, action, Described::of(request, scope), true)
            .await
    }

    /// The same for a request that is described otherwise than by its query. Unless it `is_recorded`, only a
    /// refusal is.
    ///
    /// # Errors
    /// Why not.
    pub async fn check_described(
        &self,
        request: &Request,
        action: Action,
        mut described: Described,
        is_recorded: bool,
    ) -> Result<Permit, Refusal> {
        let holder = self
            .holder(request)
            .filter(|_| action != Action::Publish)
            .map(|(holder, _)| holder);
        described.identity = holder.as_ref().map(|holder| holder.name.clone());
        // Only who may change things may go on while the trail is down.
        described.unaudited = described.unaudited
            && self
                .judge(request, holder.as_ref(), Action::Administer, &mut described)
                .await
                .is_ok();
        let judged = self.judge(request, holder.as_ref(), action, &mut described).await;
        let auditor = self
            .0
            .auditor
            .get()
            .filter(|_| matches!(action, Action::Inspect | Action::Administer));
        if let Err(refusal) = judged {
            refusal.note(&described.client, &described.path);
            if let Some(auditor) = auditor {
                auditor
                    .record(&mut described, Occasion::Refused(refusal.status()))
                    .await;
            }
            return Err(refusal);
        }
        let Some(auditor) = auditor.filter(|_| is_recorded) else {
            return Ok(Permit(None));
        };
        let occasion = if action == Action::Administer {
            Occasion::Change
        } else {
            Occasion::Read
        };
        if !auditor.record(&mut described, occasion).await {
            Refusal::Unaudited.note(&described.client, &described.path);
            return Err(Refusal::Unaudited);
        }
        Ok(Permit(
            (occasion == Occasion::Change).then(|| (Arc::clone(auditor), described)),
        ))
    }

    /// What the caller may do without naming a topic. Nothing is logged.
    pub async fn me(&self, request: &Request) -> Me {
        let (holder, signed_in) = self
            .holder(request)
            .map_or((None, false), |(holder, is_session)| (Some(holder), is_session));
        let mut refusal = None;
        for action in [Action::Inspect, Action::Administer] {
            refusal = refusal.or(self
                .judge(request, holder.as_ref(), action, &mut Described::default())
                .await
                .err());
        }
        let by_address = if refusal.is_none() {
            Role::Operator
        } else {
            Role::Viewer
        };
        Me {
            role: holder.as_ref().map_or(by_address, |holder| holder.role),
            name: holder.map(|holder| holder.name),
            why: refusal.map(|refusal| format!("{refusal}. {}", refusal.code().advice())),
            may_sign_in: self.tokens().is_some(),
            signed_in,
        }
    }

    /// Who has shown a token, a session (true) or a certificate of the file.
    fn holder(&self, request: &Request) -> Option<(Holder, bool)> {
        let (tokens, now) = (self.tokens()?, &self.0.operators.get()?.now);
        let by_session = || {
            let lines = request.headers().get_all(COOKIE).into_iter();
            let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
            let mut values = cookies.filter_map(|cookie| {
                std::str::from_utf8(cookie)
                    .ok()?
                    .trim()
                    .strip_prefix(SESSION_COOKIE)?
                    .strip_prefix('=')
            });
            Some((values.find_map(|value| tokens.of_session(value, now()))?, true))
        };
        let by_certificate = || {
            let client = request.extensions().get::<Arc<RemoteClient>>()?;
            Some((tokens.of_certificate(client.certificate.as_deref()?)?, false))
        };
        let by_token = bearer(request).and_then(|token| Some((tokens.of_token(token)?, false)));
        by_token.or_else(by_session).or_else(by_certificate)
    }

    fn is_own_name(&self, name: &str) -> bool {
        is_own_name(
            name,
            self.0.operators.get().map_or(&[], |operators| &operators.own_names),
        )
    }

    /// A page whose name was made to mean this machine has no token and no cookie, so with those any name will do.
    fn is_foreign(&self, request: &Request, any_name: bool) -> bool {
        is_from_foreign_page(request.headers(), |name| any_name || self.is_own_name(name))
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

    /// Notes who the auth server says the client is, if it was asked. A token or certificate of the file
    /// decides alone.
    async fn judge(
        &self,
        request: &Request,
        holder: Option<&Holder>,
        action: Action,
        asked: &mut Described,
    ) -> Result<(), Refusal> {
        // Every connection has one. Who is nobody may nothing.
        let nobody = RemoteClient::default();
        let client = request
            .extensions()
            .get::<Arc<RemoteClient>>()
            .map_or(&nobody, |client| &**client);
        let needed = match action {
            Action::Read | Action::View | Action::Publish => Role::Viewer,
            Action::Inspect => Role::Reader,
            Action::Administer => Role::Operator,
        };
        if self.is_foreign(request, holder.is_some() || action == Action::View) {
            return Err(Refusal::ForeignPage);
        }
        if let Some(holder) = holder {
            return (holder.role >= needed).then_some(()).ok_or(Refusal::Role(needed));
        }
        let standing = self.standing(client);
        match action {
            Action::Read | Action::View => Ok(()),
            Action::Publish => self.prove(client, request, asked).await,
            _ if standing == Standing::Stranger => Err(Refusal::Network),
            Action::Inspect if is_for_foreign_host(request.headers(), |name| self.is_own_name(name)) => {
                Err(Refusal::ForeignHost)
            }
            _ if standing == Standing::Trusted => Ok(()),
            Action::Inspect | Action::Administer => self.prove(client, request, asked).await,
        }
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
    async fn prove(&self, client: &RemoteClient, request: &Request, asked: &mut Described) -> Result<(), Refusal> {
        if let (Some(https_port), None) = (self.0.settings.certificate_at, &client.certificate) {
            return Err(Refusal::NoCertificate { https_port });
        }
        let Some(authority) = &self.0.settings.authority else {
            return Ok(());
        };
        let secret = bearer(request).ok_or(Refusal::NoSecret)?;
        let wish = |channel| Wish {
            client,
            secret,
            topic: asked.about.topic.as_deref().unwrap_or_default().as_bytes(),
            channel,
        };
        let channel = asked.about.channel.as_deref().map(str::as_bytes);
        let channels: &[_] = match asked.scope {
            Scope::Cluster | Scope::Topic => &[None],
            Scope::Channel => &[channel],
            Scope::TopicAndChannel => &[None, channel],
        };
        for channel in channels {
            let (identity, is_allowed) = authority.allows(wish(*channel)).await?;
            asked.identity = Some(identity);
            if !is_allowed || asked.scope == Scope::Cluster {
                return Err(Refusal::NotAllowed);
            }
        }
        Ok(())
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
