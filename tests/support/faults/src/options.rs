//! What the daemon is started with.

use std::path::PathBuf;

use crate::control::Metadata;

/// What the daemon is started with.
#[derive(Debug, Clone, clap::Parser)]
#[command(name = "nsquorum-faultfs", about = "A file system that keeps only what was synced")]
pub struct DaemonOptions {
    /// Directory that holds the durable image.
    #[arg(long)]
    pub backing: PathBuf,
    /// Directory to mount on.
    #[arg(long)]
    pub mount: PathBuf,
    /// Unix socket to listen on for control requests.
    #[arg(long)]
    pub control: PathBuf,
    /// Which directory changes a crash takes back.
    #[arg(long, value_enum, default_value_t = Metadata::Ordered)]
    pub metadata: Metadata,
    /// Directory changes that an ordered crash may take back.
    #[arg(long, default_value_t = 8)]
    pub pending_ops_max: usize,
    /// Of the unsynced writes of a file a crash keeps a random prefix, instead of none.
    #[arg(long)]
    pub torn: bool,
    /// Seed of what is random.
    #[arg(long, default_value_t = 0)]
    pub seed: u64,
    /// A sync also syncs the backing file, at the real disk's cost.
    #[arg(long)]
    pub real_sync: bool,
    /// Unsynced bytes beyond which the file being written is written back.
    #[arg(long, default_value_t = 1 << 30)]
    pub dirty_bytes_max: u64,
    /// End when standard input closes.
    #[arg(long)]
    pub until_stdin_closes: bool,
}
