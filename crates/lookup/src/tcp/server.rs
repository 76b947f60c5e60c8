//! Serving the connections of producers.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use nsquorum_access::{Need, Refusal};
use nsquorum_http::{Access, AuditEntry, Place, Port, RemoteClient, Socket, StopSignal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::session::{Greeting, Next, Session};
use crate::directory::Directory;

/// How long connections may take to end once the server stops.
const STOP_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a connection may stay without having sent the protocol's first four bytes.
const MAGIC_TIME_MAX: Duration = Duration::from_secs(5);
/// Bytes that are taken from a socket at once.
const READ_BYTES: usize = 4096;
/// A peer that does not take its answers for this long is gone.
const WRITE_MAX: Duration = Duration::from_secs(5);
/// How long what a refused peer goes on sending is read and dropped, so that it gets to see why: closing a socket with
/// unread bytes makes the kernel reset it, which may destroy the answer on its way.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// Serves nsqlookupd's TCP protocol.
pub struct LookupServer {
    directory: Directory,
    access: watch::Receiver<Access>,
    greeting: Arc<Greeting>,
}

impl LookupServer {
    /// A server that registers what comes in `directory`. Producers are told to find HTTP at `broadcast_address`,
    /// `http_port`. A node replaces `access` when it has recovered; this server runs before that.
    pub fn new(
        directory: Directory,
        (broadcast_address, hostname): (String, String),
        (tcp_port, http_port): (u16, u16),
        version: String,
        access: watch::Receiver<Access>,
    ) -> Self {
        let greeting = Greeting {
            broadcast_address,
            hostname,
            http_port,
            tcp_port,
            version,
        };
        Self {
            directory,
            access,
            greeting: Arc::new(greeting),
        }
    }

    /// Serves until `stop`, then ends all connections.
    pub async fn serve(self, port: impl Into<Port>, stop: StopSignal) {
        let connection = |socket, address, place: Arc<Place>| {
            let connection = self.connection(socket, address, Arc::clone(&place));
            let mut stop = stop.clone();
            async move {
                tokio::select! {
                    () = connection => {}
                    () = place.given_up() => {}
                    () = stop.stopped() => {}
                }
            }
        };
        nsquorum_http::accept(port.into(), STOP_TIME_MAX, stop.clone(), connection).await;
    }

    fn connection(
        &self,
        socket: Socket,
        address: Option<SocketAddr>,
        place: Arc<Place>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let (directory, greeting) = (self.directory.clone(), Arc::clone(&self.greeting));
        let (access, client) = (self.access.clone(), RemoteClient::of(&socket));
        // Only TCP is listened on here.
        let remote_address = address.map(|address| address.to_string()).unwrap_or_default();
        async move {
            let was_refused = Arc::new(AtomicBool::new(false));
            let may_register = {
                let access = access.clone();
                let client = client.clone();
                let was_refused = Arc::clone(&was_refused);
                move || {
                    let may = access.borrow().may_register(&client);
                    was_refused.store(!may, Ordering::Relaxed);
                    may
                }
            };
            let mut connection = Connection {
                socket,
                session: Some(Session::new(remote_address, Box::new(may_register))),
                directory,
            };
            connection.serve(&greeting, &place).await;
            drop(connection);
            if was_refused.load(Ordering::Relaxed) {
                let entry = AuditEntry::of_command(client, "IDENTIFY", Need::Register);
                let access = access.borrow().clone();
                Box::pin(access.note_refusal(entry, &Refusal::Registration)).await;
            }
        }
    }
}

/// A connection; what it has registered goes with it, however it ends.
struct Connection {
    socket: Socket,
    session: Option<Session>,
    directory: Directory,
}

impl Connection {
    async fn serve(&mut self, greeting: &Greeting, place: &Place) {
        let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
        let magic_by = Instant::now() + MAGIC_TIME_MAX;
        loop {
            let Some(session) = &mut self.session else { return };
            input.reserve(READ_BYTES);
            let reading = self.socket.read_buf(&mut input);
            let read = if session.has_begun() {
                reading.await
            } else {
                let Ok(read) = timeout_at(magic_by, reading).await else {
                    return session.log_disconnect("it sent no protocol version in time");
                };
                read
            };
            let is_end = match read {
                Ok(read) => read == 0,
                Err(error) => {
                    tracing::debug!(%error, "a producer's connection broke");
                    return;
                }
            };
            let next = if is_end {
                session.end_of_input(&mut output);
                Next::End
            } else {
                let now = self.directory.now();
                self.directory.with_registrations(|registrations| {
                    session.step(&mut input, registrations, greeting, now, &mut output)
                })
            };
            if session.is_identified() {
                place.set_idle(false);
            }
            let written = tokio::time::timeout(WRITE_MAX, self.socket.write_all_buf(&mut output)).await;
            match written {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return,
                Err(_) => return session.log_disconnect("it reads too slowly"),
            }
            if next == Next::End {
                self.close();
                drop(self.socket.shutdown().await);
                if !is_end {
                    drop(tokio::time::timeout(DRAIN_MAX, self.drain()).await);
                }
                return;
            }
        }
    }

    fn close(&mut self) {
        if let Some(peer) = self.session.take().and_then(Session::close) {
            self.directory.remove_peer(peer);
        }
    }

    async fn drain(&mut self) {
        let mut dropped = BytesMut::new();
        while self.socket.read_buf(&mut dropped).await.is_ok_and(|read| read > 0) {
            dropped.clear();
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.close();
    }
}
