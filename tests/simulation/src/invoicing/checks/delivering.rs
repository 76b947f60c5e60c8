//! Order per key and dead letters: what may be delivered when, and who may finish a message.
//!
//! A repeat may come late: a leader that is cut off, or a frame that is held, can bring a message to a consumer after
//! later ones of its key were consumed. So repeats are compared in the order in which leaders sent them. But whenever
//! a message arrives, all earlier ones of its key have been finished before.

use std::collections::BTreeMap;

use nsquorum_api::Id;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{ChannelIncarnation, Seq};

use super::{Evidence, Verdict};
use crate::invoicing::record::{Moment, Received, Removal};
use crate::records::journal::{Fate, source_of};

/// Where a client must not give a message up, whatever its limit above 1 is.
const SHOWN_ATTEMPTS_MAX: u16 = 2;

/// The messages of each order key.
type Lines = BTreeMap<Option<u64>, Vec<Seq>>;

impl Evidence<'_> {
    pub(super) fn check_delivering(&self) -> Verdict {
        let mut lines = Lines::new();
        for (seq, invoice) in &self.invoices {
            lines.entry(invoice.order_key(self.setup)).or_default().push(*seq);
        }
        let mut ends = BTreeMap::new();
        for (&(channel, seq), finish) in &self.journal.finished {
            let end = if finish.is_given_up {
                Some(0)
            } else {
                self.ended_at(channel, seq)
            };
            let name = &self.journal.channels[&channel].0;
            let end = end.ok_or_else(|| format!("{name}: {seq} is finished although nobody asked for that"))?;
            ends.insert((channel, seq), end);
        }
        for received in &self.record.received {
            self.check_received(received)
                .and_then(|()| self.check_turn(received, &lines, &ends))
                .map_err(|why| format!("{why}: {received:?}"))?;
        }
        self.check_sending_order()
    }

    /// When a consumer or the administrator first asked that this message be finished.
    fn ended_at(&self, channel: ChannelIncarnation, seq: Seq) -> Option<Moment> {
        let (name, id) = (&self.journal.channels[&channel].0, Id(self.ids.of(seq)));
        let fin = |channel| self.record.fins.get(&(channel, seq));
        let asked = |removal| self.record.removals.get(&(name.clone(), removal));
        let mut ends = vec![fin(channel), asked(Removal::Unfinished(id))];
        if self.journal.fates.contains_key(&(name.clone(), seq)) {
            let is_view = |other: &ChannelName| other != name && source_of(other) == *name;
            let view = self.journal.channels.iter().find(|(_, (other, _))| is_view(other));
            ends.push(view.and_then(|(view, _)| fin(*view)));
            ends.extend([asked(Removal::Dead(id)), asked(Removal::AnyDead)]);
        }
        ends.into_iter().flatten().min().copied()
    }

    fn check_received(&self, received: &Received) -> Verdict {
        let token = received.token;
        let (name, begin) = self.journal.channels.get(&token.channel).ok_or("no such channel")?;
        let source = source_of(name);
        let is_view = source != *name;
        let limit = self.setup.channel(&source).ok_or("no such channel")?.max_attempts;
        let shown_max = if is_view { 1 } else { SHOWN_ATTEMPTS_MAX };
        let finish = self.journal.finished.get(&(token.channel, token.seq));
        // What the leader of this term found when it began, and what happened under it.
        let fates = self.journal.fates.get(&(source, token.seq)).into_iter().flatten();
        let was_dead = matches!(
            fates.clone().rfind(|(term, _)| *term < token.term),
            Some((_, Fate::Died))
        );
        let happens = |fate| fates.clone().any(|known| *known == (token.term, fate));
        let why = if self.invoices.get(&token.seq) != Some(&received.invoice) {
            "delivered under the number of another message"
        } else if !is_view && token.seq < *begin {
            "delivered although the channel begins behind it"
        } else if (limit.is_some() || self.ordered(token.channel).is_some()) && received.shown_attempts > shown_max {
            "too many attempts are shown"
        } else if !is_view && limit.is_some_and(|limit| token.attempts.get() > limit) {
            "delivered beyond max_attempts"
        } else if received.is_of_lost_cluster {
            return Ok(());
        } else if self.journal.skipped.contains(&(token.channel, token.seq)) {
            "delivered although it is withdrawn"
        } else if finish.is_some_and(|finish| finish.term < token.term) {
            "delivered after its FIN was applied"
        } else if !is_view && was_dead && !happens(Fate::Redriven) {
            "delivered although it is dead"
        } else if is_view && !was_dead && !happens(Fate::Died) {
            "shown as dead although it is not"
        } else {
            return Ok(());
        };
        Err(format!("{name}: {why}"))
    }

    /// The channel's name and first number, if it is ordered.
    fn ordered(&self, channel: ChannelIncarnation) -> Option<&(ChannelName, Seq)> {
        let found = self.journal.channels.get(&channel)?;
        self.setup.channel(&found.0)?.is_ordered.then_some(found)
    }

    fn check_turn(
        &self,
        received: &Received,
        lines: &Lines,
        ends: &BTreeMap<(ChannelIncarnation, Seq), Moment>,
    ) -> Verdict {
        let token = received.token;
        // The lost cluster may have finished a dead letter of which the survivor knows nothing.
        let Some((name, begin)) = self.ordered(token.channel).filter(|_| !received.is_of_lost_cluster) else {
            return Ok(());
        };
        let line = lines[&received.invoice.order_key(self.setup)].iter();
        let line = line.filter(|seq| !self.journal.skipped.contains(&(token.channel, **seq)));
        for earlier in line.filter(|seq| (*begin..token.seq).contains(*seq)) {
            let place = (token.channel, *earlier);
            let finish = self.journal.finished.get(&place);
            if finish.is_none_or(|finish| finish.term > token.term) || ends[&place] > received.at {
                return Err(format!("{name}: delivered before {earlier} of its key was finished"));
            }
        }
        Ok(())
    }

    /// No leader sends a message after it, or an earlier leader, has sent a later one of the key.
    fn check_sending_order(&self) -> Verdict {
        let mut all: Vec<&Received> = self.record.received.iter().collect();
        all.sort_by_key(|received| (received.token.term, received.token.delivery));
        let mut newest = BTreeMap::new();
        for received in all {
            let (token, key) = (received.token, received.invoice.order_key(self.setup));
            let before = newest.insert((received.is_of_lost_cluster, token.channel, key), token.seq);
            if let (Some((name, _)), Some(later)) = (self.ordered(token.channel), before.filter(|seq| *seq > token.seq))
            {
                return Err(format!("{name}: sent after {later} of its key: {received:?}"));
            }
        }
        Ok(())
    }
}
