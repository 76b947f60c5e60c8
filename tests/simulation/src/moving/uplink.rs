//! The network between a forwarding node and the cluster. It delays requests, and loses answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

use nsquorum_api::forward::{ForwardAnswer, ForwardRequest};
use nsquorum_api::host_report::{HostReport, ReportAnswer};
use nsquorum_broker::{Broker, Destination, ForwardAttempt, ForwardFailure};
use nsquorum_ids::ClusterId;
use nsquorum_protocol::TopicName;
use tokio::sync::oneshot;

use super::invoice::Invoice;
use super::names::topic;
use crate::dice::Dice;
use crate::trace;
use crate::world::World;

/// The addresses of `--forward-to`. Each leads to any node, as a load balancer does.
const ADDRESSES: usize = 2;

struct Sent {
    request: ForwardRequest,
    answer: oneshot::Sender<Result<ForwardAnswer, ForwardFailure>>,
}

struct SentReport {
    report: HostReport,
    answer: oneshot::Sender<ReportAnswer>,
}

/// The end in the host's process.
pub(super) struct SimulatedDestination {
    requests: Sender<Sent>,
    reports: Sender<SentReport>,
    dice: Arc<Dice>,
}

impl Destination for SimulatedDestination {
    fn address_count(&self) -> usize {
        ADDRESSES
    }

    fn address(&self, index: usize) -> String {
        index.to_string()
    }

    async fn send(
        &self,
        _: ForwardAttempt,
        _: &TopicName,
        request: &ForwardRequest,
    ) -> Result<ForwardAnswer, ForwardFailure> {
        let (answer, answered) = oneshot::channel();
        let request = request.clone();
        drop(self.requests.send(Sent { request, answer }));
        let patience = self.dice.millis(0, if self.dice.percent(20) { 10 } else { 3000 });
        match tokio::time::timeout(patience, answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(ForwardFailure::Other("no answer".to_owned())),
        }
    }

    async fn report(&self, _: usize, report: &HostReport) -> Result<ReportAnswer, String> {
        let (answer, answered) = oneshot::channel();
        let report = report.clone();
        drop(self.reports.send(SentReport { report, answer }));
        answered.await.map_err(|_| "no answer".to_owned())
    }

    async fn renew_credentials(&self) {}
}

struct UnderWay {
    sent: Sent,
    answer: Receiver<anyhow::Result<ForwardAnswer>>,
}

/// What the HTTP server of a node of the cluster `id` asks of its broker.
async fn serve(broker: Broker, id: ClusterId, request: ForwardRequest, account: u64) -> anyhow::Result<ForwardAnswer> {
    broker.cluster().learn_identity().await?;
    let cluster = broker.cluster().cluster_identity(id);
    let count = request.messages.len();
    let mut answer = ForwardAnswer::default();
    if request.expected.excludes(cluster) {
        trace::line(format_args!("moving: host {account} expects another cluster"));
    } else if count > 0 {
        if request.is_resend() {
            broker.cluster().catch_up().await?;
        }
        let receipt = broker
            .accept_forwarded(&topic(), request, account, None)
            .receipt()
            .await?;
        answer = receipt
            .into_forward_answer(count)
            .expect("the receipt of a forwarded request");
    } else if let Some(mark) = request.expected.mark {
        answer.gap = broker
            .leaders()
            .gap_at(&topic(), mark, request.expected.witness)
            .await?;
    }
    answer.cluster = Some(cluster);
    Ok(answer)
}

/// The network's end. It outlasts the host's processes, as their requests do.
pub(super) struct Uplink {
    host: u64,
    dice: Arc<Dice>,
    sender: Sender<Sent>,
    requests: Receiver<Sent>,
    report_sender: Sender<SentReport>,
    reports: Receiver<SentReport>,
    /// Requests are lost.
    pub(super) is_cut: bool,
    /// Whether a request has ever expected a cluster.
    pub(super) knows_cluster: bool,
    /// How often the cluster has named a gap.
    pub(super) gaps: usize,
    under_way: Vec<UnderWay>,
    /// The run under which each number was last the first of a request.
    runs: BTreeMap<u64, u64>,
    /// The invoices that the cluster has ever refused.
    pub(super) refused: BTreeSet<Invoice>,
    /// Answers for which the forwarder had stopped waiting.
    pub(super) lost_answers: usize,
    /// How often a message has come again under another run.
    pub(super) renamed_runs: usize,
}

impl Uplink {
    pub(super) fn new(host: u64, dice: Dice) -> Self {
        let (sender, requests) = channel();
        let (report_sender, reports) = channel();
        Self {
            host,
            dice: Arc::new(dice),
            sender,
            requests,
            report_sender,
            reports,
            is_cut: false,
            knows_cluster: false,
            gaps: 0,
            under_way: Vec::new(),
            runs: BTreeMap::new(),
            refused: BTreeSet::new(),
            lost_answers: 0,
            renamed_runs: 0,
        }
    }

    pub(super) fn destination(&self) -> SimulatedDestination {
        SimulatedDestination {
            requests: self.sender.clone(),
            reports: self.report_sender.clone(),
            dice: Arc::clone(&self.dice),
        }
    }

    /// Whether the host has ever sent a message.
    pub(super) fn was_used(&self) -> bool {
        !self.runs.is_empty()
    }

    /// Carries requests to the cluster, and answers back.
    pub(super) fn carry(&mut self, world: &World) {
        while let Ok(sent) = self.requests.try_recv() {
            if !self.is_cut {
                self.deliver(sent, world);
            }
        }
        while let Ok(sent) = self.reports.try_recv() {
            let Some(node) = world.running(*self.dice.pick(&world.nodes())) else {
                continue;
            };
            let answer = node.enter(|| node.broker()?.answer_report(world.cluster, &sent.report).ok());
            if let Some(answer) = answer {
                drop(sent.answer.send(answer));
            }
        }
        for under_way in std::mem::take(&mut self.under_way) {
            match under_way.answer.try_recv() {
                Err(TryRecvError::Empty) => self.under_way.push(under_way),
                Err(TryRecvError::Disconnected) => {}
                Ok(answer) => self.answer(under_way.sent, answer),
            }
        }
    }

    fn deliver(&mut self, sent: Sent, world: &World) {
        let request = sent.request.clone();
        self.knows_cluster |= request.expected.cluster.is_some();
        if let Some(first) = request.messages.first() {
            let earlier_run = self.runs.insert(first.number, request.run);
            self.renamed_runs += usize::from(earlier_run.is_some_and(|run| run != request.run));
        }
        let node = *self.dice.pick(&world.nodes());
        let numbers: Vec<u64> = request.messages.iter().map(|message| message.number).collect();
        trace::line(format_args!("moving: host {} sends {numbers:?} to {node}", self.host));
        let account = self.host;
        let delay = self.dice.millis(0, if self.dice.percent(5) { 1000 } else { 50 });
        let cluster = world.cluster;
        let answer = world.ask(node, |broker| async move {
            tokio::time::sleep(delay).await;
            serve(broker, cluster, request, account).await
        });
        if let Some(answer) = answer {
            self.under_way.push(UnderWay { sent, answer });
        }
    }

    fn answer(&mut self, sent: Sent, answer: anyhow::Result<ForwardAnswer>) {
        let answer = answer.map_err(|error| ForwardFailure::Other(error.to_string()));
        trace::line(format_args!("moving: host {} is answered {answer:?}", self.host));
        if let Ok(answer) = &answer {
            self.gaps += usize::from(answer.gap.is_some());
            for message in &sent.request.messages {
                if answer.refused.iter().any(|refusal| refusal.number == message.number) {
                    self.refused.extend(Invoice::of_body(&message.body));
                }
            }
        }
        self.lost_answers += usize::from(sent.answer.send(answer).is_err());
    }
}
