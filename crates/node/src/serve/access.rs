//! Who may do what at a node.
//!
//! A node knows its peers and has an audit trail only when it has recovered. Lookup registrations and reloads of
//! the tokens begin earlier, so they watch an [`Access`] that is replaced once, after recovery.

use std::sync::Arc;

use nsquorum_admin::AuditTrail;
use nsquorum_environment::Environment;
use nsquorum_frontend::AuthSettings;
use nsquorum_http::{Access, AccessSettings, Auditor, ClusterAccess, Operators, Tokens};
use nsquorum_links::ClusterSecret;
use tokio::sync::watch;

use super::frontend_config::broadcast_address;
use super::tokens_file;
use crate::checks::open_choices;
use crate::cli::ServeArgs;
use crate::cluster::Peering;
use crate::compose::Node;
use crate::directory::privacy::random_key;
use crate::network::addresses::resolve;
use crate::process::exit::Exit;
use crate::process::stopped::Stopped;

/// The access of a node that has not recovered yet.
pub(super) struct StartingAccess {
    settings: AccessSettings,
    current: watch::Sender<Access>,
}

impl StartingAccess {
    /// Reads the file of tokens, and follows it from now on.
    pub(super) fn new(
        args: &ServeArgs,
        auth: Option<&AuthSettings>,
        secret: Option<&ClusterSecret>,
        environment: &Environment,
    ) -> Result<Self, Stopped> {
        let usage = |cause| Stopped {
            exit: Exit::Usage,
            cause,
        };
        let mut tokens = None;
        let mut file = Vec::new();
        if let Some(path) = &args.access.admin_tokens_file {
            file = tokens_file::read_valid(path).map_err(usage)?;
            open_choices::refuse_idle_rights(args, &file).map_err(usage)?;
            let audit_topic = args.console.audit_topic.as_ref().map(ToString::to_string);
            let loaded = Tokens::new(&session_secret(secret).map_err(usage)?, audit_topic);
            loaded.load(&file);
            tokens = Some(Arc::new(loaded));
        }
        let https_port = || resolve(&args.https_address).map_or(0, |address| address.port());
        let certificate_at = args.tls.needs_client_certificates().then(https_port);
        let operators = operators(args, tokens.clone(), environment);
        let settings = args.access.policy(certificate_at, auth, operators, environment);
        let current = watch::Sender::new(Access::new(settings.clone()));
        if let Some(path) = args.access.admin_tokens_file.clone()
            && let Some(tokens) = tokens
        {
            let following = tokens_file::follow(path, file, tokens, current.subscribe(), environment.clone());
            environment.spawn.spawn(Box::pin(following));
        }
        Ok(Self { settings, current })
    }

    pub(super) fn now(&self) -> Access {
        self.current.borrow().clone()
    }

    pub(super) fn follow(&self) -> watch::Receiver<Access> {
        self.current.subscribe()
    }

    /// The access of the node that has recovered.
    pub(super) fn in_cluster(self, node: &Node, trail: Option<Arc<AuditTrail>>) -> Access {
        let is_member_at = node.peering().map(Peering::is_member_at);
        let cluster = ClusterAccess {
            id: node.cluster_id().to_string(),
            is_member: Arc::new(move |address| is_member_at.as_ref().is_some_and(|is_member| is_member(address))),
            auditor: trail.map(|trail| -> Arc<dyn Auditor> { trail }),
        };
        let access = Access::new(AccessSettings {
            cluster: Some(cluster),
            ..self.settings
        });
        self.current.send_replace(access.clone());
        access
    }
}

fn operators(args: &ServeArgs, tokens: Option<Arc<Tokens>>, environment: &Environment) -> Operators {
    let own_names = match &args.access.admin_hosts[..] {
        [] => vec![broadcast_address(args)],
        names => names.iter().map(|name| name.trim().to_owned()).collect(),
    };
    let clock = Arc::clone(&environment.clock);
    Operators {
        tokens,
        own_names,
        sign_on: args.access.sign_on(),
        requires_accounts: args.access.require_accounts,
        now: Box::new(move || clock.wall().as_secs()),
    }
}

fn session_secret(secret: Option<&ClusterSecret>) -> anyhow::Result<Vec<u8>> {
    match secret {
        Some(secret) => Ok(secret.derived_key("nsquorum console sessions")),
        // Then a session holds at this node only, until it stops.
        None => Ok(random_key()?.to_vec()),
    }
}
