//! `nsquorum recover`: a new cluster of what a lost majority has left.

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::Args;
use nsquorum_environment::Environment;
use nsquorum_node::directory::backup_guard::refuse_as_data_path;
use nsquorum_node::directory::privacy::{KeyFile, refuse_other_owner};
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;
use nsquorum_node::shared_settings::describe_pins;
use nsquorum_recovery::{NewCluster, Occasion, RecoveryError, Remains, Survey, TopicRemains, begin_anew};
use nsquorum_storage::Identity;
use nsquorum_verify::RECOVER_INTO;
use serde_json::{Value, json};

use super::partial::Partial;

/// Flags of `recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Data directory of a node that is left; repeat for several. The first one becomes the new cluster's, the others
    /// are only read.
    #[arg(long, value_name = "DIR", required = true)]
    data_path: Vec<PathBuf>,
    /// Give up this topic, whose data are damaged in all directories; may be repeated.
    #[arg(long, value_name = "TOPIC")]
    without: Vec<String>,
    /// Make the new cluster in this missing or empty directory, and only read all others. With a key it is encrypted.
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
    /// Use the key only for reading.
    #[arg(long, requires = "into")]
    unencrypted: bool,
    #[command(flatten)]
    keys: KeyFile,
    /// Do it without asking.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    partial: Partial,
    #[command(flatten)]
    output: NewClusterOutput,
}

/// What `recover` and `restore` print.
#[derive(Debug, Args)]
pub(super) struct NewClusterOutput {
    /// Print the result as one JSON object, and all other text on standard error.
    #[arg(long)]
    pub(super) json: bool,
}

impl NewClusterOutput {
    /// Prints text for people. A failed write must not interrupt the work, whose result the exit code tells.
    pub(super) fn say(&self, text: &str) {
        _ = match self.json {
            true => writeln!(io::stderr().lock(), "{text}"),
            false => writeln!(io::stdout().lock(), "{text}"),
        };
    }

    /// With `--json`, prints the new cluster. `fields` is an object with what only one of the commands knows.
    pub(super) fn report(&self, new: &NewCluster, topics: &[TopicRemains], mut fields: Value) {
        if !self.json {
            return;
        }
        let kept = topics.iter().filter(|topic| topic.remains != Remains::LeftOut);
        fields["cluster"] = json!(new.cluster.to_string());
        fields["node"] = json!(new.node.to_string());
        fields["data_path"] = json!(new.directory.to_string_lossy());
        fields["peer_address"] = json!(new.address);
        fields["topics"] = kept.map(|topic| topic.name.as_str()).collect();
        _ = writeln!(
            io::stdout().lock(),
            "{}",
            nsquorum_display::visible_json(&fields.to_string())
        );
    }
}

impl RecoverArgs {
    fn target(&self) -> &std::path::Path {
        self.into.as_ref().unwrap_or(&self.data_path[0])
    }
}

/// Says what is left and what will happen, asks, and does it.
pub(crate) fn run(args: &RecoverArgs) -> Exit {
    if let Err(error) = refuse_other_owner(args.target()) {
        complain(&format!("{error:#}"));
        return Exit::Usage;
    }
    if let Err(refused) = refuse_as_data_path(args.target()) {
        complain(&refused.cause.to_string());
        return refused.exit;
    }
    let Ok(keys) = args.keys.read().inspect_err(|error| complain(&format!("{error:#}"))) else {
        return Exit::Failed;
    };
    let output = &args.output;
    output.say("Reading and checking all data. Nothing is changed before you say yes.\n");
    let surveyed = Survey::of(&args.data_path, &args.without, keys).and_then(Survey::refuse_unfinished_join);
    let mut survey = match surveyed {
        Ok(survey) => survey,
        Err(error) => {
            complain(&error.to_string());
            complain("nothing was changed");
            return exit_of(&error);
        }
    };
    output.say(&format!("{survey}\n\n{}", consequences(args, &survey)));
    if let Some(pins) = describe_pins(&survey.pins()) {
        output.say(&pins);
    }
    if !args.yes && !is_wanted(output) {
        complain("nothing was changed");
        return Exit::Failed;
    }
    if let Some(into) = &args.into {
        if let Err(error) = make_target(into, &args.data_path) {
            complain(&format!("{error:#}"));
            return Exit::Failed;
        }
        survey = survey.into_new(into.clone(), !args.unencrypted);
    }
    let topics = survey.topics().to_vec();
    let fields = json!({"missing_nodes": survey.missing_nodes(), "warnings": survey.warnings()});
    match begin_anew(survey, Occasion::LostMajority, &Environment::system()) {
        Ok(new) => {
            output.say(&next_steps(&new));
            if let Some(into) = &args.into {
                output.say(&format!(
                    "Its --data-path is {} now. If that is encrypted, it needs --encryption-key-file.",
                    into.display()
                ));
            }
            output.report(&new, &topics, fields);
            args.partial
                .exit(topics.iter().all(|topic| topic.warnings().is_empty()))
        }
        Err(error) => {
            let is_begun = Identity::read(args.target()).is_ok_and(|identity| identity.unfinished.is_some());
            complain(&error.to_string());
            complain(if is_begun {
                "solve that, then run the same command again. No node can start in the directory before it has finished"
            } else {
                "nothing was changed"
            });
            exit_of(&error)
        }
    }
}

fn make_target(into: &std::path::Path, sources: &[PathBuf]) -> anyhow::Result<()> {
    let existing = std::path::absolute(into)?
        .ancestors()
        .find_map(|folder| folder.canonicalize().ok())
        .unwrap_or_default();
    for source in sources {
        anyhow::ensure!(
            !existing.starts_with(source.canonicalize()?),
            "--into lies within {}, and would be deleted with it",
            source.display()
        );
    }
    super::new_directory::make_room(into, 0, RECOVER_INTO)
}

fn consequences(args: &RecoverArgs, survey: &Survey) -> String {
    let first = args.target().display();
    let missing = survey.missing_nodes();
    let others = if missing.is_empty() {
        "other nodes".to_owned()
    } else {
        format!("other nodes (among them {})", missing.join(", "))
    };
    format!(
        "If you say yes, {first} becomes a new cluster of one node, with these messages.\n\
         - What only {others} had is lost. Say yes only if their disks are gone for good. If one of them can\n  \
           still be read, say no: start it, or copy its data directory here and name it with another --data-path.\n\
         - The other nodes can never join the new cluster with the data that they have now.\n\
         - It takes no publish until a second node has a copy, unless it runs with --replication-factor 1.\n\
         - Consumers go on where they were, as far as these directories know. New messages get much higher ids.\n"
    )
}

/// Asks for confirmation. Returns false if there is no input.
fn is_wanted(output: &NewClusterOutput) -> bool {
    output.say("Type \"yes\" to go on (--yes does not ask):");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && answer.trim() == "yes"
}

fn next_steps(new: &NewCluster) -> String {
    let address = new.address.as_deref().unwrap_or("ADDRESS-OF-THIS-NODE:4170");
    format!(
        "Done: {} is the only node of the new cluster {}.\n\
         1. Keep the old nodes from starting with their old data: clients would find two clusters.\n\
         2. Start the node with the flags that it always had, and see that clients reach it: nsquorum status\n\
         3. Give the other nodes empty directories and start them with --join {address}, also the one that was the \
         first.\n   With --cluster-seeds they find it by the flags that they had.",
        new.directory.display(),
        new.cluster
    )
}

fn exit_of(error: &RecoveryError) -> Exit {
    match error {
        RecoveryError::Storage(error) => Exit::of_storage(error),
        RecoveryError::Damaged { .. }
        | RecoveryError::DamagedTopics(_)
        | RecoveryError::TopicIncomplete(_)
        | RecoveryError::Impossible(_) => Exit::ImpossibleData,
        RecoveryError::NoCluster(_)
        | RecoveryError::StillJoining(_)
        | RecoveryError::DifferentClusters(..)
        | RecoveryError::DifferentPasts { .. }
        | RecoveryError::NamedTwice(_)
        | RecoveryError::IntactTopic(_)
        | RecoveryError::TopicMissing(_)
        | RecoveryError::UnknownTopic(_) => Exit::Usage,
        RecoveryError::Changed(_) => Exit::Failed,
    }
}
