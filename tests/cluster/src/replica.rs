//! One node of a cluster, as a process that a test starts, stops, pauses and kills by hand, on a disk of its own.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nsquorum_node_tests::{
    Disk, ExitReason, Ports, Process, START_DEADLINE, STOP_DEADLINE, VerifyReport, get, log_tail, until, verify,
};
use rustix::process::Signal;

/// The port for the other nodes, counted from a node's first one.
pub(crate) const PEER_OFFSET: u16 = 4;
/// How much of a log is shown, in bytes.
const LOG_SHOWN_BYTES: usize = 20_000;
/// No node takes longer to get a small topic and its vote.
const COPY_DEADLINE: Duration = Duration::from_secs(60);

/// Where a node runs and how it is reached there.
#[derive(Clone, Debug)]
pub struct Place {
    /// The command before the node's own that brings it there; empty for this process's own network.
    pub enter: Vec<String>,
    /// Its address.
    pub host: String,
    /// Ports from this one on are its own: TCP, HTTP, peers.
    pub first_port: u16,
    /// Keeps other tests away from these ports. `None` in a network of the node's own.
    pub claim: Option<Arc<Ports>>,
}

impl Place {
    fn address(&self, offset: u16) -> String {
        format!("{}:{}", self.host, self.first_port + offset)
    }

    /// `host:port` for NSQ clients.
    #[must_use]
    pub fn tcp(&self) -> String {
        self.address(0)
    }

    /// `host:port` of nsqd's HTTP interface.
    #[must_use]
    pub fn http(&self) -> String {
        self.address(1)
    }

    /// `host:port` for the other nodes.
    #[must_use]
    pub fn peer(&self) -> String {
        self.address(PEER_OFFSET)
    }
}

/// A node. Dropping it kills its process.
#[derive(Debug)]
pub struct Replica {
    /// The first field, so that the process is killed before its ports and its disk are given up.
    process: Option<Process>,
    place: Place,
    disk: Disk,
    log: PathBuf,
    argv: Vec<String>,
    held_level: Option<u16>,
    may_exit: bool,
}

impl Replica {
    /// A node that was never started, of this program. `secret` is a file that all nodes share; `flags` say as well how
    /// it comes to its cluster.
    ///
    /// # Errors
    /// If a path is not UTF-8.
    pub(crate) fn new(program: &Path, place: Place, disk: Disk, secret: &str, flags: &[&str]) -> Result<Self> {
        let data = disk.data();
        let data = data.to_str().context("a temporary directory is UTF-8")?.to_owned();
        let program = program.to_str().context("the program's name is UTF-8")?.to_owned();
        let mut argv = place.enter.clone();
        argv.extend([program, "serve".to_owned()]);
        argv.extend(["--data-path".to_owned(), data]);
        argv.extend(["--tcp-address".to_owned(), place.tcp()]);
        argv.extend(["--http-address".to_owned(), place.http()]);
        argv.extend(["--lookup-http-address", "", "--lookup-tcp-address", ""].map(str::to_owned));
        argv.extend(["--broadcast-address".to_owned(), place.host.clone()]);
        argv.extend(["--peer-address".to_owned(), place.peer()]);
        argv.extend(["--cluster-secret-file".to_owned(), secret.to_owned()]);
        // Where each node has a network of its own, the test is in another one.
        argv.extend(["--admin-networks", "all"].map(str::to_owned));
        argv.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let log = disk.beside().join("log");
        Ok(Self {
            process: None,
            place,
            disk,
            log,
            argv,
            held_level: None,
            may_exit: false,
        })
    }

    /// Where it runs.
    #[must_use]
    pub fn place(&self) -> &Place {
        &self.place
    }

    /// The node's answer to `/cluster/status`.
    ///
    /// # Errors
    /// If it does not answer with JSON.
    pub async fn status(&self) -> Result<serde_json::Value> {
        let answer = nsquorum_node_tests::get(&self.place().http(), "/cluster/status").await?;
        Ok(serde_json::from_str(&answer.text)?)
    }

    /// It is of another release from its next start on.
    ///
    /// # Errors
    /// If the path is not UTF-8.
    pub fn replace_program(&mut self, program: &Path) -> Result<()> {
        let program = program.to_str().context("the program's name is UTF-8")?;
        program.clone_into(&mut self.argv[self.place.enter.len()]);
        Ok(())
    }

    /// From its next start on it asks these for a place in their cluster if its directory is empty.
    pub fn join(&mut self, peers: &[String]) {
        self.argv.extend(["--join".to_owned(), peers.join(",")]);
    }

    /// From its next start on, the node wants no second replica of a topic.
    pub fn keep_one_replica(&mut self) {
        self.argv.push("--replication-factor=1".to_owned());
    }

    /// From its next start on it names itself as the only seed.
    pub fn seed_alone(&mut self) {
        self.argv
            .extend(["--cluster-seeds", &self.place.peer(), "--cluster-expect", "1"].map(str::to_owned));
    }

    /// Its `--hold-feature-level` from its next start on.
    pub const fn hold_feature_level(&mut self, level: Option<u16>) {
        self.held_level = level;
    }

    /// What its directory is on.
    #[must_use]
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Starts its process and does not wait for anything.
    ///
    /// # Errors
    /// If it runs, or cannot be started.
    pub fn start(&mut self) -> Result<()> {
        if self.process.is_some() {
            bail!("the node runs already");
        }
        let mut command = Command::new(&self.argv[0]);
        command.args(&self.argv[1..]).stdout(Stdio::null());
        command.args(self.held_level.map(|level| format!("--hold-feature-level={level}")));
        let name = format!("the node at {}", self.place.http());
        let process = Process::start(&name, &mut command, &self.log)?;
        if self.may_exit {
            process.allow_exit();
        }
        self.process = Some(process);
        Ok(())
    }

    /// Waits until `/ping` says that it serves.
    ///
    /// # Errors
    /// If it ends, or does not.
    pub async fn until_serving(&mut self) -> Result<()> {
        let address = self.place.http();
        let what = format!("the node at {address} serves");
        let process = self.running()?;
        let serves = until(&what, START_DEADLINE, async || {
            if let Some(exit) = process.exit_reason()? {
                bail!("the node at {address} ended with {exit:?}");
            }
            Ok(get(&address, "/ping").await.is_ok_and(|answer| answer.status == 200))
        });
        let serves = serves.await;
        serves.with_context(|| self.log())
    }

    /// Waits until the status is `ok`, and each of `nodes` nodes has the metadata and the first topic. Only then may a
    /// node be lost: new replicas are in sync before their group can decide without the old ones.
    ///
    /// # Errors
    /// If that does not come.
    pub async fn until_whole_on(&self, nodes: usize) -> Result<()> {
        let mut last = serde_json::Value::Null;
        let whole = until("all nodes have everything", COPY_DEADLINE, async || {
            last = self.status().await?;
            let has_nodes = last["nodes"].as_array().is_some_and(|all| all.len() == nodes);
            let is_copied = last["metadata"]["in_sync"] == nodes && last["topics"][0]["in_sync"] == nodes;
            Ok(last["state"] == "ok" && has_nodes && is_copied)
        });
        let whole = whole.await;
        whole.with_context(|| last.to_string())
    }

    fn running(&self) -> Result<&Process> {
        self.process.as_ref().context("the node does not run")
    }

    /// For a node that is damaged or removed on purpose: its exits end no wait, also after a restart.
    pub fn allow_exits(&mut self) {
        self.may_exit = true;
        if let Some(process) = &self.process {
            process.allow_exit();
        }
    }

    /// Stops it from running, without its noticing.
    ///
    /// # Errors
    /// If it does not run.
    pub fn pause(&self) -> Result<()> {
        self.running()?.signal(Signal::STOP)
    }

    /// Lets it run on.
    ///
    /// # Errors
    /// If it does not run.
    pub fn resume(&self) -> Result<()> {
        self.running()?.signal(Signal::CONT)
    }

    /// Sends SIGKILL and does not wait: so that several end at once.
    ///
    /// # Errors
    /// If it does not run.
    pub fn strike(&self) -> Result<()> {
        self.running()?.signal(Signal::KILL)
    }

    /// SIGKILL; returns when the process is gone.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(process) = self.process.take() {
            process.kill()?;
        }
        Ok(())
    }

    /// SIGKILL, and everything that it had not synced is gone.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn lose_power(&mut self) -> Result<()> {
        self.kill()?;
        self.disk.power_cut()
    }

    /// Whether its process has ended, and how.
    ///
    /// # Errors
    /// If the system does not say.
    pub fn ended(&mut self) -> Result<Option<ExitReason>> {
        match &self.process {
            Some(process) => process.ended(),
            None => Ok(None),
        }
    }

    /// Asks it to stop, without waiting.
    ///
    /// # Errors
    /// If it does not run.
    pub fn terminate(&self) -> Result<()> {
        self.running()?.signal(Signal::TERM)
    }

    /// Waits for the end that it was asked for, which must be a clean one.
    ///
    /// # Errors
    /// If it is not, or does not come.
    pub async fn until_stopped(&mut self) -> Result<()> {
        let exit = self.running()?.until_ended(STOP_DEADLINE).await?;
        let exit = exit.with_context(|| format!("the node does not stop\n{}", self.log()))?;
        self.process = None;
        match exit {
            ExitReason::Code(0) => Ok(()),
            other => bail!("a SIGTERM ended the node with {other:?}\n{}", self.log()),
        }
    }

    /// What `verify` says of its directory while it does not run.
    ///
    /// # Errors
    /// If it cannot be asked.
    pub fn verify(&self) -> Result<VerifyReport> {
        verify(&self.disk.data())
    }

    /// The process's number, while it runs.
    #[must_use]
    pub fn process(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// The last term in which it was elected for a group, as its log says; 0 for none.
    #[must_use]
    pub fn elected(&self, group: u64) -> u64 {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let elections = format!("this node was elected group={group} term=");
        let terms = log.lines().filter_map(|line| line.split_once(&elections));
        terms
            .filter_map(|(_, term)| term.split_whitespace().next()?.parse().ok())
            .max()
            .unwrap_or(0)
    }

    /// Copies its whole log.
    ///
    /// # Errors
    /// If it cannot be copied.
    pub fn keep_log(&self, to: &Path) -> Result<()> {
        std::fs::copy(&self.log, to).with_context(|| format!("copy to {}", to.display()))?;
        Ok(())
    }

    /// The end of its log.
    #[must_use]
    pub fn log(&self) -> String {
        format!("== {}\n{}", self.place.tcp(), log_tail(&self.log, LOG_SHOWN_BYTES))
    }
}
