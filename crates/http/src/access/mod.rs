//! Who may do what over HTTP and at the lookup service: one policy for all ports of a node.
//!
//! What a client has to prove before it may publish over TCP, it has to prove here too. Administration is possible from
//! the networks that an operator names. docs/operating/security.md tells operators.

mod audit;
mod callers;
mod foreign_pages;
mod refusal;
mod tokens;

use std::fmt;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use metrics::counter;
use nsquorum_api::v1::{Me, Role, Scope};

pub use audit::{Auditor, Described, Occasion, Permit};
pub use callers::{Action, SESSION_COOKIE, account_of, team_of};
pub use nsquorum_access::{InvalidNetwork, Network};
pub use refusal::Refusal;
pub use tokens::{Holder, SESSION_SECONDS, Tokens};

use self::callers::bearer;
use crate::{RemoteClient, Request};
use foreign_pages::{is_for_foreign_host, is_from_foreign_page, is_own_name};

/// Who has a role, and under which names the node is reached.
pub struct Operators {
    /// `--admin-tokens-file`.
    pub tokens: Option<Arc<Tokens>>,
    /// `--require-accounts`.
    pub requires_accounts: bool,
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
    cookie_name: OnceLock<String>,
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
            cookie_name: OnceLock::new(),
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

    /// The same, if clients must have one of them.
    pub fn required_accounts(&self) -> Option<&Tokens> {
        self.0
            .operators
            .get()
            .filter(|operators| operators.requires_accounts)?
            .tokens
            .as_deref()
    }

    /// Browsers share cookies between the ports of a host, so each cluster names its own.
    pub fn name_cookie(&self, cluster: &str) {
        drop(self.0.cookie_name.set(format!("{SESSION_COOKIE}-{cluster:.8}")));
    }

    /// The name of a session's cookie.
    pub fn cookie_name(&self) -> &str {
        self.0.cookie_name.get().map_or(SESSION_COOKIE, String::as_str)
    }

    /// Finds out whose request it is. To be called before it is checked.
    pub fn identify(&self, request: &mut Request) {
        if let Some((tokens, operators)) = self.tokens().zip(self.0.operators.get()) {
            callers::identify(request, tokens, self.cookie_name(), (operators.now)());
        }
    }

    /// Resolves when the account that the request needs is revoked.
    pub fn revocation(&self, request: &Request) -> impl Future<Output = ()> + use<> {
        let holder = self
            .required_accounts()
            .and(request.extensions().get::<Holder>().cloned());
        async {
            match holder {
                Some(mut holder) => holder.revoked.stopped().await,
                None => std::future::pending().await,
            }
        }
    }

    /// Logs, counts and records a refusal.
    pub async fn note_refusal(&self, mut asked: Described, refusal: &Refusal) {
        refusal.note(&asked.client, &asked.path);
        if let Some(auditor) = self.0.auditor.get() {
            auditor.record(&mut asked, Occasion::Refused(refusal.status())).await;
        }
    }

    /// Records a consumer if it gets dead letters. It goes on while the trail is down, as all consumers do.
    pub async fn note_consumer(&self, asked: Described) {
        if let Some(auditor) = self.0.auditor.get()
            && asked.about.channel.as_ref().is_some_and(|name| name.ends_with(".dead"))
        {
            auditor
                .record(
                    &mut Described {
                        unaudited: true,
                        ..asked
                    },
                    Occasion::Read,
                )
                .await;
        }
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
        // Only operators may go on while the trail is down.
        described.unaudited = described.unaudited
            && account_of(request).is_none_or(|account| account.role == Role::Operator)
            && self.judge(request, Action::Administer, &mut described).await.is_ok();
        let judged = self.judge(request, action, &mut described).await;
        let auditor = self
            .0
            .auditor
            .get()
            .filter(|_| matches!(action, Action::Inspect | Action::Administer));
        if let Err(refusal) = judged {
            match auditor.is_some() || described.identity.is_some() || refusal == Refusal::UnknownToken {
                true => self.note_refusal(described, &refusal).await,
                false => refusal.note(&described.client, &described.path),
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
        let account = account_of(request);
        let mut refusal = None;
        for action in [Action::Inspect, Action::Administer] {
            refusal = refusal.or(self.judge(request, action, &mut Described::default()).await.err());
        }
        let by_address = if refusal.is_none() {
            Role::Operator
        } else {
            Role::Viewer
        };
        Me {
            role: account.map_or(by_address, |account| account.role),
            name: account.map(|account| account.name.clone()),
            rights: account
                .iter()
                .flat_map(|account| &account.grants)
                .map(ToString::to_string)
                .collect(),
            why: refusal.map(|refusal| format!("{refusal}. {}", refusal.code().advice())),
            may_sign_in: self.tokens().is_some(),
            signed_in: request.extensions().get::<callers::SignedIn>().is_some(),
        }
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
    async fn judge(&self, request: &Request, action: Action, asked: &mut Described) -> Result<(), Refusal> {
        // Every connection has one. Who is nobody may nothing.
        let nobody = RemoteClient::default();
        let client = request
            .extensions()
            .get::<Arc<RemoteClient>>()
            .map_or(&nobody, |client| &**client);
        let is_closed = self.required_accounts().is_some();
        let account = account_of(request).filter(|_| is_closed || action != Action::Publish);
        let any_name = account.is_some() || matches!(action, Action::View | Action::Enter);
        if action != Action::Show && self.is_foreign(request, any_name) {
            return Err(Refusal::ForeignPage);
        }
        if let Some(account) = account {
            // Who acts by its rights is a client, and shows the certificate that all clients must.
            let is_client = action == Action::Publish
                || !account.grants.is_empty() && matches!(action, Action::Inspect | Action::Administer);
            if let (true, Some(https_port), None) = (is_client, self.0.settings.certificate_at, &client.certificate) {
                return Err(Refusal::NoCertificate { https_port });
            }
            return callers::judge(account, action, asked);
        }
        let standing = self.standing(client);
        match action {
            Action::Read | Action::Enter => Ok(()),
            _ if is_closed && (standing != Standing::Trusted || action == Action::Publish) => {
                Err(bearer(request).map_or(Refusal::NoAccount, |_| Refusal::UnknownToken))
            }
            Action::Show | Action::View => Ok(()),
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
            Network::Addresses(_) | Network::Local | Network::None | Network::Cluster => Standing::Stranger,
        });
        standings.max().unwrap_or(Standing::Stranger)
    }

    fn demands_proof(&self) -> bool {
        let settings = &self.0.settings;
        settings.certificate_at.is_some() || settings.authority.is_some() || self.required_accounts().is_some()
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
            Scope::Cluster | Scope::Topic | Scope::Topics => &[None],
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

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("admin_networks", &self.0.settings.admin_networks)
            .field("demands_proof", &self.demands_proof())
            .finish_non_exhaustive()
    }
}
