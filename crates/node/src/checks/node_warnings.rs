//! Warnings that only the asked node can give, from its flags and its directory.

use nsquorum_consensus::ClusterStatus;
use nsquorum_http::{Access, Tokens};
use nsquorum_storage::former_nodes;

use super::open_choices::{CHOOSE_ACCOUNTS, has_chosen_accounts};
use crate::cli::ServeArgs;

/// Each is what follows the node's name in a sentence, and what to do.
pub(crate) fn of(args: &ServeArgs, access: Access) -> impl Fn(&ClusterStatus) -> Vec<(String, String)> + use<> {
    let (names_peers, directory) = (args.has_company(), args.data_path.clone());
    let has_chosen_accounts = has_chosen_accounts(args);
    move |status| {
        let mut warnings = Vec::new();
        if !has_chosen_accounts && access.tokens().is_some_and(Tokens::has_rights_of_clients) {
            let text = "has accounts with the rights publish, consume or create, which limit no client in \
                        --client-networks";
            warnings.push((text.to_owned(), CHOOSE_ACCOUNTS.to_owned()));
        }
        if !names_peers && status.nodes.len() > 1 {
            warnings.push((
                "has neither --join nor --cluster-seeds, so with an empty disk it would begin a cluster of its own \
                 if no member reached it"
                    .to_owned(),
                "Add --join with the peer addresses of the others.".to_owned(),
            ));
        }
        // A folder that cannot be listed was logged at the start.
        for former in former_nodes(&directory).unwrap_or_default() {
            let text = format!(
                "keeps the old data of node {former} in former/ until its topics are copied, or until the copy needs \
                 the space"
            );
            warnings.push((text, String::new()));
        }
        warnings
    }
}
