//! How many bytes of unanswered publishes the node holds.
//!
//! Every body between a socket and the disk is counted here. When the bound is reached, connections stop reading and
//! TCP slows the producers down. One command may exceed the bound: if nothing else is admitted, it always is. Otherwise
//! a body larger than the bound could never pass.
//!
//! A large body is counted before it has arrived. Those that are arriving may take half of the bound, and one client
//! never more than it leaves to others. The last quarter of that half is for bodies that are not very large. If there
//! is no room all the same, a body that arrives slowly gives way to a client that has less. So who sends slowly, or
//! stops in the middle, holds up nobody else.
//!
//! Many small messages take far more memory than they have bytes. A body that has arrived waits for what its messages
//! take beyond that, before they are made. They have room beside the bound: a quarter of it for all whose messages take
//! little, and as much for the others, of which one passes alone. So a million tiny messages hold up only their like.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use nsquorum_environment::{Environment, Monotonic};
use nsquorum_protocol::GivenKeys;
use nsquorum_topic::NewMessage;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// A body that brings fewer bytes than this within [`PROGRESS_TIME`] has to give way.
const PROGRESS_BYTES: usize = 256 << 10;
const PROGRESS_TIME: Duration = Duration::from_secs(2);
/// How often a client without room looks for a body that has to give way.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// What a message takes in memory beside its body.
const MESSAGE_OVERHEAD_BYTES: usize = 96;

/// What a publish takes in memory: so many messages, and the bytes of their bodies.
pub const fn publish_bytes(bodies: usize, messages: usize) -> usize {
    bodies + messages * MESSAGE_OVERHEAD_BYTES
}

/// The [`publish_bytes`] of these messages, and their headers.
pub(crate) fn bytes_of_publish(messages: &[NewMessage], given: &GivenKeys) -> usize {
    let body_bytes = messages.iter().map(|message| message.body.len()).sum();
    publish_bytes(body_bytes, messages.len()) + given.header_bytes(messages.len())
}

#[derive(Debug)]
struct Shared {
    used_bytes: AtomicUsize,
    bytes_max: usize,
    freed: Notify,
    arriving: Mutex<ArrivingBodies>,
    growth: Mutex<Growth>,
    environment: Environment,
}

/// What bodies take beyond their bytes while their messages are there.
#[derive(Debug, Default)]
struct Growth {
    little: usize,
    much: usize,
}

impl Growth {
    /// What is taken by growth like this.
    fn of_its_like(&mut self, bytes: usize, bytes_max: usize) -> &mut usize {
        if bytes <= bytes_max / 4 {
            &mut self.little
        } else {
            &mut self.much
        }
    }

    fn take(&mut self, bytes: usize, bytes_max: usize) -> bool {
        let taken = self.of_its_like(bytes, bytes_max);
        let fits = *taken == 0 || *taken + bytes <= bytes_max;
        if fits {
            *taken += bytes;
        }
        fits
    }
}

/// Bodies that have begun to arrive.
#[derive(Debug, Default)]
struct ArrivingBodies {
    bytes: usize,
    of_clients: BTreeMap<u128, usize>,
    /// By their numbers.
    bodies: BTreeMap<u64, ArrivingBody>,
    last_number: u64,
}

#[derive(Debug)]
struct ArrivingBody {
    client: u128,
    bytes: usize,
    /// What it has brought of the next [`PROGRESS_BYTES`].
    brought: usize,
    /// After this it may have to give way. `None` while it does not wait for its client.
    due: Option<Monotonic>,
    /// Dropped when it has to give way.
    _stays: oneshot::Sender<Infallible>,
}

/// The number of a body that may arrive, and what tells it to give way.
type TakenPlace = (u64, oneshot::Receiver<Infallible>);

impl ArrivingBodies {
    fn take(&mut self, client: u128, bytes: usize, bytes_max: usize) -> Option<TakenPlace> {
        let left = bytes_max.saturating_sub(self.bytes);
        let fits = match self.of_clients.get(&client) {
            Some(own) => own + bytes <= left,
            // A client's first body may be larger than all the room.
            None => left > 0 && (left >= bytes_max / 4 || bytes <= bytes_max / 64),
        };
        if !fits {
            return None;
        }
        self.bytes += bytes;
        *self.of_clients.entry(client).or_default() += bytes;
        self.last_number += 1;
        let (stays, gives_way) = oneshot::channel();
        let body = ArrivingBody {
            client,
            bytes,
            brought: 0,
            due: None,
            _stays: stays,
        };
        self.bodies.insert(self.last_number, body);
        Some((self.last_number, gives_way))
    }

    /// The largest body may always grow, or bodies that have used up the room would wait for each other.
    fn grow(&mut self, number: u64, more: usize, bytes_max: usize) -> bool {
        let largest = self
            .bodies
            .iter()
            .max_by_key(|(_, body)| body.bytes)
            .map(|(number, _)| *number);
        let Some(body) = self.bodies.get_mut(&number) else {
            // It has given way, and learns that when it reads on.
            return true;
        };
        let own = self.of_clients.entry(body.client).or_default();
        let fits = *own + more <= bytes_max.saturating_sub(self.bytes) || largest == Some(number);
        if fits {
            *own += more;
            body.bytes += more;
            self.bytes += more;
        }
        fits
    }

    /// Nothing if the body has given way.
    fn give_back(&mut self, number: u64) {
        let Some(ArrivingBody { client, bytes, .. }) = self.bodies.remove(&number) else {
            return;
        };
        self.bytes -= bytes;
        if let Some(own) = self.of_clients.get_mut(&client) {
            *own -= bytes;
            if *own == 0 {
                self.of_clients.remove(&client);
            }
        }
    }

    /// Lets a body give way that is overdue, of the client with the most room. Not to a client with as much. False if
    /// there is none.
    fn displace_for(&mut self, client: u128, now: Monotonic) -> bool {
        let taken = |client: u128| self.of_clients.get(&client).copied().unwrap_or(0);
        let own = taken(client);
        let overdue = self.bodies.iter().filter_map(|(number, body)| {
            let due = body.due.filter(|due| *due <= now)?;
            Some((taken(body.client), Reverse(due), *number))
        });
        let Some((_, _, number)) = overdue.filter(|(taken, ..)| *taken > own).max() else {
            return false;
        };
        let body = &self.bodies[&number];
        let (client, bytes) = (Ipv6Addr::from_bits(body.client).to_canonical(), body.bytes);
        tracing::warn!(%client, bytes, "a client is disconnected: its publish arrives slowly, and others wait");
        metrics::counter!("nsquorum_slow_publishes_displaced_total").increment(1);
        self.give_back(number);
        true
    }
}

/// The node's bound on bytes of unanswered publishes; clones share it.
#[derive(Clone, Debug)]
pub struct Admission(Arc<Shared>);

impl Admission {
    /// A bound of `bytes_max` bytes.
    pub fn new(bytes_max: usize, environment: Environment) -> Self {
        Self(Arc::new(Shared {
            used_bytes: AtomicUsize::new(0),
            bytes_max,
            freed: Notify::new(),
            arriving: Mutex::default(),
            growth: Mutex::default(),
            environment,
        }))
    }

    /// Takes `bytes` if the bound allows it (or if nothing is taken yet).
    pub fn try_admit(&self, bytes: usize) -> Option<Admitted> {
        let fits = |used: usize| (used == 0 || used.saturating_add(bytes) <= self.0.bytes_max).then_some(used + bytes);
        match self
            .0
            .used_bytes
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, fits)
        {
            Ok(_) => Some(Admitted {
                shared: Arc::clone(&self.0),
                bytes,
                _grown: None,
            }),
            Err(_) => None,
        }
    }

    /// Takes `bytes` only while half of the bound stays free, so that nobody has to wait for them.
    pub fn try_admit_spare(&self, bytes: usize) -> Option<Admitted> {
        let used = self.0.used_bytes.load(Ordering::Acquire);
        if used.saturating_add(bytes) > self.0.bytes_max / 2 {
            return None;
        }
        self.try_admit(bytes)
    }

    /// Takes `bytes`, waiting until the bound allows it.
    pub async fn admit(&self, bytes: usize) -> Admitted {
        self.when_free(|| self.try_admit(bytes)).await
    }

    /// Takes `bytes` (at least one) for a body that has begun to arrive, waiting until the bound and the bodies of
    /// other clients allow it. `client` is equal for what comes from one client.
    pub async fn admit_arriving(&self, client: u128, bytes: usize) -> Arriving {
        let place = match self.try_begin(client, bytes) {
            Some(place) => place,
            None => self.begin(client, bytes).await,
        };
        let admitted = self.admit(bytes).await;
        let due = self.0.environment.clock.now() + PROGRESS_TIME;
        place.set_due(Some(due));
        Arriving { admitted, place }
    }

    async fn begin(&self, client: u128, bytes: usize) -> ArrivingPlace {
        loop {
            tokio::select! {
                biased;
                place = self.when_free(|| self.try_begin(client, bytes)) => return place,
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            if let Some(place) = self.begin_instead(client, bytes) {
                return place;
            }
        }
    }

    fn try_begin(&self, client: u128, bytes: usize) -> Option<ArrivingPlace> {
        let taken = self.0.arriving.lock().take(client, bytes, self.0.bytes_max / 2);
        taken.map(|taken| self.place(client, taken))
    }

    /// The same, in place of bodies that arrive slowly.
    fn begin_instead(&self, client: u128, bytes: usize) -> Option<ArrivingPlace> {
        let now = self.0.environment.clock.now();
        // Locked all the time: others who wait would take the room.
        let mut arriving = self.0.arriving.lock();
        let taken = loop {
            if let Some(taken) = arriving.take(client, bytes, self.0.bytes_max / 2) {
                break taken;
            }
            if !arriving.displace_for(client, now) {
                return None;
            }
        };
        drop(arriving);
        Some(self.place(client, taken))
    }

    fn place(&self, client: u128, (number, gives_way): TakenPlace) -> ArrivingPlace {
        ArrivingPlace {
            shared: Arc::clone(&self.0),
            client,
            number,
            gives_way,
        }
    }

    fn try_grow(&self, bytes: usize) -> Option<Grown> {
        let fits = self.0.growth.lock().take(bytes, self.0.growth_bytes_max());
        fits.then(|| Grown {
            shared: Arc::clone(&self.0),
            bytes,
        })
    }

    async fn when_free<T>(&self, take: impl Fn() -> Option<T>) -> T {
        loop {
            let freed = self.0.freed.notified();
            tokio::pin!(freed);
            // Registered before the check: a release between check and wait is not missed.
            freed.as_mut().enable();
            if let Some(taken) = take() {
                return taken;
            }
            freed.await;
        }
    }

    /// Bytes of unanswered publishes now.
    pub fn used_bytes(&self) -> usize {
        let growth = self.0.growth.lock();
        self.0.used_bytes.load(Ordering::Acquire) + growth.little + growth.much
    }

    /// Whether more than three quarters of the bound are taken: a good moment to read less at once.
    pub fn is_busy(&self) -> bool {
        self.0.used_bytes.load(Ordering::Acquire) > self.0.bytes_max / 4 * 3
    }
}

impl Shared {
    const fn growth_bytes_max(&self) -> usize {
        self.bytes_max / 4
    }
}

/// Bytes taken from an [`Admission`]; dropping gives them back.
#[derive(Debug)]
pub struct Admitted {
    shared: Arc<Shared>,
    bytes: usize,
    _grown: Option<Grown>,
}

impl Admitted {
    /// Takes this many bytes instead. Never waits.
    fn correct(&mut self, bytes: usize) {
        if bytes > self.bytes {
            self.shared.used_bytes.fetch_add(bytes - self.bytes, Ordering::AcqRel);
        } else {
            self.shared.used_bytes.fetch_sub(self.bytes - bytes, Ordering::AcqRel);
            self.shared.freed.notify_waiters();
        }
        self.bytes = bytes;
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.shared.used_bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        self.shared.freed.notify_waiters();
    }
}

/// What a body takes beyond its bytes.
#[derive(Debug)]
struct Grown {
    shared: Arc<Shared>,
    bytes: usize,
}

impl Drop for Grown {
    fn drop(&mut self) {
        let bytes_max = self.shared.growth_bytes_max();
        *self.shared.growth.lock().of_its_like(self.bytes, bytes_max) -= self.bytes;
        self.shared.freed.notify_waiters();
    }
}

/// Room for a body that is arriving; dropping gives it back.
#[derive(Debug)]
pub struct Arriving {
    admitted: Admitted,
    place: ArrivingPlace,
}

impl Arriving {
    /// Bytes that may arrive.
    pub const fn bytes(&self) -> usize {
        self.admitted.bytes
    }

    /// To be told whenever so many bytes more have arrived.
    pub fn progress(&self) -> impl Fn(usize) + Send + use<> {
        let (shared, number) = (Arc::clone(&self.place.shared), self.place.number);
        move |bytes| {
            let now = shared.environment.clock.now();
            if let Some(body) = shared.arriving.lock().bodies.get_mut(&number) {
                body.brought += bytes;
                if body.brought >= PROGRESS_BYTES {
                    body.brought = 0;
                    body.due = Some(now + PROGRESS_TIME);
                }
            }
        }
    }

    /// Takes more room for a body without a length. Waits until the bodies of other clients allow it.
    pub async fn grow_to(&mut self, bytes: usize) {
        let admission = Admission(Arc::clone(&self.place.shared));
        let shared = &admission.0;
        let more = bytes.saturating_sub(self.admitted.bytes);
        let try_grow = || {
            shared
                .arriving
                .lock()
                .grow(self.place.number, more, shared.bytes_max / 2)
                .then_some(())
        };
        // It does not wait for its client meanwhile.
        self.place.set_due(None);
        while tokio::time::timeout(LOOK_EVERY, admission.when_free(try_grow))
            .await
            .is_err()
        {
            shared
                .arriving
                .lock()
                .displace_for(self.place.client, shared.environment.clock.now());
        }
        self.admitted.correct(bytes);
        self.place.set_due(Some(shared.environment.clock.now() + PROGRESS_TIME));
    }

    /// Returns when the body has to give way: it arrives slowly, and others wait. Must not be called again then.
    pub async fn displaced(&mut self) {
        // Nothing is ever sent.
        _ = (&mut self.place.gives_way).await;
    }

    /// The body has arrived, and its messages are to be made: it takes this many bytes from now on. Waits until there
    /// is room for that, if it is much more than the body.
    pub async fn arrived(self, bytes: usize) -> Admitted {
        let Self { mut admitted, place } = self;
        // The client has done its part.
        place.set_due(None);
        let more = bytes.saturating_sub(admitted.bytes);
        if more <= admitted.bytes / 8 {
            admitted.correct(bytes);
        } else {
            let admission = Admission(Arc::clone(&admitted.shared));
            admitted._grown = Some(admission.when_free(|| admission.try_grow(more)).await);
        }
        drop(place);
        admitted
    }
}

#[derive(Debug)]
struct ArrivingPlace {
    shared: Arc<Shared>,
    client: u128,
    number: u64,
    gives_way: oneshot::Receiver<Infallible>,
}

impl ArrivingPlace {
    /// After this the body may have to give way. `None`: not at all.
    fn set_due(&self, due: Option<Monotonic>) {
        // It may have given way before.
        if let Some(body) = self.shared.arriving.lock().bodies.get_mut(&self.number) {
            body.due = due;
        }
    }
}

impl Drop for ArrivingPlace {
    fn drop(&mut self) {
        self.shared.arriving.lock().give_back(self.number);
        self.shared.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use nsquorum_environment::{TokioClock, WallTime};

    use super::*;

    fn admission(bytes_max: usize) -> Admission {
        let environment = Environment {
            clock: Arc::new(TokioClock::new(WallTime::default())),
            ..Environment::system()
        };
        Admission::new(bytes_max, environment)
    }

    #[test]
    fn spare_room_ends_at_half_of_the_bound() {
        let admission = admission(100);
        let taken = [30, 20, 1].map(|bytes| admission.try_admit_spare(bytes));
        assert_eq!(taken.each_ref().map(Option::is_some), [true, true, false]);
        assert!(admission.try_admit(50).is_some());
    }

    #[test]
    fn a_bound_is_kept_and_released() {
        let admission = admission(100);
        let first = admission.try_admit(60).expect("room");
        assert!(admission.try_admit(41).is_none());
        let second = admission.try_admit(40).expect("exactly full");
        drop(first);
        assert!(admission.try_admit(60).is_some());
        drop(second);
        assert_eq!(admission.used_bytes(), 0);
    }

    #[test]
    fn one_command_larger_than_the_bound_passes_alone() {
        let admission = admission(100);
        let big = admission.try_admit(1000).expect("nothing else is held");
        assert!(admission.try_admit(1).is_none());
        drop(big);
    }

    #[tokio::test]
    async fn a_waiter_wakes_when_room_returns() {
        let admission = admission(10);
        let held = admission.try_admit(10).expect("room");
        let waiter = tokio::spawn({
            let admission = admission.clone();
            async move { admission.admit(5).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        drop(held);
        waiter.await.expect("admitted");
    }

    /// What is ready at once.
    fn at_once<T>(future: impl Future<Output = T>) -> Option<T> {
        let mut cx = Context::from_waker(Waker::noop());
        match pin!(future).poll(&mut cx) {
            Poll::Ready(ready) => Some(ready),
            Poll::Pending => None,
        }
    }

    fn arriving(admission: &Admission, client: u128, bytes: usize) -> Option<Arriving> {
        at_once(admission.admit_arriving(client, bytes))
    }

    #[tokio::test]
    async fn bodies_without_a_length_grow_within_the_bound_and_the_largest_always_does() {
        let admission = admission(2000);
        let mut bodies = [1, 2].map(|client| arriving(&admission, client, 100).expect("room"));
        assert!(at_once(bodies[0].grow_to(400)).is_some());
        assert!(at_once(bodies[0].grow_to(1600)).is_some());
        assert!(at_once(bodies[1].grow_to(200)).is_none());
        let [first, mut second] = bodies;
        drop(first);
        assert!(at_once(second.grow_to(200)).is_some());
        assert_eq!(admission.used_bytes(), 200);
    }

    #[tokio::test]
    async fn who_never_sends_the_last_byte_holds_up_nobody_else() {
        let admission = admission(2000);
        let slow: Vec<Arriving> = std::iter::from_fn(|| arriving(&admission, 1, 10)).collect();
        assert_eq!(slow.len(), 50, "half of the half for all that are arriving");
        let second: Vec<Arriving> = std::iter::from_fn(|| arriving(&admission, 2, 10)).collect();
        assert_eq!(second.len(), 25);
        let large = arriving(&admission, 3, 600).expect("a client's first body");
        assert!(arriving(&admission, 4, 1).is_none(), "that was the last room");
        assert!(admission.try_admit(600).is_some(), "what comes in one piece passes");
        drop(large);
        assert!(arriving(&admission, 4, 1).is_some());
        drop((slow, second));
        assert_eq!(admission.used_bytes(), 0);
        assert!(admission.0.arriving.lock().of_clients.is_empty());
    }

    #[tokio::test]
    async fn large_bodies_leave_room_for_smaller_ones() {
        let admission = admission(2000);
        let large: Vec<Arriving> = (1..9).filter_map(|client| arriving(&admission, client, 300)).collect();
        assert_eq!(large.len(), 3, "a quarter of the half is not for them");
        assert!(arriving(&admission, 9, 15).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_arrives_slowly_gives_way_to_a_client_that_has_less() {
        let admission = admission(2000);
        let mut slow = Vec::new();
        for (client, bytes) in [(1, 250), (2, 250), (2, 200), (3, 300)] {
            slow.push(arriving(&admission, client, bytes).expect("room"));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(arriving(&admission, 4, 1).is_none(), "there is no room");
        let waits = tokio::time::timeout(Duration::from_secs(60), admission.admit_arriving(2, 10));
        assert!(waits.await.is_err(), "nobody gives way to the client with the most");
        let other = admission.admit_arriving(4, 250).await;
        let displaced: Vec<bool> = slow
            .iter_mut()
            .map(|body| at_once(body.displaced()).is_some())
            .collect();
        assert_eq!(
            displaced,
            [false, true, false, false],
            "the oldest of the client with the most"
        );
        drop((slow, other));
        assert_eq!(admission.used_bytes(), 0);
        assert_eq!(admission.0.arriving.lock().bytes, 0);
    }

    #[test]
    fn many_small_messages_wait_for_room_and_hold_up_only_their_like() {
        let admission = admission(400);
        let body = |client, bytes| arriving(&admission, client, bytes).expect("room");
        let first = at_once(body(1, 10).arrived(210)).expect("one always passes");
        let mut second = pin!(body(2, 10).arrived(210));
        assert!(at_once(second.as_mut()).is_none());
        assert_eq!(admission.used_bytes(), 210 + 10);
        assert!(at_once(body(3, 40).arrived(60)).is_some());
        assert!(admission.try_admit(300).is_some());
        drop(first);
        assert!(at_once(second).is_some());
        assert_eq!(admission.used_bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_arrives_steadily_does_not_give_way() {
        let admission = admission(2000);
        let mut steady = arriving(&admission, 1, 1000).expect("room");
        let mut other = pin!(admission.admit_arriving(2, 500));
        for _ in 0..10 {
            steady.progress()(PROGRESS_BYTES);
            let waits = tokio::time::timeout(Duration::from_millis(1_500), other.as_mut());
            assert!(waits.await.is_err());
        }
        assert!(at_once(steady.displaced()).is_none());
        // It stops in the middle.
        drop(other.await);
        assert!(at_once(steady.displaced()).is_some());
    }

    #[test]
    fn what_has_arrived_counts_as_what_it_is() {
        let admission = admission(100);
        for bytes in [10, 20, 30] {
            let body = arriving(&admission, 1, 20).expect("room");
            let admitted = at_once(body.arrived(bytes)).expect("room");
            assert_eq!(admission.used_bytes(), bytes);
            assert_eq!(admission.0.arriving.lock().bytes, 0, "it is not arriving any more");
            drop(admitted);
            assert_eq!(admission.used_bytes(), 0);
        }
    }
}
