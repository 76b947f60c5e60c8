//! The peer port: lets those connections through whose other end knows the cluster's secret.
//!
//! Anybody may connect here. Until the TLS handshake is over a connection is a stranger's: it has little time, there
//! are only so many of them, and all their handshakes share this one task, so a flood of them takes one core at most.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use metrics::counter;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected as _;
use tracing::{debug, warn};

use super::answer::is_local;
use super::core::Core;
use super::socket::Severable;
use super::tls;
use crate::{Evidence, Rejection};

/// Rest after a failed accept (no file descriptors left): without it the loop would spin.
const ACCEPT_REST: Duration = Duration::from_millis(20);

/// Why a connection was not let through. Metrics show the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
enum Refusal {
    /// The other end does not know the secret, or does not speak TLS.
    Unproven,
    TimedOut,
    /// Too many strangers came after it.
    Crowded,
    /// There is no secret, and it comes from another machine.
    Remote,
    /// It went away.
    Gone,
}

type Shaken = (u64, SocketAddr, Result<Severable, Refusal>);

/// The peer port and the connections that have proved nothing yet.
pub(super) struct Listening {
    core: Arc<Core>,
    listener: TcpListener,
    shaking: FuturesUnordered<BoxFuture<'static, Shaken>>,
    /// Cuts each of them off, the oldest first.
    strangers: BTreeMap<u64, CancellationToken>,
    accepted: u64,
}

impl Listening {
    pub(super) fn new(core: Arc<Core>, listener: TcpListener) -> Self {
        Self {
            core,
            listener,
            shaking: FuturesUnordered::new(),
            strangers: BTreeMap::new(),
            accepted: 0,
        }
    }

    /// The next connection of somebody who knows the secret.
    pub(super) async fn next(&mut self) -> Severable {
        loop {
            tokio::select! {
                Some((number, remote, shaken)) = self.shaking.next() => {
                    self.strangers.remove(&number);
                    match shaken {
                        Ok(socket) => {
                            self.limit_greeting(&socket);
                            return socket;
                        }
                        Err(refusal) => refuse(remote, refusal),
                    }
                }
                accepted = self.listener.accept() => match accepted {
                    Ok((socket, remote)) => self.meet(socket, remote),
                    Err(error) => {
                        warn!("a peer's connection was not accepted: {error}");
                        tokio::time::sleep(ACCEPT_REST).await;
                    }
                }
            }
        }
    }

    fn meet(&mut self, socket: TcpStream, remote: SocketAddr) {
        self.accepted += 1;
        let number = self.accepted;
        let cut = CancellationToken::new();
        // Members, whose handshakes take milliseconds, find a place in any flood.
        if self.strangers.len() >= self.core.options.strangers_max
            && let Some((_, oldest)) = self.strangers.pop_first()
        {
            oldest.cancel();
        }
        self.strangers.insert(number, cut.clone());
        let core = Arc::clone(&self.core);
        self.shaking.push(Box::pin(async move {
            let shaken = tokio::select! {
                shaken = timeout(core.options.handshake_timeout, shake(&core, socket, remote)) => {
                    shaken.unwrap_or(Err(Refusal::TimedOut))
                }
                () = cut.cancelled() => Err(Refusal::Crowded),
            };
            (number, remote, shaken)
        }));
    }

    /// Cuts a connection whose other end does not go on to say who it is.
    fn limit_greeting(&self, socket: &Severable) {
        let connection = socket.connect_info();
        let patience = self.core.options.handshake_timeout * 2;
        self.core.environment.spawn.spawn(Box::pin(async move {
            tokio::select! {
                () = tokio::time::sleep(patience) => connection.sever.cancel(),
                () = connection.admitted.cancelled() => {}
            }
        }));
    }
}

async fn shake(core: &Core, socket: TcpStream, remote: SocketAddr) -> Result<Severable, Refusal> {
    let stream = core.tls.answer(socket).await.map_err(|error| {
        debug!(%remote, "a handshake at the peer port failed: {error}");
        match tls::evidence(&error) {
            Evidence::Rejected(_) | Evidence::Garbled => Refusal::Unproven,
            _ => Refusal::Gone,
        }
    })?;
    // After the handshake, so that a node that has a secret hears that this one has none.
    if core.options.secret.is_none() && !is_local(remote.ip()) {
        return Err(Refusal::Remote);
    }
    Ok(Severable::new(stream, CancellationToken::new()))
}

fn refuse(remote: SocketAddr, refusal: Refusal) {
    counter!("nsquorum_link_strangers_total", "why" => refusal.into_str()).increment(1);
    match refusal {
        Refusal::Unproven => warn!(%remote, "refused a connection to the peer port: {}", Rejection::WrongSecret),
        Refusal::Remote => warn!(%remote, "refused a connection to the peer port: {}", Rejection::SecretRequired),
        Refusal::Crowded => warn!(%remote, "cut a connection to the peer port: too many came that proved nothing"),
        Refusal::TimedOut | Refusal::Gone => debug!(%remote, "a connection to the peer port came to nothing"),
    }
}
