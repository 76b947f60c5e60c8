//! What channels have read from the log ahead of their deliveries, bounded for the whole node.
//!
//! A channel whose consumers are slow or gone would keep its part for ever. So the cache owns the parts. The oldest
//! give way to new ones, and their channels read them again.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// A clone refers to the same cache.
#[derive(Clone, Debug)]
pub(crate) struct ReadCache(Arc<Mutex<Parts>>);

#[derive(Debug, Default)]
struct Parts {
    /// With their bytes, the oldest first.
    by_key: BTreeMap<u64, (usize, Arc<dyn Debug + Send + Sync>)>,
    last_key: u64,
    bytes: usize,
    bytes_max: usize,
}

impl ReadCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Parts {
            bytes_max,
            ..Parts::default()
        })))
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.0.lock().bytes_max
    }

    pub(crate) fn free_bytes(&self) -> usize {
        let parts = self.0.lock();
        parts.bytes_max.saturating_sub(parts.bytes)
    }

    /// Evicts the oldest parts to make room. Keeps the new part at any size, so that its channel makes progress.
    pub(crate) fn insert<T: Debug + Send + 'static>(&self, part: T, bytes: usize) -> Cached<T> {
        let (owned, mut parts) = (Arc::new(Mutex::new(part)), self.0.lock());
        parts.bytes += bytes;
        while parts.bytes > parts.bytes_max
            && let Some((_, (evicted, _))) = parts.by_key.pop_first()
        {
            parts.bytes -= evicted;
            metrics::counter!("nsquorum_read_ahead_evicted_bytes_total").increment(evicted as u64);
        }
        parts.last_key += 1;
        let (key, part) = (parts.last_key, Arc::downgrade(&owned));
        parts.by_key.insert(key, (bytes, owned));
        Cached {
            part,
            place: Some((self.clone(), key)),
        }
    }
}

/// A channel's part, or none. Dropping it frees its room.
#[derive(Debug, Default)]
pub(crate) struct Cached<T> {
    part: Weak<Mutex<T>>,
    place: Option<(ReadCache, u64)>,
}

impl<T> Cached<T> {
    /// `None` if there is no part, or it has given way.
    pub(crate) fn with<R>(&self, work: impl FnOnce(&mut T) -> R) -> Option<R> {
        self.part.upgrade().map(|part| work(&mut part.lock()))
    }
}

impl<T> Drop for Cached<T> {
    fn drop(&mut self) {
        if let Some((cache, key)) = &self.place {
            let mut parts = cache.0.lock();
            if let Some((bytes, _)) = parts.by_key.remove(key) {
                parts.bytes -= bytes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_parts_give_way_and_dropped_ones_leave_their_room() {
        let cache = ReadCache::new(100);
        let read = |part: &Cached<char>| part.with(|part| *part);
        let [a, b, c] = ['a', 'b', 'c'].map(|part| cache.insert(part, 40));
        assert_eq!([&a, &b, &c].map(read), [None, Some('b'), Some('c')]);
        drop((a, c));
        let d = cache.insert('d', 60);
        assert_eq!([&b, &d].map(read), [Some('b'), Some('d')]);
        let large = cache.insert('e', 1000);
        assert_eq!([&b, &d, &large].map(read), [None, None, Some('e')]);
    }
}
