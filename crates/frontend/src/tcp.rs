//! The TCP server: accepts connections and serves each in a task of its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_broker::{Broker, ClientDescription};
use nsquorum_http::{Place, Port, RemoteClient, Socket, StopSignal};

use crate::busy_queue::BusyQueue;
use crate::config::FrontendConfig;
use crate::connection::{self, ConnectionParts};
use crate::metrics::FrontendMetrics;
use crate::registry::ConnectionRegistry;
use crate::seats::Seats;

/// What a stop allows beyond the publish timeout before connections are cut.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// Serves nsqd's TCP protocol.
pub struct TcpServer {
    broker: Broker,
    config: Arc<FrontendConfig>,
    registry: ConnectionRegistry,
    metrics: FrontendMetrics,
    seats: Seats,
    busy: BusyQueue,
    unix_clients: AtomicU64,
}

impl TcpServer {
    /// A server for the topics of `broker`. Its connections appear in `registry`.
    pub fn new(broker: Broker, config: Arc<FrontendConfig>, registry: ConnectionRegistry) -> Self {
        Self {
            broker,
            seats: Seats::new(config.max_channel_consumers),
            busy: BusyQueue::new(),
            config,
            registry,
            metrics: FrontendMetrics::new(),
            unix_clients: AtomicU64::new(1),
        }
    }

    /// Serves until `stop`; then accepts nothing more, lets publishes in progress be answered (up to the publish
    /// timeout), and closes.
    ///
    /// Boxed, so that connections are compiled in this crate, which the quick build optimises.
    pub fn serve(self, port: Port, stop: StopSignal) -> BoxFuture<'static, ()> {
        Box::pin(self.accept(port, stop))
    }

    async fn accept(self, port: Port, stop: StopSignal) {
        let stop_time_max = self.config.publish_timeout + STOP_GRACE;
        let connection = |socket, address, place| self.connection(socket, address, place, stop.clone());
        let cut = nsquorum_http::accept(port, stop_time_max, stop.clone(), connection).await;
        if cut > 0 {
            tracing::warn!(connections = cut, "connections are cut: they did not end in time");
        }
    }

    /// `ip:port`, or a name that is as unique.
    fn remote_address(&self, address: Option<SocketAddr>) -> String {
        match address {
            Some(address) => address.to_string(),
            None => format!("unix:{}", self.unix_clients.fetch_add(1, Ordering::Relaxed)),
        }
    }

    fn connection(
        &self,
        socket: Socket,
        address: Option<SocketAddr>,
        place: Arc<Place>,
        stop: StopSignal,
    ) -> impl Future<Output = ()> + Send + 'static {
        // As in nsqd, who comes through the file system has no address, which then stands for a name either.
        let remote_ip = address.map(|address| address.ip().to_string()).unwrap_or_default();
        let (broker, config, metrics) = (self.broker.clone(), Arc::clone(&self.config), self.metrics.clone());
        let (seats, busy) = (self.seats.clone(), self.busy.clone());
        let remote = RemoteClient::of(&socket);
        let machine = config.access.machine_of(&remote);
        let registration = self.registry.register(ClientDescription {
            machine,
            client_id: remote_ip.clone(),
            hostname: remote_ip.clone(),
            remote_address: self.remote_address(address),
            connected_at: broker.environment().clock.wall(),
            ..ClientDescription::default()
        });
        async move {
            metrics.connections_total.increment(1);
            metrics.connections.increment(1);
            let record = registration.record();
            let parts = ConnectionParts {
                stranger: config.access.caller_of(&remote),
                broker: broker.on_machine(machine),
                config,
                metrics: metrics.clone(),
                record,
                seats,
                busy,
                place,
                remote_ip,
                stop,
            };
            connection::run(socket, parts).await;
            metrics.connections.decrement(1);
            drop(registration);
        }
    }
}
