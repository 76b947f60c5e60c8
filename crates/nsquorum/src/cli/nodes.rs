//! `nsquorum node`: which nodes belong to the cluster.

use std::io::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};

use super::copy_progress::CopyProgress;
use crate::complaint::complain;
use crate::exit::Exit;
use crate::status::{AskedArgs, Names, Node, Report, Topic, change, report};

/// Between two looks at how far the cluster is.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Flags of `node`.
#[derive(Debug, Args)]
pub(crate) struct NodeCommands {
    #[command(subcommand)]
    command: NodeCommand,
}

#[derive(Debug, Subcommand)]
enum NodeCommand {
    /// List the nodes of the cluster and how many topics each keeps.
    List(Common),
    /// Move all topics away from a node. It goes on serving clients, through other nodes. Ctrl-C ends the command and
    /// not the move.
    Drain {
        /// The node's id or name.
        node: String,
        /// Let it keep topics again.
        #[arg(long)]
        undo: bool,
        #[command(flatten)]
        common: Common,
    },
    /// Remove a node for good, once its topics are on other nodes. It can come back with an empty directory only.
    /// Ctrl-C ends the command and not the removal; `drain --undo` does, as long as the node is there.
    Remove {
        /// The node's id or name.
        node: String,
        #[command(flatten)]
        common: Common,
    },
}

#[derive(Debug, Args)]
pub(super) struct Common {
    #[command(flatten)]
    pub(super) asked: AskedArgs,
    /// Print JSON, an object a line.
    #[arg(long)]
    pub(super) json: bool,
}

impl Common {
    /// Prints what has happened, for people or for programs.
    pub(super) fn say(&self, text: &str, json: &serde_json::Value) -> anyhow::Result<()> {
        let mut out = std::io::stdout().lock();
        match self.json {
            true => writeln!(out, "{json}")?,
            false => writeln!(out, "{text}")?,
        }
        Ok(())
    }
}

/// The node with this id or name.
pub(super) fn find<'a>(report: &'a Report, wanted: &str) -> anyhow::Result<&'a Node> {
    let names = Names::of(&report.nodes);
    let is_it = |node: &&Node| node.id.to_string() == wanted || names.of_node(node.id) == wanted;
    let found = report.nodes.iter().find(is_it);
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

/// Names the nodes that do not answer, if they are others than the last time: a move may have to wait for them.
pub(super) fn report_silent_nodes(report: &Report, told: &mut Vec<String>) {
    let names = Names::of(&report.nodes);
    let missing = report.nodes.iter().filter(|node| !node.alive);
    let missing: Vec<String> = missing.map(|node| names.of_node(node.id)).collect();
    if !missing.is_empty() && missing != *told {
        complain(&format!(
            "no answer from {}; the move may have to wait",
            missing.join(", ")
        ));
    }
    *told = missing;
}

/// Carries the command out.
pub(crate) async fn run(commands: NodeCommands) -> anyhow::Result<Exit> {
    match commands.command {
        NodeCommand::List(common) => list(&common).await?,
        NodeCommand::Drain { node, undo, common } => drain(&common, &node, undo).await?,
        NodeCommand::Remove { node, common } => {
            let id = find(&report(&common.asked).await?, &node)?.id;
            change(&common.asked, &format!("/cluster/node/remove?node={id}")).await?;
            until_empty(&common, &node, id, true).await?;
        }
    }
    Ok(Exit::Ok)
}

async fn list(common: &Common) -> anyhow::Result<()> {
    let report = report(&common.asked).await?;
    let names = Names::of(&report.nodes);
    if !common.json {
        common.say("NODE            STATE        TOPICS  ID", &serde_json::Value::Null)?;
    }
    for node in &report.nodes {
        let (name, topics) = (names.of_node(node.id), topics_on(&report, node.id));
        let state = if node.leaving {
            "leaving"
        } else if node.draining {
            "draining"
        } else {
            node.state.as_str()
        };
        let json = serde_json::json!({
            "id": node.id, "name": name, "state": node.state, "draining": node.draining, "leaving": node.leaving,
            "topics": topics,
        });
        common.say(&format!("{name:<14}  {state:<11}  {topics:>6}  {}", node.id), &json)?;
    }
    Ok(())
}

async fn drain(common: &Common, wanted: &str, undo: bool) -> anyhow::Result<()> {
    let first = report(&common.asked).await?;
    let id = find(&first, wanted)?.id;
    let action = if undo { "undrain" } else { "drain" };
    change(&common.asked, &format!("/cluster/node/{action}?node={id}")).await?;
    if undo {
        return common.say(
            &format!("{wanted} may keep topics again"),
            &serde_json::json!({"id": id}),
        );
    }
    until_empty(common, wanted, id, false).await
}

/// Says how many topics the node still keeps, until it keeps none, or does not belong to the cluster any more.
async fn until_empty(common: &Common, wanted: &str, id: u64, leaves: bool) -> anyhow::Result<()> {
    let (mut said, mut missing, mut copies) = (None, Vec::new(), CopyProgress::default());
    loop {
        // The node that was asked may be restarting.
        match report(&common.asked).await {
            Ok(report) => {
                let (topics, is_there) = (topics_on(&report, id), report.nodes.iter().any(|node| node.id == id));
                let is_done = !is_there || topics == 0 && !leaves;
                if said != Some(topics) || is_done {
                    said = Some(topics);
                    let text = match topics {
                        _ if !is_there => {
                            format!("{wanted} does not belong to the cluster any more; turn its service off")
                        }
                        0 => format!("{wanted} keeps no topics any more"),
                        1 => "1 topic left to move".to_owned(),
                        topics => format!("{topics} topics left to move"),
                    };
                    common.say(
                        &text,
                        &serde_json::json!({"id": id, "topics": topics, "removed": !is_there}),
                    )?;
                }
                if is_done {
                    return Ok(());
                }
                report_silent_nodes(&report, &mut missing);
                copies.print_if_due(&report, |topic| is_on(topic, id));
            }
            Err(error) => complain(&format!("{error:#}")),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
