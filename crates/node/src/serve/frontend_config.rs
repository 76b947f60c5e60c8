//! From flags to the settings of the TCP and HTTP servers. It reads the files of TLS.

use std::sync::Arc;

use anyhow::Context as _;
use nsquorum_environment::Environment;
use nsquorum_frontend::tls::{ClientTls, ServerTls};
use nsquorum_frontend::{ClientMemory, FrontendConfig};

use super::addresses::{host_name, resolve};
use crate::cli::{ServeArgs, TlsRequirement};
use crate::exit::Exit;
use crate::privacy::warn_of_open_key;

pub(super) fn frontend_config(args: &ServeArgs, environment: &Environment) -> anyhow::Result<FrontendConfig> {
    let hostname = host_name();
    let building = "failed to build TLS config";
    let tls = args.tls.settings();
    let roots = args.tls.tls_root_ca_file.as_deref();
    let client_tls = || ClientTls::load(roots, args.tls.min_version());
    let auth = args.session.auth(client_tls).context(building)?;
    if let Some(key) = &args.tls.tls_key {
        warn_of_open_key(key);
    }
    let https_port = || resolve(&args.https_address).map_or(0, |address| address.port());
    let certificate_at = args.tls.needs_client_certificates().then(https_port);
    Ok(FrontendConfig {
        limits: args.limits(),
        features: args.session.features(),
        tls: tls
            .map(|settings| ServerTls::load(&settings))
            .transpose()
            .context(building)?,
        tls_required: args.tls.requirement() != TlsRequirement::Nobody,
        access: args.access.policy(certificate_at, auth.as_ref(), environment),
        auth,
        client_memory: client_memory(args),
        max_channel_consumers: args.session.max_channel_consumers(),
        topology: args.session.topology(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        publish_timeout: args.publish_timeout,
        broadcast_address: args.broadcast_address.clone().unwrap_or_else(|| hostname.clone()),
        hostname: args.node_name.clone().unwrap_or(hostname),
        started_at: environment.clock.wall(),
        // Damage on the disk does not heal; another replica, or a backup, has to take over.
        on_corruption: Arc::new(|_| Exit::ImpossibleData.now()),
    })
}

/// An eighth of the budget for what clients do not read. Compressors are beside the budget, as connections are: few
/// nodes have any.
fn client_memory(args: &ServeArgs) -> ClientMemory {
    let budget = usize::try_from(args.memory_budget).unwrap_or(usize::MAX);
    ClientMemory::new(budget / 8, budget)
}
