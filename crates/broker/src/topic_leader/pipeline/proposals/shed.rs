//! Takes overdue publishes out of the pipeline's queues.
//!
//! A verdict names the numbers of messages, and may call a message the duplicate of one that still waits. So the
//! verdicts behind a shed publish are given again. That costs another lookup, so a publish that is only late stays once
//! its lookup has begun, and an overloaded topic looks up one batch at a time.

use std::collections::VecDeque;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_topic::Seq;

use super::super::batch_content::{Request, bytes_in};
use super::super::throttle::Throttle;
use super::{Pipeline, changes_verdicts};
use crate::publishing::publish::PublishError;
use crate::publishing::publisher::{ConnectionPlace, Overdue};
use crate::topic_shared::topic_input::Publish;

#[derive(Debug, Default)]
pub(in crate::topic_leader) struct ShedPublishes {
    /// They are still to be answered.
    pub(in crate::topic_leader) publishes: Vec<Publish>,
    /// From this number on, the verdicts that were given do not count.
    pub(in crate::topic_leader) verdicts_undone_from: Option<Seq>,
}

impl Pipeline {
    /// `timeout` is the publish timeout if the topic is overloaded.
    pub(in crate::topic_leader) fn set_overload(&mut self, timeout: Option<Duration>, now: Monotonic) {
        if timeout.is_some() != self.throttle.is_some() {
            self.throttle = timeout.map(|timeout| Throttle::new(timeout, now));
        }
    }

    pub(super) fn throttled_bytes_max(&self) -> usize {
        self.throttle.as_ref().map_or(usize::MAX, Throttle::bytes_max)
    }

    /// How many bytes of publishes may get their verdicts now.
    pub(in crate::topic_leader) fn room_for_verdicts(&self) -> Option<usize> {
        if self.throttle.is_some() && !self.requests.is_empty() {
            return None;
        }
        Some(self.throttled_bytes_max())
    }

    /// The places of the publishes that wait or are under way.
    pub(in crate::topic_leader) fn places(&self) -> impl Iterator<Item = &ConnectionPlace> + Clone {
        let proposed = self.under_way.iter().flat_map(|proposed| &proposed.content.requests);
        let all = proposed.chain(&self.requests).chain(&self.awaiting_verdict);
        all.filter_map(|request| match request {
            Request::Publish { publish, .. } => publish.connection_place.as_ref(),
            Request::Command { .. } | Request::Confirmation(_) => None,
        })
    }

    /// `in_lookup` is how many of the publishes that await their verdicts are being looked up.
    pub(in crate::topic_leader) fn shed(&mut self, in_lookup: usize) -> ShedPublishes {
        let mut shed = ShedPublishes::default();
        let mut awaiting = self.shed_admitted(&mut shed);
        // The result of a lookup is matched to the queue by position.
        let spared = if shed.verdicts_undone_from.is_some() {
            0
        } else {
            in_lookup
        };
        for (index, request) in std::mem::take(&mut self.awaiting_verdict).into_iter().enumerate() {
            match request {
                Request::Publish { publish, .. } if index >= spared && publish.overdue().is_some() => {
                    self.shed_one(publish, &mut shed);
                }
                other => awaiting.push_back(other),
            }
        }
        self.awaiting_verdict = awaiting;
        self.admit_commands();
        shed
    }

    /// Returns the requests that have to be admitted again, in their order.
    fn shed_admitted(&mut self, shed: &mut ShedPublishes) -> VecDeque<Request> {
        let admitted: u64 = self.requests.iter().map(Request::message_count).sum();
        self.admitted_end = Seq::new(self.admitted_end.get() - admitted);
        let mut again = VecDeque::new();
        for request in std::mem::take(&mut self.requests) {
            let has_numbers = request.message_count() > 0;
            let is_undone = shed.verdicts_undone_from.is_some() && has_verdict_on_keys(&request);
            match request {
                Request::Publish { publish, verdict, .. } if is_shed(&publish, verdict.is_some() && !is_undone) => {
                    if has_numbers {
                        shed.verdicts_undone_from.get_or_insert(self.admitted_end);
                    }
                    self.shed_one(publish, shed);
                }
                Request::Publish { publish, verdict, .. } if is_undone || verdict.is_none() && !again.is_empty() => {
                    again.push_back(Request::Publish {
                        bytes: bytes_in(&publish),
                        publish,
                        verdict: None,
                    });
                }
                Request::Command { ref event, .. } if !again.is_empty() => {
                    if changes_verdicts(event) {
                        self.is_configuring = false;
                    }
                    again.push_back(request);
                }
                other => {
                    self.admitted_end = self.admitted_end.plus(other.message_count());
                    self.requests.push_back(other);
                }
            }
        }
        again
    }

    fn shed_one(&mut self, publish: Publish, shed: &mut ShedPublishes) {
        // At once, so that the later publishes of its connection are shed in the same pass.
        publish.note(&Err(PublishError::Shed));
        self.uncount(&publish);
        shed.publishes.push(publish);
    }
}

fn is_shed(publish: &Publish, keeps_verdict: bool) -> bool {
    match publish.overdue() {
        Some(Overdue::Failed) => true,
        Some(Overdue::Late) => !keeps_verdict,
        None => false,
    }
}

/// The refusal of a publish for one channel does not come from a lookup, so a second lookup would not repeat it.
fn has_verdict_on_keys(request: &Request) -> bool {
    match request {
        Request::Publish {
            publish,
            verdict: Some(verdict),
            ..
        } => publish.only.is_none() || verdict.result.is_ok(),
        _ => false,
    }
}
