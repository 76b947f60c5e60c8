//! Whether the node could start with its files as they are now. `serve --check` asks once, and a running node whenever
//! one of the files has changed.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use nsquorum_consensus::{NodeGuards, Pins};
use nsquorum_environment::{Environment, Monotonic};
use nsquorum_links::ClusterSecret;
use nsquorum_storage::{
    IDENTITY_FILE, Identity, is_removed, noted_damage, refuse_foreign_directory, refuse_later_release,
};

use super::frontend_config::TlsFiles;
use super::{ports, tokens_file};
use crate::checks::open_choices;
use crate::cli::ServeArgs;
use crate::cluster::beginning::{Beginning, refuse_member};
use crate::compose::was_removed;
use crate::config::Configuration;
use crate::directory::backup_guard::refuse_as_data_path;
use crate::directory::privacy::{fitting_keys, read_cluster_secrets};
use crate::forwarding::{HttpDestination, refuse_forgotten_flag};
use crate::network::addresses::resolve;
use crate::network::peer_port;
use crate::process::stopped::Stopped;
use crate::shared_settings;

/// The longest failure text that a node reports to its peers.
const CAUSE_CHARS_MAX: usize = 500;
/// A failure may pass without a change of the files, as when the node had no file descriptor left. And another
/// program may take a port that the next start needs.
const RETRY_EVERY: Duration = Duration::from_secs(4);

/// Reads flags, variables and the configuration file again. `None` if they have a mistake.
pub type Reread = Box<dyn Fn() -> Option<Configuration> + Send>;

/// What a start finds in the files.
#[derive(Default)]
struct Found {
    key_fingerprints: Option<Vec<String>>,
    secret_fingerprints: Vec<u64>,
    guards: Option<NodeGuards>,
}

/// `serve --check`: finds a bad file, a wrong address or a removed node, which a supervisor would restart for ever.
pub fn check(args: &ServeArgs) -> anyhow::Result<()> {
    try_files(args, &mut Found::default(), |_| true)?;
    try_place(args).map_err(|stopped| stopped.cause)?;
    anyhow::ensure!(!is_removed(&args.data_path), was_removed().cause);
    Ok(())
}

/// Puts the directory and the addresses through the functions with which a start refuses them.
fn try_place(args: &ServeArgs) -> Result<(), Stopped> {
    let directory = &args.data_path;
    refuse_as_data_path(directory)?;
    refuse_later_release(directory)?;
    refuse_forgotten_flag(args)?;
    open_choices::refuse_unnamed_clients(args)?;
    refuse_foreign_directory(directory, args.neighbours)?;
    ports::refuse_repeated(args)?;
    // A node whose directory is new, damaged or outdated gets another identity at its start.
    let identity = Identity::read(directory).ok().filter(|identity| {
        identity.cluster.is_some() && identity.retired.is_none() && noted_damage(directory).is_none()
    });
    let Some(listened) = peer_port::expected_address(args) else {
        return identity.as_ref().map_or(Ok(()), refuse_member);
    };
    // A name that does not resolve now may do so at the start.
    let Ok(local) = resolve(&listened) else {
        return Ok(());
    };
    let address = peer_port::address(args, local);
    let beginning = Beginning::of(args, &address)?;
    match identity {
        Some(identity) => beginning.check(directory, &identity, &address),
        None => Ok(()),
    }
}

fn tls_files(args: &ServeArgs) -> [&Option<PathBuf>; 3] {
    [&args.tls.tls_cert, &args.tls.tls_key, &args.tls.tls_root_ca_file]
}

fn secret_files(args: &ServeArgs) -> [&Option<PathBuf>; 2] {
    [&args.cluster_secret_file, &args.cluster_other_secret_file]
}

/// Reads the files as a start does. It leaves out each part that has a file which `may_read` refuses.
fn try_files(args: &ServeArgs, found: &mut Found, may_read: fn(&Path) -> bool) -> anyhow::Result<()> {
    let may_read_all = |files: &[&Option<PathBuf>]| files.iter().copied().flatten().all(|path| may_read(path));
    if may_read_all(&[&args.encryption_key_file]) {
        found.key_fingerprints = Some(fitting_keys(args)?.fingerprints());
    }
    if may_read_all(&tls_files(args)) {
        TlsFiles::read(args)?;
        if may_read_all(&[&args.forward_token_file]) {
            HttpDestination::of(args, &Environment::system())?;
        }
    }
    if let Some(path) = &args.access.admin_tokens_file
        && may_read(path)
    {
        open_choices::refuse_idle_rights(args, &tokens_file::read_valid(path)?)?;
    }
    if may_read_all(&secret_files(args)) {
        found.secret_fingerprints = fingerprints_of(read_cluster_secrets(args)?.as_ref());
    }
    Ok(())
}

fn fingerprints_of(secret: Option<&ClusterSecret>) -> Vec<u64> {
    secret.map(ClusterSecret::fingerprints).unwrap_or_default()
}

/// Two nodes link if each accepts the secret that the other uses, or if neither has one.
fn would_link(one: &[u64], other: &[u64]) -> bool {
    match (one.first(), other.first()) {
        (Some(used_by_one), Some(used_by_other)) => other.contains(used_by_one) && one.contains(used_by_other),
        _ => one == other,
    }
}

/// A pipe gives its content once, and opening it again may wait for ever. The next start gets a new pipe.
fn is_no_pipe(path: &Path) -> bool {
    !std::fs::metadata(path).is_ok_and(|file| !file.is_file() && !file.is_dir())
}

/// Changes whenever a file is written, replaced, deleted or given other permissions.
#[derive(Debug, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    bytes: u64,
    changed_seconds: i64,
    changed_nanos: i64,
}

fn stamps(files: &[PathBuf]) -> Vec<Option<Stamp>> {
    let stamp = |path| {
        let file = std::fs::metadata(path).ok()?;
        Some(Stamp {
            inode: file.ino(),
            bytes: file.len(),
            changed_seconds: file.ctime(),
            changed_nanos: file.ctime_nsec(),
        })
    };
    files.iter().map(stamp).collect()
}

fn files_of(configuration: &Configuration) -> Vec<PathBuf> {
    let args = &configuration.args;
    let mut named = vec![
        &configuration.file,
        &args.encryption_key_file,
        &args.access.admin_tokens_file,
        &args.forward_token_file,
    ];
    named.extend(tls_files(args));
    named.extend(secret_files(args));
    let mut files: Vec<PathBuf> = named.into_iter().flatten().cloned().collect();
    files.push(args.data_path.join(IDENTITY_FILE));
    files
}

/// Watches the files of a running node. All of it may touch the disk.
pub(super) struct NextStart {
    running: Arc<Configuration>,
    /// Where this node listens for its peers.
    peer_port: Option<SocketAddr>,
    reread: Reread,
    running_secrets: Vec<u64>,
    files: Vec<PathBuf>,
    /// Of `files`, from before they were last tried. Empty at first: they may have changed while the node recovered.
    stamps: Vec<Option<Stamp>>,
    tried_at: Monotonic,
    failure: Option<String>,
    needs_other_ports: bool,
    found: Found,
}

impl NextStart {
    /// `secret` and `key_fingerprints` are what the node has started with.
    pub(super) fn new(
        running: Arc<Configuration>,
        peer_port: Option<SocketAddr>,
        reread: Reread,
        secret: Option<&ClusterSecret>,
        key_fingerprints: Vec<String>,
    ) -> Self {
        Self {
            files: files_of(&running),
            running,
            peer_port,
            reread,
            running_secrets: fingerprints_of(secret),
            stamps: Vec::new(),
            tried_at: Monotonic::START,
            failure: None,
            needs_other_ports: false,
            found: Found {
                key_fingerprints: Some(key_fingerprints),
                secret_fingerprints: fingerprints_of(secret),
                guards: None,
            },
        }
    }

    /// Why a start would fail now. `secrets_in_cluster` has the fingerprints of each node that it must link with.
    pub(super) fn failure(&mut self, secrets_in_cluster: &[Vec<u64>], pins: &Pins, now: Monotonic) -> Option<String> {
        let stamps = stamps(&self.files);
        let may_change = self.failure.is_some() || self.needs_other_ports;
        let is_retry_due = may_change && now.since(self.tried_at) >= RETRY_EVERY;
        if stamps != self.stamps || is_retry_due {
            self.stamps = stamps;
            self.tried_at = now;
            let failure = self.try_start().err();
            let failure = failure.map(|error| format!("{:.CAUSE_CHARS_MAX$}", format!("{error:#}")));
            match &failure {
                _ if failure == self.failure => {}
                Some(cause) => tracing::warn!(cause, "this node could not start again"),
                None => tracing::info!("this node could start again"),
            }
            self.failure = failure;
        }
        let is_refused_by = |secrets: &Vec<u64>| !would_link(&self.found.secret_fingerprints, secrets);
        if self.failure.is_none() && secrets_in_cluster.iter().any(is_refused_by) {
            let why = "its cluster secret has changed, and a peer would refuse the new one";
            return Some(why.to_owned());
        }
        let refusal = || pins.refusal(self.found.guards.as_ref()?);
        self.failure.clone().or_else(refusal)
    }

    /// The keys of the last key file that opened the data.
    pub(super) fn key_fingerprints(&self) -> Option<Vec<String>> {
        self.found.key_fingerprints.clone()
    }

    /// The fingerprints of the cluster secrets that the node has started with.
    pub(super) fn running_secrets(&self) -> Vec<u64> {
        self.running_secrets.clone()
    }

    fn try_start(&mut self) -> anyhow::Result<()> {
        let mut next = Arc::clone(&self.running);
        if let Some(path) = &self.running.file
            && is_no_pipe(path)
        {
            // A mistake may quote a password of the file, and every viewer reads this.
            let mistaken = || {
                format!(
                    "{} is missing or has a mistake; `serve --check` names it",
                    path.display()
                )
            };
            next = Arc::new((self.reread)().with_context(mistaken)?);
            let files = files_of(&next);
            if files != self.files {
                self.stamps = stamps(&files);
                self.files = files;
            }
        }
        let mut has_plain_directory = false;
        if next.args.data_path == self.running.args.data_path {
            has_plain_directory = Identity::read(&next.args.data_path)?.data_key.is_none();
        }
        self.found.guards = Some(shared_settings::guards(&next.args, has_plain_directory));
        try_files(&next.args, &mut self.found, is_no_pipe)?;
        try_place(&next.args).map_err(|stopped| stopped.cause)?;
        self.needs_other_ports = ports::differ(&self.running.args, &next.args);
        ports::try_new_ports(&self.running.args, self.peer_port, &next.args)
    }
}

#[cfg(test)]
mod tests {
    use super::would_link;

    #[test]
    fn nodes_link_only_within_one_round_of_a_change_of_the_secret() {
        let rounds: [&[u64]; 4] = [&[1], &[1, 2], &[2, 1], &[2]];
        for (one, first) in rounds.iter().enumerate() {
            for (other, second) in rounds.iter().enumerate() {
                assert_eq!(would_link(first, second), one.abs_diff(other) <= 1, "{one} {other}");
            }
        }
        assert!(would_link(&[], &[]) && !would_link(&[], &[1]));
    }
}
