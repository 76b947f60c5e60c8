//! A leader that dies, or does not answer, costs its topic a moment.
//!
//! `NSQUORUM_LEADER_KILLS` and `NSQUORUM_LEADER_PAUSES` set how many; with them the times are judged, without them only
//! the promises.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::time::{Duration, Instant};

use nsquorum_client::{ClientError, Connection, IdentifyOptions, Producer, PublishAck};
use nsquorum_cluster_tests::{
    Cluster, Habits, Load, Pause, Publish, PublishOutcome, Verdict, differences, figure, quantile,
};
use nsquorum_node_tests::{count, post, until};
use nsquorum_protocol::{ChannelName, TopicName};

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);

const HABITS: Habits = Habits {
    rest: Duration::from_millis(2),
    hold: Duration::from_millis(100),
    ready: 200,
};

/// Three nodes under load: a producer at each, and a consumer at each of each channel.
struct Campaign {
    cluster: Cluster,
    load: Load,
    channels: Vec<ChannelName>,
}

impl Campaign {
    async fn begin() -> Self {
        let cluster = Cluster::start(3).await.unwrap();
        let topic: TopicName = "orders".parse().unwrap();
        let channels: Vec<ChannelName> = ["ledger", "archive"].map(|name| name.parse().unwrap()).to_vec();
        let nodes = cluster.nodes().unwrap();
        let create = |path: String| {
            let http = nodes[0].http.clone();
            async move { assert_eq!(post(&http, &path, b"").await.unwrap().status, 200, "{path}") }
        };
        create("/topic/create?topic=orders".to_owned()).await;
        for channel in &channels {
            create(format!("/channel/create?topic=orders&channel={channel}")).await;
        }
        let mut load = Load::new(topic, HABITS);
        for (place, node) in nodes.iter().enumerate() {
            load.produce_at(place, node);
            for channel in &channels {
                load.consume_at(place, node, channel);
            }
        }
        Self {
            cluster,
            load,
            channels,
        }
    }

    /// When the producer at this node got an OK for something that it sent at `from` or later.
    async fn next_ok(&self, place: usize, from: Instant) -> Instant {
        let mut at = None;
        let ok = until("a publish is answered OK", DEADLINE, async || {
            at = self.load.journal().first_ok(place, from);
            Ok(at.is_some())
        });
        if let Err(error) = ok.await {
            panic!("at node {}: {error}\n{}", place + 1, self.cluster.logs());
        }
        at.unwrap()
    }

    /// The leader, with so many idle connections to it.
    async fn probed_leader(&self, probes: usize) -> (usize, Vec<Producer>) {
        loop {
            let leader = self.cluster.leader().await.unwrap();
            let address = self.cluster.nodes().unwrap()[leader].tcp.clone();
            let mut producers = Vec::new();
            for _ in 0..probes {
                let connection = Connection::connect(&address, IdentifyOptions::default()).await.unwrap();
                producers.push(connection.into_producer());
            }
            // On a busy machine somebody else may lead by now.
            if self.cluster.leader().await.unwrap() == leader {
                return (leader, producers);
            }
        }
    }

    /// Drains the channels, stops everything, and looks at what clients and logs say.
    async fn end(mut self, pauses: &[Pause]) -> Verdict {
        self.load.stop_producing().await.unwrap();
        self.cluster.until_drained("orders").await.unwrap();
        self.load.stop_consuming().await.unwrap();
        self.cluster.until_quiet().await.unwrap();
        self.cluster.stop().await.unwrap();
        let verdict = self.load.journal().judge(&self.channels, pauses);
        println!(
            "figure: {} messages stored, {} of them without an OK; came again: {} after their holder's end, {} that had been finished right before it, {} around pauses",
            verdict.stored,
            verdict.unknown_stored,
            verdict.held_came_again,
            verdict.finished_came_again,
            verdict.paused_came_again
        );
        assert!(verdict.violations.is_empty(), "{:#?}", verdict.violations);
        let differences = differences(&self.cluster.verify().unwrap(), "orders", verdict.stored as u64 + 1).unwrap();
        assert!(differences.is_empty(), "{differences:#?}");
        verdict
    }
}

fn survivors(victim: usize) -> [usize; 2] {
    [(victim + 1) % 3, (victim + 2) % 3]
}

/// No producer at a node that stayed was told anything but OK. `died` says which node was not well when.
fn assert_survivors_saw_no_error(publishes: &[Publish], died: &[Pause]) {
    let failed = publishes.iter().filter(|publish| publish.answer != PublishOutcome::Ok);
    let at_survivors: Vec<_> = failed
        .filter(|publish| {
            let own = died.iter().filter(|died| died.place == publish.place);
            !own.into_iter()
                .any(|died| publish.sent <= died.to && publish.answered >= died.from)
        })
        .collect();
    assert!(at_survivors.is_empty(), "{at_survivors:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_costs_a_moment() {
    let kills = count("NSQUORUM_LEADER_KILLS", 3);
    let is_judged = std::env::var_os("NSQUORUM_LEADER_KILLS").is_some();
    let campaign = Campaign::begin().await;
    let mut times = Vec::new();
    let mut died = Vec::new();
    for kill in 0..kills {
        // Everybody works, and the node that was killed last takes part again.
        let now = Instant::now();
        for place in 0..3 {
            campaign.next_ok(place, now).await;
        }
        let victim = campaign.cluster.leader().await.unwrap();
        let pid = campaign.cluster.pid(victim).unwrap();
        let killed = Instant::now();
        campaign.cluster.kill(victim).unwrap();
        let mut now = Vec::new();
        for survivor in survivors(victim) {
            now.push(campaign.next_ok(survivor, killed).await - killed);
        }
        println!(
            "kill {kill}: node {} led, next OK at the others after {now:?}",
            victim + 1
        );
        times.extend(now);
        campaign.cluster.until_back(victim, Some(pid)).await.unwrap();
        died.push(Pause {
            place: victim,
            from: killed,
            to: Instant::now(),
        });
    }
    let publishes = campaign.load.journal().publishes();
    println!(
        "{}",
        figure("from the kill of the leader to the next OK at a survivor", &times)
    );
    assert_survivors_saw_no_error(&publishes, &died);
    campaign.end(&[]).await;
    if is_judged {
        assert!(
            quantile(&times, 0.5) <= Duration::from_millis(500),
            "target MISSED: p50 <= 0.5 s"
        );
        assert!(
            quantile(&times, 0.99) <= Duration::from_millis(1500),
            "target MISSED: p99 <= 1.5 s"
        );
    }
}

/// Notes what became of publishes that a woken leader was asked for. Returns the bodies that it acknowledged, and a
/// summary.
async fn answers_of_the_woken(
    campaign: &Campaign,
    victim: usize,
    asked: Vec<(PublishAck, String, Instant)>,
) -> (Vec<String>, String) {
    let mut oks = Vec::new();
    let (mut refused, mut lost) = (0, 0);
    for (ack, body, sent) in asked {
        let answer = tokio::time::timeout(DEADLINE, ack)
            .await
            .expect("an answer, or the connection's end");
        let answer = match answer {
            Ok(()) => {
                oks.push(body.clone());
                PublishOutcome::Ok
            }
            Err(ClientError::Server(error)) => {
                refused += 1;
                PublishOutcome::Refused(error.text().to_owned())
            }
            Err(error) => {
                lost += 1;
                PublishOutcome::Lost(error.to_string())
            }
        };
        campaign.load.journal().add(Publish {
            place: victim,
            body,
            sent,
            answered: Instant::now(),
            answer,
        });
    }
    let summary = format!("{} OK, {refused} refused, {lost} lost", oks.len());
    (oks, summary)
}

/// A leader that is stopped for 5 s and then goes on as if it led still: what it is given acknowledges nothing unless
/// the cluster has stored it. Every publish that gets an OK from the woken node has to be in the log once (as all
/// others), *behind* everything that the new leader had acknowledged before the old one woke: a number below would be
/// one that the old leader gave, from its own term.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_leader_costs_a_moment_and_acknowledges_nothing_when_it_wakes() {
    const PAUSE: Duration = Duration::from_secs(5);
    /// More than one batch's worth of single publishes, on connections of their own.
    const PROBES: usize = 8;
    let pauses = count("NSQUORUM_LEADER_PAUSES", 1);
    let is_judged = std::env::var_os("NSQUORUM_LEADER_PAUSES").is_some();
    let campaign = Campaign::begin().await;
    let topic: TopicName = "orders".parse().unwrap();
    let mut times = Vec::new();
    let mut died = Vec::new();
    // Bodies that the others acknowledged before the leader woke, and bodies that the woken one acknowledged.
    let mut woken: Vec<(String, Vec<String>)> = Vec::new();
    for pause in 0..pauses {
        let now = Instant::now();
        for place in 0..3 {
            campaign.next_ok(place, now).await;
        }
        let (victim, probes) = campaign.probed_leader(PROBES).await;
        let paused = Instant::now();
        campaign.cluster.pause(victim).unwrap();
        let mut now = Vec::new();
        for survivor in survivors(victim) {
            now.push(campaign.next_ok(survivor, paused).await - paused);
        }
        tokio::time::sleep(PAUSE.saturating_sub(paused.elapsed())).await;
        // They wait in the node's sockets: the first that it reads when it wakes.
        let mut asked = Vec::new();
        for (place, probe) in probes.iter().enumerate() {
            let body = format!("probe{place}-{pause:08}");
            let sent = Instant::now();
            asked.push((probe.publish_async(&topic, body.as_bytes()).await.unwrap(), body, sent));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
        let before: Vec<Publish> = campaign.load.journal().publishes();
        let before = before
            .iter()
            .rev()
            .find(|publish| publish.answer == PublishOutcome::Ok && publish.place != victim);
        let before = before.unwrap().body.clone();
        campaign.cluster.go_on(victim).unwrap();
        let (oks, answers) = answers_of_the_woken(&campaign, victim, asked).await;
        let others = survivors(victim).map(|place| place + 1);
        println!(
            "pause {pause}: node {} led, next OK at nodes {others:?} after {now:?}; woken it was asked {PROBES} times: {answers}",
            victim + 1
        );
        times.extend(now);
        woken.push((before, oks));
        campaign.next_ok(victim, Instant::now()).await;
        died.push(Pause {
            place: victim,
            from: paused,
            to: Instant::now(),
        });
    }
    let publishes = campaign.load.journal().publishes();
    println!(
        "{}",
        figure("from the pause of the leader to the next OK at a survivor", &times)
    );
    assert_survivors_saw_no_error(&publishes, &died);
    let verdict = campaign.end(&died).await;
    for (before, oks) in &woken {
        for body in oks {
            assert!(
                verdict.seq_of[body] > verdict.seq_of[before],
                "{body} was acknowledged by the woken leader and stands before {before}, which the next leader had acknowledged by then"
            );
        }
    }
    if is_judged {
        assert!(
            quantile(&times, 1.0) <= Duration::from_millis(2500),
            "target MISSED: back within 2.5 s"
        );
    }
}
