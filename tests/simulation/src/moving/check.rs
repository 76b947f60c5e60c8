//! Holds what the hosts have published, and what consumers have seen, against the log.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_topic::Seq;

use super::consumer::Consumed;
use super::host::Host;
use super::invoice::Invoice;
use super::names::archive;
use crate::replicated::ReplicatedLog;

/// Of a run that has drained.
pub(super) struct Evidence<'a> {
    pub(super) hosts: &'a [Host],
    pub(super) consumed: &'a [Consumed],
    pub(super) log: &'a ReplicatedLog,
    pub(super) has_ever_refused: bool,
}

impl Evidence<'_> {
    pub(super) fn check(&self) -> Result<(), String> {
        let mut stored = BTreeMap::new();
        for (seq, body) in &self.log.messages {
            let invoice = Invoice::of_body(body).ok_or_else(|| format!("{seq} is no invoice"))?;
            stored.insert(*seq, invoice);
        }
        for host in self.hosts {
            check_stored(host, &stored)?;
            self.check_refusals(host)?;
        }
        self.check_channels()?;
        self.check_order(&stored)
    }

    /// Only `refuse` refuses, and never the first publish of a good invoice.
    fn check_refusals(&self, host: &Host) -> Result<(), String> {
        for number in &host.refused {
            let invoice = host.published[number].invoice;
            let is_repeat = invoice.serial != *number;
            if !(self.has_ever_refused && (invoice.is_faulty() || is_repeat)) {
                return Err(format!("{invoice:?} is refused without cause"));
            }
        }
        Ok(())
    }

    /// Both channels of the set-up get every message, also if the hosts came first.
    fn check_channels(&self) -> Result<(), String> {
        let state = self.log.state();
        let archive = state.channel_by_name(&archive()).ok_or("there is no archive")?;
        let archived = archive.unfinished_below(state.next_seq());
        let finished: BTreeSet<Seq> = self.log.finished.keys().map(|(_, seq)| *seq).collect();
        let stored = self.log.messages.len();
        if archived != stored as u64 || finished.len() != stored {
            let billed = finished.len();
            return Err(format!(
                "of {stored} messages, {archived} are archived and {billed} billed"
            ));
        }
        Ok(())
    }

    /// Under the last order rule a message waits for all earlier ones of its customer, whenever those were stored.
    fn check_order(&self, stored: &BTreeMap<Seq, Invoice>) -> Result<(), String> {
        let mut unfinished: BTreeMap<u64, BTreeSet<Seq>> = BTreeMap::new();
        for (seq, invoice) in stored {
            unfinished.entry(invoice.customer).or_default().insert(*seq);
        }
        for event in self.consumed {
            let (Consumed::Delivered { seq, .. } | Consumed::Finished(seq)) = *event;
            let invoice = stored.get(&seq).ok_or_else(|| format!("{seq} was never stored"))?;
            let of_customer = unfinished.entry(invoice.customer).or_default();
            match event {
                Consumed::Finished(_) => _ = of_customer.remove(&seq),
                Consumed::Delivered { expects_order, .. } => {
                    if let Some(earlier) = of_customer.range(..seq).next()
                        && *expects_order
                    {
                        return Err(format!("{seq} overtakes {earlier} of the same customer"));
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn tally(&self) -> String {
        let published: usize = self.hosts.iter().map(|host| host.published.len()).sum();
        let refused: usize = self.hosts.iter().map(|host| host.refused.len()).sum();
        let unanswered: usize = self.hosts.iter().map(|host| host.unanswered).sum();
        let renamed: usize = self.hosts.iter().map(|host| host.renamed).sum();
        let stored = self.log.messages.len();
        format!(
            "{published} published, {stored} stored, {refused} refused, {unanswered} requests unanswered, \
             {renamed} shared runs"
        )
    }
}

/// Every invoice is stored, no more often than allowed, and the good ones in the host's order.
fn check_stored(host: &Host, stored: &BTreeMap<Seq, Invoice>) -> Result<(), String> {
    let mut copies: BTreeMap<Invoice, Vec<Seq>> = BTreeMap::new();
    for (seq, invoice) in stored {
        copies.entry(*invoice).or_default().push(*seq);
    }
    let mut previous = Seq::default();
    for (number, published) in &host.published {
        let invoice = published.invoice;
        if invoice.serial != *number {
            continue;
        }
        let publishes = host.published.values().filter(|other| other.invoice == invoice);
        let is_deduplicated = published.is_after_switch && invoice.number.is_some();
        let copies_max = if is_deduplicated { 1 } else { publishes.count() };
        let seqs = copies.get(&invoice).ok_or_else(|| format!("{invoice:?} is lost"))?;
        if seqs.len() > copies_max {
            return Err(format!("{invoice:?} is stored too often: {seqs:?}"));
        }
        // Later messages overtake a dead letter.
        if !invoice.is_faulty() {
            if seqs[0] < previous {
                return Err(format!("{invoice:?} is stored before an earlier invoice of its host"));
            }
            previous = seqs[0];
        }
    }
    Ok(())
}
