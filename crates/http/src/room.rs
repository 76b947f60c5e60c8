//! How many connections ports may have: some of their own, and some that they share.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use nsquorum_api::LimitUse;
use parking_lot::Mutex;

/// Connections that any of several ports may have; clones are the same.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("CommonRoom({:?})", _0.free)]
pub struct CommonRoom(Arc<Shared>);

/// A port that takes part.
pub(crate) trait SharingPort: Send + Sync {
    /// Gives back some of the common room that an idle connection takes. False if there is none.
    fn give_way(&self) -> bool;

    /// `None` without a connection.
    fn limit_use(&self) -> Option<LimitUse>;
}

#[derive(Default)]
struct Shared {
    free: AtomicUsize,
    ports: Mutex<Vec<Weak<dyn SharingPort>>>,
}

impl CommonRoom {
    /// Room for so many.
    pub fn new(connections: usize) -> Self {
        let room = Self::default();
        room.0.free.store(connections, Ordering::Relaxed);
        room
    }

    /// Another port takes part.
    pub(crate) fn join(&self, port: Weak<dyn SharingPort>) {
        self.0.ports.lock().push(port);
    }

    /// How full each port is that has connections.
    pub fn limit_uses(&self) -> Vec<LimitUse> {
        let ports = self.0.ports.lock();
        ports.iter().filter_map(|port| port.upgrade()?.limit_use()).collect()
    }

    /// Ends an idle connection of any port. To be called without a port's lock. False if there is none.
    pub(crate) fn reclaim(&self) -> bool {
        let ports = self.0.ports.lock();
        ports.iter().filter_map(Weak::upgrade).any(|port| port.give_way())
    }

    fn take(&self) -> bool {
        let less = |free: usize| free.checked_sub(1);
        let free = &self.0.free;
        free.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok()
    }

    fn give_back(&self) {
        self.0.free.fetch_add(1, Ordering::Relaxed);
    }
}

/// How many connections one port may have.
#[derive(Clone, Debug)]
pub struct PortRoom {
    /// That nobody else can take.
    pub reserved: usize,
    /// At most, however much common room there is.
    pub connections_max: usize,
    /// What is needed beyond the reserved ones comes from here.
    pub common: CommonRoom,
}

impl PortRoom {
    /// So many, none of them shared.
    pub fn of_its_own(connections: usize) -> Self {
        Self {
            reserved: connections,
            connections_max: connections,
            common: CommonRoom::default(),
        }
    }
}

/// What a port has taken of its room.
#[derive(Debug)]
pub(crate) struct TakenRoom {
    room: PortRoom,
    /// Of the common room.
    common: usize,
}

impl TakenRoom {
    pub(crate) const fn new(room: PortRoom) -> Self {
        Self { room, common: 0 }
    }

    /// Whether there is room for one beside this many.
    pub(crate) fn grow(&mut self, connections: usize) -> bool {
        if connections >= self.room.connections_max {
            return false;
        }
        if connections < self.room.reserved + self.common {
            return true;
        }
        let is_taken = self.room.common.take();
        self.common += usize::from(is_taken);
        is_taken
    }

    /// Whether there would be room beside this many if another port needed less.
    pub(crate) const fn needs_common(&self, connections: usize) -> bool {
        connections < self.room.connections_max && connections >= self.room.reserved + self.common
    }

    /// How many connections the port can have while the other ports keep theirs.
    pub(crate) fn capacity(&self) -> usize {
        let free = self.room.common.0.free.load(Ordering::Relaxed);
        (self.room.reserved + self.common + free).min(self.room.connections_max)
    }

    /// Whether some of the common room is taken.
    pub(crate) const fn has_common(&self) -> bool {
        self.common > 0
    }

    /// There are only this many.
    pub(crate) fn shrink(&mut self, connections: usize) {
        while self.common > 0 && connections < self.room.reserved + self.common {
            self.common -= 1;
            self.room.common.give_back();
        }
    }

    /// Connections that may be ending beside those that have room.
    pub(crate) fn ending_max(&self) -> usize {
        (self.room.reserved + self.common) / 16 + 1
    }
}

impl Drop for TakenRoom {
    fn drop(&mut self) {
        self.room.reserved = 0;
        self.shrink(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_share_what_is_not_reserved() {
        let common = CommonRoom::new(10);
        let [mut one, mut other] = [(); 2].map(|()| {
            TakenRoom::new(PortRoom {
                reserved: 5,
                connections_max: 12,
                common: common.clone(),
            })
        });
        let fill = |port: &mut TakenRoom, from| (from..).take_while(|count| port.grow(*count)).count();
        assert_eq!(fill(&mut one, 0), 12, "at most");
        assert_eq!(fill(&mut other, 0), 8, "its own and what is left");
        one.shrink(6);
        assert_eq!(fill(&mut other, 8), 4, "what the other one does not need");
        drop((one, other));
        assert_eq!(common.0.free.load(Ordering::Relaxed), 10);
    }
}
