//! Puts what becomes of copies into the log.

use nsquorum_api::forward::{FirstVerdict, ForwardedMessage};
use nsquorum_environment::Monotonic;
use nsquorum_ids::{ClusterId, Mark};
use nsquorum_topic::{Acknowledgement, ChannelIncarnation, CopyEvent, Event, FirstVerdicts, Seq, SeqSet, TopicState};
use tokio::sync::oneshot;

use crate::forward_requests::Keeping;
use crate::topic_leader::pipeline::{CommandResult, FINISH_LINGER, Pipeline};

/// About what the entries of one request take in the log, beside its messages.
const REQUEST_OVERHEAD_BYTES: u64 = 256;

#[derive(Debug, Default)]
pub(super) struct CopyLog {
    /// They linger as FINs do, so that several share one sync.
    lingering: Vec<Event>,
    due: Option<Monotonic>,
    /// The cluster's last answer, which the state may not show yet.
    latest: Option<Acknowledgement>,
}

impl CopyLog {
    pub(super) fn keep(
        &mut self,
        channel: ChannelIncarnation,
        accepted: &[&ForwardedMessage],
        keeping: &Keeping,
        now: Monotonic,
    ) {
        if accepted.is_empty() {
            return;
        }
        let acknowledgement = keeping.acknowledgement;
        let mut numbers = SeqSet::default();
        let mut stored = SeqSet::default();
        let mut ignored = SeqSet::default();
        let mut bytes = REQUEST_OVERHEAD_BYTES;
        for message in accepted {
            numbers.add(Seq::new(message.number));
            // Only the first verdict counts: in a resend, a retry may have come before its original.
            let is_first_arrival = message.resend.is_none();
            if is_first_arrival && !keeping.skipped.contains(&message.number) {
                stored.add(Seq::new(message.number));
            }
            if is_first_arrival && keeping.ignored.contains(&message.number) {
                ignored.add(Seq::new(message.number));
            }
            bytes += message.encoded_len() as u64;
        }
        let ranges = numbers.ranges().collect();
        self.linger(
            Event::Copies(CopyEvent::Keep {
                channel,
                acknowledgement,
                bytes,
                ranges,
            }),
            now,
        );
        if !stored.is_empty() {
            self.linger(Event::Copies(CopyEvent::Stored(stored.ranges().collect())), now);
        }
        if !ignored.is_empty() {
            self.linger(Event::Copies(CopyEvent::Ignored(ignored.ranges().collect())), now);
        }
        self.latest = Some(acknowledgement);
    }

    pub(super) fn linger(&mut self, event: Event, now: Monotonic) {
        self.lingering.push(event);
        self.due.get_or_insert(now + FINISH_LINGER);
    }

    pub(super) const fn due(&self) -> Option<Monotonic> {
        self.due
    }

    pub(super) fn flush(&mut self, pipeline: &mut Pipeline) {
        self.due = None;
        for event in self.lingering.drain(..) {
            pipeline.command(event, None);
        }
    }

    pub(super) fn latest_mark(&self, lineage: ClusterId, state: &TopicState) -> Option<Mark> {
        match self.latest {
            Some(latest) if latest.lineage == lineage => Some(latest.mark),
            _ => state.copies().latest_mark(lineage),
        }
    }

    /// Proposes a [`CopyEvent::Resend`] behind all earlier answers. No mark may be read before it is applied.
    pub(super) fn resend(&mut self, event: CopyEvent, pipeline: &mut Pipeline) -> oneshot::Receiver<CommandResult> {
        self.flush(pipeline);
        self.latest = None;
        let (answer, applied) = oneshot::channel();
        pipeline.command(Event::Copies(event), Some(answer));
        applied
    }
}

pub(super) fn first_verdict_of(seq: Seq, verdicts: &FirstVerdicts) -> FirstVerdict {
    if verdicts.was_stored(seq) {
        FirstVerdict::Stored
    } else if verdicts.was_ignored(seq) {
        FirstVerdict::Ignored
    } else {
        FirstVerdict::Other
    }
}
