//! `nsquorum apply` and `nsquorum topic export`.

mod file;
mod plan;
mod previewing;
mod requests;

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::Args;
use nsquorum_api::v1::GetOverview;
use nsquorum_api::{ErrorCode, Read, TopicSettings};
use nsquorum_display::{counted, visible};
use nsquorum_node::config::read_text;
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;
use nsquorum_protocol::TopicName;

use self::plan::Plan;
use self::previewing::{Previewed, Previewer, tell_of_stored_messages};
use super::changing::Changing;
use super::output::{paragraphs, print};
use super::reaching::{Nodes, Refusal, code_of, parse};
use super::reading::ask;

pub(super) const HELP: &str = r#"The file has the settings of `topic set` and `channel set`; "" removes one:
  [topics.invoices]
  dedup_key = "einvoice"

  [topics.invoices.channels.billing]
  max_attempts = 8
  retry = "1m,10m,1h,6h"

What it does not name stays as it is. Each topic changes with its channels in one step, or not at all.
Exit codes: 1 for a difference with --check, or a failure; 2 for mistakes."#;

/// Flags of `apply`.
#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    /// The topics, in TOML. `nsquorum topic export` writes such a file.
    file: PathBuf,
    /// Only show the difference, and exit with 1 if there is one.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    changing: Changing,
}

async fn settings_of(nodes: &Nodes, topic: &TopicName) -> anyhow::Result<Option<TopicSettings>> {
    match ask(nodes, topic, Read::Settings).await {
        Err(error)
            if error
                .downcast_ref::<Refusal>()
                .is_some_and(|refusal| refusal.code == ErrorCode::TopicNotFound) =>
        {
            Ok(None)
        }
        answer => parse(answer.with_context(|| topic.to_string())?),
    }
}

/// Any right lets an account see a topic. Only the refusal of the change itself names the rights that `apply` needs.
async fn refusal_of_change(changing: &Changing, nodes: &Nodes, wanted: &file::WantedTopic) -> Option<anyhow::Error> {
    let plan = Plan::of(wanted, None, &mut file::Mistakes::default()).ok()?;
    let action = requests::in_one_step(&wanted.name, &plan.set_up?);
    let error = changing.post(nodes, action, true).await.err()?;
    Some(error.context(wanted.name.to_string()))
}

pub(super) async fn export(nodes: &Nodes, mut topics: Vec<TopicName>) -> anyhow::Result<()> {
    if topics.is_empty() {
        let audit = nodes.answer(&GetOverview {}).await?.content.audit_topic;
        let names = nodes
            .report()
            .await?
            .topics
            .into_iter()
            .filter(|topic| Some(&topic.name) != audit.as_ref());
        topics.extend(
            names
                .filter_map(|topic| topic.name.parse().ok())
                .filter(|name: &TopicName| !name.is_ephemeral()),
        );
    }
    let mut texts = Vec::new();
    for topic in std::collections::BTreeSet::from_iter(topics) {
        texts.push(file::text(
            &settings_of(nodes, &topic)
                .await?
                .with_context(|| format!("there is no topic {topic}"))?,
        ));
    }
    print(&paragraphs(texts))
}

pub(crate) async fn run(args: ApplyArgs) -> anyhow::Result<Exit> {
    let (path, changing) = (args.file.display(), &args.changing);
    ensure!(
        changing.as_of.is_none(),
        "apply takes no --as-of: it makes its own previews"
    );
    let Ok(text) = read_text(&args.file).inspect_err(|error| complain(&format!("cannot read {path}: {error}"))) else {
        return Ok(Exit::Usage);
    };
    let (topics, mut mistakes) = file::parse(&text);
    let nodes = changing.common.nodes()?;
    let previewer = Previewer::new(changing, &nodes);
    let mut actions = Vec::new();
    let mut differences = Vec::new();
    for wanted in topics {
        let (present, known) = match settings_of(&nodes, &wanted.name).await {
            Err(_) if !mistakes.is_empty() => break,
            Err(error) if code_of(&error) == Some(ErrorCode::MissingRight) => {
                return Err(refusal_of_change(changing, &nodes, &wanted).await.unwrap_or(error));
            }
            present => (present?, mistakes.len()),
        };
        let plan = Plan::of(&wanted, present.as_ref(), &mut mistakes)?;
        plan.others
            .iter()
            .for_each(|other| complain(&format!("not in the file, and left as it is: {}", visible(other))));
        if let Some(advice) = plan.order_advice {
            complain(&format!("{}: {advice}", wanted.name));
        }
        if !args.check && mistakes.len() == known {
            actions.extend(Box::pin(previewer.preview(&wanted, present.as_ref(), &plan, &mut mistakes)).await?);
        }
        differences.extend(plan.differences);
    }
    if !mistakes.is_empty() {
        mistakes
            .iter()
            .for_each(|(line, why)| complain(&format!("{path}:{line}: {:.400}", visible(why))));
        complain("nothing was changed");
        return Ok(Exit::Usage);
    }
    differences
        .iter()
        .filter(|_| !changing.common.json)
        .try_for_each(|line| print(&visible(line)))?;
    let done = !args.check && !changing.dry_run;
    for Previewed { action, mut outcome } in actions {
        if done {
            let stopped = format!(
                "stopped at `{:.400}`; run apply again for the rest",
                visible(&action.command())
            );
            outcome = Some(changing.post(&nodes, action.clone(), false).await.context(stopped)?);
        }
        if let Some(outcome) = &outcome {
            tell_of_stored_messages(&action, outcome);
        }
    }
    let summary = match differences.len() {
        0 => "The cluster has all that the file says.".to_owned(),
        count => format!(
            "{}: {}.",
            counted(count as u64, "difference"),
            if done { "applied" } else { "nothing was changed" }
        ),
    };
    changing
        .common
        .say(&summary, &serde_json::json!({"done": done, "differences": differences}))?;
    Ok(if args.check && !differences.is_empty() {
        Exit::Failed
    } else {
        Exit::Ok
    })
}
