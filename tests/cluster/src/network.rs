//! A network of its own for each node, and links between them that break.
//!
//! The test runs itself again in a new network namespace, which becomes a router: each node has a namespace with one
//! cable to it, so the test reaches all nodes whatever is broken between them. The namespaces have no names: they are
//! gone when their last process is, however the test ends.
//!
//! Both ways to break a link are rules of the router. A *cut* drops, without a word, what comes from one address for
//! another: one direction at a time, in the middle of established connections, and no node notices anything but
//! silence. A *refusal* sends what one node says at the other's peer port to a machine that has the same address and
//! listens nowhere, as a firewall that rejects does: connections are reset, and new ones are refused.

use std::fs::File;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::replica::{PEER_OFFSET, Place};

/// Set where the test runs inside its namespace.
const INSIDE: &str = "NSQUORUM_INSIDE_NAMESPACE";
/// Demands namespaces: a machine without the right to make them fails then, instead of saying so.
const DEMANDED: &str = "NSQUORUM_DEMAND_NAMESPACES";
const FIRST_PORT: u16 = 4150;
/// The networks of machines that refuse are numbered from here on, and the router's tables that lead there.
const REFUSING: usize = 100;
/// By its number: a small Debian has no `/etc/protocols` with the names.
const TCP: &str = "6";

/// Runs `body` in a new network, as this test again in another process. Where the machine has no right to make one it
/// says `NOT RUN` past every capture of output, and the test ends without having shown anything;
/// `NSQUORUM_DEMAND_NAMESPACES=1` makes that a failure.
///
/// `test` is the name of the calling test, as on its command line.
///
/// # Panics
/// If the test fails in there, or has to run and cannot.
pub fn in_own_network(test: &str, body: impl Future<Output = ()>) {
    if let Some(begun) = std::env::var_os(INSIDE) {
        std::fs::write(begun, test).expect("a file that the caller has made");
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build();
        return runtime.expect("a runtime").block_on(body);
    }
    if let Err(why) = may_make_networks() {
        // Not a print: those of tests that pass are shown to nobody.
        _ = writeln!(
            std::io::stderr(),
            "\nNOT RUN: {test}: needs kernel feature network-namespaces ({why:#})"
        );
        assert!(
            std::env::var_os(DEMANDED).is_none(),
            "{DEMANDED} is set, and {test} cannot run: {why:#}"
        );
        return;
    }
    let begun = tempfile::NamedTempFile::new().expect("a temporary file");
    let status = Command::new("unshare")
        .arg("--net")
        .arg(std::env::current_exe().expect("a test is a program"))
        .args(["--exact", test, "--nocapture", "--test-threads", "1"])
        .env(INSIDE, begun.path())
        .status();
    let status = status.expect("unshare worked a moment ago");
    assert!(status.success(), "{test} failed in its own network: {status}");
    // A test program also ends well if no test has the name.
    let begun = std::fs::read_to_string(begun.path()).expect("a temporary file");
    assert_eq!(begun, test, "no test has this name");
}

/// Tries everything that is needed, in a namespace that is thrown away.
fn may_make_networks() -> Result<()> {
    let script = "ip link add name try0 type veth peer name try1 && ip rule add from 10.99.1.2 to 10.99.2.2 blackhole pref 9 \
        && echo 1 > /proc/sys/net/ipv4/ip_forward && nsenter --net=/proc/$$/ns/net true";
    let output = Command::new("unshare")
        .args(["--net", "sh", "-c", script])
        .stdin(Stdio::null())
        .output()
        .context("there is no unshare")?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

/// Nodes in networks of their own. Dropping it ends the networks, once nothing runs in them.
#[derive(Debug)]
pub struct Network {
    /// A process that does nothing in each node's network, so that it outlives the node.
    holders: Vec<Child>,
    /// The same in the networks of the machines that refuse, one for each node's address.
    refusing: Vec<Child>,
}

impl Network {
    /// Networks for so many nodes, connected. Only within [`in_own_network`].
    ///
    /// # Errors
    /// If the machine refuses.
    pub fn new(nodes: usize) -> Result<Self> {
        if std::env::var_os(INSIDE).is_none() {
            bail!("this would change the machine's own network");
        }
        run(&["ip", "link", "set", "lo", "up"])?;
        File::options()
            .write(true)
            .open("/proc/sys/net/ipv4/ip_forward")?
            .write_all(b"1")?;
        let mut network = Self {
            holders: Vec::new(),
            refusing: Vec::new(),
        };
        for node in 0..nodes {
            network.holders.push(connected(node)?);
            let (number, address) = (REFUSING + node, address(node));
            let machine = connected(number)?;
            inside(&machine, &["ip", "addr", "add", &format!("{address}/32"), "dev", "lo"])?;
            network.refusing.push(machine);
            let table = number.to_string();
            let gateway = self::address(number);
            run(&["ip", "route", "add", &address, "via", &gateway, "table", &table])?;
        }
        Ok(network)
    }

    /// Where the nodes run.
    #[must_use]
    pub fn places(&self) -> Vec<Place> {
        let place = |node| Place {
            enter: enter(&self.holders[node]),
            host: address(node),
            first_port: FIRST_PORT,
            claim: None,
        };
        (0..self.holders.len()).map(place).collect()
    }

    /// Nothing that `from` sends reaches `to` any more.
    ///
    /// # Errors
    /// If the machine refuses.
    pub fn cut(&self, from: usize, to: usize) -> Result<()> {
        rule("add", from, to)
    }

    /// It does again.
    ///
    /// # Errors
    /// If it did.
    pub fn mend(&self, from: usize, to: usize) -> Result<()> {
        rule("del", from, to)
    }

    /// `to` resets and refuses every connection that `from` makes to its peer port.
    ///
    /// # Errors
    /// If the machine refuses.
    pub fn refuse(&self, from: usize, to: usize) -> Result<()> {
        refusal("add", from, to)
    }

    /// It takes them again.
    ///
    /// # Errors
    /// If it did.
    pub fn accept(&self, from: usize, to: usize) -> Result<()> {
        refusal("del", from, to)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for holder in self.holders.iter_mut().chain(&mut self.refusing) {
            drop(holder.kill());
            drop(holder.wait());
        }
    }
}

/// A machine of its own with a cable to this one. It ends when this process's end of the pipe does.
fn connected(number: usize) -> Result<Child> {
    let mut holder = Command::new("unshare")
        .args(["--net", "sh", "-c", "echo ready; exec cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut ready = [0; 6];
    let mut stdout = holder.stdout.take().context("a pipe was asked for")?;
    std::io::Read::read_exact(&mut stdout, &mut ready).context("the holder of a network ended")?;
    let (process, cable) = (holder.id().to_string(), format!("node{number}"));
    let (router, own) = (format!("10.99.{number}.1"), address(number));
    run(&[
        "ip", "link", "add", "name", &cable, "type", "veth", "peer", "name", "eth0", "netns", &process,
    ])?;
    run(&["ip", "addr", "add", &format!("{router}/24"), "dev", &cable])?;
    run(&["ip", "link", "set", &cable, "up"])?;
    inside(&holder, &["ip", "link", "set", "lo", "up"])?;
    inside(&holder, &["ip", "addr", "add", &format!("{own}/24"), "dev", "eth0"])?;
    inside(&holder, &["ip", "link", "set", "eth0", "up"])?;
    inside(&holder, &["ip", "route", "add", "default", "via", &router])?;
    Ok(holder)
}

/// What brings a command into a machine's network.
fn enter(holder: &Child) -> Vec<String> {
    let network = format!("--net=/proc/{}/ns/net", holder.id());
    vec!["nsenter".to_owned(), network, "--".to_owned()]
}

fn inside(holder: &Child, command: &[&str]) -> Result<()> {
    let enter = enter(holder);
    run(&[&enter.iter().map(String::as_str).collect::<Vec<_>>()[..], command].concat())
}

fn address(number: usize) -> String {
    format!("10.99.{number}.2")
}

fn rule(verb: &str, from: usize, to: usize) -> Result<()> {
    let (from, to) = (address(from), address(to));
    run(&["ip", "rule", verb, "from", &from, "to", &to, "blackhole", "pref", "9"])
}

fn refusal(verb: &str, from: usize, to: usize) -> Result<()> {
    let (port, table) = ((FIRST_PORT + PEER_OFFSET).to_string(), (REFUSING + to).to_string());
    let (from, to) = (address(from), address(to));
    run(&[
        "ip", "rule", verb, "from", &from, "to", &to, "ipproto", TCP, "dport", &port, "lookup", &table, "pref", "8",
    ])
}

fn run(command: &[&str]) -> Result<()> {
    let output = Command::new(command[0])
        .args(&command[1..])
        .stdin(Stdio::null())
        .output();
    let output = output.with_context(|| format!("{command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}
