//! Asks the nodes what the actions of a plan would do. What they refuse, or what would lose data, is a mistake.

use nsquorum_api::v1::{Action, ActionKind, Outcome};
use nsquorum_api::{ErrorCode, TopicSettings};
use nsquorum_display::{counted, visible};
use nsquorum_node::process::complaint::complain;

use super::file::{Mistakes, WantedTopic};
use super::plan::Plan;
use super::requests::{in_one_step, in_parts};
use crate::commands::changing::{Changing, on_channel};
use crate::commands::reaching::{Nodes, Refusal};

pub(super) struct Previewer<'a> {
    changing: &'a Changing,
    nodes: &'a Nodes,
}

/// An action that the nodes would carry out.
pub(super) struct Previewed {
    pub(super) action: Action,
    /// What they have said of it, if they could try it.
    pub(super) outcome: Option<Outcome>,
}

impl<'a> Previewer<'a> {
    pub(super) const fn new(changing: &'a Changing, nodes: &'a Nodes) -> Self {
        Self { changing, nodes }
    }

    /// The actions for one topic, each bound to its preview.
    pub(super) async fn preview(
        &self,
        wanted: &WantedTopic,
        present: Option<&TopicSettings>,
        plan: &Plan,
        mistakes: &mut Mistakes,
    ) -> anyhow::Result<Vec<Previewed>> {
        let Some(set_up) = &plan.set_up else {
            return Ok(Vec::new());
        };
        let topic = &wanted.name;
        // The nodes would allow this, but a file that is applied unasked must not open the way to losses.
        if present.is_some_and(is_protected) && set_up.changes.iter().any(|change| change.name() == "protect") {
            let why = format!("the topic is protected; first run `nsquorum topic set {topic} protect=off`");
            mistakes.insert((wanted.own.line, why));
            return Ok(Vec::new());
        }
        let action = in_one_step(topic, set_up);
        match self.dry_run(&action).await? {
            // No node reads an action of any length.
            Err(refusal) if !set_up.channels.is_empty() && refusal.code == ErrorCode::InvalidRequest => {}
            answer => return Ok(Vec::from_iter(judge(action, answer, wanted.own.line, mistakes))),
        }
        if present.is_some_and(|present| present.channels.is_empty())
            && let [first, _, ..] = &set_up.channels[..]
            && let Ok(created) = self
                .dry_run(&on_channel(ActionKind::CreateChannel, topic, &first.name))
                .await?
            && let Some(held @ 1..) = created.count
        {
            let why = format!(
                "only the first new channel would get the {} that the topic holds: run `nsquorum topic pause {topic}` \
                 before apply and `unpause` after it",
                counted(held, "message")
            );
            mistakes.insert((wanted.own.line, why));
            return Ok(Vec::new());
        }
        complain(&format!(
            "the nodes cannot change {topic} and its channels in one step, because that is over 1 MiB; each part is a \
             request of its own"
        ));
        let mut previewed = Vec::new();
        for action in in_parts(topic, set_up, &plan.unchanged, present.is_none()) {
            let channel = action.channel.as_deref().map(str::parse).transpose()?;
            let line = wanted.section(channel.as_ref()).unwrap_or(&wanted.own).line;
            match self.dry_run(&action).await? {
                // The leader lacks the earlier parts. The model has had them.
                Err(refusal) if refusal.code == ErrorCode::InvalidSetting && channel.is_some() => {
                    previewed.push(Previewed { action, outcome: None });
                }
                answer => previewed.extend(judge(action, answer, line, mistakes)),
            }
        }
        Ok(previewed)
    }

    /// An error means that the nodes could not answer.
    async fn dry_run(&self, action: &Action) -> anyhow::Result<DryRun> {
        match self.changing.post(self.nodes, action.clone(), true).await {
            Ok(outcome) => Ok(Ok(outcome)),
            Err(error) => match error.downcast::<Refusal>()? {
                refusal if refusal.status.is_server_error() => Err(refusal.into()),
                refusal => Ok(Err(refusal)),
            },
        }
    }
}

/// What the nodes say of an action.
type DryRun = Result<Outcome, Refusal>;

fn is_protected(topic: &TopicSettings) -> bool {
    topic
        .settings
        .get("protect")
        .is_some_and(|value| value.as_deref() == Some("on"))
}

/// Binds the action to its preview, or notes a mistake in this line.
fn judge(mut action: Action, answer: DryRun, line: usize, mistakes: &mut Mistakes) -> Option<Previewed> {
    let why = match answer {
        Ok(outcome) if outcome.details.kept + outcome.details.keys > 0 => {
            "that gives up kept messages or dedup keys; use `nsquorum topic set`".to_owned()
        }
        Ok(outcome) => {
            action.as_of.clone_from(&outcome.as_of);
            let outcome = Some(outcome);
            return Some(Previewed { action, outcome });
        }
        Err(refusal) if refusal.code == ErrorCode::KeysInUse => {
            "stored messages have keys of the present settings; use `nsquorum topic set --force` (KEYS_IN_USE)"
                .to_owned()
        }
        Err(refusal) => refusal.to_string(),
    };
    mistakes.insert((line, why));
    None
}

/// Says what an action means for stored messages: which of them its new channels get, and which keys they have.
pub(super) fn tell_of_stored_messages(action: &Action, outcome: &Outcome) {
    let topic = action.topic.as_deref().unwrap_or_default();
    if let Some(sentence) = outcome.details.start_of_new_channels() {
        complain(&visible(&format!("{topic}: {sentence}")));
    }
    for caution in outcome.details.key_cautions() {
        complain(&visible(&format!("{topic}: {caution}")));
    }
}
