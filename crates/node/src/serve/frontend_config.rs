//! From flags to the settings of the TCP and HTTP servers. It reads the files of TLS.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use nsquorum_environment::Environment;
use nsquorum_frontend::tls::{ClientTls, ServerTls};
use nsquorum_frontend::{AuthSettings, ClientMemory, FrontendConfig};
use nsquorum_http::Access;

use crate::cli::{ServeArgs, TlsRequirement};
use crate::directory::privacy::warn_of_open_key;
use crate::network::addresses::host_name;
use crate::process::exit::Exit;

/// The settings that come from the files of TLS.
pub(super) struct TlsFiles {
    pub(super) server: Option<ServerTls>,
    /// Auth servers may be asked over TLS.
    pub(super) auth: Option<AuthSettings>,
}

impl TlsFiles {
    pub(super) fn read(args: &ServeArgs) -> anyhow::Result<Self> {
        let building = "failed to build TLS config";
        let roots = args.tls.tls_root_ca_file.as_deref();
        let client_tls = || ClientTls::load(roots, args.tls.min_version());
        let auth = args.session.auth(client_tls).context(building)?;
        if let Some(key) = &args.tls.tls_key {
            warn_of_open_key(key);
        }
        let server = args.tls.settings().map(|settings| ServerTls::load(&settings));
        let server = server.transpose().context(building)?;
        Ok(Self { server, auth })
    }
}

pub(super) fn broadcast_address(args: &ServeArgs) -> String {
    args.broadcast_address.clone().unwrap_or_else(host_name)
}

pub(super) fn frontend_config(
    args: &ServeArgs,
    tls: TlsFiles,
    access: Access,
    environment: &Environment,
) -> FrontendConfig {
    FrontendConfig {
        limits: args.limits(),
        features: args.session.features(),
        tls: tls.server,
        tls_required: args.tls.requirement() != TlsRequirement::Nobody,
        access,
        auth: tls.auth,
        client_memory: client_memory(args),
        max_channel_consumers: args.session.max_channel_consumers(),
        topology: args.session.topology(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        publish_timeout: args.publish_timeout,
        lease_max: lease_max(args),
        delay_max: delay_max(args),
        drain: nsquorum_frontend::Drain::new(args.consumer_drain),
        broadcast_address: broadcast_address(args),
        hostname: args.node_name.clone().unwrap_or_else(host_name),
        started_at: environment.clock.wall(),
        // Damage on the disk does not heal; another replica, or a backup, has to take over.
        on_corruption: Arc::new(|_| Exit::ImpossibleData.now()),
    }
}

/// A worker renews its lease for as long as it lives, so nsqd's 15 minutes would only make a long job run twice.
fn lease_max(args: &ServeArgs) -> Duration {
    if args.given.contains("max-msg-timeout") {
        args.max_msg_timeout
    } else {
        Duration::from_hours(12)
    }
}

/// nsqd's hour would bring a worker's reminder weeks early. The log has no room for a delay of 50 days.
fn delay_max(args: &ServeArgs) -> Duration {
    if args.given.contains("max-req-timeout") {
        args.max_req_timeout
    } else {
        Duration::from_hours(49 * 24)
    }
}

/// An eighth of the budget for what clients do not read. Compressors are beside the budget, as connections are: few
/// nodes have any.
fn client_memory(args: &ServeArgs) -> ClientMemory {
    let budget = usize::try_from(args.memory_budget).unwrap_or(usize::MAX);
    ClientMemory::new(budget / 8, budget)
}
