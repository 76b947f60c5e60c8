//! After a timeout or a disconnect, a message's last attempt goes to a consumer that holds nothing else.
//!
//! A consumer here is all connections and polls with one `client_id`, because a program connects to every node. One at
//! a time is reserved: it gets nothing until it holds nothing, then the message, and nothing until it has let that go.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_topic::Channel;

use super::ServedChannel;
use super::channel_consumers::ConsumerId;

/// The connections of a program that has crashed are all known to be closed within this time.
const DOUBTED_FOR: Duration = Duration::from_secs(3);

impl ServedChannel {
    /// A consumer is about to be detached. If a message has crashed it, its other connections will close too.
    pub(in crate::topic_leader) fn note_loss(&mut self, id: ConsumerId, channel: Option<&Channel>, now: Monotonic) {
        if channel.is_some_and(|channel| channel.rules().max_attempts.is_some()) {
            self.consumers.doubt(id, now + DOUBTED_FOR);
        }
    }

    /// Whether a lone attempt may wait only for time to pass.
    pub(in crate::topic_leader) fn is_in_doubt(&self, now: Monotonic) -> bool {
        self.consumers.reserved_name().is_some()
            && self
                .consumers
                .reserved()
                .any(|(_, consumer)| consumer.doubted_until > now)
    }

    /// Reserves or frees a consumer. Returns the connection that may get a lone attempt now.
    pub(in crate::topic_leader) fn isolate(&mut self, channel: &Channel, now: Monotonic) -> Option<ConsumerId> {
        if self.is_trying_alone && !self.is_drained() {
            return None;
        }
        self.is_trying_alone = false;
        if !self.queue.has_lone_attempt(channel) {
            self.consumers.reserve(None);
            return None;
        }
        self.consumers.reserve(self.fittest().map(Box::from));
        let (id, _) = self
            .consumers
            .reserved()
            .find(|(_, consumer)| consumer.has_room() && consumer.doubted_until <= now)?;
        self.is_drained().then_some(id)
    }

    /// One that answers goes before one that may hang. Among those: an idle one, the reserved one, the least busy one.
    fn fittest(&self) -> Option<&str> {
        let mut names = BTreeMap::new();
        for (id, consumer) in self.consumers.iter() {
            let name = consumer.options.client.name();
            let (is_ready, may_hang, held) = names.entry(name).or_insert((false, false, self.polled.held_by(name)));
            *is_ready |= consumer.is_ready();
            *may_hang |= consumer.has_timed_out;
            *held += self.consumers.held_by(id).unwrap_or(0);
        }
        let (ready, reserved) = (
            names.into_iter().filter(|(_, (is_ready, ..))| *is_ready),
            self.consumers.reserved_name(),
        );
        ready
            .min_by_key(|&(name, (_, may_hang, held))| (may_hang, held > 0, reserved != Some(name), held))
            .map(|(name, _)| name)
    }

    /// Leases of closed connections do not count.
    fn is_drained(&self) -> bool {
        self.consumers
            .reserved()
            .all(|(id, _)| self.consumers.held_by(id) == Some(0))
            && self
                .consumers
                .reserved_name()
                .is_none_or(|name| self.polled.held_by(name) == 0)
    }

    /// Goes on with a lone attempt that an earlier leader has begun.
    pub(in crate::topic_leader) fn resume_isolation(&mut self, channel: &Channel) {
        let mut attached = self.in_flight.iter().filter(|(seq, held)| {
            self.consumers.held_by(held.consumer).is_some() || self.polled.holding(**seq).is_some()
        });
        if let Some((seq, _)) = attached.find(|(seq, held)| channel.goes_alone(**seq, held.attempts_before())) {
            self.consumers.reserve(Some(self.holder_name(*seq).into()));
            self.is_trying_alone = true;
        }
    }
}
