//! `nsquorum channel`.

use anyhow::Context as _;
use clap::{ArgGroup, Args, Subcommand};
use nsquorum_api::v1::{Action, ActionKind, GetChannel, GetChannels, Sort};
use nsquorum_api::{ErrorCode, Id, Position, Read, Sought, StateFilter, TopicSettings};
use nsquorum_display::counted;
use nsquorum_node::process::complaint::complain;
use nsquorum_protocol::{ChannelName, TopicName};

use super::by_text::ChangeByText;
use super::changing::{on_channel, on_ids};
use super::keys::{check_release, release_afterwards};
use super::listing::TextFlags;
use super::named_channel::Named;
use super::output::Common;
use super::reaching::{PAGE_ROWS, code_of, parse};
use super::reading::ask;
use super::{settings, typed, views};

/// Flags of `channel`.
#[derive(Debug, Args)]
pub(crate) struct ChannelCommands {
    #[command(subcommand)]
    command: ChannelCommand,
}

#[derive(Debug, Subcommand)]
enum ChannelCommand {
    /// List channels with their state and metrics.
    #[command(visible_alias = "ls")]
    List {
        /// Only the channels of this topic.
        topic: Option<TopicName>,
        /// name, oldest, waiting, dead or rate.
        #[arg(long, value_name = "ORDER", default_value = "name")]
        sort: Sort,
        #[command(flatten)]
        common: Common,
    },
    /// Show a channel's metrics, settings, problems and consumers.
    Show {
        /// The topic.
        topic: TopicName,
        /// The channel.
        channel: ChannelName,
        #[command(flatten)]
        common: Common,
    },
    /// Create a channel of an existing topic.
    Create(Named),
    /// Stop a channel's deliveries. It goes on collecting messages.
    Pause(Named),
    /// Let the deliveries of a paused channel go on.
    Unpause(Named),
    /// Drop a channel's waiting and deferred messages. That cannot be undone.
    Empty(Named),
    /// Delete a channel with all its messages. That cannot be undone.
    Delete(Named),
    /// Change settings of a channel. Topic and channel are created if they are missing.
    #[command(after_help = settings::channel_help())]
    Set {
        #[command(flatten)]
        named: Named,
        /// The settings.
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = settings::parse_setting)]
        settings: Vec<(String, String)>,
    },
    /// Let a channel begin anew at a kept message. A missing channel is created; consumers are disconnected.
    Seek {
        #[command(flatten)]
        named: Named,
        /// begin, end, an id, an age such as 1h, or a time such as 2026-12-01 or 2026-12-01T09:30:00Z.
        #[arg(long, value_name = "PLACE", value_parser = |text: &str| typed::position(text).map(|_| text.to_owned()))]
        to: String,
        /// Drop unfinished messages before that place. Without it the command is refused if there are any.
        #[arg(long)]
        drop: bool,
        /// Also deliver the messages that were cancelled with `channel finish`, or discarded as dead letters.
        #[arg(long)]
        with_withdrawn: bool,
    },
    /// Make waiting retries due now. They keep their attempts, and deferred publishes stay as they are.
    #[command(group(ArgGroup::new("retried").required(true).args(["id", "key", "matching", "contains", "all"])))]
    Retry {
        #[command(flatten)]
        named: Named,
        /// Only this message. Give it several times for a selection.
        #[arg(long, value_parser = Id::typed)]
        id: Vec<Id>,
        /// The message with this dedup key, or with this whole part of one.
        #[arg(long)]
        key: Option<String>,
        #[command(flatten)]
        text: TextFlags,
        /// All of them.
        #[arg(long)]
        all: bool,
    },
    /// Finish a message that no consumer holds: cancel a deferred one, or skip a stuck one.
    Finish {
        #[command(flatten)]
        named: Named,
        /// The message.
        #[arg(long, required_unless_present = "key")]
        id: Option<Id>,
        /// The message with this dedup key, or with this whole part of one.
        #[arg(long, conflicts_with = "id")]
        key: Option<String>,
        /// Then release its dedup key, so that another message can take its place.
        #[arg(long)]
        release_key: bool,
    },
}

/// Carries the command out.
pub(crate) async fn run(commands: ChannelCommands) -> anyhow::Result<()> {
    let action = |kind, named: &Named| on_channel(kind, &named.topic, &named.channel);
    match commands.command {
        ChannelCommand::List { topic, sort, common } => {
            let page = |after| GetChannels {
                limit: PAGE_ROWS,
                after,
                topic: topic.as_ref().map(TopicName::to_string),
                sort: Some(sort),
                ..GetChannels::default()
            };
            common.list(
                &common.nodes()?.list(page).await?,
                "no such channel is known",
                views::channels,
            )
        }
        ChannelCommand::Show { topic, channel, common } => {
            let (topic, channel) = (topic.to_string(), channel.to_string());
            let detail = common.nodes()?.get(&GetChannel { topic, channel }).await?;
            common.say(&views::channel(&detail), &detail)
        }
        ChannelCommand::Create(named) => named.changing.act(action(ActionKind::CreateChannel, &named)).await,
        ChannelCommand::Pause(named) => named.changing.act(action(ActionKind::PauseChannel, &named)).await,
        ChannelCommand::Unpause(named) => named.changing.act(action(ActionKind::UnpauseChannel, &named)).await,
        ChannelCommand::Empty(named) => named.changing.destroy(action(ActionKind::EmptyChannel, &named)).await,
        ChannelCommand::Delete(named) => named.changing.destroy(action(ActionKind::DeleteChannel, &named)).await,
        ChannelCommand::Set { named, settings } => {
            let change = settings::set(&named.changing, action(ActionKind::ConfigureChannel, &named), settings);
            telling_if_new(&named, change).await
        }
        ChannelCommand::Seek {
            named,
            to,
            drop,
            with_withdrawn,
        } => {
            telling_if_new(
                &named,
                seek(
                    &named,
                    Position::of_seek(&to, drop, typed::now())?,
                    drop,
                    with_withdrawn,
                ),
            )
            .await
        }
        ChannelCommand::Retry {
            named, id, key, text, ..
        } => retry(&named, id, key.as_deref(), text).await,
        ChannelCommand::Finish {
            named,
            id,
            key,
            release_key,
        } => {
            let id = id
                .or(named.id_by_key(key.as_deref(), None).await?)
                .context("give --id or --key")?;
            let released = release_key.then_some(id);
            named.refuse_correction(key.as_deref(), released).await?;
            check_release(&named.changing, &named.topic, released.as_slice(), None).await?;
            let action = Action {
                id: Some(id),
                ..action(ActionKind::Finish, &named)
            };
            if release_key && let Some(overtaking) = named.changing.would(action.clone()).await?.details.overtaking() {
                complain(&overtaking);
            }
            named
                .changing
                .count(action, |_| format!("{id} is finished in {}", named.channel))
                .await?;
            release_afterwards(named.changing, &named.topic, released.as_slice()).await
        }
    }
}

async fn seek(named: &Named, to: Position, may_drop: bool, with_withdrawn: bool) -> anyhow::Result<()> {
    let action = Action {
        to: Some(to.to_string()),
        force: may_drop,
        with_withdrawn,
        ..on_channel(ActionKind::Seek, &named.topic, &named.channel)
    };
    let Some(outcome) = named.changing.change(action).await? else {
        return Ok(());
    };
    let id = outcome
        .details
        .first_id
        .context("done, but the node does not say where")?;
    let sought = Sought::of(id, outcome.details.withdrawn, with_withdrawn);
    let mut text = format!("{} begins at {}", named.channel, sought.id);
    if sought.skipped > 0 {
        let skipped = nsquorum_display::counted(sought.skipped, "withdrawn message");
        text.push_str(&format!("\nIt skips {skipped}; --with-withdrawn delivers those too."));
    }
    named.changing.common.say(&text, &sought)
}

/// Makes a change that creates a missing channel, and says so: a mistyped name would hold on to the log unnoticed.
async fn telling_if_new(named: &Named, change: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    if named.changing.dry_run {
        return change.await;
    }
    let shown = ask(&named.changing.common.nodes()?, &named.topic, Read::Settings).await;
    let is_new = match shown {
        Ok(text) => !parse::<TopicSettings>(&text)?
            .channels
            .contains_key(named.channel.as_str()),
        Err(error) if code_of(&error) == Some(ErrorCode::TopicNotFound) => true,
        Err(error) => return Err(error),
    };
    change.await?;
    if is_new {
        complain(&format!(
            "{} had no channel {}; it was created",
            named.topic, named.channel
        ));
    }
    Ok(())
}

async fn retry(named: &Named, mut ids: Vec<Id>, key: Option<&str>, text: TextFlags) -> anyhow::Result<()> {
    let action = on_channel(ActionKind::Retry, &named.topic, &named.channel);
    let words = |count| format!("{} due now", counted(count, "message"));
    if text.are_given() {
        let change = ChangeByText {
            named,
            action,
            state: StateFilter::Deferred,
            text,
            count: None,
        };
        return change.run(words).await;
    }
    ids.extend(named.id_by_key(key, None).await?);
    named.changing.count(on_ids(action, &ids), words).await
}
