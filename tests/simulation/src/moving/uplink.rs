//! The network between a forwarding node and the cluster. It delays requests, and loses answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

use nsquorum_api::forward::{ForwardAnswer, ForwardRequest, MessageMark, RefusedMessage};
use nsquorum_broker::{Destination, ForwardAttempt, ForwardFailure, PublishError, Receipt};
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

/// The end in the host's process.
pub(super) struct SimulatedDestination {
    requests: Sender<Sent>,
    dice: Arc<Dice>,
}

impl Destination for SimulatedDestination {
    fn address_count(&self) -> usize {
        ADDRESSES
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

    async fn renew_credentials(&self) {}
}

struct UnderWay {
    sent: Sent,
    receipt: Receiver<Result<Receipt, PublishError>>,
}

/// The network's end. It outlasts the host's processes, as their requests do.
pub(super) struct Uplink {
    host: u64,
    dice: Arc<Dice>,
    sender: Sender<Sent>,
    requests: Receiver<Sent>,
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
        Self {
            host,
            dice: Arc::new(dice),
            sender,
            requests,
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
            self.deliver(sent, world);
        }
        for under_way in std::mem::take(&mut self.under_way) {
            match under_way.receipt.try_recv() {
                Err(TryRecvError::Empty) => self.under_way.push(under_way),
                Err(TryRecvError::Disconnected) => {}
                Ok(receipt) => self.answer(under_way.sent, receipt),
            }
        }
    }

    fn deliver(&mut self, sent: Sent, world: &World) {
        let request = sent.request.clone();
        let Some(first) = request.messages.first() else {
            // It only reports dead letters, which the HTTP server answers by itself.
            return drop(sent.answer.send(Ok(ForwardAnswer::default())));
        };
        let earlier_run = self.runs.insert(first.number, request.run);
        self.renamed_runs += usize::from(earlier_run.is_some_and(|run| run != request.run));
        let node = *self.dice.pick(&world.nodes());
        let numbers: Vec<u64> = request.messages.iter().map(|message| message.number).collect();
        trace::line(format_args!("moving: host {} sends {numbers:?} to {node}", self.host));
        let account = self.host;
        let delay = self.dice.millis(0, if self.dice.percent(5) { 1000 } else { 50 });
        let receipt = world.ask(node, |broker| async move {
            tokio::time::sleep(delay).await;
            let ticket = broker.accept_forwarded(&topic(), request, account, None);
            ticket.receipt().await
        });
        if let Some(receipt) = receipt {
            self.under_way.push(UnderWay { sent, receipt });
        }
    }

    fn answer(&mut self, sent: Sent, receipt: Result<Receipt, PublishError>) {
        trace::line(format_args!("moving: host {} is answered {receipt:?}", self.host));
        let answer = match receipt {
            Ok(Receipt::Forwarded(refusals)) => {
                let refused = refusals.iter().map(|refusal| RefusedMessage {
                    number: refusal.number,
                    reason: refusal.why.to_string(),
                });
                Ok(self.accepted_but_for(refused.collect(), &sent.request))
            }
            Ok(Receipt::OtherNewest(newest)) => Err(ForwardFailure::OtherNewest(MessageMark {
                number: newest.number.get(),
                fingerprint: newest.fingerprint,
            })),
            Ok(other) => return trace::fail(format_args!("moving: a forwarded request is answered {other:?}")),
            Err(error) => Err(ForwardFailure::Other(error.to_string())),
        };
        self.lost_answers += usize::from(sent.answer.send(answer).is_err());
    }

    fn accepted_but_for(&mut self, refused: Vec<RefusedMessage>, request: &ForwardRequest) -> ForwardAnswer {
        for message in &request.messages {
            if refused.iter().any(|refusal| refusal.number == message.number) {
                self.refused.extend(Invoice::of_body(&message.body));
            }
        }
        ForwardAnswer {
            accepted: (request.messages.len() - refused.len()) as u64,
            refused,
            ..ForwardAnswer::default()
        }
    }
}
