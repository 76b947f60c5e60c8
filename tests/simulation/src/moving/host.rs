//! A model of a forwarding node and its producer. It gives up on answers, restarts, and redrives its dead letters.
//! An idle host may be cloned, and then shares its run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use nsquorum_api::forward::{ForwardRequest, ForwardedMessage, MessageMark};
use nsquorum_broker::{ForwardRefusal, PublishError, Receipt};
use nsquorum_topic::{LogTime, NewMessage, NewestAccepted};

use super::invoice::Invoice;
use super::names::topic;
use crate::dice::Dice;
use crate::trace;
use crate::world::World;

const CUSTOMERS: u64 = 4;

/// One publish at the host.
pub(super) struct Published {
    pub(super) invoice: Invoice,
    /// Whether the topic was known to have its dedup key then.
    pub(super) is_after_switch: bool,
    run: u64,
}

struct Request {
    sent: ForwardRequest,
    given_up_at: Duration,
    answer: Receiver<Result<Receipt, PublishError>>,
}

pub(super) struct Host {
    id: u64,
    dice: Dice,
    run: u64,
    /// The number of its next message.
    next_number: u64,
    /// By run: the newest message that the cluster is known to have.
    newest: BTreeMap<u64, MessageMark>,
    /// How often a run has turned out to be shared.
    pub(super) renamed: usize,
    /// By their numbers at the host.
    pub(super) published: BTreeMap<u64, Published>,
    waiting: BTreeSet<u64>,
    dead: BTreeSet<u64>,
    /// The numbers that the cluster has ever refused.
    pub(super) refused: BTreeSet<u64>,
    /// Requests that were given up. They may arrive all the same.
    pub(super) unanswered: usize,
    /// A restart may forget that these were forwarded.
    settled_last: Vec<u64>,
    request: Option<Request>,
    next_publish_at: Duration,
    next_request_at: Duration,
}

impl Host {
    pub(super) fn new(id: u64, seed: u64) -> Self {
        let dice = Dice::new(seed, "host");
        Self {
            id,
            run: dice.next(),
            dice,
            next_number: 1,
            newest: BTreeMap::new(),
            renamed: 0,
            published: BTreeMap::new(),
            waiting: BTreeSet::new(),
            dead: BTreeSet::new(),
            refused: BTreeSet::new(),
            unanswered: 0,
            settled_last: Vec::new(),
            request: None,
            next_publish_at: Duration::ZERO,
            next_request_at: Duration::ZERO,
        }
    }

    /// A clone of the running host. `None` while it has messages, which both would forward, or may forget a finish.
    pub(super) fn clone_if_idle(&mut self, id: u64) -> Option<Self> {
        if !self.is_empty() || self.request.is_some() || self.published.is_empty() {
            return None;
        }
        self.settled_last.clear();
        Some(Self {
            run: self.run,
            next_number: self.next_number,
            newest: self.newest.clone(),
            ..Self::new(id, self.dice.next())
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.dead.is_empty()
    }

    pub(super) fn redrive(&mut self) {
        self.waiting.append(&mut self.dead);
    }

    /// Publishes the next invoice if it is due, and sometimes restarts or redrives.
    pub(super) fn produce(&mut self, world: &World, has_keys: bool) {
        if world.now() < self.next_publish_at {
            return;
        }
        self.next_publish_at = world.now() + self.dice.millis(0, 150);
        match self.dice.below(100) {
            0..2 => self.restart(),
            2..5 => self.redrive(),
            _ => {}
        }
        let number = self.next_number;
        self.next_number += 1;
        let published = Published {
            invoice: self.invoice(number),
            is_after_switch: has_keys,
            run: self.run,
        };
        self.published.insert(number, published);
        self.waiting.insert(number);
    }

    fn invoice(&self, serial: u64) -> Invoice {
        let new = Invoice {
            host: self.id,
            serial,
            customer: self.dice.below(CUSTOMERS),
            number: Some(serial),
        };
        let Some(earlier) = self.published.get(&serial.saturating_sub(1 + self.dice.below(5))) else {
            return new;
        };
        match self.dice.below(100) {
            0..15 => earlier.invoice,
            15..25 => Invoice {
                number: earlier.invoice.number,
                ..new
            },
            25..35 => Invoice { number: None, ..new },
            _ => new,
        }
    }

    fn restart(&mut self) {
        trace::line(format_args!("moving: host {} restarts", self.id));
        self.run = self.dice.next();
        self.request = None;
        self.newest.clear();
        for number in std::mem::take(&mut self.settled_last) {
            self.dead.remove(&number);
            self.waiting.insert(number);
        }
    }

    /// Takes the answer to its request, or sends the next one.
    pub(super) fn forward(&mut self, world: &World) {
        let Some(request) = self.request.take() else {
            if self.next_request_at <= world.now() {
                self.request = self.send(world);
            }
            return;
        };
        self.next_request_at = world.now() + self.dice.millis(0, 100);
        match request.answer.try_recv() {
            Err(TryRecvError::Empty) if world.now() < request.given_up_at => self.request = Some(request),
            Err(_) => self.unanswered += 1,
            Ok(Ok(Receipt::Forwarded(refusals))) => self.settle(&request.sent, &refusals),
            Ok(Ok(Receipt::OtherNewest(newest))) => self.compare(request.sent.run, newest),
            Ok(Ok(other)) => trace::fail(format_args!("moving: a forwarded request is answered {other:?}")),
            Ok(Err(error)) => trace::line(format_args!("moving: host {} is answered {error:?}", self.id)),
        }
    }

    /// The oldest messages of one run, to any node.
    fn send(&self, world: &World) -> Option<Request> {
        let run = self.published[self.waiting.first()?].run;
        let of_run = self
            .waiting
            .iter()
            .take_while(|number| self.published[number].run == run);
        let numbers: Vec<u64> = of_run.take(*self.dice.pick(&[1, 5, 100])).copied().collect();
        let request = ForwardRequest {
            run,
            dead_letters: 0,
            newest: self.newest.get(&run).copied().unwrap_or_default(),
            messages: numbers.iter().map(|number| self.message(*number)).collect(),
        };
        let node = *self.dice.pick(&world.nodes());
        trace::line(format_args!("moving: host {} sends {numbers:?} to {node}", self.id));
        let account = self.id;
        let sent = request.clone();
        let delay = self.dice.millis(0, if self.dice.percent(5) { 1000 } else { 0 });
        let answer = world.ask(node, |broker| async move {
            tokio::time::sleep(delay).await;
            broker
                .accept_forwarded(&topic(), request, account, None)
                .receipt()
                .await
        })?;
        let patience = self.dice.millis(0, if self.dice.percent(20) { 10 } else { 3000 });
        Some(Request {
            sent,
            given_up_at: world.now() + patience,
            answer,
        })
    }

    fn message(&self, number: u64) -> ForwardedMessage {
        let NewMessage { body, crc32c, .. } = NewMessage::new(self.published[&number].invoice.body(), LogTime::new(1));
        ForwardedMessage {
            number,
            fingerprint: self.id,
            crc32c,
            body,
            ..ForwardedMessage::default()
        }
    }

    fn compare(&mut self, run: u64, newest: NewestAccepted) {
        trace::line(format_args!("moving: host {} is answered {newest:?}", self.id));
        let number = newest.number.get();
        let fingerprint = newest.fingerprint;
        let is_from_before_clone = self.published.keys().next().is_some_and(|first| number < *first);
        if fingerprint == self.id || is_from_before_clone {
            self.newest.insert(run, MessageMark { number, fingerprint });
            return;
        }
        let new_run = self.dice.next();
        for published in self.published.values_mut().filter(|published| published.run == run) {
            published.run = new_run;
        }
        if self.run == run {
            self.run = new_run;
        }
        self.settled_last.clear();
        self.renamed += 1;
    }

    fn settle(&mut self, sent: &ForwardRequest, refusals: &[ForwardRefusal]) {
        trace::line(format_args!("moving: host {} is answered {refusals:?}", self.id));
        let refused = refusals.iter().map(|refusal| refusal.number).collect();
        self.newest.insert(sent.run, sent.newest_after(&refused));
        let numbers: Vec<u64> = sent.messages.iter().map(|message| message.number).collect();
        for number in &numbers {
            self.waiting.remove(number);
        }
        for refusal in refusals {
            self.dead.insert(refusal.number);
            self.refused.insert(refusal.number);
        }
        self.settled_last = numbers;
    }
}
