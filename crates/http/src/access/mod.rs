//! Access at the HTTP ports and the lookup service: finds out who calls, asks [`decide`], and writes the audit trail.

mod audit;
mod callers;
mod foreign_pages;
mod refusal;
mod refused_callers;
mod sign_on;
mod tokens;

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::sync::Arc;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use metrics::counter;
use nsquorum_access::{
    Account, Caller, Decision, Need, Network, Policy, Refusal, ServerGrants, Trust, Whereabouts, decide,
};
use nsquorum_api::RefusedAccount;
use nsquorum_api::v1::{Me, Role};
use parking_lot::Mutex;

pub use audit::{AuditEntry, Auditor, Occasion, Permit, Recording, names_in};
pub use callers::{RouteOfNsq, account_of, client_of, is_proxied, team_of};
pub use refusal::refusal_response;
pub use sign_on::SignOn;
pub use tokens::{Holder, Reload, Session, Tokens};

use self::audit::BegunChange;
use self::callers::bearer;
pub(crate) use self::callers::is_proxy_header;
use self::foreign_pages::{is_for_foreign_host, page_of};
use self::refused_callers::RefusedCallers;
use crate::{RemoteClient, Request};

/// The name of a session's cookie, or its beginning.
pub(crate) const SESSION_COOKIE: &str = "nsquorum-session";

/// Who has a role, and under which names the node is reached.
pub struct Operators {
    /// `--admin-tokens-file`.
    pub tokens: Option<Arc<Tokens>>,
    /// `--require-accounts`.
    pub requires_accounts: bool,
    /// `--admin-hosts`.
    pub own_names: Vec<String>,
    /// The proxies at which people sign on, if there are any.
    pub sign_on: Option<SignOn>,
    /// Seconds since 1970.
    pub now: Box<dyn Fn() -> u64 + Send + Sync>,
}

/// Knows what clients with a secret may do.
pub trait AuthServer: Send + Sync {
    /// Resolves to `None` if no server answers.
    fn grants_of<'a>(
        &'a self,
        client: &'a RemoteClient,
        secret: &'a [u8],
    ) -> Pin<Box<dyn Future<Output = Option<Arc<ServerGrants>>> + Send + 'a>>;
}

/// Settings of [`Access`].
#[derive(Clone)]
pub struct AccessSettings {
    /// From where topics, channels and settings may be administered, and producers registered.
    pub admin_networks: Vec<Network>,
    /// From where else callers without an account may be clients.
    pub client_networks: Vec<Network>,
    /// See [`Policy::opens_routes_of_nsq`].
    pub opens_routes_of_nsq: bool,
    /// If clients must show a certificate: the port where HTTP is served over TLS, 0 if nowhere.
    pub certificate_at: Option<u16>,
    /// If clients must AUTH: who is asked.
    pub auth_server: Option<Arc<dyn AuthServer>>,
    /// `None` at a lookup service that runs alone.
    pub operators: Option<Arc<Operators>>,
    /// `None` there too, and for registrations at a node that is still recovering.
    pub cluster: Option<ClusterAccess>,
}

impl AccessSettings {
    /// As nsqd and nsqlookupd: everybody may do everything, except a browser for a foreign page.
    pub fn of_nsqd() -> Self {
        Self {
            admin_networks: vec![Network::All],
            client_networks: vec![Network::All],
            opens_routes_of_nsq: false,
            certificate_at: None,
            auth_server: None,
            operators: None,
            cluster: None,
        }
    }
}

/// What a node knows once it has recovered and is in its cluster.
#[derive(Clone)]
pub struct ClusterAccess {
    /// The cluster's id, in hexadecimal.
    pub id: String,
    /// Whether an address is that of another node.
    pub is_member: Arc<dyn Fn(IpAddr) -> bool + Send + Sync>,
    /// The audit trail, if there is one.
    pub auditor: Option<Arc<dyn Auditor>>,
}

/// See the module documentation. Clones are the same.
#[derive(Clone, derive_more::Debug)]
#[debug("Access")]
pub struct Access(Arc<Shared>);

struct Shared {
    settings: AccessSettings,
    cookie_name: String,
    refused: Mutex<RefusedCallers>,
}

/// A decision that is final.
struct Verdict {
    result: Result<(), Refusal>,
    /// What the auth server has said, if it was asked.
    server_grants: Option<Arc<ServerGrants>>,
    may_skip_audit: bool,
}

impl Access {
    /// The policy of these settings.
    pub fn new(settings: AccessSettings) -> Self {
        // Browsers share cookies between the ports of a host, so each cluster names its own.
        let cookie_name = match &settings.cluster {
            Some(cluster) => format!("{SESSION_COOKIE}-{:.8}", cluster.id),
            None => SESSION_COOKIE.to_owned(),
        };
        Self(Arc::new(Shared {
            settings,
            cookie_name,
            refused: Mutex::default(),
        }))
    }

    /// See [`AccessSettings::of_nsqd`].
    pub fn of_nsqd() -> Self {
        Self::new(AccessSettings::of_nsqd())
    }

    fn operators(&self) -> Option<&Operators> {
        self.0.settings.operators.as_deref()
    }

    fn auditor(&self) -> Option<&Arc<dyn Auditor>> {
        self.0.settings.cluster.as_ref()?.auditor.as_ref()
    }

    /// The tokens, if the node has a file of them.
    pub fn tokens(&self) -> Option<&Tokens> {
        self.operators()?.tokens.as_deref()
    }

    /// The account of a request, if it says what its caller may do as a client.
    pub fn limiting_account(&self, request: &Request) -> Option<Arc<Account>> {
        let account = account_of(request)?;
        let caller = self.caller_at(&client_of(request), request.headers());
        self.policy().requires_account_of(&caller).then(|| Arc::clone(account))
    }

    /// Whether the tokens file is missing, or has no account although accounts are required. That is the node's fault,
    /// and no client's.
    pub fn admits_nobody(&self) -> bool {
        self.tokens()
            .is_some_and(|tokens| tokens.is_missing() || (self.policy().requires_accounts && tokens.is_empty()))
    }

    /// The name of a session's cookie.
    pub fn cookie_name(&self) -> &str {
        &self.0.cookie_name
    }

    /// Finds out whose request it is. To be called before it is checked.
    pub fn identify(&self, request: &mut Request) {
        let Some((tokens, operators)) = self.tokens().zip(self.operators()) else {
            return;
        };
        let by_connection = |request: &Request| {
            let client = client_of(request);
            // A proxy's certificate is its own, and not that of its visitors.
            if self.is_from_visitor(&client, request.headers()) {
                tokens.of_name(self.name_at_proxy(request)?)
            } else {
                tokens.of_certificate(client.certificate.as_deref()?)
            }
        };
        callers::identify(request, tokens, self.cookie_name(), (operators.now)(), by_connection);
    }

    /// The name under which the caller has signed on at a proxy, be it an account's or not.
    fn name_at_proxy<'a>(&self, request: &'a Request) -> Option<&'a str> {
        let operators = self.operators()?;
        let sign_on = operators.sign_on.as_ref()?;
        if !sign_on.is_proxy(&client_of(request)) {
            return None;
        }
        sign_on.name_in(request.headers(), &operators.own_names)
    }

    /// Whether a request has come through a proxy at which people sign on. The header shows that also if the proxy
    /// arrives from an address that `--sign-on-proxies` lacks, such as `::1` beside `127.0.0.1`.
    fn is_from_visitor(&self, client: &RemoteClient, headers: &HeaderMap) -> bool {
        let sign_on = self.operators().and_then(|operators| operators.sign_on.as_ref());
        sign_on.is_some_and(|sign_on| sign_on.is_proxy(client) || headers.contains_key(&sign_on.header))
    }

    /// Whether this node would show all messages to any visitor of another node's sign-on proxy, which connects as
    /// `proxy` and names its visitors in `header`.
    pub fn admits_visitors_of(&self, proxy: &RemoteClient, header: &HeaderName) -> bool {
        let headers = HeaderMap::from_iter([(header.clone(), HeaderValue::from_static("visitor"))]);
        let caller = Caller {
            has_certificate: true,
            ..self.caller_at(proxy, &headers)
        };
        decide(&self.policy(), &caller, Need::AllBodies) == Decision::Allow
    }

    /// Resolves when the account that the request has shown is revoked.
    pub fn revocation(&self, request: &Request) -> impl Future<Output = ()> + use<> {
        let holder = request.extensions().get::<Holder>().cloned();
        async {
            match holder {
                Some(mut holder) => holder.revoked.stopped().await,
                None => std::future::pending().await,
            }
        }
    }

    /// `--admin-networks`.
    pub fn admin_networks(&self) -> &[Network] {
        &self.0.settings.admin_networks
    }

    /// `--client-networks`.
    pub fn client_networks(&self) -> &[Network] {
        &self.0.settings.client_networks
    }

    /// What the HTTP ports demand of clients.
    pub fn policy(&self) -> Policy {
        Policy {
            requires_accounts: self.operators().is_some_and(|operators| operators.requires_accounts),
            has_auth_server: self.0.settings.auth_server.is_some(),
            certificate_at: self.0.settings.certificate_at,
            opens_routes_of_nsq: self.0.settings.opens_routes_of_nsq,
        }
    }

    /// Lets a request go on if its caller may do what it needs to. `describe` is called only if there is something to
    /// record.
    ///
    /// # Errors
    /// Why the request must not go on.
    pub async fn permit(
        &self,
        request: &Request,
        need: Need<'_>,
        recording: Recording,
        describe: impl FnOnce() -> AuditEntry,
    ) -> Result<Permit, Refusal> {
        let verdict = self.verdict(request, need).await;
        let is_recorded = recording == Recording::Usual && (need.is_change() || need.shows_bodies());
        if verdict.result.is_ok() && !is_recorded {
            return Ok(Permit(None));
        }
        let mut entry = describe();
        entry.unaudited &= verdict.may_skip_audit;
        if let Some(grants) = verdict.server_grants {
            entry.name_by(&grants);
        }
        if let Err(refusal) = verdict.result {
            // The caller may be anonymous because it has put its token into the query.
            if entry.identity.is_none() {
                entry.keep_only_names();
                entry.claimed_name = entry
                    .claimed_name
                    .or_else(|| self.name_at_proxy(request).map(str::to_owned));
            }
            self.note_refusal(entry, &refusal).await;
            return Err(refusal);
        }
        self.record_allowed(entry, need).await
    }

    async fn record_allowed(&self, mut entry: AuditEntry, need: Need<'_>) -> Result<Permit, Refusal> {
        let Some(auditor) = self.auditor().cloned() else {
            return Ok(Permit(None));
        };
        let occasion = if need.is_change() {
            Occasion::Change
        } else {
            Occasion::Read
        };
        if !auditor.record(&mut entry, occasion).await {
            log_refusal(&entry, &Refusal::Unaudited);
            return Err(Refusal::Unaudited);
        }
        if need.is_change() {
            Ok(Permit(Some(Box::new(BegunChange { auditor, entry }))))
        } else {
            Ok(Permit(None))
        }
    }

    /// Records what has happened already, and goes on whether or not that succeeds.
    pub async fn note(&self, mut entry: AuditEntry, occasion: Occasion) {
        if let Some(auditor) = self.auditor() {
            auditor.record(&mut entry, occasion).await;
        }
    }

    /// Logs, counts and records a refusal of access, at whichever port.
    pub async fn note_refusal(&self, entry: AuditEntry, refusal: &Refusal) {
        log_refusal(&entry, refusal);
        // Only known callers: a stranger must not make the status say anything.
        if entry.is_publish
            && let Some(account) = &entry.identity
            && let Some(operators) = self.operators()
        {
            let topic = entry.about.topic.as_deref().unwrap_or_default();
            self.0.refused.lock().note(account, topic, (operators.now)());
        }
        if *refusal == Refusal::Outsider
            && let Some((address, operators)) = entry.client.ip.zip(self.operators())
        {
            self.0.refused.lock().note_outsider(address, (operators.now)());
        }
        self.note(entry, Occasion::Refused(refusal::status_of(refusal))).await;
    }

    /// The known accounts whose publishes were refused in the last five minutes.
    pub fn refused_accounts(&self) -> Vec<RefusedAccount> {
        match self.operators() {
            Some(operators) => self.0.refused.lock().recent_accounts((operators.now)()),
            None => Vec::new(),
        }
    }

    /// The last address that was refused in the last five minutes for being outside the client networks.
    pub fn refused_outsider(&self) -> Option<IpAddr> {
        self.0.refused.lock().recent_outsider((self.operators()?.now)())
    }

    /// Records a consumer if it gets dead letters. It goes on while the trail is down, as all consumers do.
    pub async fn note_consumer(&self, mut entry: AuditEntry) {
        if entry.about.channel.as_ref().is_some_and(|name| name.ends_with(".dead")) {
            entry.unaudited = true;
            self.note(entry, Occasion::Read).await;
        }
    }

    /// Whether the caller may do this. Nothing is logged.
    pub async fn allows(&self, request: &Request, need: Need<'_>) -> bool {
        self.verdict(request, need).await.result.is_ok()
    }

    /// What the caller may do without naming a topic. Nothing is logged.
    pub async fn me(&self, request: &Request) -> Me {
        let mut refusal = self.verdict(request, Need::AllBodies).await.result.err();
        if refusal.is_none() {
            refusal = self.verdict(request, Need::Cluster).await.result.err();
        }
        let account = account_of(request);
        let role = match account {
            Some(account) => account.role,
            None if refusal.is_none() => Role::Operator,
            None => Role::Viewer,
        };
        let grants = account.iter().flat_map(|account| &account.grants);
        Me {
            role,
            name: account.map(|account| account.name.clone()),
            rights: grants.map(ToString::to_string).collect(),
            why: refusal.map(|refusal| format!("{refusal}. {}", refusal.code().advice())),
            may_sign_in: self.tokens().is_some(),
            signed_in: request.extensions().get::<callers::SignedIn>().is_some(),
        }
    }

    /// Whether a client may register a producer.
    pub fn may_register(&self, client: &RemoteClient) -> bool {
        let caller = Caller {
            uses_route_of_nsq: true,
            ..self.caller_of(client)
        };
        decide(&self.policy(), &caller, Need::Register) == Decision::Allow
    }

    async fn verdict(&self, request: &Request, need: Need<'_>) -> Verdict {
        let client = client_of(request);
        let secret = bearer(request);
        let own_names = self.operators().map_or(&[][..], |operators| &operators.own_names);
        let account = account_of(request).map(Arc::as_ref);
        // A proxy at which people sign on may pass its own tokens along.
        let is_token_unknown = || self.tokens().is_some() && !self.is_from_visitor(&client, request.headers());
        let caller = Caller {
            account,
            has_certificate: client.certificate.is_some(),
            has_secret: secret.is_some(),
            has_unknown_token: secret.is_some() && account.is_none() && is_token_unknown(),
            page: page_of(request.headers(), own_names),
            uses_other_host: is_for_foreign_host(request.headers(), own_names),
            uses_route_of_nsq: request.extensions().get::<RouteOfNsq>().is_some(),
            ..self.caller_at(&client, request.headers())
        };
        let mut decision = decide(&self.policy(), &caller, need);
        let mut server_grants = None;
        if decision == Decision::AskAuthServer
            && let Some(server) = &self.0.settings.auth_server
        {
            server_grants = server.grants_of(&client, secret.unwrap_or_default()).await;
            let server_grants = server_grants.as_deref();
            decision = decide(
                &self.policy(),
                &Caller {
                    server_grants,
                    ..caller
                },
                need,
            );
        }
        let result = match decision {
            Decision::Allow => Ok(()),
            Decision::Refuse(refusal) => Err(refusal),
            Decision::AskAuthServer => Err(Refusal::AuthFailed),
        };
        Verdict {
            result,
            server_grants,
            may_skip_audit: caller.may_skip_audit(),
        }
    }

    /// The address that stands for a client's machine. The nodes' machines count as one, because a client there has
    /// another address at each node.
    pub fn machine_of(&self, client: &RemoteClient) -> Option<IpAddr> {
        let cluster = self.0.settings.cluster.as_ref();
        let is_member = cluster
            .zip(client.ip)
            .is_some_and(|(cluster, ip)| (cluster.is_member)(ip));
        if client.is_here || is_member {
            Some(Ipv4Addr::LOCALHOST.into())
        } else {
            client.ip
        }
    }

    /// A caller of which only the connection is known.
    pub fn caller_of(&self, client: &RemoteClient) -> Caller<'static> {
        self.caller_at(client, &HeaderMap::new())
    }

    /// A caller of which only the place is known.
    fn caller_at(&self, client: &RemoteClient, headers: &HeaderMap) -> Caller<'static> {
        let settings = &self.0.settings;
        let sign_on = self.operators().and_then(|operators| operators.sign_on.as_ref());
        let whereabouts = Whereabouts {
            ip: client.ip,
            is_here: client.is_here,
            is_proxied: is_proxied(headers) || sign_on.is_some_and(|sign_on| headers.contains_key(&sign_on.header)),
        };
        let is_member = |ip| settings.cluster.as_ref().is_some_and(|cluster| (cluster.is_member)(ip));
        let mut caller = Caller {
            trust: Trust::of(&settings.admin_networks, whereabouts, is_member),
            client_trust: Trust::of(&settings.client_networks, whereabouts, is_member),
            ..Caller::default()
        };
        // Every visitor of a proxy has the proxy's address.
        if self.is_from_visitor(client, headers) {
            caller.client_trust = caller.client_trust.max(caller.trust.min(Trust::Nearby));
            caller.trust = Trust::Stranger;
        }
        caller
    }
}

fn log_refusal(entry: &AuditEntry, refusal: &Refusal) {
    counter!("nsquorum_requests_refused_total", "why" => refusal.name()).increment(1);
    let ip = entry.client.ip.map(tracing::field::display);
    tracing::warn!(client = ip, path = entry.path, "refused a request: {refusal}");
}
