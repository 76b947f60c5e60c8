//! Where a node with an empty directory gets its cluster from, and whether a used directory fits these settings.

use std::collections::BTreeSet;
use std::path::Path;

use nsquorum_storage::{Identity, has_begun_anew, has_no_peers};

use crate::cli::ServeArgs;
use crate::process::stopped::Stopped;

/// The peer addresses in the settings. Without any the node is a cluster of one.
#[derive(Clone, Debug)]
pub(crate) struct Beginning {
    /// The founders. A node that is not among them joins them.
    pub(crate) seeds: BTreeSet<String>,
    /// Other nodes that may have a cluster.
    pub(crate) join: BTreeSet<String>,
}

impl Beginning {
    /// Checks the flags. `address` is the node's own.
    pub(crate) fn of(args: &ServeArgs, address: &str) -> Result<Self, Stopped> {
        let seeds: BTreeSet<String> = args.cluster_seeds.iter().cloned().collect();
        let join: BTreeSet<String> = args.join.iter().filter(|other| *other != address).cloned().collect();
        if seeds.is_empty() && join.is_empty() && !args.join.is_empty() {
            return Err(Stopped::usage(format!(
                "--join {address} names this node itself; name a member"
            )));
        }
        // A guessed address that is no seed is more often a founder under another name than a further node.
        if !seeds.is_empty() && !seeds.contains(address) && args.peer_broadcast_address.is_none() {
            return Err(Stopped::usage(format!(
                "this node's own address {address} is not one of --cluster-seeds {}; name it with \
                 --peer-broadcast-address: one of the seeds for a founder, another address for a node that joins them",
                args.cluster_seeds.join(",")
            )));
        }
        Ok(Self { seeds, join })
    }

    pub(crate) fn addresses(&self) -> BTreeSet<String> {
        &self.seeds | &self.join
    }

    /// Whether `--join` is without effect, because `restore` or `recover` has made the directory a new cluster.
    pub(crate) fn is_new_cluster_despite_join(&self, directory: &Path) -> bool {
        self.seeds.is_empty() && !self.join.is_empty() && has_begun_anew(directory)
    }

    /// Refuses a directory that is not the one that the settings mean.
    pub(crate) fn check(&self, directory: &Path, identity: &Identity, address: &str) -> Result<(), Stopped> {
        if self.is_new_cluster_despite_join(directory) {
            return Ok(());
        }
        let is_alone = has_no_peers(directory, identity);
        let known_as = own_address(identity);
        let (has_seeds, has_join) = (!self.seeds.is_empty(), !self.join.is_empty());
        let complaint = match known_as {
            Some(known_as) if known_as == address => return Ok(()),
            _ if is_alone && (has_seeds || has_join) => format!(
                "the data directory is a cluster of one{}, so it cannot found or join another. To keep its messages, \
                 start it without --cluster-seeds, --cluster-expect and --join, and let the others join it. If it \
                 was restored just now, empty it and restore again with --peer-broadcast-address {address}. To add \
                 this node to a cluster, give it an empty directory (an image of a machine must not hold a used one)",
                known_as.map_or(String::new(), |known_as| format!(" at {known_as}, not at {address}"))
            ),
            // Without addresses it would wait for the others for ever, since these do not find it.
            Some(known_as) if has_seeds || (!has_join && !identity.lists_no_others()) => format!(
                "the data directory is that of the node at {known_as}, and this node is at {address}. If that node \
                 still exists, correct the address or give this one an empty directory. If the node has moved, start \
                 it with --join {} in place of --cluster-seeds and --cluster-expect",
                others(identity)
            ),
            _ => return Ok(()),
        };
        Err(Stopped::usage(complaint))
    }
}

/// The address with which the node began its cluster. A node that has joined has none.
fn own_address(identity: &Identity) -> Option<&str> {
    let own = identity
        .members
        .iter()
        .find(|member| member.node == identity.node.get());
    own.map(|member| member.address.as_str())
}

fn others(identity: &Identity) -> String {
    let others = identity
        .members
        .iter()
        .filter(|member| member.node != identity.node.get());
    let addresses: Vec<_> = others.map(|member| member.address.as_str()).collect();
    if addresses.is_empty() {
        "ANOTHER-NODE:4170".to_owned()
    } else {
        addresses.join(",")
    }
}

/// Refuses the directory of a cluster's member for a node without a peer port: it would wait for the others for ever.
pub(crate) fn refuse_member(identity: &Identity) -> Result<(), Stopped> {
    if identity.members.is_empty() {
        return Ok(());
    }
    Err(Stopped::usage(format!(
        "the data directory belongs to a cluster, and this node has no port for its peers; start it with \
         --peer-address {} and the cluster's --cluster-secret-file, if it has one",
        own_address(identity).unwrap_or("THIS-NODE:4170")
    )))
}
