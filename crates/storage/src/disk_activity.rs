//! The reads and writes that wait for the disk at this moment.
//!
//! Each is a single operation, never a whole scan or checkpoint. An observer that sees the same number again and again
//! knows that the disk hangs, although the operation never reports how long it took.

use std::sync::Arc;

use parking_lot::Mutex;

/// The disk operations of one store. A clone refers to the same operations.
#[derive(Clone, Debug, Default)]
pub struct DiskActivity(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    begun: u64,
    /// At most one for each thread.
    under_way: Vec<u64>,
    is_probing: bool,
}

/// A read or write that is under way until this is dropped.
#[derive(Debug)]
pub struct DiskOperation {
    activity: DiskActivity,
    number: u64,
}

impl DiskActivity {
    /// Notes that an operation begins.
    pub fn begin(&self) -> DiskOperation {
        let mut state = self.0.lock();
        state.begun += 1;
        let number = state.begun;
        state.under_way.push(number);
        DiskOperation {
            activity: self.clone(),
            number,
        }
    }

    /// Runs `work` as one operation.
    pub(crate) fn track<T>(&self, work: impl FnOnce() -> T) -> T {
        let _operation = self.begin();
        work()
    }

    /// The numbers of the unfinished operations. No number is used twice.
    pub fn under_way(&self) -> Vec<u64> {
        self.0.lock().under_way.clone()
    }

    /// Sets whether an idle store syncs a few bytes each second, so that a hanging disk shows without traffic.
    pub fn set_probing(&self, is_probing: bool) {
        self.0.lock().is_probing = is_probing;
    }

    /// Whether an idle store should sync a few bytes each second.
    pub fn is_probing(&self) -> bool {
        self.0.lock().is_probing
    }
}

impl Drop for DiskOperation {
    fn drop(&mut self) {
        let mut state = self.activity.0.lock();
        state.under_way.retain(|number| *number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_keeps_its_number_until_it_ends() {
        let activity = DiskActivity::default();
        let hanging = activity.begin();
        assert_eq!(activity.track(|| activity.under_way()), [1, 2]);
        assert_eq!(activity.track(|| activity.under_way()), [1, 3]);
        drop(hanging);
        assert!(activity.under_way().is_empty());
    }
}
