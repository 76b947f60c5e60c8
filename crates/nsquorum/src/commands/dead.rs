//! `nsquorum dead`.

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args, Subcommand};
use nsquorum_api::v1::{Action, ActionKind, GetMessage, MessageDetail};
use nsquorum_api::{ErrorCode, Id, Peek, Position, StateFilter};
use nsquorum_protocol::{ChannelName, TopicName};

use super::by_key::{Among, id_of};
use super::by_text::ChangeByText;
use super::changing::{on_channel, on_ids};
use super::keys::{check_release, release_afterwards};
use super::listing::{NO_LIMIT, TextFlags, Wanted, next_page};
use super::named_channel::Named;
use super::output::Common;
use super::peek::{self, Form};
use super::reaching::code_of;
use super::{groups, views};

/// Flags of `dead`.
#[derive(Debug, Args)]
pub(crate) struct DeadCommands {
    #[command(subcommand)]
    command: DeadCommand,
    /// Only the dead letters that a client has given up: it has finished them at its limit of attempts.
    /// They may have been handled, so a redrive without this flag leaves them.
    #[arg(long, global = true)]
    given_up: bool,
}

/// Which channel is looked at.
#[derive(Debug, Args)]
struct Shown {
    /// The topic.
    topic: TopicName,
    /// The channel.
    channel: ChannelName,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Subcommand)]
enum DeadCommand {
    /// List the dead letters of a channel, and how they died.
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        shown: Shown,
        /// Only the oldest so many. With --groups, the default is all.
        #[arg(long, short = 'n', value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
        #[arg(default_value_t = 100, default_value_if("groups", "true", NO_LIMIT))]
        count: u64,
        #[command(flatten)]
        text: TextFlags,
        #[arg(long, help = groups::HELP, conflicts_with = "contains")]
        groups: bool,
        /// Go on although the audit trail cannot be written. That needs the right to change things.
        #[arg(long)]
        unaudited: bool,
    },
    /// Show one dead letter with its body, and how it died.
    Show {
        #[command(flatten)]
        shown: Shown,
        /// The dead letter. Without it: the oldest.
        #[arg(long, value_parser = Id::typed)]
        id: Option<Id>,
        /// The message with this dedup key, or with this whole part of one.
        #[arg(long, conflicts_with = "id")]
        key: Option<String>,
    },
    /// Deliver dead letters again, with new attempts. Without a flag: all but the given-up ones.
    Redrive {
        #[command(flatten)]
        named: Named,
        /// Only this one. Give it several times for a selection.
        #[arg(long, conflicts_with_all = ["count", "text"], value_parser = Id::typed)]
        id: Vec<Id>,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Finish dead letters without delivering them. Only `channel seek --with-withdrawn` can undo that.
    #[command(group(
        ArgGroup::new("discarded").required(true).multiple(true)
            .args(["id", "key", "matching", "contains", "count", "all"])
    ))]
    Discard {
        #[command(flatten)]
        named: Named,
        /// Only this one. Give it several times for a selection.
        #[arg(long, conflicts_with_all = ["count", "text"])]
        id: Vec<Id>,
        #[command(flatten)]
        chosen: Chosen,
        /// All of them.
        #[arg(long, conflicts_with_all = ["id", "key", "text", "count"])]
        all: bool,
        /// Then release their dedup keys, so that mended messages can be published.
        #[arg(long, conflicts_with_all = ["text", "count", "all"])]
        release_key: bool,
    },
}

/// The ways to choose dead letters, beside their ids.
#[derive(Debug, Args)]
struct Chosen {
    /// The message with this dedup key, or with this whole part of one.
    #[arg(long, conflicts_with_all = ["id", "count", "text"])]
    key: Option<String>,
    #[command(flatten)]
    text: TextFlags,
    /// Only the oldest so many.
    #[arg(long, short = 'n', value_name = "COUNT")]
    count: Option<u64>,
}

/// A redrive or a discard.
struct Change {
    kind: ActionKind,
    named: Named,
    ids: Vec<Id>,
    chosen: Chosen,
    release_key: bool,
}

/// Carries the command out.
pub(crate) async fn run(commands: DeadCommands) -> anyhow::Result<()> {
    let given_up = commands.given_up;
    let change = match commands.command {
        DeadCommand::List {
            shown,
            count,
            text,
            groups,
            unaudited,
        } => {
            let wanted = Wanted {
                topic: shown.topic.clone(),
                peek: Peek {
                    matching: text.matching,
                    ..listed(&shown, given_up, count)
                },
                until: Position::End,
                contains: text.contains,
                unaudited,
            };
            if groups {
                return groups::print(&shown.common, wanted).await;
            }
            let form = if shown.common.json { Form::Json } else { Form::Line };
            return peek::print(&shown.common, wanted, form).await;
        }
        DeadCommand::Show { shown, mut id, key } => {
            if let Some(key) = key {
                let among = Among {
                    topic: &shown.topic,
                    channel: &shown.channel,
                    state: Some(state_of(given_up)),
                };
                id = Some(id_of(&key, among, &shown.common.nodes()?).await?);
            }
            return show(&shown, given_up, id).await;
        }
        DeadCommand::Redrive { named, id, chosen } => Change {
            kind: ActionKind::Redrive,
            named,
            ids: id,
            chosen,
            release_key: false,
        },
        DeadCommand::Discard {
            named,
            id,
            chosen,
            release_key,
            ..
        } => Change {
            kind: ActionKind::Discard,
            named,
            ids: id,
            chosen,
            release_key,
        },
    };
    carry_out(change, given_up).await
}

async fn carry_out(change: Change, given_up: bool) -> anyhow::Result<()> {
    let Change {
        kind,
        named,
        mut ids,
        chosen,
        release_key,
    } = change;
    let state = state_of(given_up);
    let done = if kind == ActionKind::Redrive {
        "redriven"
    } else {
        "discarded"
    };
    let words = |count| format!("{count} {}{} {done}", noun(given_up), if count == 1 { "" } else { "s" });
    let on_all = Action {
        given_up,
        ..on_channel(kind, &named.topic, &named.channel)
    };
    if chosen.text.are_given() {
        let change = ChangeByText {
            named: &named,
            action: on_all,
            state,
            text: chosen.text,
            count: chosen.count,
        };
        return change.run(words).await;
    }
    let key = chosen.key.as_deref();
    ids.extend(named.id_by_key(key, Some(state)).await?);
    if release_key {
        named.refuse_correction(key, ids.first().copied()).await?;
    }
    ensure!(
        !(given_up && release_key),
        "discard given-up messages first, and then use `nsquorum key release`"
    );
    let mut action = Action {
        count: chosen.count,
        ..on_ids(on_all, &ids)
    };
    if kind == ActionKind::Discard && ids.is_empty() {
        action = named.changing.agree(action, |outcome| outcome.count != Some(0)).await?;
    }
    let released = if release_key { &ids[..] } else { &[] };
    check_release(&named.changing, &named.topic, released, Some(&named.channel)).await?;
    named.changing.count(action, words).await?;
    release_afterwards(named.changing, &named.topic, released).await
}

const fn noun(given_up: bool) -> &'static str {
    if given_up { "given-up message" } else { "dead letter" }
}

const fn state_of(given_up: bool) -> StateFilter {
    if given_up {
        StateFilter::GivenUp
    } else {
        StateFilter::Dead
    }
}

fn listed(shown: &Shown, given_up: bool, count: u64) -> Peek {
    Peek {
        channel: Some(shown.channel.clone()),
        state: Some(state_of(given_up)),
        count,
        ..Peek::default()
    }
}

async fn show(shown: &Shown, given_up: bool, id: Option<Id>) -> anyhow::Result<()> {
    let nodes = shown.common.nodes()?;
    let mut wanted = Peek {
        id,
        ..listed(shown, given_up, 1)
    };
    let found = next_page(&nodes, &shown.topic, &mut wanted, false).await?;
    let dead = found
        .first()
        .with_context(|| format!("{} has no such {}", shown.channel, noun(given_up)))?;
    let query = GetMessage {
        topic: shown.topic.to_string(),
        id: Some(dead.id),
        ..GetMessage::default()
    };
    let mut detail = match nodes.get(&query).await {
        // The right to one channel does not cover the message's state in the others.
        Err(error) if code_of(&error) == Some(ErrorCode::Unauthorized) => MessageDetail {
            topic: query.topic,
            message: dead.clone(),
            channels: Vec::new(),
            history_next: None,
            has_more_channels: false,
        },
        detail => detail?,
    };
    detail.message.failure.clone_from(&dead.failure);
    shown.common.say(&views::message(&detail), &detail)
}
