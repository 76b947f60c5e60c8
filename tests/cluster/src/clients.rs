//! Clients of a cluster that come back after every error, and what they saw.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nsquorum_node_tests::{
    BodyId, Evidence, Habits, History, Incarnation, Manner, PublishAnswer, Records, Rule, VerifyReport, Violation,
    check, consume, drain, get, post, publish, until,
};
use nsquorum_protocol::{ChannelName, TopicName};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinSet;

use crate::fleet::Fleet;
use crate::metrics::metric;

/// The topic of a load, unless it names another.
pub const TOPIC: &str = "orders";
/// Its group: that of the first topic of a cluster.
pub const TOPIC_GROUP: u64 = 1;
/// The channels of every topic. The first is consumed under load; the second at the end, by one connection, so that it
/// shows the order.
pub const CHANNELS: [&str; 2] = ["ledger", "archive"];
/// Load must come this far, also through elections and reconnects.
const PROGRESS_DEADLINE: Duration = Duration::from_secs(120);
/// Both channels must become empty.
const DRAIN_DEADLINE: Duration = Duration::from_secs(120);
/// What a client rests between two connections.
const RECONNECT_REST: Duration = Duration::from_millis(100);
/// Longer than a change of leaders takes; what a lost connection held comes back after it.
const MSG_TIMEOUT: Duration = Duration::from_secs(5);
/// A backlog is read when no more than this waits: under load there is always something.
const BACKLOG_LEFT: u64 = 200;

/// What the clients at each node do.
#[derive(Clone, Debug)]
pub struct Plan {
    /// A connection each.
    pub publishers: Vec<Manner>,
    /// A connection each, on the first channel.
    pub consumers: Vec<Habits>,
    /// The same on the second channel; see [`Clients::hold_backlog`].
    pub archivists: Vec<Habits>,
}

impl Plan {
    /// A bit of everything at a pace that leaves a machine with two cores time for elections.
    #[must_use]
    pub fn steady() -> Self {
        let rest = Duration::from_millis(20);
        Self {
            publishers: vec![
                Manner::lone().resting(rest / 4),
                Manner::pipelined().resting(rest),
                Manner {
                    length_max: 60_000,
                    ..Manner::large().resting(rest * 5)
                },
            ],
            consumers: vec![Habits {
                requeued: 0,
                forgotten: 3,
                msg_timeout: MSG_TIMEOUT,
                ready: 50,
            }],
            archivists: Vec::new(),
        }
    }

    /// A few small messages.
    #[must_use]
    pub fn gentle() -> Self {
        Self {
            publishers: vec![Manner::lone()],
            consumers: Vec::new(),
            archivists: Vec::new(),
        }
    }

    /// As hard as it gets, for short incarnations.
    #[must_use]
    pub fn hard() -> Self {
        Self {
            publishers: vec![Manner::lone(), Manner::pipelined(), Manner::large()],
            consumers: vec![Habits::careful(), Habits::forgetful()],
            archivists: Vec::new(),
        }
    }
}

/// Connections are numbered over the whole history; this says at which node each publisher's was.
type Nodes = Arc<Mutex<BTreeMap<u32, usize>>>;
/// For connections whose publishes count for no node.
const NO_NODE: usize = usize::MAX;

/// The clients of one topic of a cluster, over all that happens to it.
#[derive(Debug)]
pub struct Clients {
    topic: TopicName,
    /// By how much a clock that is wrong may move deferred messages.
    clock_tolerance: Duration,
    history: Arc<History>,
    nodes: Nodes,
    random: StdRng,
    incarnation: Incarnation,
    clients: JoinSet<()>,
}

impl Clients {
    /// No clients yet, of [`TOPIC`].
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::of(topic(TOPIC), seed, Duration::ZERO)
    }

    /// No clients yet, of another topic, in a cluster whose clocks may jump: deferred messages may come early by this
    /// tolerance then.
    #[must_use]
    pub fn of(topic: TopicName, seed: u64, clock_tolerance: Duration) -> Self {
        Self {
            topic,
            clock_tolerance,
            history: Arc::default(),
            nodes: Arc::default(),
            random: StdRng::seed_from_u64(seed),
            incarnation: Incarnation::default(),
            clients: JoinSet::new(),
        }
    }

    /// A random number below `bound`, from the seed.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.random.random_range(0..bound)
    }

    /// The history so far.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Starts clients at every node.
    pub fn start(&mut self, fleet: &Fleet, plan: &Plan) {
        for (node, replica) in fleet.nodes.iter().enumerate() {
            let address = replica.place().tcp();
            for manner in &plan.publishers {
                self.start_publisher(node, address.clone(), *manner);
            }
            for (channel, all_habits) in [&plan.consumers, &plan.archivists].into_iter().enumerate() {
                for habits in all_habits {
                    self.start_consumer(address.clone(), channel, *habits);
                }
            }
        }
    }

    fn start_publisher(&mut self, node: usize, address: String, manner: Manner) {
        let (history, nodes) = (Arc::clone(&self.history), Arc::clone(&self.nodes));
        let mut random = StdRng::from_rng(&mut self.random);
        let topic = self.topic.clone();
        self.clients.spawn(async move {
            loop {
                let connection = connection(&nodes, node);
                let random = StdRng::from_rng(&mut random);
                let names = (address.clone(), topic.clone());
                drop(publish(names.0, names.1, Arc::clone(&history), connection, manner, random).await);
                tokio::time::sleep(RECONNECT_REST).await;
            }
        });
    }

    fn start_consumer(&mut self, address: String, place: usize, habits: Habits) {
        let (history, nodes, incarnation) = (Arc::clone(&self.history), Arc::clone(&self.nodes), self.incarnation);
        let mut random = StdRng::from_rng(&mut self.random);
        let topic = self.topic.clone();
        self.clients.spawn(async move {
            loop {
                let consumer = (incarnation, place, connection(&nodes, NO_NODE));
                let (history, random) = (Arc::clone(&history), StdRng::from_rng(&mut random));
                let names = (topic.clone(), channel(place));
                drop(consume(address.clone(), names, history, consumer, habits, random).await);
                tokio::time::sleep(RECONNECT_REST).await;
            }
        });
    }

    /// Lets messages gather in the second channel from now on, so that they are older than what nodes keep in memory
    /// when they are read.
    ///
    /// # Errors
    /// If this node does not take that.
    pub async fn hold_backlog(&self, fleet: &Fleet, node: usize) -> Result<()> {
        self.administer(fleet, node, "pause").await
    }

    /// Lets the second channel be consumed, and waits until that is done.
    ///
    /// # Errors
    /// If this node does not take that, or the messages do not come.
    pub async fn read_backlog(&self, fleet: &Fleet, node: usize) -> Result<()> {
        self.administer(fleet, node, "unpause").await?;
        let channel = CHANNELS[1];
        let name = format!(
            "nsquorum_channel_depth{{topic=\"{}\",channel=\"{channel}\"}}",
            self.topic
        );
        let what = format!("the backlog of {} is read", self.topic);
        let read = until(&what, DRAIN_DEADLINE, async || {
            for replica in &fleet.nodes {
                // Only the node that leads has this metric.
                if let Ok(metrics) = get(&replica.place().http(), "/metrics").await
                    && let Some(depth) = metric(&metrics.text, &name)
                {
                    return Ok(depth <= BACKLOG_LEFT);
                }
            }
            Ok(false)
        });
        read.await.with_context(|| fleet.logs())
    }

    /// Does this to the second channel.
    async fn administer(&self, fleet: &Fleet, node: usize, what: &str) -> Result<()> {
        let path = format!("/channel/{what}?topic={}&channel={}", self.topic, CHANNELS[1]);
        let address = fleet.nodes[node].place().http();
        let done = until(&path, PROGRESS_DEADLINE, async || {
            Ok(post(&address, &path, b"")
                .await
                .is_ok_and(|answer| answer.status == 200))
        });
        done.await.with_context(|| fleet.logs())
    }

    /// Ends all clients where they stand: what they had sent and was not answered has an unknown outcome. Clients
    /// that are started later belong to the next incarnation.
    pub async fn stop(&mut self) {
        self.clients.shutdown().await;
        self.incarnation.0 += 1;
    }

    /// Waits until so many further messages were answered OK, whoever published them.
    ///
    /// # Errors
    /// If they are not.
    pub async fn until_oks(&self, further: u64) -> Result<()> {
        let target = self.history.oks() + further;
        until(
            &format!("{target} messages are answered OK"),
            PROGRESS_DEADLINE,
            async || Ok(self.history.oks() >= target),
        )
        .await
    }

    /// One publish over HTTP to a node; part of the history like any other. Says whether it was answered OK.
    pub async fn publish_once(&self, fleet: &Fleet, node: usize) -> bool {
        let first = BodyId {
            publisher: connection(&self.nodes, node),
            serial: 0,
        };
        let id = self.history.sending(first, 1, Duration::ZERO);
        let path = format!("/pub?topic={}", self.topic);
        let answer = post(&fleet.nodes[node].place().http(), &path, &first.body(100)).await;
        let is_ok = answer.is_ok_and(|answer| answer.status == 200);
        // Whether a failed one was stored is unknown.
        self.history.answered(
            id,
            if is_ok {
                PublishAnswer::Ok
            } else {
                PublishAnswer::Unknown
            },
        );
        is_ok
    }

    /// Waits until every node takes a publish.
    ///
    /// # Errors
    /// If one does not.
    pub async fn until_all_accept(&self, fleet: &Fleet) -> Result<()> {
        for node in 0..fleet.nodes.len() {
            let what = format!("node {node} accepts a publish");
            let accepts = until(&what, PROGRESS_DEADLINE, async || {
                Ok(self.publish_once(fleet, node).await)
            });
            accepts.await.with_context(|| fleet.logs())?;
        }
        Ok(())
    }

    /// Publishes to a node that were sent after one moment and answered OK before the other: it had no majority then,
    /// so there may be none.
    #[must_use]
    pub fn acknowledged_between(&self, node: usize, from: u64, to: u64) -> Vec<BodyId> {
        self.publishes_between(node, from, to, |answer| answer == PublishAnswer::Ok)
    }

    /// The node's process has ended. Its clients may notice that late, and their failures do not count against the next
    /// process.
    pub fn forget_connections_to(&self, node: usize) {
        let mut nodes = self.nodes.lock().expect("no client panics while it holds this");
        for at in nodes.values_mut().filter(|at| **at == node) {
            *at = NO_NODE;
        }
    }

    /// Publishes to a node that were sent after one moment and failed before the other, whatever the error was.
    #[must_use]
    pub fn failed_between(&self, node: usize, from: u64, to: u64) -> Vec<BodyId> {
        self.publishes_between(node, from, to, |answer| {
            matches!(answer, PublishAnswer::Unknown | PublishAnswer::Refused)
        })
    }

    /// Publishes to a node that were sent after one moment and answered like this before the other.
    fn publishes_between(
        &self,
        node: usize,
        from: u64,
        to: u64,
        answer: impl Fn(PublishAnswer) -> bool,
    ) -> Vec<BodyId> {
        let records = self.history.snapshot();
        let nodes = self.nodes.lock().expect("no client panics while it holds this");
        let publishes = records.publishes.iter().filter(|publish| {
            nodes.get(&publish.first.publisher) == Some(&node)
                && publish.sent > from
                && publish.answered.is_some_and(|answered| answered <= to)
                && answer(publish.answer)
        });
        publishes.map(|publish| publish.first).collect()
    }

    /// What every directory of a majority must hold after a loss of power: fails if a number was delivered that fewer
    /// than two hold.
    ///
    /// # Errors
    /// If that is so.
    pub fn check_majority(&self, reports: &[VerifyReport]) -> Result<()> {
        let mut ends = Vec::new();
        for report in reports {
            ends.push(
                report
                    .topic(self.topic.as_str())?
                    .map_or(0, |topic| topic.next_seq.saturating_sub(1)),
            );
        }
        ends.sort_unstable();
        let delivered = self.history.snapshot().deliveries.iter().map(|one| one.number).max();
        match delivered {
            Some(last) if last > ends[ends.len() / 2] => {
                bail!("message {last} was delivered, and the directories end at {ends:?}")
            }
            _ => Ok(()),
        }
    }

    /// Everything is consumed and finished, the second channel by one connection. Then the cluster ends with equal
    /// logs, and all that was ever seen is judged. Returns every broken promise.
    ///
    /// # Errors
    /// If the channels do not become empty, or the logs do not become equal.
    pub async fn verdict(mut self, fleet: &mut Fleet) -> Result<Vec<Violation>> {
        let last = self.drain(fleet).await?;
        let reports = fleet.end_equal(&[self.topic.as_str()]).await?;
        self.judge(&reports, last)
    }

    /// Ends the load, and consumes and finishes everything. Returns the one connection that had the second channel for
    /// itself.
    ///
    /// # Errors
    /// If the channels do not become empty.
    pub async fn drain(&mut self, fleet: &Fleet) -> Result<LoneConsumer> {
        self.stop().await;
        // Messages that a closed connection had not delivered return a moment later: to a consumer that is there before
        // them they would come out of order.
        self.until_zero(fleet, &["consumers", "in_flight"]).await?;
        let last = connection(&self.nodes, NO_NODE);
        let (first, second) = (fleet.nodes[1].place().tcp(), fleet.nodes[2].place().tcp());
        let consumers = [(first, 0, connection(&self.nodes, NO_NODE)), (second, 1, last)];
        for (address, place, consumer) in consumers {
            let random = StdRng::from_rng(&mut self.random);
            let (history, incarnation) = (Arc::clone(&self.history), self.incarnation);
            let names = (self.topic.clone(), channel(place));
            self.clients.spawn(async move {
                drop(drain(address, names, history, (incarnation, place, consumer), random).await);
            });
        }
        self.until_drained(fleet).await?;
        // FINs wait a moment for company before they go into the log; a publish takes them along, and its OK covers
        // them.
        for node in 0..fleet.nodes.len() {
            if !self.publish_once(fleet, node).await {
                bail!(
                    "node {node} refuses a publish after everything is over\n{}",
                    fleet.logs()
                );
            }
        }
        self.until_drained(fleet).await?;
        self.clients.shutdown().await;
        Ok(LoneConsumer(last))
    }

    async fn until_drained(&self, fleet: &Fleet) -> Result<()> {
        self.until_zero(fleet, &["depth", "in_flight", "deferred"]).await
    }

    /// Waits until these gauges of both channels are zero.
    async fn until_zero(&self, fleet: &Fleet, gauges: &[&str]) -> Result<()> {
        let addresses: Vec<String> = fleet.nodes.iter().map(|node| node.place().http()).collect();
        let what = format!("{gauges:?} of both channels of {} are 0", self.topic);
        let zero = until(&what, DRAIN_DEADLINE, async || {
            are_zero(&addresses, &self.topic, gauges).await
        });
        zero.await.with_context(|| fleet.logs())
    }

    /// Every broken promise, after [`Clients::drain`] and [`Fleet::end_equal`].
    ///
    /// # Errors
    /// If a report is not understood.
    pub fn judge(&self, reports: &[VerifyReport], last: LoneConsumer) -> Result<Vec<Violation>> {
        let mut cuts = Vec::new();
        for report in reports {
            let topic = report.topic(self.topic.as_str())?;
            cuts.push((self.incarnation, topic.context("the topic is there")?));
        }
        let records = self.history.snapshot();
        println_summary(&self.topic, &records);
        let evidence = Evidence {
            records,
            channels: CHANNELS.map(str::to_owned).to_vec(),
            cuts,
            clock_tolerance: self.clock_tolerance,
        };
        Ok(violations(evidence, last))
    }
}

/// The number of a connection that had a channel for itself.
#[derive(Clone, Copy, Debug)]
pub struct LoneConsumer(u32);

/// The order in which first deliveries arrive is promised to a connection that is alone: with several, what a lost node
/// gives back without an attempt comes to somebody who has later messages already. The last consumer of the second
/// channel is alone.
fn violations(mut evidence: Evidence, alone: LoneConsumer) -> Vec<Violation> {
    let mut violations = check(&evidence);
    violations.retain(|violation| violation.rule != Rule::DeliveryOrder);
    evidence
        .records
        .deliveries
        .retain(|delivery| delivery.consumer == alone.0);
    // They name places in the list of all deliveries, and were judged above.
    evidence.records.requeues.clear();
    let order = check(&evidence);
    violations.extend(
        order
            .into_iter()
            .filter(|violation| violation.rule == Rule::DeliveryOrder),
    );
    violations
}

#[allow(clippy::print_stdout, reason = "a test says what it did")]
fn println_summary(topic: &TopicName, records: &Records) {
    let count = |answer: PublishAnswer| {
        records
            .publishes
            .iter()
            .filter(|publish| publish.answer == answer)
            .count()
    };
    println!(
        "{topic}: publishes: {} OK, {} unknown, {} refused, {} unanswered; deliveries: {}",
        count(PublishAnswer::Ok),
        count(PublishAnswer::Unknown),
        count(PublishAnswer::Refused),
        count(PublishAnswer::Waiting),
        records.deliveries.len()
    );
}

/// Whether the topic has a leader, and these gauges of both its channels are zero. Only the leader's node knows them:
/// the other nodes show 0.
async fn are_zero(addresses: &[String], topic: &TopicName, gauges: &[&str]) -> Result<bool> {
    let mut is_led = false;
    for address in addresses {
        let Ok(metrics) = get(address, "/metrics").await else {
            return Ok(false);
        };
        let value = |channel: &str, gauge: &str| {
            let name = format!("nsquorum_channel_{gauge}{{topic=\"{topic}\",channel=\"{channel}\"}}");
            metric(&metrics.text, &name)
        };
        let of_channel = |channel: &'static str| gauges.iter().map(move |gauge| value(channel, gauge));
        let values: Vec<_> = CHANNELS.into_iter().flat_map(of_channel).collect();
        if values.iter().flatten().any(|value| *value != 0) {
            return Ok(false);
        }
        is_led |= values.iter().all(Option::is_some);
    }
    Ok(is_led)
}

fn connection(nodes: &Nodes, node: usize) -> u32 {
    let mut nodes = nodes.lock().expect("no client panics while it holds this");
    let number = u32::try_from(nodes.len()).expect("a test has fewer connections") + 1;
    nodes.insert(number, node);
    number
}

fn topic(name: &str) -> TopicName {
    name.parse().expect("the name is valid")
}

fn channel(place: usize) -> ChannelName {
    CHANNELS[place].parse().expect("the name is valid")
}
