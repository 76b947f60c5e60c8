//! `nsquorum client`.

use clap::{Args, Subcommand};
use nsquorum_api::v1::{Action, ActionKind, GetClients};

use super::changing::Changing;
use super::output::Common;
use super::reaching::PAGE_ROWS;
use super::views;

/// Flags of `client`.
#[derive(Debug, Args)]
pub(crate) struct ClientCommands {
    #[command(subcommand)]
    command: ClientCommand,
}

#[derive(Debug, Subcommand)]
enum ClientCommand {
    /// List the TCP connections and HTTP workers of all nodes.
    #[command(visible_alias = "ls")]
    List {
        /// Only consumers of this topic.
        topic: Option<String>,
        /// Only consumers of this channel of it.
        channel: Option<String>,
        /// Only clients with this text in their names, address or topics.
        #[arg(long = "match", value_name = "TEXT")]
        matching: Option<String>,
        #[command(flatten)]
        common: Common,
    },
    /// Close a client's connection. It may reconnect.
    Disconnect {
        /// Its address and port, as the list shows them.
        address: String,
        /// Its node, if several have a client with this address.
        #[arg(long, value_name = "ID")]
        node: Option<String>,
        #[command(flatten)]
        changing: Changing,
    },
}

/// Carries the command out.
pub(crate) async fn run(commands: ClientCommands) -> anyhow::Result<()> {
    let (topic, channel, matching, common) = match commands.command {
        ClientCommand::List {
            topic,
            channel,
            matching,
            common,
        } => (topic, channel, matching, common),
        ClientCommand::Disconnect {
            address,
            node,
            changing,
        } => {
            return changing
                .act(Action {
                    client: Some(address),
                    node,
                    ..Action::new(ActionKind::DisconnectClient)
                })
                .await;
        }
    };
    let page = |after| GetClients {
        q: matching.clone(),
        limit: PAGE_ROWS,
        after,
        topic: topic.clone(),
        channel: channel.clone(),
        identity: None,
    };
    common.list(&common.nodes()?.list(page).await?, "no such clients", views::clients)
}
