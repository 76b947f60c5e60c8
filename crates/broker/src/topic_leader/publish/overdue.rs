//! The leader's side of [load shedding](crate::publishing::shedding).

use nsquorum_environment::Monotonic;
use nsquorum_topic::SessionId;

use super::Publishing;
use super::sessions::answer_publish;
use crate::publishing::publish::PublishError;
use crate::topic_leader::pipeline::Pipeline;
use crate::topic_leader::shared::Shared;
use crate::wire::OverduePublish;

impl Publishing {
    /// Marks the publishes that another node calls overdue. Those that are still on their way are shed on arrival.
    pub(in crate::topic_leader) fn mark_overdue(
        &mut self,
        proxy: SessionId,
        publishes: &[OverduePublish],
        shared: &mut Shared<'_>,
        now: Monotonic,
    ) {
        let Some(timeout) = shared.context.settings.replicas.publish_timeout() else {
            return;
        };
        let publishers = shared.outputs.publishers_at(proxy.node);
        for publish in publishes {
            let place = publishers.place_at(proxy.incarnation, publish.connection, publish.number);
            place.mark(publish.why);
        }
        self.shedding.note_remote_marks(timeout, now);
    }

    pub(in crate::topic_leader) fn shed_overdue(&mut self, shared: &mut Shared<'_>, now: Monotonic) {
        if !self.shedding.is_check_due(now) {
            return;
        }
        self.shedding.check(shared.pipeline.places(), now);
        let shed = shared.pipeline.shed(self.deduplication.publishes_in_lookup());
        if let Some(first) = shed.verdicts_undone_from {
            self.deduplication.forget_from(first);
        }
        if !shed.publishes.is_empty() {
            self.shedding.note_failure(now);
        }
        for publish in shed.publishes {
            answer_publish(publish, Err(PublishError::Shed), shared);
        }
        shared.pipeline.set_overload(self.shedding.timeout_if_overloaded(), now);
    }

    /// When [`shed_overdue`](Self::shed_overdue) may find something to shed.
    pub(in crate::topic_leader) fn sheds_at(&self, pipeline: &Pipeline) -> Option<Monotonic> {
        if pipeline.has_waiting_requests() {
            self.shedding.check_at()
        } else {
            None
        }
    }
}
