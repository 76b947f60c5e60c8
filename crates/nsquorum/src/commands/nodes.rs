//! `nsquorum node`: which nodes belong to the cluster.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use nsquorum_api::cluster::{Node, Report, Topic};
use nsquorum_api::v1::{self, Action, ActionKind, GetNode};
use nsquorum_display::{bytes, duration, number, visible};
use nsquorum_node::cli::parse_duration;
use nsquorum_node::process::exit::Exit;

use super::changing::Changing;
use super::copy_progress::CopyProgress;
use super::output::{Common, facts, figure, or_dash, table, time};
use super::reaching::Nodes;
use super::status::{Names, Polling};
use super::{node_check, views};

/// Flags of `node`.
#[derive(Debug, Args)]
pub(crate) struct NodeCommands {
    #[command(subcommand)]
    command: NodeCommand,
}

#[derive(Debug, Subcommand)]
enum NodeCommand {
    /// List the nodes of the cluster and how many topics each keeps.
    #[command(visible_alias = "ls")]
    List(Common),
    /// Show a node's state, disk, speed and clients.
    Show {
        /// The node's id or name.
        node: String,
        #[command(flatten)]
        common: Common,
    },
    /// Say whether a node may be stopped now. The exit code is 0 if so, and 3 if not. For a forwarding node it says
    /// whether the cluster has all its messages, so that its disk may be deleted.
    Check {
        /// The node's id or name. Without it: the node that answers.
        node: Option<String>,
        /// Wait at most so long for the node's turn, so that nodes stop one after the other. This needs an operator,
        /// and takes 3s at least. A node that gets its turn hands over and fails /ready for 30s.
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        wait: Option<Duration>,
        #[command(flatten)]
        common: Common,
    },
    /// Move all topics away from a node. It goes on serving clients, through other nodes. Ctrl-C ends the command and
    /// not the move.
    Drain {
        /// The node's id or name.
        node: String,
        /// Let it keep topics again.
        #[arg(long)]
        undo: bool,
        #[command(flatten)]
        changing: Changing,
    },
    /// Remove a node for good, once its topics are on other nodes. It can come back with an empty directory only.
    /// Ctrl-C ends the command and not the removal; `drain --undo` does, as long as the node is there.
    Remove {
        /// The node's id or name.
        node: String,
        #[command(flatten)]
        changing: Changing,
    },
}

/// The node with this id, name or whole host name.
pub(super) fn find<'a>(report: &'a Report, wanted: &str) -> anyhow::Result<&'a Node> {
    let names = Names::of(&report.nodes);
    let is_it = |node: &&Node| node.id.to_string() == wanted || names.of_node(node.id) == wanted;
    let mut hosts = report
        .nodes
        .iter()
        .filter(|node| node.hostname.as_deref() == Some(wanted));
    let found = report
        .nodes
        .iter()
        .find(is_it)
        .or(hosts.next().filter(|_| hosts.next().is_none()));
    found.with_context(|| {
        format!("the cluster has no node {wanted}, or several of that name; `nsquorum node list` shows their ids")
    })
}

fn is_on(topic: &Topic, node: u64) -> bool {
    topic.group.replicas.iter().any(|replica| replica.node == node)
}

/// How many topics have a replica on the node.
fn topics_on(report: &Report, node: u64) -> usize {
    report.topics.iter().filter(|topic| is_on(topic, node)).count()
}

/// Carries the command out.
pub(crate) async fn run(commands: NodeCommands) -> anyhow::Result<Exit> {
    match commands.command {
        NodeCommand::List(common) => list(&common).await?,
        NodeCommand::Show { node, common } => {
            let node = figures_of(&common, &node).await?;
            common.say(&page(&node), &node)?;
        }
        NodeCommand::Check { node, wait, common } => {
            let find_id = |report: &Report| match &node {
                Some(node) => Ok(find(report, node)?.id),
                None => Ok(report.asked.node),
            };
            return node_check::run(&common, find_id, wait).await;
        }
        NodeCommand::Drain { node, undo, changing } => match undo {
            true => change(&changing, &node, ActionKind::UndrainNode).await?,
            false => change(&changing, &node, ActionKind::DrainNode).await?,
        },
        NodeCommand::Remove { node, changing } => {
            change(&changing, &node, ActionKind::RemoveNode).await?;
        }
    }
    Ok(Exit::Ok)
}

async fn list(common: &Common) -> anyhow::Result<()> {
    let report = common.nodes()?.report().await?;
    let names = Names::of(&report.nodes);
    let mut nodes: Vec<&Node> = report.nodes.iter().collect();
    if common.json {
        return nodes.into_iter().try_for_each(|node| {
            let json = serde_json::json!({
                "id": node.id, "name": names.of_node(node.id), "state": node.state, "draining": node.draining,
                "leaving": node.leaving, "topics": topics_on(&report, node.id),
            });
            common.say("", &json)
        });
    }
    nodes.sort_by_key(|node| names.of_node(node.id));
    let rows = nodes.into_iter().map(|node| {
        let state = match (node.leaving, node.draining) {
            (true, _) => "leaving",
            (false, true) => "draining",
            // Scripts split these rows at spaces, and take `up` for a node that serves.
            (false, false) => match node.health.as_str() {
                health @ ("sick" | "out" | "recovering" | "leaving" | "no_majority") => health,
                _ => &node.state,
            },
        };
        let topics = topics_on(&report, node.id);
        [
            names.of_node(node.id),
            state.to_owned(),
            topics.to_string(),
            node.id.to_string(),
        ]
    });
    common.say(&table(["NODE", "STATE", ">TOPICS", "ID"], rows), &())
}

async fn figures_of(common: &Common, wanted: &str) -> anyhow::Result<v1::Node> {
    let nodes = common.nodes()?;
    let node = find(&nodes.report().await?, wanted)?.id.to_string();
    Ok(nodes.answer(&GetNode { node }).await?.content)
}

fn page(node: &v1::Node) -> String {
    let disk = format!(
        "{} of {}",
        figure(node.disk_free_bytes, bytes),
        figure(node.disk_size_bytes, bytes)
    );
    let mut figures = vec![
        ("id", node.node.id.clone()),
        ("address", or_dash(node.http_address.as_ref())),
        ("zone", or_dash(node.zone.as_ref())),
        ("version", figure(node.version.clone(), String::from)),
        ("started", figure(node.started_at, time)),
        ("leads", number(node.leads)),
        ("replicas", number(node.replicas)),
        ("disk free", disk),
        ("sync p99", figure(node.sync_p99_seconds, duration)),
        ("publish p99", figure(node.publish_p99_seconds, duration)),
        ("clients", figure(node.connections, number)),
        ("memory", figure(node.memory_bytes, bytes)),
    ];
    figures.extend(
        node.disk_full_in_seconds
            .map(|seconds| ("disk full in", duration(seconds))),
    );
    figures.extend(
        node.clock_error_seconds
            .map(|seconds| ("clock ahead by", format!("{seconds:.1} s"))),
    );
    figures.extend(node.down_since.map(|since| ("down since", time(since))));
    figures.extend(node.cause.clone().map(|cause| ("cause", cause)));
    figures.extend(node.unfit_to_lead.clone().map(|why| ("unfit to lead", why)));
    figures.extend(node.must_stay.clone().map(|why| ("must stay", why)));
    format!(
        "node {}: {}\n{}",
        visible(&node.node.name),
        views::dated(views::node_state(node), node.current, node.measured_at),
        facts(figures)
    )
}

/// Drains or removes a node, or takes that back.
async fn change(changing: &Changing, wanted: &str, kind: ActionKind) -> anyhow::Result<()> {
    let (common, nodes) = (&changing.common, changing.common.nodes()?);
    let first = nodes.report().await?;
    let id = find(&first, wanted)?.id;
    let action = Action {
        node: Some(Names::of(&first.nodes).of_node(id)),
        ..Action::new(kind)
    };

    if !changing.change_cluster(action).await? {
        return Ok(());
    }
    match kind {
        ActionKind::UndrainNode => common.say(
            &format!("{wanted} may keep topics again"),
            &serde_json::json!({"id": id}),
        ),
        _ => until_empty(common, &nodes, &first, wanted, id, kind == ActionKind::RemoveNode).await,
    }
}

/// Says how many topics the node still keeps, until it keeps none, or does not belong to the cluster any more.
async fn until_empty(
    common: &Common,
    nodes: &Nodes,
    first: &Report,
    wanted: &str,
    id: u64,
    leaves: bool,
) -> anyhow::Result<()> {
    /// How long a node that did not take the command may still report that there is no drain.
    const UNKNOWN_MAX: Duration = Duration::from_secs(10);
    let (mut polling, begun) = (Polling::new(nodes, first), Instant::now());
    let (mut said, mut copies) = (None, CopyProgress::new());
    loop {
        let report = polling.next().await?;
        let left = match topics_left(&report, id) {
            Err(_) if begun.elapsed() < UNKNOWN_MAX && said.is_none() => continue,
            left => left.with_context(|| format!("{wanted} does not drain any more"))?,
        };
        let (topics, is_there) = (left.unwrap_or(0), left.is_some());
        let is_done = !is_there || topics == 0 && !leaves;
        if said != Some(topics) || is_done {
            said = Some(topics);
            let text = match topics {
                _ if !is_there => format!("{wanted} does not belong to the cluster any more; turn its service off"),
                0 => format!("{wanted} keeps no topics any more"),
                1 => "1 topic left to move".to_owned(),
                topics => format!("{topics} topics left to move"),
            };
            let json = serde_json::json!({"id": id, "topics": topics, "removed": !is_there});
            copies.beside(|| common.say(&text, &json))?;
        }
        if is_done {
            return Ok(());
        }
        copies.show(&polling.nodes, &report, |topic| is_on(topic, id)).await;
    }
}

/// How many topics a draining node has or is to get; `None` if it has left the cluster.
fn topics_left(report: &Report, id: u64) -> anyhow::Result<Option<usize>> {
    let Some(node) = report.nodes.iter().find(|node| node.id == id) else {
        return Ok(None);
    };
    anyhow::ensure!(node.draining, "somebody has taken that back");
    Ok(Some(topics_on(report, id).max(node.topics_left.unwrap_or(0))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_drain_waits_for_topics_on_their_way_to_the_node_and_fails_when_it_is_taken_back() {
        let nodes = json!([
            {"id": 1, "alive": true, "state": "up", "health": "fit", "leads": 0},
            {"id": 2, "alive": true, "state": "up", "health": "fit", "leads": 0, "draining": true, "topics_left": 8},
        ]);
        let (metadata, asked) = (
            nsquorum_api::cluster::Group::default(),
            nsquorum_api::cluster::Asked::default(),
        );
        let report = json!({
            "state": "ok", "problems": [], "replication_factor": 3, "nodes": nodes, "metadata": metadata, "topics": [],
            "asked": asked, "feature_level": 17, "details": [], "advice": [], "time": "2026-01-01T00:00:00Z",
            "lineage": "",
        });
        let report = serde_json::from_value(report).expect("as a node answers");
        assert!(topics_left(&report, 1).is_err());
        assert_eq!([2, 3].map(|id| topics_left(&report, id).unwrap()), [Some(8), None]);
    }
}
