//! The flags that say who may be a client, and who may administer.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use nsquorum_access::{Network, ProxyAddresses};
use nsquorum_environment::Environment;
use nsquorum_frontend::{AuthSettings, HttpAuthority};
use nsquorum_http::{AccessSettings, AuthServer, Operators, SignOn};
use reqwest::header::HeaderName;

use super::heading;

/// Flags about who may do what over HTTP and at the lookup service.
#[derive(Debug, Args)]
pub struct AccessArgs {
    /// From where callers without an account may publish, consume and see names, beside --admin-networks, whose values
    /// it takes. The default is `all` with --require-accounts, an auth server or verified client certificates.
    #[arg(long, value_name = "NETWORK,...", value_delimiter = ',', default_value = "local,cluster",
        help_heading = heading::ACCESS)]
    pub client_networks: Vec<Network>,
    /// From where topics and channels may be created, deleted, emptied, paused and tombstoned, producers registered
    /// and settings changed: `local` is this machine, `localhost` only 127.0.0.1 and ::1, `cluster` the other nodes,
    /// `all` everywhere, `none` nowhere; or addresses and networks such as 10.0.0.0/8, which need neither AUTH nor a
    /// certificate for it.
    #[arg(long, value_name = "NETWORK,...", value_delimiter = ',', default_value = "local,cluster",
        help_heading = heading::ACCESS)]
    pub admin_networks: Vec<Network>,
    /// A file with a line `NAME ROLE SHA256 [RIGHT...]` for each token or client certificate. `nsquorum token new`
    /// makes one. Changes count within three seconds.
    #[arg(long, value_name = "FILE", help_heading = heading::ACCESS)]
    pub admin_tokens_file: Option<PathBuf>,
    /// Every client needs a token or certificate of --admin-tokens-file, and has only its rights. Anonymous callers
    /// get only health checks and the lookup of a topic.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "false",
        default_missing_value = "true", value_parser = super::boolean::parse, action = clap::ArgAction::Set,
        help_heading = heading::ACCESS)]
    pub require_accounts: bool,
    /// Host names under which browsers without a token may see bodies and change things, beside addresses and
    /// localhost [default: the broadcast address].
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', help_heading = heading::ACCESS)]
    pub admin_hosts: Vec<String>,
    /// The addresses of proxies at which people sign on. In a request from there, --sign-on-header names an account of
    /// --admin-tokens-file. The address itself then grants nothing.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',', help_heading = heading::ACCESS)]
    pub sign_on_proxies: Vec<ProxyAddresses>,
    /// The header in which those proxies name the user, as with nsqadmin's --acl-http-header. It counts only under the
    /// names of --admin-hosts.
    #[arg(long, value_name = "NAME", default_value = "X-Forwarded-User", help_heading = heading::ACCESS)]
    sign_on_header: HeaderName,
    /// Clients may use nsqd's own routes without any proof, as in nsqd.
    #[arg(skip)]
    pub is_as_in_nsqd: bool,
}

impl AccessArgs {
    /// `--admin-hosts`, in lower case.
    pub(crate) fn admin_host_names(&self) -> Vec<String> {
        self.admin_hosts.iter().map(|name| name.trim().to_lowercase()).collect()
    }

    /// `None` without `--sign-on-proxies`.
    pub(crate) fn sign_on(&self) -> Option<SignOn> {
        if self.sign_on_proxies.is_empty() {
            return None;
        }
        Some(SignOn {
            proxies: self.sign_on_proxies.clone(),
            header: self.sign_on_header.clone(),
        })
    }

    /// The policy. `certificate_at` is the port of HTTPS if clients must show a certificate, `auth` says who is asked
    /// if they must AUTH.
    pub(crate) fn policy(
        &self,
        certificate_at: Option<u16>,
        auth: Option<&AuthSettings>,
        operators: Operators,
        environment: &Environment,
    ) -> AccessSettings {
        let auth_server = |auth: &AuthSettings| -> Arc<dyn AuthServer> {
            Arc::new(HttpAuthority::new(auth.clone(), environment.clone()))
        };
        AccessSettings {
            admin_networks: self.admin_networks.clone(),
            client_networks: self.client_networks.clone(),
            opens_routes_of_nsq: self.is_as_in_nsqd,
            certificate_at,
            auth_server: auth.map(auth_server),
            operators: Some(Arc::new(operators)),
            cluster: None,
        }
    }
}
