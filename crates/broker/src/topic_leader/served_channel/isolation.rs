//! After a timeout or a disconnect, a message's last attempt goes to a consumer that holds nothing else.
//!
//! A consumer here is all connections and polls with one `client_id`, because a program connects to every node. One at
//! a time is reserved: it gets nothing until it holds nothing, then the message, and nothing until it has let that go.

use nsquorum_topic::Channel;

use super::ServedChannel;
use super::channel_consumers::ConsumerId;

impl ServedChannel {
    /// Reserves or frees a consumer. Returns the connection that may get a lone attempt now.
    pub(in crate::topic_leader) fn isolate(&mut self, channel: &Channel) -> Option<ConsumerId> {
        if self.is_trying_alone && !self.is_drained() {
            return None;
        }
        self.is_trying_alone = false;
        if !self.queue.has_lone_attempt(channel) {
            self.consumers.reserve(None);
            return None;
        }
        if !self.consumers.reserved().any(|(_, consumer)| consumer.is_ready()) {
            let ready = self.consumers.iter().filter(|(_, consumer)| consumer.is_ready());
            let idlest = ready.min_by_key(|(id, _)| self.consumers.held_by(*id));
            self.consumers
                .reserve(idlest.map(|(_, consumer)| consumer.options.client.name().into()));
        }
        let (id, _) = self.consumers.reserved().find(|(_, consumer)| consumer.has_room())?;
        self.is_drained().then_some(id)
    }

    /// Leases of closed connections do not count.
    fn is_drained(&self) -> bool {
        self.consumers
            .reserved()
            .all(|(id, _)| self.consumers.held_by(id) == Some(0))
            && !self
                .consumers
                .reserved_name()
                .is_some_and(|name| self.polled.has_holder(name))
    }

    /// Goes on with a lone attempt that an earlier leader has begun.
    pub(in crate::topic_leader) fn resume_isolation(&mut self, channel: &Channel) {
        let mut attached = self
            .in_flight
            .iter()
            .filter(|(_, held)| self.consumers.held_by(held.consumer).is_some());
        if let Some((_, held)) = attached.find(|(seq, held)| channel.goes_alone(**seq, held.attempts_before())) {
            self.consumers
                .reserve(Some(self.consumers.name_of(held.consumer).into()));
            self.is_trying_alone = true;
        }
    }
}
