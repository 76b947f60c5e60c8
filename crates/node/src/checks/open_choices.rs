//! What an operator has to decide about clients, because either guess would harm: a node does not start without it.

use nsquorum_access::{Account, Network, TokensFile};
use nsquorum_storage::IDENTITY_FILE;

use crate::cli::ServeArgs;
use crate::network::addresses::{is_own_address, resolve};
use crate::process::stopped::Stopped;

pub(crate) const CHOOSE_ACCOUNTS: &str =
    "Set --require-accounts, or write --require-accounts=false if clients need no account.";

/// A cluster of several machines has its clients on further ones. Stopping here ends a rolling upgrade at its first
/// node, where the default would shut those clients out of all nodes.
pub(crate) fn refuse_unnamed_clients(args: &ServeArgs) -> Result<(), Stopped> {
    if args.given.contains("client-networks") || args.access.admin_networks.iter().any(Network::is_everywhere) {
        return Ok(());
    }
    let is_elsewhere = |peer: &&String| !resolve(peer).is_ok_and(is_own_address);
    let Some(peer) = args.cluster_seeds.iter().chain(&args.join).find(is_elsewhere) else {
        return Ok(());
    };
    Err(Stopped::usage(format!(
        "{peer} is another machine, so say who may publish and consume: set --require-accounts, or --client-networks \
         (NSQUORUM_CLIENT_NETWORKS) to networks such as local,cluster,10.0.0.0/8, or to `all`"
    )))
}

/// Whether the operator has said what clients must prove.
pub(crate) fn has_chosen_accounts(args: &ServeArgs) -> bool {
    args.given.contains("require-accounts") || !args.session.auth_addresses().is_empty()
}

/// Refuses rights that only seem to limit clients. A node that has data starts, so that no cluster is locked out.
pub(crate) fn refuse_idle_rights(args: &ServeArgs, tokens_file: &[u8]) -> anyhow::Result<()> {
    if has_chosen_accounts(args) || args.data_path.join(IDENTITY_FILE).exists() {
        return Ok(());
    }
    let accounts = TokensFile::parse(tokens_file, None).accounts;
    anyhow::ensure!(
        !accounts.values().any(Account::has_rights_of_client),
        "--admin-tokens-file has the rights publish, consume or create, which would limit no client. {CHOOSE_ACCOUNTS}"
    );
    Ok(())
}
