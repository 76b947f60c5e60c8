//! The loop that accepts connections, for every port that clients use.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::places::Places;
use crate::{Listener, Place, PortRoom, Socket, StopSignal};

/// Rest after a failed accept: without it the loop would spin.
const ACCEPT_REST: Duration = Duration::from_millis(50);
/// Connections of a port that was given no number of its own.
const CONNECTIONS_MAX: usize = 16_384;

/// A listening socket, and how many clients it may have.
#[derive(Debug)]
pub struct Port {
    /// The socket.
    pub listener: Listener,
    /// What metrics call it.
    pub name: &'static str,
    /// How many connections there may be. When there is no more room a newcomer takes the place of another connection,
    /// or is refused. For a moment there may be a sixteenth more, which are ending.
    pub room: PortRoom,
}

impl From<Listener> for Port {
    /// With room for 16,384 connections.
    fn from(listener: Listener) -> Self {
        Self {
            listener,
            name: "other",
            room: PortRoom::of_its_own(CONNECTIONS_MAX),
        }
    }
}

impl From<TcpListener> for Port {
    fn from(listener: TcpListener) -> Self {
        Listener::from(listener).into()
    }
}

/// Accepts connections until `stop` and runs what `connection` makes of each in a task of its own; the address is that
/// of the client, unless it came through the file system. Each has to end when its [`Place`] is given up. Then waits
/// for those that still run, but not for longer than `stop_time_max`. Returns how many were cut.
pub async fn accept<F>(
    port: Port,
    stop_time_max: Duration,
    mut stop: StopSignal,
    connection: impl Fn(Socket, Option<SocketAddr>, Arc<Place>) -> F,
) -> usize
where
    F: Future<Output = ()> + Send + 'static,
{
    let places = Places::new(port.name, port.room);
    let listener = port.listener;
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.stopped() => break,
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "a connection's task failed");
                }
                continue;
            }
            accepted = listener.accept() => accepted,
        };
        let (socket, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_REST).await;
                continue;
            }
        };
        let Some(place) = places.take(address) else {
            tracing::warn!(
                client = client_label(address),
                port = port.name,
                "a connection is refused: the port is full"
            );
            continue;
        };
        if let Err(error) = socket.set_options() {
            tracing::debug!(%error, "cannot set options of a socket");
        }
        let place = Arc::new(place);
        let connection = connection(socket, address, Arc::clone(&place));
        connections.spawn(async move {
            connection.await;
            drop(place);
        });
    }
    drop(listener);
    let ended = async { while connections.join_next().await.is_some() {} };
    drop(tokio::time::timeout(stop_time_max, ended).await);
    // What is left is aborted with the set.
    connections.len()
}

/// How the log names the other end of an accepted connection.
pub(crate) fn client_label(address: Option<SocketAddr>) -> String {
    address.map_or_else(|| "Unix socket".to_owned(), |address| address.to_string())
}
