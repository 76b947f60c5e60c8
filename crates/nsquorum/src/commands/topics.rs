//! `nsquorum topic`: what is done to topics, and where they are kept.

use anyhow::Context as _;
use clap::{Args, Subcommand};
use nsquorum_api::cluster::Report;
use nsquorum_api::v1::{Action, ActionKind, Sort};
use nsquorum_node::process::complaint::complain;
use nsquorum_protocol::TopicName;

use super::changing::{Changing, on_topic};
use super::copy_progress::CopyProgress;
use super::nodes::find;
use super::output::Common;
use super::reaching::Nodes;
use super::settings;
use super::status::{Names, Polling};
use super::topic_pages::{self, nodes_of};

/// Flags of `topic`.
#[derive(Debug, Args)]
pub(crate) struct TopicCommands {
    #[command(subcommand)]
    command: TopicCommand,
}

/// Which topic is changed.
#[derive(Debug, Args)]
struct Changed {
    /// The topic.
    topic: TopicName,
    #[command(flatten)]
    changing: Changing,
}

#[derive(Debug, Subcommand)]
enum TopicCommand {
    /// List the topics with their metrics and nodes, and the progress of replicas that are being copied.
    #[command(visible_alias = "ls")]
    List {
        /// name, oldest, waiting, dead, rate or bytes.
        #[arg(long, value_name = "ORDER", default_value = "name")]
        sort: Sort,
        #[command(flatten)]
        common: Common,
    },
    /// Show a topic's settings, metrics, channels and replicas.
    Show {
        /// The topic.
        topic: TopicName,
        #[command(flatten)]
        common: Common,
    },
    /// Print topics and their channels as a file for `nsquorum apply`.
    Export {
        /// Only these. Without any: all but ephemeral ones and the audit topic.
        topics: Vec<TopicName>,
        #[command(flatten)]
        asked: super::reaching::AskedArgs,
    },
    /// Create a topic.
    Create(Changed),
    /// Change settings of a topic, which is created if it is missing.
    #[command(after_help = settings::topic_help())]
    Set {
        #[command(flatten)]
        changed: Changed,
        /// The settings.
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = settings::parse_setting)]
        settings: Vec<(String, String)>,
        /// Change a key rule although messages have keys of the old one, or shorten dedup_window.
        #[arg(long)]
        force: bool,
    },
    /// Hold new messages back from the topic's channels. Publishing goes on.
    Pause(Changed),
    /// Let the messages of a paused topic go on.
    Unpause(Changed),
    /// Drop the messages that no channel has yet. That cannot be undone.
    Empty(Changed),
    /// Delete a topic with all its channels and messages. That cannot be undone.
    Delete(Changed),
    /// End the advice that a restore has lost this topic.
    DismissLoss(Changed),
    /// Set how many nodes keep a topic.
    Replicas {
        #[command(flatten)]
        changed: Changed,
        /// How many, from 1 to 9.
        #[arg(value_parser = clap::value_parser!(u8).range(1..=9))]
        replicas: u8,
    },
    /// Move a topic from one node to another. Ctrl-C ends the command and not the move.
    Move {
        #[command(flatten)]
        changed: Changed,
        /// The node that keeps it now: its id or name.
        #[arg(long, value_name = "ID")]
        from: String,
        /// The node that shall keep it instead.
        #[arg(long, value_name = "ID")]
        to: String,
    },
}

/// Carries the command out.
pub(crate) async fn run(commands: TopicCommands) -> anyhow::Result<()> {
    let act = async |kind, Changed { topic, changing }| changing.act(on_topic(kind, &topic)).await;
    let destroy = async |kind, Changed { topic, changing }| changing.destroy(on_topic(kind, &topic)).await;
    match commands.command {
        TopicCommand::List { sort, common } => topic_pages::list(&common, sort).await,
        TopicCommand::Show { topic, common } => topic_pages::show(&common, &topic).await,
        TopicCommand::Export { topics, asked } => super::apply::export(&asked.nodes()?, topics).await,
        TopicCommand::Create(changed) => act(ActionKind::CreateTopic, changed).await,
        TopicCommand::Pause(changed) => act(ActionKind::PauseTopic, changed).await,
        TopicCommand::Unpause(changed) => act(ActionKind::UnpauseTopic, changed).await,
        TopicCommand::DismissLoss(changed) => act(ActionKind::DismissLoss, changed).await,
        TopicCommand::Empty(changed) => destroy(ActionKind::EmptyTopic, changed).await,
        TopicCommand::Delete(changed) => destroy(ActionKind::DeleteTopic, changed).await,
        TopicCommand::Set {
            changed,
            settings,
            force,
        } => {
            let action = Action {
                force,
                ..on_topic(ActionKind::ConfigureTopic, &changed.topic)
            };
            settings::set(&changed.changing, action, settings).await
        }
        TopicCommand::Replicas { changed, replicas } => set_replicas(&changed, replicas).await,
        TopicCommand::Move { changed, from, to } => move_replica(&changed, &from, &to).await,
    }
}

async fn set_replicas(Changed { topic, changing }: &Changed, replicas: u8) -> anyhow::Result<()> {
    let action = Action {
        count: Some(replicas.into()),
        ..on_topic(ActionKind::SetReplicas, topic)
    };

    if !changing.change_cluster(action).await? {
        return Ok(());
    }
    let text = match replicas {
        1 => format!("{topic} keeps one replica: if that node's disk is lost, so is the topic"),
        _ => format!("{topic} gets {replicas} replicas, if the cluster has so many nodes"),
    };
    let json = serde_json::json!({"topic": topic.as_str(), "replicas": replicas});
    changing.common.say(&text, &json)
}

async fn move_replica(Changed { topic, changing }: &Changed, from: &str, to: &str) -> anyhow::Result<()> {
    let nodes = changing.common.nodes()?;
    let first = nodes.report().await?;
    let (from, to) = (find(&first, from)?.id, find(&first, to)?.id);
    let names = Names::of(&first.nodes);
    let action = Action {
        node: Some(names.of_node(from)),
        to: Some(names.of_node(to)),
        ..on_topic(ActionKind::MoveReplica, topic)
    };
    if !changing.change_cluster(action).await? {
        return Ok(());
    }
    complain("moving; Ctrl-C ends this command, and the move goes on");
    let name = Names::of(&until_moved(&nodes, &first, topic, from, to).await?.nodes).of_node(to);
    let json = serde_json::json!({"topic": topic.as_str(), "from": from, "to": to});
    changing.common.say(&format!("{topic} is on {name}"), &json)
}

fn is_moved(report: &Report, topic: &TopicName, from: u64, to: u64) -> anyhow::Result<bool> {
    let found = report.topics.iter().find(|found| found.name == topic.as_str());
    let nodes = nodes_of(found.context("the topic was deleted")?);
    Ok(nodes.contains(&to) && !nodes.contains(&from))
}

async fn until_moved(nodes: &Nodes, first: &Report, topic: &TopicName, from: u64, to: u64) -> anyhow::Result<Report> {
    let (mut polling, mut copies) = (Polling::new(nodes, first), CopyProgress::new());
    loop {
        let report = polling.next().await?;
        if is_moved(&report, topic, from, to)? {
            return Ok(report);
        }
        let may_get_it = report.nodes.iter().any(|node| node.id == to && !node.draining);
        anyhow::ensure!(may_get_it, "the move is called off: node {to} was drained or removed");
        copies
            .show(&polling.nodes, &report, |found| found.name == topic.as_str())
            .await;
    }
}
