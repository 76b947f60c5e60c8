//! What all commands share that change something: previews, questions, and the audit trail.

use std::io::{IsTerminal as _, Write as _};

use anyhow::ensure;
use clap::Args;
use nsquorum_api::v1::{self, Action, ActionKind, ActionQuery, Answer, Outcome, Route};
use nsquorum_api::{Count, Id};
use nsquorum_display::visible;
use nsquorum_environment::Environment;
use nsquorum_http::Method;
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::log_output;
use nsquorum_protocol::{ChannelName, TopicName};

use super::output::Common;
use super::reaching::{Nodes, Repeat, parse};

/// The manual describes the flags below this heading once, for all commands.
pub(super) const HEADING: &str = "Changes";

/// The flags of a command that changes something.
#[derive(Debug, Args)]
pub(crate) struct Changing {
    /// Only say what would happen.
    #[arg(long, help_heading = HEADING)]
    pub(super) dry_run: bool,
    /// Change only what a dry run has shown. BOUND is its as_of in `--dry-run --json`.
    #[arg(long, value_name = "BOUND", help_heading = HEADING)]
    pub(super) as_of: Option<String>,
    /// Ask no question.
    #[arg(long, help_heading = HEADING)]
    yes: bool,
    /// Why, for the audit trail. It selects nothing: see --match.
    #[arg(long, value_name = "TEXT", help_heading = HEADING)]
    reason: Option<String>,
    /// Go on although the audit trail cannot be written.
    #[arg(long, help_heading = HEADING)]
    pub(super) unaudited: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn on_topic(kind: ActionKind, topic: &TopicName) -> Action {
    Action {
        topic: Some(topic.to_string()),
        ..Action::new(kind)
    }
}

pub(super) fn on_channel(kind: ActionKind, topic: &TopicName, channel: &ChannelName) -> Action {
    Action {
        channel: Some(channel.to_string()),
        ..on_topic(kind, topic)
    }
}

/// Narrows an action to these messages. Without ids, the action still takes all messages.
pub(super) fn on_ids(action: Action, ids: &[Id]) -> Action {
    match ids {
        [] => action,
        [id] => Action {
            id: Some(*id),
            ..action
        },
        several => Action {
            ids: Some(several.to_vec()),
            ..action
        },
    }
}

impl Changing {
    /// Carries the action out. With `--dry-run` it prints what would happen, and returns `None`.
    pub(super) async fn change(&self, action: Action) -> anyhow::Result<Option<Outcome>> {
        let outcome = self.send(&self.common.nodes()?, action, self.dry_run).await?;
        if outcome.done {
            return Ok(Some(outcome));
        }
        let text = format!("{}\nThis was a dry run: nothing has changed.", preview(&outcome));
        self.common.say(&text, &outcome).map(|()| None)
    }

    /// Carries a change of the cluster out, and warns of what it costs. Returns false after a dry run.
    pub(super) async fn change_cluster(&self, action: Action) -> anyhow::Result<bool> {
        let action = self
            .agree(action, |outcome| outcome.details.single_replica_topics > 0)
            .await?;
        let Some(outcome) = self.change(action).await? else {
            return Ok(false);
        };
        if outcome.details.thinned_topics > 0 || outcome.details.raises_level_to.is_some() {
            complain(&preview(&outcome));
        }
        Ok(true)
    }

    /// Carries the action out, and says how many messages it has changed.
    pub(super) async fn count(&self, action: Action, words: impl FnOnce(u64) -> String) -> anyhow::Result<()> {
        let caution = action.caution();
        let is_redrive = action.kind == ActionKind::Redrive;
        let Some(outcome) = self.change(action).await? else {
            return Ok(());
        };
        let count = outcome.count.unwrap_or_default();
        self.common.say(&words(count), &Count { count })?;
        if count > 0
            && let Some(caution) = caution
        {
            complain(caution);
        }
        if is_redrive && let Some(left) = outcome.details.left_by_redrive() {
            complain(&left);
        }
        Ok(())
    }

    /// Carries the action out, and says so.
    pub(super) async fn act(&self, action: Action) -> anyhow::Result<()> {
        let names = action.topic.clone().zip(action.channel.clone());
        let new_channel = names.filter(|_| action.kind == ActionKind::CreateChannel);
        let Some(outcome) = self.change(action).await? else {
            return Ok(());
        };
        self.common
            .say(&format!("{}: done", visible(&outcome.label)), &outcome)?;
        if let Some(missed) = new_channel.and_then(|(topic, name)| outcome.details.missed_by_channel(&topic, &name)) {
            complain(&missed);
        }
        Ok(())
    }

    /// The same for what cannot be undone, whatever its preview shows.
    pub(super) async fn destroy(&self, action: Action) -> anyhow::Result<()> {
        self.act(self.agree(action, |_| true).await?).await
    }

    /// Previews the action. If that shows a loss, it needs a person's word. Returns it bound to the preview.
    pub(super) async fn agree(&self, action: Action, is_loss: impl Fn(&Outcome) -> bool) -> anyhow::Result<Action> {
        if self.dry_run {
            return Ok(action);
        }
        let outcome = match self.send(&self.common.nodes()?, action.clone(), true).await {
            // The change is refused likewise. The audit trail must show that it was asked for, and not only previewed.
            Err(error) if is_unauthorized(&error) => return Ok(action),
            previewed => previewed?,
        };
        if is_loss(&outcome) {
            let name = outcome
                .confirm
                .as_ref()
                .or(action.channel.as_ref())
                .or(action.topic.as_ref());
            self.confirm(&preview(&outcome), name.map_or("yes", String::as_str))
                .await?;
        }
        // A client may create a missing topic meanwhile, which has nothing to lose.
        let as_of = outcome.as_of.filter(|_| !outcome.details.created);
        Ok(Action { as_of, ..action })
    }

    /// Fails unless `--yes` is given, or a person reads the preview and types the name.
    pub(super) async fn confirm(&self, preview: &str, name: &str) -> anyhow::Result<()> {
        if self.yes {
            return Ok(());
        }
        ensure!(has_terminal(), "{preview} Nothing was done: that needs --yes.");
        ask(preview, name).await
    }

    /// A dry run that prints nothing and ignores `--as-of`.
    pub(super) async fn would(&self, action: Action) -> anyhow::Result<Outcome> {
        self.post(&self.common.nodes()?, action, true).await
    }

    async fn send(&self, nodes: &Nodes, action: Action, dry_run: bool) -> anyhow::Result<Outcome> {
        let as_of = self.as_of.clone().or(action.as_of);
        self.post(nodes, Action { as_of, ..action }, dry_run).await
    }

    pub(super) async fn post(&self, nodes: &Nodes, action: Action, dry_run: bool) -> anyhow::Result<Outcome> {
        let action = Action {
            dry_run,
            reason: self.reason.clone(),
            unaudited: self.unaudited,
            ..action
        };
        let body = serde_json::to_vec(&action)?.into();
        // By this id every node recognises a repetition.
        let request = Some(format!("{:016x}", Environment::system().random.next()));
        let path = v1::path(Route::Actions, &ActionQuery { request });
        let (_, answer) = nodes.ask(Method::POST, &path, body, Repeat::Harmless).await?;
        Ok(parse::<Answer<Outcome>>(answer.body)?.content)
    }
}

fn is_unauthorized(error: &anyhow::Error) -> bool {
    let refusal = error.downcast_ref::<super::reaching::Refusal>();
    refusal.is_some_and(|refusal| refusal.status == nsquorum_http::StatusCode::UNAUTHORIZED)
}

fn preview(outcome: &Outcome) -> String {
    format!("{}. {}", visible(&outcome.label), visible(&outcome.effect))
}

fn has_terminal() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

async fn ask(preview: &str, name: &str) -> anyhow::Result<()> {
    log_output::flush();
    write!(std::io::stderr(), "{preview}\nType {} to go on: ", visible(name))?;
    let typed = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?;
    let is_confirmed = typed.transpose()?.is_some_and(|line| line.trim() == name);
    ensure!(is_confirmed, "that is not the name; nothing was done");
    Ok(())
}
