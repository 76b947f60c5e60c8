//! The connections of a port, and which of them gives way when there is no room for another.
//!
//! Whoever fills a port must not keep others out. So a full port closes the connection that has been idle for longest,
//! there or at a port with which it shares its room. If none is idle, the client address with the most connections
//! loses its newest one, unless the newcomer has as many itself: then the newcomer is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metrics::{Counter, counter};
use nsquorum_api::{LimitUse, SharedLimit};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::room::{SharingPort, TakenRoom};
use crate::{CommonRoom, PortRoom};

/// Bytes of answers that clients of one port may leave unread. A longer answer passes alone.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// An answer that is shorter is not counted.
const ANSWER_BYTES_MIN: usize = 64 << 10;

/// Who has connected, as far as the address shows it. Connections of one machine have the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientMachine(u128);

impl ClientMachine {
    /// This one: it connects over a loopback address or through the file system.
    const THIS: Self = Self(0);

    fn of(address: Option<SocketAddr>) -> Self {
        match address.map(|address| address.ip().to_canonical()) {
            None => Self::THIS,
            Some(ip) if ip.is_loopback() => Self::THIS,
            Some(IpAddr::V4(ip)) => Self(ip.to_ipv6_mapped().to_bits()),
            // A machine usually has the whole network for itself.
            Some(IpAddr::V6(ip)) => Self(ip.to_bits() >> 64 << 64),
        }
    }

    fn name(self) -> String {
        if self == Self::THIS {
            return "the node's own machine".to_owned();
        }
        Ipv6Addr::from_bits(self.0).to_canonical().to_string()
    }

    /// The same for the same machine.
    pub const fn number(self) -> u128 {
        self.0
    }
}

/// The connections of one port; clones share them.
#[derive(Clone)]
pub(crate) struct Places(Arc<Shared>);

struct Shared {
    port: &'static str,
    common: CommonRoom,
    connections: Mutex<Connections>,
    refused: Counter,
    displaced: Counter,
}

#[derive(Debug)]
struct Connection {
    client: ClientMachine,
    /// Its place in the order of idle ones.
    idle: Option<u64>,
    /// Its place in the order of long answers.
    answer: Option<u64>,
    given_up: Arc<Notify>,
}

#[derive(Debug)]
struct Connections {
    room: TakenRoom,
    /// Numbers connections, and puts what they do in an order.
    count: u64,
    open: BTreeMap<u64, Connection>,
    /// Connections that were told to end and have not yet.
    ending: usize,
    /// The longest idle first.
    idle: BTreeMap<u64, u64>,
    of_clients: BTreeMap<ClientMachine, BTreeSet<u64>>,
    /// Clients by how many connections they have.
    largest: BTreeSet<(usize, ClientMachine)>,
    /// Long answers on their way, with their bytes, the oldest first.
    answers: BTreeMap<u64, (u64, usize)>,
    answer_bytes: usize,
}

/// A connection's place at its port; free again on drop.
#[derive(derive_more::Debug)]
#[debug("Place({id:?})")]
pub struct Place {
    places: Places,
    client: ClientMachine,
    id: u64,
    given_up: Arc<Notify>,
    has_answer: AtomicBool,
}

impl Places {
    /// `port` names it in metrics. For a moment there may be a few connections more than there is room for: those that
    /// are ending.
    pub(crate) fn new(port: &'static str, room: PortRoom) -> Self {
        let common = room.common.clone();
        let shared = Arc::new(Shared {
            port,
            common: common.clone(),
            connections: Mutex::new(Connections::new(room)),
            refused: counter!("nsquorum_connections_refused_total", "port" => port),
            displaced: counter!("nsquorum_connections_displaced_total", "port" => port),
        });
        common.join(Arc::<Shared>::downgrade(&shared));
        Self(shared)
    }

    /// A place for a new connection, which is idle until it says something else. `None`: it is refused.
    pub(crate) fn take(&self, address: Option<SocketAddr>) -> Option<Place> {
        let client = ClientMachine::of(address);
        let mut connections = self.0.connections.lock();
        if !connections.grow() {
            let needs_common = connections.room.needs_common(connections.open.len());
            // Ports are never locked at the same time.
            drop(connections);
            let has_more = needs_common && self.0.common.reclaim();
            connections = self.0.connections.lock();
            let has_room = has_more && connections.grow();
            if !has_room && !self.0.displace(&mut connections, client) {
                self.0.refused.increment(1);
                return None;
            }
        }
        let (id, given_up) = connections.add(client);
        Some(Place {
            places: self.clone(),
            client,
            id,
            given_up,
            has_answer: AtomicBool::new(false),
        })
    }
}

impl Shared {
    /// Makes room for a newcomer. False if nobody has to give way.
    fn displace(&self, connections: &mut Connections, client: ClientMachine) -> bool {
        let displaced = connections.displaced_by(client);
        let displaced = displaced.filter(|_| connections.ending < connections.room.ending_max());
        if let Some(displaced) = displaced {
            // Its room is the newcomer's.
            connections.end(displaced);
            self.displaced.increment(1);
        }
        displaced.is_some()
    }
}

impl SharingPort for Shared {
    fn limit_use(&self) -> Option<LimitUse> {
        let connections = self.connections.lock();
        let (_, largest) = connections.largest.last()?;
        Some(LimitUse {
            limit: SharedLimit::Connections {
                port: self.port.to_owned(),
                largest_client: largest.name(),
            },
            used: connections.open.len() as u64,
            max: connections.room.capacity() as u64,
        })
    }

    fn give_way(&self) -> bool {
        let mut connections = self.connections.lock();
        let may_end = connections.room.has_common() && connections.ending < connections.room.ending_max();
        let Some(idle) = connections.idle.values().next().copied().filter(|_| may_end) else {
            return false;
        };
        connections.end(idle);
        connections.shrink();
        self.displaced.increment(1);
        true
    }
}

impl Connections {
    fn new(room: PortRoom) -> Self {
        Self {
            room: TakenRoom::new(room),
            count: 0,
            open: BTreeMap::new(),
            ending: 0,
            idle: BTreeMap::new(),
            of_clients: BTreeMap::new(),
            largest: BTreeSet::new(),
            answers: BTreeMap::new(),
            answer_bytes: 0,
        }
    }

    /// Takes room for one more, if there is any.
    fn grow(&mut self) -> bool {
        self.room.grow(self.open.len())
    }

    /// Gives back the room that is not needed.
    fn shrink(&mut self) {
        self.room.shrink(self.open.len());
    }

    fn next(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    fn add(&mut self, client: ClientMachine) -> (u64, Arc<Notify>) {
        let id = self.next();
        let given_up = Arc::new(Notify::new());
        let connection = Connection {
            client,
            idle: None,
            answer: None,
            given_up: Arc::clone(&given_up),
        };
        self.open.insert(id, connection);
        self.change_of_client(client, |connections| {
            connections.insert(id);
        });
        self.set_idle(id, true);
        (id, given_up)
    }

    fn change_of_client(&mut self, client: ClientMachine, change: impl FnOnce(&mut BTreeSet<u64>)) {
        let connections = self.of_clients.entry(client).or_default();
        self.largest.remove(&(connections.len(), client));
        change(connections);
        if connections.is_empty() {
            self.of_clients.remove(&client);
        } else {
            self.largest.insert((connections.len(), client));
        }
    }

    /// `None`: it was given up before.
    fn remove(&mut self, id: u64) -> Option<Connection> {
        self.set_idle(id, false);
        self.answered(id);
        let connection = self.open.remove(&id)?;
        self.change_of_client(connection.client, |connections| {
            connections.remove(&id);
        });
        Some(connection)
    }

    /// Tells a connection to end.
    fn end(&mut self, id: u64) {
        if let Some(connection) = self.remove(id) {
            self.ending += 1;
            connection.given_up.notify_one();
        }
    }

    /// Which connection makes room for one of `client`, if any does.
    fn displaced_by(&self, client: ClientMachine) -> Option<u64> {
        if let Some((_, id)) = self.idle.first_key_value() {
            return Some(*id);
        }
        let own = self.of_clients.get(&client).map_or(0, BTreeSet::len);
        let (count, largest) = self.largest.last()?;
        let newest = self.of_clients.get(largest)?.last();
        newest.copied().filter(|_| *count > own + 1)
    }

    fn set_idle(&mut self, id: u64, is_idle: bool) {
        let now = self.next();
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        if let Some(since) = connection.idle.take() {
            self.idle.remove(&since);
        }
        if is_idle {
            connection.idle = Some(now);
            self.idle.insert(now, id);
        }
    }

    /// Counts a long answer. If clients leave too much unread, the connections whose answers are the oldest end.
    fn answers(&mut self, id: u64, bytes: usize) {
        self.answered(id);
        while self.answer_bytes + bytes > ANSWER_BYTES_MAX
            && let Some(oldest) = self.answers.values().next().map(|(id, _)| *id)
        {
            self.end(oldest);
            self.shrink();
        }
        let now = self.next();
        let Some(connection) = self.open.get_mut(&id) else {
            return;
        };
        connection.answer = Some(now);
        self.answers.insert(now, (id, bytes));
        self.answer_bytes += bytes;
    }

    fn answered(&mut self, id: u64) {
        let connection = self.open.get_mut(&id);
        let answer = connection.and_then(|connection| connection.answer.take());
        if let Some((_, bytes)) = answer.and_then(|answer| self.answers.remove(&answer)) {
            self.answer_bytes -= bytes;
        }
    }
}

impl Place {
    /// Who has connected.
    pub const fn client(&self) -> ClientMachine {
        self.client
    }

    /// Whether the connection does nothing for its client at the moment. Idle ones end first when the port is full.
    pub fn set_idle(&self, is_idle: bool) {
        self.places.0.connections.lock().set_idle(self.id, is_idle);
    }

    /// Returns when the connection has to end, because another one needs its place.
    pub async fn given_up(&self) {
        self.given_up.notified().await;
    }

    /// An answer of so many bytes goes out. Call [`answered`](Self::answered) when the client has taken it.
    pub(crate) fn answers(&self, bytes: usize) {
        if bytes >= ANSWER_BYTES_MIN {
            self.has_answer.store(true, Ordering::Relaxed);
            self.places.0.connections.lock().answers(self.id, bytes);
        }
    }

    /// Nothing waits for the client any more.
    pub(crate) fn answered(&self) {
        if self.has_answer.swap(false, Ordering::Relaxed) {
            self.places.0.connections.lock().answered(self.id);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut connections = self.places.0.connections.lock();
        match connections.remove(self.id) {
            Some(_) => connections.shrink(),
            None => connections.ending -= 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn from(address: &str) -> Option<SocketAddr> {
        Some(SocketAddr::new(address.parse().expect("an address"), 1))
    }

    fn busy(places: &Places, address: &str) -> Option<Place> {
        let place = places.take(from(address))?;
        place.set_idle(false);
        Some(place)
    }

    fn must_end(place: &Place) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        pin!(place.given_up()).poll(&mut cx).is_ready()
    }

    #[test]
    fn the_longest_idle_connection_makes_room() {
        let places = Places::new("test", PortRoom::of_its_own(3));
        let [first, second, third] = [(); 3].map(|()| places.take(from("10.0.0.1")).expect("room"));
        first.set_idle(false);
        first.set_idle(true);
        third.set_idle(false);
        let fourth = places.take(from("10.0.0.1")).expect("the second gives way");
        assert!(must_end(&second));
        assert!(places.take(from("10.0.0.1")).is_none(), "the second is still ending");
        drop(second);
        let _fifth = places.take(from("10.0.0.1")).expect("the first gives way");
        assert_eq!([&first, &third, &fourth].map(must_end), [true, false, false]);
    }

    #[test]
    fn one_client_cannot_keep_others_out() {
        let places = Places::new("test", PortRoom::of_its_own(32));
        let mut all: Vec<Place> = (0..32).filter_map(|_| busy(&places, "10.0.0.1")).collect();
        assert!(busy(&places, "10.0.0.1").is_none(), "the others are as good");
        let mut newcomers = Vec::new();
        for _ in 0..16 {
            newcomers.push(busy(&places, "10.0.0.2").expect("the newest of the first client gives way"));
            let before = all.len();
            all.retain(|place| !must_end(place));
            assert_eq!(all.len(), before - 1);
        }
        assert!(busy(&places, "10.0.0.2").is_none(), "both have as many");
        assert!(busy(&places, "10.0.0.3").is_some());
    }

    #[test]
    fn idle_connections_of_one_port_do_not_fill_the_others() {
        let common = CommonRoom::new(20);
        let [web, tcp] = ["web", "tcp"].map(|port| {
            let common = common.clone();
            let (reserved, connections_max) = (10, 100);
            Places::new(
                port,
                PortRoom {
                    reserved,
                    connections_max,
                    common,
                },
            )
        });
        let mut idle: Vec<Place> = (0..30).filter_map(|_| web.take(from("10.0.0.1"))).collect();
        assert_eq!(idle.len(), 30);
        let mut busy_ones = Vec::new();
        while let Some(place) = busy(&tcp, "10.0.0.2") {
            busy_ones.push(place);
            idle.retain(|place| !must_end(place));
        }
        assert_eq!((busy_ones.len(), idle.len()), (30, 10), "what is reserved stays");
    }

    #[test]
    fn addresses_of_one_machine_are_one_client() {
        let of = |address| ClientMachine::of(from(address));
        assert_eq!(of("127.0.0.1"), of("127.8.8.8"));
        assert_eq!(of("::1"), ClientMachine::of(None));
        assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
        assert_eq!(of("2001:db8:1:2::3"), of("2001:db8:1:2:ffff::"));
        assert_ne!(of("2001:db8:1:2::3"), of("2001:db8:1:3::3"));
        assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
    }

    #[test]
    fn answers_that_nobody_reads_are_bounded() {
        let places = Places::new("test", PortRoom::of_its_own(10));
        let [first, second, third] = [(); 3].map(|()| busy(&places, "10.0.0.1").expect("room"));
        first.answers(ANSWER_BYTES_MAX / 2);
        second.answers(ANSWER_BYTES_MAX / 2);
        assert!(!must_end(&first));
        third.answers(ANSWER_BYTES_MIN);
        assert_eq!([&first, &second, &third].map(must_end), [true, false, false]);
        second.answered();
        third.answered();
        assert_eq!(places.0.connections.lock().answer_bytes, 0);
        third.answers(2 * ANSWER_BYTES_MAX);
        assert!(!must_end(&third), "a longer one passes alone");
        drop(third);
        assert_eq!(places.0.connections.lock().answer_bytes, 0);
    }

    #[test]
    fn what_has_ended_leaves_nothing() {
        let places = Places::new("test", PortRoom::of_its_own(10));
        drop([(); 10].map(|()| places.take(from("10.0.0.1")).expect("room")));
        let connections = places.0.connections.lock();
        assert!(connections.open.is_empty() && connections.idle.is_empty());
        assert!(connections.of_clients.is_empty() && connections.largest.is_empty());
    }
}
