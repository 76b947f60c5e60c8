//! `nsquorum hosts`.

use clap::{Args, Subcommand};
use nsquorum_api::v1::{Action, ActionKind, GetHosts, Host};
use nsquorum_display::number;

use super::changing::Changing;
use super::output::{Common, figure, or_dash, table, time};

/// Flags of `hosts`.
#[derive(Debug, Args)]
pub(crate) struct HostCommands {
    #[command(subcommand)]
    command: HostCommand,
}

#[derive(Debug, Subcommand)]
enum HostCommand {
    /// List the forwarding nodes that report to the cluster, the worst first.
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        common: Common,
    },
    /// Let the forwarding nodes of a cluster that is gone forward to this one.
    Adopt {
        /// The other cluster's id, as `status` shows it on a waiting host.
        cluster: String,
        /// The hosts first resend their copies of what that cluster has taken. Works also after an adoption.
        #[arg(long)]
        resend: bool,
        #[command(flatten)]
        changing: Changing,
    },
    /// Stop warning of a forwarding node that is gone.
    Forget {
        /// Its name or id.
        host: String,
        #[command(flatten)]
        changing: Changing,
    },
}

/// Carries the command out.
pub(crate) async fn run(commands: HostCommands) -> anyhow::Result<()> {
    match commands.command {
        HostCommand::List { common } => {
            let hosts = common.nodes()?.get(&GetHosts {}).await?.items;
            common.list(&hosts, "no forwarding node has reported", as_table)
        }
        HostCommand::Adopt {
            cluster,
            resend,
            changing,
        } => {
            let action = Action {
                cluster: Some(cluster),
                resend,
                ..Action::new(ActionKind::AdoptHosts)
            };
            changing.act(action).await
        }
        HostCommand::Forget { host, changing } => {
            let action = Action {
                host: Some(host),
                ..Action::new(ActionKind::ForgetHost)
            };
            changing.act(action).await
        }
    }
}

fn as_table(hosts: &[Host]) -> String {
    let row = |host: &Host| {
        [
            host.name.clone(),
            host.state.to_string(),
            figure(host.waiting, number),
            figure(host.dead_letters, number),
            figure(host.keeps, |keeps| if keeps { "yes" } else { "no" }.to_owned()),
            figure(host.reported_at, time),
            or_dash(host.account.as_ref()),
            host.id.clone(),
        ]
    };
    table(
        [
            "HOST", "STATE", ">WAITING", ">DEAD", "KEEPS", "REPORTED", "ACCOUNT", "ID",
        ],
        hosts.iter().map(row),
    )
}
