//! `nsquorum key`.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Subcommand;
use nsquorum_api::v1::{Action, ActionKind};
use nsquorum_api::{Count, ErrorCode, Id};
use nsquorum_display::visible;
use nsquorum_keys::{Key, KeyRule, extract};
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;
use nsquorum_protocol::{ChannelName, Limits, TopicName};
use serde::Serialize;

use super::changing::{Changing, on_topic};
use super::output::{json_line, print};
use super::reaching::code_of;

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Print the key that a rule finds in each file, or why it finds none. Needs no node.
    #[command(after_help = "Exits with 1 if a file has no key.")]
    Test {
        /// As for dedup_key and order_key of `topic set`.
        rule: KeyRule,
        /// Each is one message. `-` is standard input.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Print JSON, an object a line.
        #[arg(long)]
        json: bool,
    },
    /// Let the dedup key of a dead or cancelled message be published again. Its dead letters are discarded.
    Release {
        /// The topic.
        topic: TopicName,
        /// The message.
        #[arg(long)]
        id: Id,
        /// Also if consumers have finished the message on every channel. They will get the next one with its key too.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        changing: Box<Changing>,
    },
}

#[derive(Default, Serialize)]
struct Tested {
    file: String,
    key: Option<String>,
    error: Option<String>,
    warnings: Vec<String>,
}

/// The first file of each key, and the digest of its bytes.
type Holders = BTreeMap<Key, (String, u64)>;

/// Carries the command out.
pub(crate) async fn run(command: KeyCommand) -> anyhow::Result<Exit> {
    match command {
        KeyCommand::Test { rule, files, json } => test(&rule, &files, json),
        KeyCommand::Release {
            topic,
            id,
            force,
            changing,
        } => match release(&changing, &topic, id, force).await? {
            Some((text, count)) => changing.common.say(&text, &count).map(Exit::from),
            None => Ok(Exit::Ok),
        },
    }
}

fn release_of(topic: &TopicName, id: Id) -> Action {
    Action {
        id: Some(id),
        ..on_topic(ActionKind::ReleaseKey, topic)
    }
}

/// For `--release-key`, before anything is withdrawn. A discard names the channel in which they must be dead.
pub(super) async fn check_release(
    changing: &Changing,
    topic: &TopicName,
    ids: &[Id],
    dead_in: Option<&ChannelName>,
) -> anyhow::Result<()> {
    for id in ids {
        match (changing.would(release_of(topic, *id)).await, dead_in) {
            (Err(error), None) if code_of(&error) == Some(ErrorCode::StillDeliverable) => {}
            (Err(error), _) => return Err(error.context(format!("nothing was done: cannot release the key of {id}"))),
            (Ok(outcome), name) => {
                if let Some(name) = name {
                    anyhow::ensure!(
                        outcome.count == Some(0) || outcome.details.channels.contains(&name.to_string()),
                        "nothing was done: {id} is no dead letter of {name}"
                    );
                }
                // After the discard, nothing is parked behind it any more.
                if let Some(overtaking) = outcome.details.overtaking() {
                    complain(&format!("{id}: {overtaking}"));
                }
            }
        }
    }
    Ok(())
}

/// What it has done; `None` after a dry run.
async fn release(
    changing: &Changing,
    topic: &TopicName,
    id: Id,
    force: bool,
) -> anyhow::Result<Option<(String, Count)>> {
    let action = Action {
        force,
        ..release_of(topic, id)
    };
    let outcome = changing.change(action).await?;
    Ok(outcome.map(|outcome| {
        let count = outcome.count.unwrap_or_default();
        let done = if count > 0 {
            format!("The key of {id} is released.")
        } else {
            "Nothing has changed.".to_owned()
        };
        if changing.common.json
            && let Some(overtaking) = outcome.details.overtaking()
        {
            complain(&overtaking);
        }
        (format!("{done} {}", visible(&outcome.effect)), Count { count })
    }))
}

/// For `--release-key`, when the messages are withdrawn.
pub(super) async fn release_afterwards(mut changing: Changing, topic: &TopicName, ids: &[Id]) -> anyhow::Result<()> {
    // That bound is of a channel.
    changing.as_of = None;
    let mut failed = 0;
    for id in ids {
        let command = release_of(topic, *id).command();
        if changing.dry_run {
            complain(&format!(
                "`{command}` would follow, unless a channel can still deliver it"
            ));
            continue;
        }
        match release(&changing, topic, *id, false).await {
            Ok(done) => done.iter().for_each(|(text, _)| complain(text)),
            Err(error) => {
                complain(&format!("{error:#}. Then run `{command}`"));
                failed += 1;
            }
        }
    }
    anyhow::ensure!(failed == 0, "the release has failed for {failed} of {}", ids.len());
    Ok(())
}

fn test(rule: &KeyRule, files: &[PathBuf], json: bool) -> anyhow::Result<Exit> {
    let (mut holders, mut exit) = (Holders::new(), Exit::Ok);
    for file in files {
        let mut tested = Tested {
            file: file.display().to_string(),
            ..Tested::default()
        };
        if let Err(error) = test_one(rule, file, &mut tested, &mut holders) {
            (tested.error, exit) = (Some(format!("{error:#}")), Exit::Failed);
        }
        if json {
            print(&json_line(&tested)?)?;
            continue;
        }
        let key = tested.key.map(|key| key.replace('\n', "\\n"));
        let warnings = tested.warnings.iter().map(|warning| format!("warning: {warning}"));
        for line in key
            .into_iter()
            .chain(
                tested
                    .error
                    .map(|error| format!("no key: {}", error.trim_start_matches("key missing: "))),
            )
            .chain(warnings)
        {
            print(&visible(&format!("{}: {line}", tested.file)))?;
        }
    }
    Ok(exit)
}

fn test_one(rule: &KeyRule, file: &Path, tested: &mut Tested, holders: &mut Holders) -> anyhow::Result<()> {
    let mut body = Vec::new();
    match file == Path::new("-") {
        true => std::io::stdin().read_to_end(&mut body),
        false => std::fs::File::open(file).and_then(|mut file| file.read_to_end(&mut body)),
    }
    .context("cannot read it")?;
    anyhow::ensure!(!body.is_empty(), "it is empty");
    if body.len() > Limits::default().max_msg_size {
        tested.warnings.push(format!(
            "its {} bytes need a higher --max-msg-size than the default",
            body.len()
        ));
    }
    let [found] = extract([Some(rule)], &body);
    let found = found.expect("each rule finds something");
    let key = match found.key {
        Ok(key) => key,
        Err(_) if rule.is_given() => anyhow::bail!("under this rule the producer gives it"),
        Err(_) if body.starts_with(b"%PDF") => anyhow::bail!("no rule reads a PDF: publish its XML, or give the key"),
        Err(why) => anyhow::bail!("{why}"),
    };
    tested.key = Some(key.to_string());
    tested
        .warnings
        .extend(found.doubt.map(|doubt| format!("the key is doubtful: {doubt}")));
    tested.warnings.extend(found.cautions.iter().map(ToString::to_string));
    let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(&body);
    let (first, its_digest) = holders.entry(key).or_insert((tested.file.clone(), digest));
    if *first != tested.file {
        let fate = if *its_digest == digest {
            "is a duplicate"
        } else {
            "has other bytes, and gets KEY_REUSED"
        };
        tested
            .warnings
            .push(format!("{first} has the same key; under dedup_key this file {fate}"));
    }
    Ok(())
}
