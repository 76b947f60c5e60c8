//! Which nodes a cluster of `up` has: the same on every start in a directory.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::num::NonZeroUsize;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use nsquorum_storage::IDENTITY_FILE;

use super::plan_file::{PlanFile, node_name};
use super::ports::{BASE_PORT, Port};

/// What the nodes know and other users of the machine do not.
const SECRET_FILE: &str = "secret";
const SECRET_FLAG: &str = "--cluster-secret-file";
/// All nodes stop at once, and a drain needs a majority that stays. A cluster for trying things may drop its guards.
const OWN_DEFAULTS: [(&str, &str); 2] = [("--consumer-drain", "0s"), ("--pin-settings", "false")];

/// Nodes of a new cluster if nothing else is said: the fewest of which one may fail.
pub(crate) const NODES: usize = 3;

/// Where a node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodePlan {
    /// From 1.
    pub(crate) number: usize,
    /// `node-1`, …: also its folder's name.
    pub(crate) name: String,
    pub(crate) tcp: String,
    pub(crate) http: String,
    pub(crate) lookup_tcp: String,
    pub(crate) lookup_http: String,
    pub(crate) peer: String,
    pub(crate) data_dir: PathBuf,
    pub(crate) log: PathBuf,
    /// The whole command line: enough to start the node by hand.
    pub(crate) argv: Vec<String>,
    /// Whether it is one of several.
    pub(crate) is_member: bool,
}

/// All nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) nodes: Vec<NodePlan>,
    kept: PlanFile,
}

impl Plan {
    /// What the directory was made for, or, if it is new, what the flags say. Writes nothing.
    pub(crate) fn load_or_make(
        dir: &Path,
        nodes: Option<usize>,
        base_port: Option<u16>,
        serve_flags: &[String],
    ) -> anyhow::Result<Self> {
        let kept = match PlanFile::read(dir)? {
            Some(kept) => {
                if nodes.is_some_and(|nodes| nodes != kept.nodes) {
                    bail!(
                        "{} holds a cluster of {} nodes; leave out --nodes",
                        dir.display(),
                        kept.nodes
                    );
                }
                if base_port.is_some_and(|port| port != kept.base_port) {
                    bail!(
                        "{} was made for --base-port {}; leave it out",
                        dir.display(),
                        kept.base_port
                    );
                }
                kept
            }
            None => {
                if dir.join(IDENTITY_FILE).exists() {
                    bail!(
                        "{} holds the data of one node: run `nsquorum serve --data-path` on it, or choose another DIR",
                        dir.display()
                    );
                }
                PlanFile::new(nodes.unwrap_or(NODES), base_port.unwrap_or(BASE_PORT))?
            }
        };
        let program = std::env::current_exe().context("cannot find this program's file")?;
        let program = program.into_os_string().into_string();
        let program = program.map_err(|name| anyhow::anyhow!("{} is not UTF-8", name.display()))?;
        Self::of(kept, dir, &program, serve_flags)
    }

    fn of(kept: PlanFile, dir: &Path, program: &str, serve_flags: &[String]) -> anyhow::Result<Self> {
        if !kept.ports.fit(kept.base_port, kept.nodes) {
            bail!(
                "--base-port {} leaves no room for the ports of {} nodes",
                kept.base_port,
                kept.nodes
            );
        }
        let address = |index: usize, port: Port| kept.ports.address(kept.base_port, index, port);
        let seeds: Vec<String> = (0..kept.nodes).map(|index| address(index, Port::Peer)).collect();
        // The nodes share this machine. More threads than cores would hand every message back and forth between them.
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let worker_threads = (cores / kept.nodes).max(1).to_string();
        let node = |index: usize| -> anyhow::Result<NodePlan> {
            let name = node_name(index);
            let data_dir = dir.join(&name);
            let [tcp, http, https, lookup_tcp, lookup_http, peer] = [
                Port::Tcp,
                Port::Http,
                Port::Https,
                Port::LookupTcp,
                Port::LookupHttp,
                Port::Peer,
            ]
            .map(|port| address(index, port));
            let data = data_dir.to_str().context("the directory's name is not UTF-8")?;
            let mut argv: Vec<String> = [
                program,
                "serve",
                "--data-path",
                data,
                "--tcp-address",
                &tcp,
                "--http-address",
                &http,
                "--https-address",
                &https,
                "--lookup-tcp-address",
                &lookup_tcp,
                "--lookup-http-address",
                &lookup_http,
                "--broadcast-address",
                "127.0.0.1",
                "--node-name",
                &name,
                "--worker-threads",
                &worker_threads,
            ]
            .map(str::to_owned)
            .to_vec();
            if kept.nodes > 1 {
                let cluster = [
                    "--peer-address".to_owned(),
                    peer.clone(),
                    "--cluster-seeds".to_owned(),
                    seeds.join(","),
                    "--cluster-expect".to_owned(),
                    kept.nodes.to_string(),
                ];
                argv.extend(cluster);
                if !serve_flags.iter().any(|flag| flag.starts_with(SECRET_FLAG)) {
                    let secret = dir.join(SECRET_FILE).into_os_string().into_string();
                    let secret = secret.map_err(|_| anyhow::anyhow!("the directory's name is not UTF-8"))?;
                    argv.extend([SECRET_FLAG.to_owned(), secret]);
                }
            }
            for (name, value) in OWN_DEFAULTS {
                if !serve_flags.iter().any(|flag| flag.starts_with(name)) {
                    argv.push(format!("{name}={value}"));
                }
            }
            argv.extend(serve_flags.iter().cloned());
            Ok(NodePlan {
                number: index + 1,
                log: dir.join(format!("{name}.log")),
                name,
                tcp,
                http,
                lookup_tcp,
                lookup_http,
                peer,
                data_dir,
                argv,
                is_member: kept.nodes > 1,
            })
        };
        let nodes = (0..kept.nodes).map(node).collect::<anyhow::Result<_>>()?;
        Ok(Self { nodes, kept })
    }

    /// Notes in the directory what must not change any more, and makes the nodes' secret.
    pub(crate) fn keep(&self, dir: &Path) -> anyhow::Result<()> {
        make_secret(&dir.join(SECRET_FILE))?;
        self.kept.write(dir)
    }

    /// Whether client commands find the nodes without being told where they are.
    pub(crate) fn has_usual_ports(&self) -> bool {
        self.kept.base_port == BASE_PORT
    }

    /// An error if something else listens where a node will. The node itself would say so in its log only, at every new
    /// try.
    pub(crate) fn check_ports(&self) -> anyhow::Result<()> {
        for node in &self.nodes {
            let addresses = [&node.tcp, &node.http, &node.lookup_tcp, &node.lookup_http, &node.peer];
            if let Some(taken) = addresses
                .into_iter()
                .find(|address| TcpStream::connect(address).is_ok())
            {
                bail!(
                    "{taken} is in use, and {} needs it; if another `nsquorum up` runs, stop it with Ctrl-C; \
                     or run a new cluster on other ports with --dir and --base-port",
                    node.name
                );
            }
        }
        Ok(())
    }
}

/// 32 random bytes as hex digits, unless there are some.
fn make_secret(path: &Path) -> anyhow::Result<()> {
    let make = || {
        let mut random = [0; 32];
        File::open("/dev/urandom")?.read_exact(&mut random)?;
        let digits: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
        // Under another name first: a start that ends here must not leave half a secret.
        let temporary = path.with_extension("tmp");
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&temporary)?;
        file.write_all(digits.as_bytes())?;
        std::fs::rename(&temporary, path)
    };
    match path.exists() {
        true => Ok(()),
        false => make().with_context(|| format!("cannot write {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_nodes_and_ports() {
        let dir = tempfile::tempdir().unwrap();
        let first = Plan::load_or_make(dir.path(), Some(3), Some(5000), &[]).unwrap();
        first.keep(dir.path()).unwrap();
        assert_eq!(Plan::load_or_make(dir.path(), None, None, &[]).unwrap(), first);
        assert!(Plan::load_or_make(dir.path(), Some(1), None, &[]).is_err());
        assert!(Plan::load_or_make(dir.path(), None, Some(5001), &[]).is_err());
        let http: Vec<_> = first.nodes.iter().map(|node| node.http.as_str()).collect();
        assert_eq!(http, ["127.0.0.1:5001", "127.0.0.1:5101", "127.0.0.1:5201"]);
        let seeds = "127.0.0.1:5020,127.0.0.1:5120,127.0.0.1:5220".to_owned();
        assert!(first.nodes.iter().all(|node| node.argv.contains(&seeds)));
    }

    #[test]
    fn the_nodes_share_a_secret_that_is_made_once() {
        let dir = tempfile::tempdir().unwrap();
        let plan = Plan::load_or_make(dir.path(), Some(3), Some(5000), &[]).unwrap();
        plan.keep(dir.path()).unwrap();
        let path = dir.path().join(SECRET_FILE);
        let secret = std::fs::read_to_string(&path).unwrap();
        assert_eq!(secret.len(), 64);
        nsquorum_node::directory::privacy::read_cluster_secret(&path).unwrap();
        plan.keep(dir.path()).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), secret);
        let flags = [SECRET_FLAG.to_owned(), path.to_str().unwrap().to_owned()];
        let is_told = |node: &NodePlan| node.argv.windows(2).any(|pair| pair == flags);
        assert!(plan.nodes.iter().all(is_told));
    }

    #[test]
    fn a_port_that_is_in_use_is_named_and_another_can_be_chosen() {
        let dir = tempfile::tempdir().unwrap();
        let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = other.local_addr().unwrap();
        let plan = Plan::load_or_make(dir.path(), Some(1), Some(address.port()), &[]).unwrap();
        let error = plan.check_ports().unwrap_err().to_string();
        assert!(
            error.contains(&address.to_string()) && error.contains("node-1"),
            "{error}"
        );
        // Nothing binds the directory to ports on which no node has ever run.
        assert!(Plan::load_or_make(dir.path(), Some(1), Some(5000), &[]).is_ok());
    }

    #[test]
    fn a_nodes_own_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(IDENTITY_FILE), b"{}").unwrap();
        assert!(Plan::load_or_make(dir.path(), None, None, &[]).is_err());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "nothing was written");
    }

    #[test]
    fn impossible_plans_are_refused() {
        for (nodes, port) in [(0, 5000), (10, 5000), (3, 0), (3, 65_530)] {
            let dir = tempfile::tempdir().unwrap();
            assert!(
                Plan::load_or_make(dir.path(), Some(nodes), Some(port), &[]).is_err(),
                "{nodes} {port}"
            );
        }
    }
}
