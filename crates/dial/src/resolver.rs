//! From names to addresses, by the system's resolver.
//!
//! A lookup cannot be cancelled. So each runs on a thread that no runtime waits for when the process stops, and all
//! callers share the one lookup that is running for a name.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

/// A silent name server costs 5 s by default, for each domain of the search list.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a lookup is waited for if an earlier answer may stand in for it.
const PATIENCE: Duration = Duration::from_millis(100);
/// An answer of this age is used without a lookup.
const FRESH: Duration = Duration::from_secs(1);
/// An older address may be another machine's by now, and must not get a secret.
const RECENT: Duration = Duration::from_secs(30);
/// Names that are remembered, and so threads.
const NAMES_MAX: usize = 256;
/// Addresses that are used of one name.
const ADDRESSES_MAX: usize = 16;

static SYSTEM: Resolver = Resolver::new(|host| Ok((host, 0).to_socket_addrs()?.take(ADDRESSES_MAX).collect()));

/// The addresses of `HOST:PORT`; no host means this machine, as in Go. While a lookup is slow, an answer of the last
/// 30 s stands in for it. Otherwise this waits for up to 30 s.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    SYSTEM.resolve(address, RECENT).await
}

/// As [`resolve`], but an answer of any age stands in. For callers that verify the other end, or send no secret.
pub async fn resolve_or_last(address: &str) -> io::Result<Vec<SocketAddr>> {
    SYSTEM.resolve(address, Duration::MAX).await
}

/// Starts a lookup, so that a later [`resolve_or_last`] need not wait. That call reports any failure.
pub fn prefetch(host: &str) {
    drop(SYSTEM.start(host));
}

#[derive(Default)]
struct Name {
    lookup_began: Option<Instant>,
    /// The outcome of the last lookup, and when it came.
    answer: Option<(Instant, io::Result<Vec<SocketAddr>>)>,
}

impl Name {
    fn was_resolved_within(&self, age: Duration) -> bool {
        matches!(&self.answer, Some((at, Ok(_))) if at.elapsed() < age)
    }
}

struct Resolver {
    lookup: fn(&str) -> io::Result<Vec<SocketAddr>>,
    names: Mutex<BTreeMap<String, watch::Sender<Name>>>,
}

impl Resolver {
    const fn new(lookup: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Self {
        Self {
            lookup,
            names: Mutex::new(BTreeMap::new()),
        }
    }

    async fn resolve(&self, address: &str, age_max: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let parts = address
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
        let (host, port) =
            parts.ok_or_else(|| io::Error::new(ErrorKind::InvalidInput, "the address is not HOST:PORT"))?;
        if host.is_empty() {
            return Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]);
        }
        let mut name = self.start(host.trim_matches(['[', ']']))?;
        let has_stand_in = name.borrow().was_resolved_within(age_max);
        let wait = match name.borrow().lookup_began {
            Some(began) if has_stand_in => PATIENCE.saturating_sub(began.elapsed()),
            _ => LOOKUP_TIME_MAX,
        };
        let has_ended = timeout(wait, name.wait_for(|name| name.lookup_began.is_none()))
            .await
            .is_ok();
        let mut addresses = match name.borrow().answer.as_ref().filter(|_| has_ended || has_stand_in) {
            Some((_, Ok(addresses))) => addresses.clone(),
            Some((_, Err(error))) => return Err(io::Error::new(error.kind(), error.to_string())),
            None => return Err(io::Error::other(format!("the name was not resolved within {wait:?}"))),
        };
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }

    /// Starts a lookup unless one is running or has just succeeded.
    fn start(&self, host: &str) -> io::Result<watch::Receiver<Name>> {
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            names.retain(|_, name| name.borrow().lookup_began.is_some());
            if names.len() >= NAMES_MAX {
                return Err(io::Error::other(format!("{NAMES_MAX} other names are being resolved")));
            }
        }
        let name = names.entry(host.to_owned()).or_default();
        if name.borrow().lookup_began.is_some() || name.borrow().was_resolved_within(FRESH) {
            return Ok(name.subscribe());
        }
        name.send_modify(|name| name.lookup_began = Some(Instant::now()));
        let finish = |name: &watch::Sender<Name>, answer| {
            name.send_replace(Name {
                lookup_began: None,
                answer: Some((Instant::now(), answer)),
            });
        };
        let (lookup, host, shared) = (self.lookup, host.to_owned(), name.clone());
        let thread = std::thread::Builder::new().name("resolver".to_owned());
        if let Err(error) = thread.spawn(move || finish(&shared, lookup(&host))) {
            finish(
                name,
                Err(io::Error::other(format!(
                    "cannot start a thread to resolve the name: {error}"
                ))),
            );
        }
        Ok(name.subscribe())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::*;

    fn at(host: u8, port: u16) -> Vec<SocketAddr> {
        vec![([127, 0, 0, host], port).into()]
    }

    fn age(resolver: &Resolver) {
        resolver.names.lock()["a"].send_modify(|name| name.answer.as_mut().unwrap().0 -= FRESH * 2);
    }

    #[tokio::test]
    async fn a_slow_lookup_is_shared_and_the_last_answer_stands_in_if_it_is_young_enough() {
        static ANSWER: Barrier = Barrier::new(2);
        static LOOKUPS: AtomicU8 = AtomicU8::new(0);
        let resolver = Resolver::new(|_| {
            let number = LOOKUPS.fetch_add(1, Ordering::SeqCst) + 1;
            ANSWER.wait();
            Ok(at(number, 0))
        });
        let late = async || {
            tokio::time::sleep(PATIENCE * 3).await;
            ANSWER.wait();
        };
        let (one, two, ()) = tokio::join!(resolver.resolve("a:1", RECENT), resolver.resolve("a:2", RECENT), late());
        assert_eq!((one.unwrap(), two.unwrap()), (at(1, 1), at(1, 2)));
        age(&resolver);
        assert_eq!(resolver.resolve("a:1", Duration::MAX).await.unwrap(), at(1, 1));
        let (strict, ()) = tokio::join!(resolver.resolve("a:1", FRESH), late());
        assert_eq!(strict.unwrap(), at(2, 1));
        assert_eq!(LOOKUPS.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn failures_are_told_and_only_so_many_names_are_kept() {
        let resolver = Resolver::new(|host| Err(io::Error::other(host)));
        for number in 0..=NAMES_MAX {
            let error = resolver.resolve(&format!("n{number}:1"), RECENT).await.unwrap_err();
            assert_eq!(error.to_string(), format!("n{number}"));
        }
        assert!(resolver.names.lock().len() <= NAMES_MAX);
        assert_eq!(resolver.resolve(":7", RECENT).await.unwrap(), at(1, 7));
        assert_eq!(
            resolver.resolve("a", RECENT).await.unwrap_err().kind(),
            ErrorKind::InvalidInput
        );
    }
}
