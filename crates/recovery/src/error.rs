//! Why there is no new cluster.

use std::path::PathBuf;

use nsquorum_consensus::Impossible;
use nsquorum_storage::StorageError;
use nsquorum_storage::inspect::Finding;
use thiserror::Error;

/// Why a cluster cannot begin anew. `Identity::unfinished` tells if anything changed.
#[derive(Debug, Error)]
pub enum RecoveryError {
    /// A directory cannot be read or written, is in use, or is not one of nsquorum's. After a failed write the same
    /// command goes on.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The node of this directory never found a cluster.
    #[error("{} belongs to no cluster: nothing was ever stored in it", .0.display())]
    NoCluster(PathBuf),
    /// The node had copied only a part of the metadata, which may be from before an earlier recovery. The new cluster
    /// would use ids again, and be a stranger to the hosts.
    #[error(
        "the node of {} was still joining, and has no messages. Use another node's directory, or restore a backup",
        .0.display()
    )]
    StillJoining(PathBuf),
    /// The directories are not of one cluster.
    #[error(
        "{} and {} belong to different clusters; one that was recovered already has its own, and needs no more",
        .0.display(),
        .1.display()
    )]
    DifferentClusters(PathBuf, PathBuf),
    /// The log that goes furthest lacks entries that another directory knows to be committed: nodes were set back.
    #[error(
        "{} has acknowledged entries of {what} that {} lacks, whose log is later and may have others. No log has both: \
         recover a copy of each directory by itself",
        .earlier.display(),
        .later.display()
    )]
    DifferentPasts {
        /// The topic, or the metadata.
        what: String,
        /// The directory whose entries would be lost.
        earlier: PathBuf,
        /// The directory whose log would be used.
        later: PathBuf,
    },
    /// A directory was named twice.
    #[error("{} was named twice", .0.display())]
    NamedTwice(PathBuf),
    /// Files of a directory, or its metadata, are damaged.
    #[error(
        "{path} is damaged: {}. Try `nsquorum repair {path}`, or use another copy of the data",
        first(findings),
        path = path.display()
    )]
    Damaged {
        /// The directory.
        path: PathBuf,
        /// What is damaged; never empty.
        findings: Vec<Finding>,
    },
    /// No directory has an intact log of these topics.
    #[error(
        "what is left of {} is damaged: see `nsquorum verify`. To give up all of its messages and go on, add {}",
        .0.join(", "),
        .0.iter().map(|topic| format!("--without {topic}")).collect::<Vec<_>>().join(" ")
    )]
    DamagedTopics(Vec<String>),
    /// A topic that is to be left out can be read.
    #[error("the data of {0} are intact: leave --without {0} out, and delete the topic when the node runs")]
    IntactTopic(String),
    /// A topic that is to be left out does not exist.
    #[error("there is no topic {0}")]
    UnknownTopic(String),
    /// The one topic that is to be restored is missing or deleted. The text follows the backup's name.
    #[error("has no topic {0}. If the topic was deleted before, name an earlier time with --until")]
    TopicMissing(String),
    /// The one topic that is to be restored has no complete log. The text follows the backup's name.
    #[error("has no intact and complete log of {0}. Name another backup with --from, or a time with --until")]
    TopicIncomplete(String),
    /// A node has run in the directory since it was looked at. Trying again helps.
    #[error("a node has run in {} in the meantime: stop it, and run this again", .0.display())]
    Changed(PathBuf),
    /// A log holds what no correct node writes.
    #[error("{0}")]
    Impossible(#[from] Impossible),
}

fn first(findings: &[Finding]) -> String {
    match findings {
        [] => String::new(),
        [only] => only.to_string(),
        [first, others @ ..] => format!("{first}, and {} more findings", others.len()),
    }
}
