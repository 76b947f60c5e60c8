//! Nodes come, go and lose their disks under load, and the cluster repairs itself.
//!
//! `NSQUORUM_RESIZES` sets how often three nodes become five and three again, while nodes are killed at random moments.
//! `NSQUORUM_LOST_DISKS` sets how often a node loses its disk, finds it damaged, or gets an older copy of it.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::time::{Duration, Instant};

use nsquorum_cluster_tests::{CHANNELS, Clients, Fleet, Place, Plan, TOPIC, figure, metric};
use nsquorum_faults::damage::{Damage, files_below};
use nsquorum_node_tests::{Disk, ExitReason, count, get, post, seed, until};
use serde_json::Value;

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(120);
/// A node is killed in this time after a change has begun.
const KILLED_WITHIN_MS: u64 = 4000;
const REPLICAS: u64 = 3;
/// So that damage is found soon.
const FLAGS: [&str; 2] = ["--scrub-interval", "1s"];
/// Also, a node with an older copy of its directory is replaced after half of this time.
const REPLACING_FLAGS: [&str; 4] = ["--scrub-interval", "1s", "--replace-after", "3s"];
/// The exit code for a directory that lacks what its node had promised to keep.
const DATA_LOST: ExitReason = ExitReason::Code(75);

struct Campaign {
    fleet: Fleet,
    load: Clients,
    /// The nodes that belong to the cluster, as places in `fleet`.
    members: Vec<usize>,
    /// How long each change took until all was well again.
    changes: Vec<Duration>,
    /// How often nodes ended because of their disks.
    ended: usize,
}

/// What happens to a disk.
#[derive(Clone, Copy, Debug)]
enum Loss {
    /// All is gone.
    Wiped,
    /// One bit is flipped.
    Damaged,
    /// An older copy is in its place.
    RolledBack,
}

/// Whether a problem in the status is a warning that this test causes on purpose.
fn is_expected(problem: &Value) -> bool {
    // The backlogs of this test have no consumers, which is a warning after a minute.
    let is_of_topic = problem["subject"]["topic"].is_string();
    let is_rejoin = problem["code"] == "damaged";
    // The founder has `--join` only from its second start on.
    let text = problem["text"].as_str().unwrap_or_default();
    let is_founder = text.contains("has neither --join nor --cluster-seeds");
    is_of_topic || is_rejoin || is_founder
}

impl Campaign {
    async fn begin(seed: u64, flags: &[&str]) -> Self {
        let places = Fleet::local_places(5).unwrap();
        let peers: Vec<String> = places.iter().map(Place::peer).collect();
        let mut fleet = Fleet::begin_alone(places, Disk::plain, flags).await.unwrap();
        // It may leave and come back, too.
        fleet.nodes[0].join(&peers);
        fleet.create(TOPIC, &CHANNELS).await.unwrap();
        let mut load = Clients::new(seed);
        // Both channels are consumed: what has to be copied does not grow with each change.
        let plan = Plan::steady();
        let archivists = plan.consumers.clone();
        load.start(&fleet, &Plan { archivists, ..plan });
        load.until_oks(100).await.unwrap();
        Self {
            fleet,
            load,
            members: vec![0],
            changes: Vec::new(),
            ended: 0,
        }
    }

    fn some_of(&mut self, nodes: &[usize]) -> usize {
        nodes[usize::try_from(self.load.below(nodes.len() as u64)).unwrap()]
    }

    fn start(&mut self, node: usize) {
        self.load.forget_connections_to(node);
        self.fleet.nodes[node].start().unwrap();
    }

    /// Further nodes come in.
    async fn grow(&mut self, to: usize) {
        let stay = self.members.clone();
        let (from, began) = (self.load.history().moment(), Instant::now());
        for node in 0..self.fleet.nodes.len() {
            if self.members.len() < to && !self.members.contains(&node) {
                self.start(node);
                self.members.push(node);
            }
        }
        let killed = self.kill_one_of(&self.members.clone()).await;
        self.until_settled(None).await;
        self.end_change(&stay, killed, from, began);
    }

    /// Some nodes leave for good, and their directories are emptied.
    async fn shrink(&mut self, to: usize) {
        let all = self.members.clone();
        let (from, began) = (self.load.history().moment(), Instant::now());
        while self.members.len() > to {
            let leaving = self.some_of(&self.members.clone());
            self.members.retain(|member| *member != leaving);
            self.remove(leaving).await;
        }
        let killed = self.kill_one_of(&all).await;
        for node in all.iter().filter(|node| !self.members.contains(node)) {
            let node = &mut self.fleet.nodes[*node];
            let ended = until("a removed node ends", DEADLINE, async || Ok(node.ended()?.is_some()));
            if let Err(error) = ended.await {
                panic!("{error}: {}", node.log());
            }
            node.kill().unwrap();
            node.replace_disk().unwrap();
        }
        self.until_settled(None).await;
        self.end_change(&self.members.clone(), killed, from, began);
    }

    /// Tells one of those that stay that this node is to leave.
    async fn remove(&mut self, node: usize) {
        self.fleet.nodes[node].allow_exits();
        let asked = self.some_of(&self.members.clone());
        let [leaving, asked] = [node, asked].map(|node| self.fleet.nodes[node].place().http());
        let told = until("a node is told to leave", DEADLINE, async || {
            let status: Value = serde_json::from_str(&get(&leaving, "/cluster/status").await?.text)?;
            let path = format!("/cluster/node/remove?node={}", status["asked"]["node"]);
            Ok(post(&asked, &path, b"").await?.status == 200)
        });
        told.await.unwrap();
    }

    /// SIGKILL at a random moment, and a new start, as from a supervisor.
    async fn kill_one_of(&mut self, nodes: &[usize]) -> usize {
        let killed = self.some_of(nodes);
        let moment = Duration::from_millis(self.load.below(KILLED_WITHIN_MS));
        tokio::time::sleep(moment).await;
        let node = &mut self.fleet.nodes[killed];
        if node.ended().unwrap().is_none() {
            node.kill().unwrap();
            self.start(killed);
        }
        killed
    }

    /// Something happens to the disk of some node while it does not run. Nobody does anything about it but to start the
    /// node again whenever it ends.
    async fn lose_disk(&mut self, loss: Loss) {
        let lost = self.some_of(&self.members.clone());
        let stay: Vec<usize> = self.members.iter().copied().filter(|node| *node != lost).collect();
        let (from, began) = (self.load.history().moment(), Instant::now());
        self.fleet.nodes[lost].kill().unwrap();
        self.fleet.nodes[lost].allow_exits();
        match loss {
            Loss::Wiped => self.fleet.nodes[lost].replace_disk().unwrap(),
            Loss::Damaged => {
                let files = files_below(&self.fleet.nodes[lost].disk().data()).unwrap();
                let files: Vec<_> = files.into_iter().filter(|(_, length)| *length > 0).collect();
                let (path, length) = &files[usize::try_from(self.load.below(files.len() as u64)).unwrap()];
                println!("a bit flips in {}", path.display());
                // Not undone.
                _ = Damage::flip_bit(path, self.load.below(*length), 0).unwrap();
            }
            Loss::RolledBack => {
                self.fleet.nodes[lost].back_up().unwrap();
                self.start(lost);
                self.until_settled(None).await;
                self.load.until_oks(100).await.unwrap();
                self.fleet.nodes[lost].kill().unwrap();
                self.fleet.nodes[lost].roll_back().unwrap();
                self.start(lost);
                self.until_refused(lost).await;
            }
        }
        self.start(lost);
        // Otherwise the next disk may be lost before anybody knows of this damage.
        self.until_read(lost).await;
        self.until_settled(Some(lost)).await;
        print!("{loss:?}: ");
        self.end_change(&stay, lost, from, began);
    }

    async fn until_refused(&mut self, node: usize) {
        let node = &mut self.fleet.nodes[node];
        let mut exit = None;
        let ended = until("a node with an older copy ends", DEADLINE, async || {
            exit = node.ended()?;
            Ok(exit.is_some())
        });
        ended.await.unwrap();
        assert_eq!(exit, Some(DATA_LOST), "{}", node.log());
        node.kill().unwrap();
    }

    /// Starts a node again that has ended, as a supervisor does.
    fn restart_if_ended(&mut self, place: usize) -> bool {
        let node = &mut self.fleet.nodes[place];
        if node.ended().unwrap().is_none() {
            return false;
        }
        node.kill().unwrap();
        self.start(place);
        self.ended += 1;
        true
    }

    /// Waits until the cluster has its nodes, and each topic its replicas, all of them in sync, and nothing else is
    /// under way. `suspect` may end meanwhile.
    async fn until_settled(&mut self, suspect: Option<usize>) {
        let others: Vec<usize> = self
            .members
            .iter()
            .copied()
            .filter(|node| suspect != Some(*node))
            .collect();
        let asked = self.some_of(&others);
        let asked = self.fleet.nodes[asked].place().http();
        let mut last = Value::Null;
        let settled = until("all is well", DEADLINE, async || {
            if let Some(suspect) = suspect {
                self.restart_if_ended(suspect);
            }
            let Ok(answer) = get(&asked, "/cluster/status").await else {
                return Ok(false);
            };
            last = serde_json::from_str(&answer.text).unwrap_or_default();
            let has_replicas = |topic: &Value| topic["replication_factor"] == REPLICAS && topic["in_sync"] == REPLICAS;
            let topics = last["topics"]
                .as_array()
                .is_some_and(|topics| !topics.is_empty() && topics.iter().all(has_replicas));
            let nodes = last["nodes"].as_array().map_or(0, Vec::len);
            let is_quiet = last["details"]
                .as_array()
                .is_some_and(|all| all.iter().all(is_expected));
            Ok(last["state"] == "ok" && is_quiet && topics && nodes == self.members.len())
        });
        if let Err(error) = settled.await {
            panic!("{error}, with {:?}: {last}\n{}", self.members, self.fleet.logs());
        }
    }

    /// Waits until the node has read all that it has once more since now, and ended and started as often as it takes.
    async fn until_read(&mut self, node: usize) {
        let address = self.fleet.nodes[node].place().http();
        let mut first = None;
        let read = until("all was read", DEADLINE, async || {
            if self.restart_if_ended(node) {
                first = None;
            }
            let Ok(metrics) = get(&address, "/metrics").await else {
                return Ok(false);
            };
            let scrubs = metric(&metrics.text, "nsquorum_scrubs_total").unwrap_or(0);
            // One may have been under way.
            Ok(scrubs > *first.get_or_insert(scrubs) + 1)
        });
        if let Err(error) = read.await {
            panic!("{error}: {}", self.fleet.logs());
        }
    }

    /// Everything that counts is intact. Only `verify` sees damage in what was deleted, until the file is rewritten:
    /// that node gets an empty disk, so that the end is clean.
    async fn must_be_intact(&mut self, node: usize) {
        self.until_read(node).await;
        self.until_settled(Some(node)).await;
        self.fleet.nodes[node].kill().unwrap();
        let report = self.fleet.nodes[node].verify().unwrap();
        let counts = |finding: &&Value| finding.get("file").is_none();
        assert_eq!(report.findings.iter().find(counts), None);
        assert!(report.topic(TOPIC).unwrap().is_some(), "{:?}", report.findings);
        if !report.is_clean() {
            println!("damaged and not needed: {:?}", report.findings);
            self.fleet.nodes[node].replace_disk().unwrap();
        }
        self.start(node);
        self.until_settled(None).await;
    }

    /// No client of a node that was there all the time has noticed anything but a pause.
    fn end_change(&mut self, stayed: &[usize], killed: usize, from: u64, began: Instant) {
        self.changes.push(began.elapsed());
        let to = self.load.history().moment();
        for node in stayed.iter().filter(|node| **node != killed) {
            let failed = self.load.failed_between(*node, from, to);
            assert!(
                failed.is_empty(),
                "node {node} failed {failed:?}\n{}",
                self.fleet.logs()
            );
        }
        let (members, oks) = (&self.members, self.load.history().oks());
        println!(
            "{members:?} after {:?}; {killed} was killed; {oks} messages answered OK",
            began.elapsed()
        );
    }
}

/// Everything that was answered `OK` is there once, on all nodes that are left, and all logs are equal.
async fn end(campaign: Campaign, seed: u64) {
    let Campaign {
        mut fleet,
        load,
        members,
        ..
    } = campaign;
    let mut places = 0..;
    fleet.nodes.retain(|_| members.contains(&places.next().unwrap()));
    let violations = load.verdict(&mut fleet).await.unwrap();
    assert!(violations.is_empty(), "NSQUORUM_SEED={seed} {violations:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_while_a_cluster_grows_and_shrinks_and_nodes_are_killed() {
    let (seed, rounds) = (seed(), count("NSQUORUM_RESIZES", 1));
    println!("{rounds} rounds; NSQUORUM_SEED={seed}");
    let mut campaign = Campaign::begin(seed, &FLAGS).await;
    campaign.grow(3).await;
    for _ in 0..rounds {
        campaign.grow(5).await;
        campaign.shrink(3).await;
    }
    println!(
        "{}",
        figure("until a cluster of another size had all replicas", &campaign.changes)
    );
    end(campaign, seed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_while_disks_are_lost_damaged_and_rolled_back() {
    let (seed, rounds) = (seed(), count("NSQUORUM_LOST_DISKS", 3));
    println!("{rounds} rounds; NSQUORUM_SEED={seed}");
    let mut campaign = Campaign::begin(seed, &REPLACING_FLAGS).await;
    campaign.grow(3).await;
    for loss in [Loss::Wiped, Loss::RolledBack, Loss::Damaged]
        .into_iter()
        .cycle()
        .take(rounds as usize)
    {
        campaign.lose_disk(loss).await;
    }
    println!(
        "{}",
        figure("until a node with another disk had all replicas", &campaign.changes)
    );
    println!("figure: nodes ended {} times because of their disks", campaign.ended);
    for node in campaign.members.clone() {
        campaign.must_be_intact(node).await;
    }
    end(campaign, seed).await;
}
