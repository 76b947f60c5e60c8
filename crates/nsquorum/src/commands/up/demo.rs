//! `up --demo`: a small billing day, played by ordinary clients.
//!
//! A shop publishes invoices and deferred reminders. The channel `billing` turns each invoice into a payment, and
//! `archive` has no consumer. Every topic has a dedup key, so after a lost connection the day simply begins again.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use nsquorum_client::{Event, Producer};
use nsquorum_node::complaint::{complain, explain};
use serde_json::{Value, json};

use super::plan::NodePlan;
use super::plan_file::PlanFile;
use crate::commands::reaching::{Nodes, TcpNodes};

/// Where the demo is if nothing else is said.
pub(super) const DIRECTORY: &str = "nsquorum-demo";
/// The file that marks a demo's directory.
const MARK: &str = "demo";

const SET_UP: [&str; 7] = [
    "/topic/configure?topic=invoices&dedup_key=json:/number&order_key=json:/customer&keep=24h",
    "/topic/configure?topic=payments&dedup_key=json:/number",
    "/topic/configure?topic=reminders&dedup_key=json:/number",
    "/channel/configure?topic=invoices&channel=billing&order=on&max_attempts=3",
    "/channel/create?topic=invoices&channel=archive",
    "/channel/create?topic=payments&channel=ledger",
    "/channel/create?topic=reminders&channel=mail",
];
/// How many invoices are published at the start.
const MORNING: u64 = 240;
/// These invoices fail until they are dead letters, and pass when they are redriven.
const FAILING: [&str; 3] = ["RE-117", "RE-150", "RE-188"];
const MAX_ATTEMPTS: u32 = 3;
/// The day's end bounds the backlog.
const DAY: Duration = Duration::from_secs(8 * 3600);
/// Between two invoices, and between two attempts to connect.
const STEP: Duration = Duration::from_secs(1);

/// Keeps invented invoices out of a cluster that has real ones. Returns whether the demo is new.
pub(super) fn claim(dir: &Path) -> anyhow::Result<bool> {
    let mark = dir.join(MARK);
    let is_new = !mark.is_file();
    if is_new {
        ensure!(
            PlanFile::read(dir)?.is_none(),
            "{} holds a cluster that is no demo; choose another --dir",
            dir.display()
        );
        std::fs::write(&mark, "").with_context(|| format!("cannot write {}", mark.display()))?;
    }
    Ok(is_new)
}

/// Plays the day on nodes that serve. Invoices fail only in a new demo.
pub(super) async fn run(nodes: Vec<NodePlan>, is_new: bool) {
    let failed = if is_new { 0 } else { MAX_ATTEMPTS };
    let (mut failures, mut last_complaint) = (FAILING.map(|number| (number, failed)).into(), String::new());
    let day = async {
        while let Err(error) = play(&nodes, &mut failures).await {
            let complaint = format!("the demo's clients try again: {}", explain(&error));
            if complaint != last_complaint {
                complain(&complaint);
            }
            last_complaint = complaint;
            tokio::time::sleep(STEP).await;
        }
    };
    drop(tokio::time::timeout(DAY, Box::pin(day)).await);
    complain("the demo's billing day is over; the nodes go on");
}

/// Returns only with an error.
async fn play(nodes: &[NodePlan], failures: &mut BTreeMap<&'static str, u32>) -> anyhow::Result<()> {
    let http = Nodes::default().at(nodes.iter().map(|node| node.http.clone()).collect());
    for path in SET_UP {
        http.change(path).await?;
    }
    let tcp = TcpNodes::at(nodes.iter().map(|node| node.tcp.clone()).collect(), &http.link)?;
    let producer = tcp.connect().await?.into_producer();
    let bill = async |body: &[u8]| {
        let invoice: Value = serde_json::from_slice(body).unwrap_or_default();
        let Some(number) = invoice["number"].as_str() else {
            return Ok(false);
        };
        if let Some(count) = failures.get_mut(number).filter(|count| **count < MAX_ATTEMPTS) {
            *count += 1;
            return Ok(false);
        }
        let payment = json!({"number": number, "state": "paid"}).to_string();
        producer.publish(&"payments".parse()?, payment.as_bytes()).await?;
        Ok(true)
    };
    tokio::try_join!(
        shop(&producer),
        consume(&tcp, "invoices", "billing", bill),
        consume(&tcp, "payments", "ledger", async |_| Ok(true)),
        consume(&tcp, "reminders", "mail", async |_| Ok(true)),
    )
    .map(drop)
}

fn invoice(number: u64) -> Vec<u8> {
    let (customer, total) = (4700 + number % 40, format!("{}.90", 19 + number * 37 % 900));
    json!({"number": format!("RE-{number}"), "customer": customer, "total": total, "currency": "EUR"})
        .to_string()
        .into()
}

async fn shop(producer: &Producer) -> anyhow::Result<()> {
    let (invoices, reminders) = ("invoices".parse()?, "reminders".parse()?);
    producer
        .mpub(&invoices, &Vec::from_iter((1..=MORNING).map(invoice)))
        .await?;
    for number in 1..=12 {
        // A duplicate, as after a lost answer.
        producer.publish(&invoices, &invoice(number)).await?;
        producer.dpub(&reminders, number * 5 * 60_000, &invoice(number)).await?;
    }
    loop {
        // Numbers from the clock are new after a restart too.
        producer
            .publish(&invoices, &invoice(SystemTime::UNIX_EPOCH.elapsed()?.as_secs()))
            .await?;
        tokio::time::sleep(STEP).await;
    }
}

/// `work` says whether a message has succeeded.
async fn consume(
    nodes: &TcpNodes,
    topic: &str,
    channel: &str,
    mut work: impl AsyncFnMut(&[u8]) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let mut consumer = nodes
        .connect()
        .await?
        .subscribe(&topic.parse()?, &channel.parse()?, 10)
        .await?;
    while let Some(event) = consumer.next().await? {
        match event {
            Event::Message(message) if work(&message.body).await? => consumer.fin(message.id)?,
            Event::Message(message) => consumer.req(message.id, 0)?,
            Event::Refused(_) => {}
        }
    }
    bail!("the node has closed {topic}/{channel}")
}
