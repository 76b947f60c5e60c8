//! The steps of a run for the topic with settings. In a run without that topic they do nothing.

use std::collections::BTreeSet;

use nsquorum_api::{ChangeOptions, Id, Position, TopicChange};
use nsquorum_consensus::Cluster as _;
use nsquorum_ids::NodeId;
use nsquorum_storage::{GroupLog as _, NodeStore as _};
use nsquorum_topic::{Channel, MessageIds, Seq};

use super::{PATIENCE, Run};
use crate::clients::Role;
use crate::dice::Dice;
use crate::invoicing::{self, ChannelSetup, Evidence, Invoice, Invoicing, Phase, Tally};
use crate::records::replicated::ReplicatedLog;
use crate::trace;
use crate::world::TICK;

/// Four checkpoints. A log that has had so many bytes of bodies must be purged when they have expired.
const PURGED_FROM_BYTES: u64 = 512 << 10;

impl Run {
    pub(super) fn set_up_invoicing(&mut self, through: NodeId) {
        let Some(invoicing) = self.invoicing.clone() else {
            return;
        };
        trace::line(format_args!("{:?}", invoicing.setup));
        self.create(through, invoicing::topic(), None);
        for operation in invoicing.setup.operations() {
            self.carry_out(through, &operation);
        }
        for client in invoicing.clients() {
            self.clients.add(Role::Invoicing(client));
        }
    }

    fn carry_out(&mut self, through: NodeId, operation: &TopicChange) {
        self.until("the request is carried out", |run| {
            if let (TopicChange::Seek { .. }, Some(invoicing)) = (operation, &run.invoicing) {
                invoicing.record.lock().asks_seek();
            }
            let request = invoicing::request(operation.clone());
            let answer = run.ask(through, |broker| async move {
                broker.change(request, ChangeOptions::default()).await
            });
            matches!(answer, Some(Ok(_)))
        });
    }

    fn invoice_log(&self) -> &ReplicatedLog {
        &self.logs[&invoicing::topic()]
    }

    fn invoice_ids(&self) -> MessageIds {
        let cluster = self.world.clusters().next();
        let ids = cluster.map(|cluster| cluster.metadata().borrow().ids.message_ids(&invoicing::topic()));
        ids.unwrap_or_default()
    }

    /// Whether a new invoice is stored through this node.
    pub(super) fn publish_invoices(&mut self, node: NodeId) -> bool {
        let Some(invoicing) = self.invoicing.clone() else {
            return true;
        };
        let probe = |broker| invoicing::probe(invoicing.connection(broker, Dice::new(0, "probe"), PATIENCE));
        let Some(Some(invoice)) = self.ask(node, probe) else {
            return false;
        };
        self.until("an invoice that was answered OK is in the log", |run| {
            let mut bodies = run.invoice_log().messages.values().rev();
            // Another producer's version may have come first, on a topic that ignores conflicts.
            bodies.any(|body| Invoice::in_body(body).is_some_and(|stored| stored.number == invoice.number))
        });
        true
    }

    pub(super) fn forget_lost_invoices(&self) {
        if let Some(Invoicing { setup, record }) = &self.invoicing {
            invoicing::forget_lost(setup, &mut record.lock(), &self.invoice_log().journal);
        }
    }

    /// The span also holds by the true time, whatever the clocks of the nodes show.
    pub(super) fn check_expiry(&self) -> Option<()> {
        let Invoicing { setup, record } = self.invoicing.as_ref()?;
        let (span, log) = (setup.span()?, self.logs.get(&invoicing::topic())?);
        let (seq, body) = log.messages.range(..log.state().kept_from()).next_back()?;
        let age = self.world.now() - record.lock().written_at(Invoice::in_body(body)?)?;
        // The clocks of nodes agree with the trace's only to a tick each.
        if age + 2 * TICK < span {
            trace::fail(format_args!("invoices: {seq} has expired {age:?} after it was written"));
        }
        Some(())
    }

    /// Without faults: the outbox becomes empty, what always fails ends as a dead letter, and is redriven to mended
    /// consumers. Then a channel gets the kept log again, and a short span expires.
    pub(super) fn settle_invoices(&mut self) {
        let Some(invoicing) = self.invoicing.clone() else {
            return;
        };
        let Invoicing { setup, record } = &invoicing;
        let through = self.world.nodes()[0];
        record.lock().phase = Phase::Draining;
        self.until("producers are sure of every invoice", |_| {
            record.lock().is_sure_of_all()
        });
        for channel in setup.channels.iter().filter(|channel| channel.max_attempts.is_some()) {
            self.until_worked_off("every invoice is finished, dead or behind a dead one", |run| {
                run.is_settled(&invoicing, channel)
            });
            self.until("the view and a peek show all dead letters", |run| {
                run.shows_dead_letters(through, &invoicing, channel)
            });
        }
        record.lock().phase = Phase::Mended;
        if setup.span().is_some() && !setup.is_protected {
            let (channel, to, may_drop) = (setup.sought().clone(), Position::Begin, true);
            self.carry_out(
                through,
                &TopicChange::Seek {
                    channel,
                    to,
                    may_drop,
                    with_withdrawn: false,
                },
            );
        }
        self.until_worked_off("all invoices are finished", |run| run.unfinished_invoices() == 0);
        if setup.expires() {
            self.until("the span has expired, and the log is purged", |run| run.has_expired());
        }
    }

    /// One key takes a round trip for each message, so only progress has a time limit.
    fn until_worked_off(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        while !trace::has_failed() && !holds(self) {
            let before = self.unfinished_invoices();
            self.until(what, |run| run.unfinished_invoices() + 100 <= before || holds(run));
        }
    }

    fn unfinished_invoices(&self) -> u64 {
        let state = self.invoice_log().state();
        let unfinished = |channel: &Channel| channel.unfinished_below(state.next_seq());
        state.channels().map(unfinished).sum()
    }

    fn dead_invoices(&self, of: &ChannelSetup) -> BTreeSet<Seq> {
        let state = self.invoice_log().state();
        let dead = state
            .channel_by_name(&of.name)
            .and_then(|found| state.dead_letters(found));
        let numbers = dead.iter().flat_map(|dead| dead.numbers().iter_from(Seq::default()));
        numbers.collect()
    }

    fn is_settled(&self, invoicing: &Invoicing, of: &ChannelSetup) -> bool {
        let (log, dead) = (self.invoice_log(), self.dead_invoices(of));
        let Some(channel) = log.state().channel_by_name(&of.name) else {
            return false;
        };
        let mut stuck_keys = BTreeSet::new();
        let messages = log.messages.range(channel.floor()..);
        messages
            .filter(|(seq, _)| !channel.is_finished(**seq))
            .all(|(seq, body)| {
                let key = Invoice::in_body(body).map(|invoice| invoice.order_key(&invoicing.setup));
                let is_first = stuck_keys.insert(key);
                dead.contains(seq) || of.is_ordered && !is_first
            })
    }

    fn shows_dead_letters(&mut self, through: NodeId, invoicing: &Invoicing, of: &ChannelSetup) -> bool {
        let connect = |broker| invoicing.connection(broker, Dice::new(0, "peek"), PATIENCE);
        let peeked = self.ask(through, |broker| {
            invoicing::dead_letters(connect(broker), of.name.clone())
        });
        let (dead, ids) = (self.dead_invoices(of), self.invoice_ids());
        let view = self.invoice_log().state().channel_by_name(&of.view());
        // With large bodies one answer holds only the oldest.
        let is_listed = |peeked: Vec<Id>| {
            let mut expected = dead.iter().map(|seq| Id(ids.of(*seq)));
            peeked.len() >= dead.len().min(100) && peeked.iter().all(|id| expected.next() == Some(*id))
        };
        peeked.flatten().is_some_and(is_listed)
            && view.is_some_and(|view| dead.is_subset(&invoicing.record.lock().received_on(view.incarnation())))
    }

    fn has_expired(&self) -> bool {
        let log = self.invoice_log();
        let state = log.state();
        let is_purged = || {
            let mut stores = self.world.machines().map(|(_, machine)| machine.disk.store());
            // Opening a log that is not there would make one.
            stores.any(|store| {
                store.groups().is_ok_and(|groups| groups.contains(&log.group()))
                    && store
                        .open_group(log.group())
                        .is_ok_and(|log| log.state().last_purged.is_some())
            })
        };
        state.kept_from() == state.next_seq() && (state.message_bytes() < PURGED_FROM_BYTES || is_purged())
    }

    pub(super) fn check_invoices(&mut self) -> Option<Tally> {
        let Invoicing { setup, record } = self.invoicing.clone().filter(|_| !trace::has_failed())?;
        self.until("the last invoices are finished", |run| {
            run.unfinished_invoices() == 0 && record.lock().is_sure_of_all()
        });
        let record = record.lock();
        let evidence = Evidence::new(&setup, &record, &self.invoice_log().journal, self.invoice_ids());
        if let Err(why) = evidence.check() {
            trace::fail(format_args!("invoices: {why}"));
        }
        Some(evidence.tally())
    }
}
