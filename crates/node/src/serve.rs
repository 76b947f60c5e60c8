//! `nsquorum serve`: from flags to a running node and back.
//!
//! The sockets are opened first and the data recovered behind them: supervisors and clients find the ports at once, and
//! wait until the node has recovered, over HTTP for a few seconds, over TCP in the kernel's queue. Stopping goes the
//! other way: leaderships go to other nodes, publishes in progress are answered, consumers are closed, then the groups
//! and the store.

mod access;
mod announcing;
mod certificates;
mod frontend_config;
mod next_start;
mod operators;
mod plain_port;
mod ports;
mod runtime;
mod secure_port;
mod settings;
mod signals;
mod statsd;
mod tokens_file;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use nsquorum_broker::NodeDescription;
use nsquorum_environment::Environment;
use nsquorum_frontend::{ConnectionRegistry, FrontendConfig, HttpFrontend, HttpParts, TcpServer};
use nsquorum_http::{Access, CommonRoom, Gate, Port, PortRoom, StopSignal, StopSource, TlsRequired};
use nsquorum_lookup::{Directory, LookupFrontend, LookupServer};
use nsquorum_storage::{DirectoryLock, EncryptionKeys, refuse_later_release};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::checks::open_choices;
use crate::cli::{LogFilter, ServeArgs, TlsRequirement};
use crate::cluster::PeerSetup;
use crate::cluster::rejoining::DamageNotes;
use crate::compose::{Node, NodeSettings, was_removed};
use crate::config::Configuration;
use crate::directory::backup_guard::refuse_as_data_path;
use crate::directory::privacy::{fitting_keys, read_cluster_secrets, write_for_owner_only};
use crate::forwarding::{Forwarding, HttpDestination, refuse_forgotten_flag};
use crate::network::addresses::{self, Address, Addresses, write_ports_file};
use crate::network::peer_port;
use crate::process::allocator;
use crate::process::complaint;
use crate::process::descriptors::DescriptorShares;
use crate::process::exit::Exit;
use crate::process::metric_help;
use crate::process::stopped::Stopped;
use crate::process::systemd;
use crate::process::threads;
use access::StartingAccess;
use announcing::Announcing;
use frontend_config::{TlsFiles, frontend_config};
use next_start::NextStart;
pub use next_start::{Reread, check};
use ports::{ClientPorts, PortFlag};
use secure_port::SecurePort;
pub use signals::Signals;

/// Upper bounds of the buckets of all times, in seconds.
const SECONDS_BUCKETS: [f64; 15] = [
    0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0,
];

/// Each port takes one client for this much of the memory budget. What a connection takes is beside the budget, and up
/// to three times as much.
const BUDGET_BYTES_PER_CLIENT: u64 = 16 << 10;
/// How long the report of a panic may take.
const PANIC_REPORT_TIME_MAX: Duration = Duration::from_secs(5);

/// Runs a node until a signal or a failure.
pub fn run(configuration: Configuration, reread: Reread, log_filter: LogFilter) -> Result<(), Stopped> {
    let configuration = Arc::new(configuration);
    let args = &configuration.args;
    for warning in &configuration.warnings {
        tracing::warn!("{warning}");
    }
    if !configuration.unknown_variables.is_empty() {
        let names = configuration.unknown_variables.join(", ");
        tracing::info!(names, "these variables are no settings, and are ignored");
    }
    stop_on_panic();
    allocator::disable_huge_pages();
    threads::check(args.worker_threads)?;
    allocator::return_memory_at_rest();
    refuse_as_data_path(&args.data_path)?;
    // Before the node may take the directory for damaged and put its data aside.
    refuse_later_release(&args.data_path)?;
    refuse_forgotten_flag(args)?;
    open_choices::refuse_unnamed_clients(args)?;
    let keys = fitting_keys(args)?;
    // The process that has the directory usually has the ports, too, and what is wrong then is not the ports.
    DirectoryLock::refuse_held(&args.data_path)?;
    let shares = DescriptorShares::claim();
    let runtime = runtime::build(args.worker_threads).context("cannot start")?;
    let ending = runtime.block_on(serve(&configuration, reread, shares, keys, log_filter));
    ending.inspect_err(|stopped| DamageNotes::of(args).note_cause(stopped))
}

/// A panic is an invariant that does not hold. It would end one task only, and others would wait for that task for
/// ever. So the process ends. What was answered OK is on disk.
fn stop_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let lacks_threads = panic.payload_as_str().is_some_and(threads::is_shortage);
        let exit = if lacks_threads {
            Exit::Failed
        } else {
            Exit::ImpossibleData
        };
        // The report is written here, and whoever should read it may hang.
        exit.end_within(PANIC_REPORT_TIME_MAX);
        if complaint::is_json() {
            complaint::complain(&panic.to_string());
        } else {
            report(panic);
        }
        exit.now()
    }));
}

/// Open sockets.
struct Listeners {
    tcp: Port,
    web: WebListeners,
    lookup_tcp: Option<Port>,
    peer: Option<TcpListener>,
}

/// Those of them that speak HTTP.
struct WebListeners {
    http: Option<Port>,
    https: Option<Port>,
    lookup_http: Option<Port>,
}

/// What stands behind the HTTP sockets once there is a broker.
struct Gates {
    http: Arc<Gate<HttpFrontend>>,
    lookup_http: Arc<Gate<LookupFrontend>>,
}

impl Gates {
    /// Tells clients what the node waits for.
    fn explainer(&self, has_console: bool) -> impl Fn(&str) + use<> {
        let gate = Arc::downgrade(&self.http);
        move |why| {
            if let Some(gate) = gate.upgrade() {
                gate.explain(why, has_console);
            }
        }
    }
}

async fn serve(
    configuration: &Arc<Configuration>,
    reread: Reread,
    shares: DescriptorShares,
    keys: EncryptionKeys,
    log_filter: LogFilter,
) -> Result<(), Stopped> {
    let args = &configuration.args;
    let mut signals = Signals::new()?;
    let environment = Environment::system();
    let tls = TlsFiles::read(args)?;
    certificates::follow(tls.server.clone(), &environment)?;
    let secret = read_cluster_secrets(args).map_err(|error| Stopped::usage(format!("{error:#}")))?;
    let access = StartingAccess::new(args, tls.auth.as_ref(), secret.as_ref(), &environment)?;
    let config = frontend_config(args, tls, access.now(), &environment);
    let destination = HttpDestination::of(args, &environment)?;
    let listeners = Listeners::open(args, shares)?;
    // Behind the listeners: sockets in the file system are for whom the operator's umask lets in.
    write_for_owner_only();
    let addresses = listeners.addresses()?;
    let prometheus = install_metrics()?;
    addresses.log();

    let (stop, stopped) = StopSource::new();
    let mut servers = JoinSet::new();
    let (tcp, peer) = (listeners.tcp, listeners.peer);
    let peer_port = peer.as_ref().and_then(|listener| listener.local_addr().ok());
    let running = Arc::clone(configuration);
    let next_start = NextStart::new(running, peer_port, reread, secret.as_ref(), keys.fingerprints());

    let directory = Directory::new(environment.clone(), args.lookup.lifetimes());
    if let Some(port) = listeners.lookup_tcp {
        let server = lookup_server(directory.clone(), &config, access.follow(), &addresses);
        servers.spawn(server.serve(port, stopped.clone()));
    }
    let gates = open_http(&mut servers, listeners.web, &config, args, &stopped)?;

    let explain = gates.explainer(args.console.console);
    let peers = PeerSetup::new(args, shares, peer, secret.clone(), environment.clone(), explain)?;
    let description = description(args, &config, &addresses);
    let announcing = Announcing::start(&mut servers, args, &description, &stopped);
    let settings = NodeSettings::of(args, shares.database_files, announcing.known_channels, keys);
    let recovering = Node::open(settings, peers, &tcp.listener, description.clone(), environment);
    let node = tokio::select! {
        node = Box::pin(recovering) => node?,
        () = signals.received() => return stopped_early(args),
    };
    if let Some(ending) = wait_for_pins(&mut signals, &node, args, &tcp, &gates).await {
        return node.stop().await.and(ending);
    }

    let trail = operators::audit_trail(args, &node, &config.hostname);
    let access = access.in_cluster(&node, trail.clone());
    let config = Arc::new(FrontendConfig { access, ..config });
    let registry = ConnectionRegistry::default();
    let broker = node.broker();
    let forwarding = Box::pin(start_forwarding(&node, &config.hostname, args, destination)).await?;
    let http = HttpFrontend::new(HttpParts {
        broker: broker.clone(),
        config: Arc::clone(&config),
        settings: settings::effective(configuration, &description, log_filter, announcing.addresses),
        registry: registry.clone(),
        prometheus: Some(prometheus.clone()),
        tcp_port: addresses.tcp.port(),
        http_port: addresses.http_port(),
        monitor: node.monitor(),
        cluster: node.cluster_id(),
        backups: Some(node.backups()),
        has_console: args.console.console,
    });
    let watched = (args, &*config, &node);
    let room = tcp.room.common.clone();
    let watching = operators::watch(watched, trail, next_start, room, prometheus, stopped.clone());
    servers.spawn(watching);
    gates.http.open(http);
    let statsd = statsd::Statsd::start(&node, args, &description);
    let lookup = LookupFrontend::of_node(directory, broker.clone(), description.into(), config.access.clone());
    // An operator who has closed the lookup port has not agreed to show all names at the HTTPS port.
    gates
        .lookup_http
        .open(lookup.with_public_names(addresses.lookup_http.is_some()));
    drop(announcing.recovered.send(broker.cluster().hosted_topics()));
    servers.spawn(TcpServer::new(broker, Arc::clone(&config), registry).serve(tcp, stopped.clone()));
    report_serving(args, &addresses)?;

    let ending = wait_for_end(&mut signals, &node, args).await;
    announcing.drain.stop();
    let draining = drain_consumers(&config.drain, &mut signals);
    stop_serving(&node, draining, stop, servers, statsd, args).await;
    stop_node(node, forwarding, args).await?;
    ending
}

/// A stop before the node has recovered. A forwarding node has not counted its backlog then.
fn stopped_early(args: &ServeArgs) -> Result<(), Stopped> {
    if !args.forwards() {
        return Ok(());
    }
    Err(Stopped {
        exit: args.forward_drain.map_or(Exit::Degraded, |_| Exit::Failed),
        cause: anyhow::anyhow!("the node was still starting, so the cluster may lack messages; keep this disk"),
    })
}

/// `None` when the node may serve. Otherwise it has to stop first, as after [`wait_for_end`].
async fn wait_for_pins(
    signals: &mut Signals,
    node: &Node,
    args: &ServeArgs,
    tcp: &Port,
    gates: &Gates,
) -> Option<Result<(), Stopped>> {
    let explain = gates.explainer(args.console.console);
    tokio::select! {
        biased;
        met = node.meet_pins(args, &tcp.listener, explain) => met.err().map(Err),
        ending = wait_for_end(signals, node, args) => Some(ending),
    }
}

/// Tells whoever has started the node that it serves.
fn report_serving(args: &ServeArgs, addresses: &Addresses) -> anyhow::Result<()> {
    if let Some(path) = &args.ports_file {
        write_ports_file(path, addresses)?;
    }
    tracing::info!(data_path = %args.data_path.display(), "serving");
    systemd::started("serving");
    Ok(())
}

async fn drain_consumers(drain: &nsquorum_frontend::Drain, signals: &mut Signals) {
    tokio::select! {
        biased;
        () = drain.run() => {}
        () = signals.received() => tracing::info!("a second signal: not waiting for consumers any more"),
    }
}

async fn stop_serving(
    node: &Node,
    draining: impl Future<Output = ()>,
    stop: StopSource,
    mut servers: JoinSet<()>,
    statsd: Option<statsd::Statsd>,
    args: &ServeArgs,
) {
    let stopping = async {
        // First, because a supervisor may kill the process while it waits for its clients.
        node.hand_over(!args.consumer_drain.is_zero()).await;
        draining.await;
        stop.stop();
        while servers.join_next().await.is_some() {}
    };
    match statsd {
        Some(statsd) => statsd.stop_around(node, stopping).await,
        None => stopping.await,
    }
}

async fn start_forwarding(
    node: &Node,
    name: &str,
    args: &ServeArgs,
    destination: Option<HttpDestination>,
) -> anyhow::Result<Option<Forwarding>> {
    let Some(destination) = destination else {
        tokio::spawn(nsquorum_broker::release_all_copies(node.broker()));
        return Ok(None);
    };
    Forwarding::start(node, name, args, destination).await.map(Some)
}

/// Resolves when the node has to stop. An error says why, unless that was a signal.
async fn wait_for_end(signals: &mut Signals, node: &Node, args: &ServeArgs) -> Result<(), Stopped> {
    let ending = tokio::select! {
        () = signals.received() => Ok(()),
        () = node.removed() => Err(was_removed()),
        damage = node.due_for_replacement(), if DamageNotes::of(args).is_replaceable() => Err(damage),
    };
    tracing::info!("stopping");
    systemd::stopping(args.consumer_drain);
    ending
}

/// To be called when the clients are gone.
async fn stop_node(node: Node, forwarding: Option<Forwarding>, args: &ServeArgs) -> Result<(), Stopped> {
    let drained = match forwarding {
        Some(forwarding) => forwarding.finish(args.forward_drain).await,
        None => Ok(()),
    };
    node.stop().await?;
    tracing::info!("stopped");
    drained
}

impl Listeners {
    fn open(args: &ServeArgs, shares: DescriptorShares) -> anyhow::Result<Self> {
        ports::refuse_repeated(args)?;
        let clients_max = usize::try_from(args.memory_budget / BUDGET_BYTES_PER_CLIENT).unwrap_or(usize::MAX);
        let room = PortRoom {
            reserved: shares.reserved_clients,
            connections_max: clients_max.max(shares.reserved_clients),
            common: CommonRoom::new(shares.common_clients),
        };
        let port = |name, listener| Port {
            listener,
            name,
            room: room.clone(),
        };
        let flags = ClientPorts::of(args);
        let on_network = |name, given: Option<PortFlag<'_>>| {
            let listener = given.map(|given| addresses::listen(given.address, given.flag));
            anyhow::Ok(listener.transpose()?.map(|listener| port(name, listener)))
        };
        let anywhere = |name, given: PortFlag<'_>| {
            let listener = addresses::listen_anywhere(given.address, given.flag)?;
            anyhow::Ok(port(name, listener))
        };
        Ok(Self {
            tcp: anywhere("tcp", flags.tcp)?,
            web: WebListeners {
                http: flags.http.map(|given| anywhere("http", given)).transpose()?,
                https: on_network("https", flags.https)?,
                lookup_http: on_network("lookup_http", flags.lookup_http)?,
            },
            lookup_tcp: on_network("lookup_tcp", flags.lookup_tcp)?,
            peer: peer_port::open(args)?,
        })
    }

    fn addresses(&self) -> anyhow::Result<Addresses> {
        let of = |port: &Option<Port>| port.as_ref().map(|port| Address::of(&port.listener)).transpose();
        Ok(Addresses {
            tcp: Address::of(&self.tcp.listener)?,
            http: of(&self.web.http)?,
            https: of(&self.web.https)?,
            lookup_tcp: of(&self.lookup_tcp)?,
            lookup_http: of(&self.web.lookup_http)?,
        })
    }
}

fn open_http(
    servers: &mut JoinSet<()>,
    ports: WebListeners,
    config: &FrontendConfig,
    args: &ServeArgs,
    stopped: &StopSignal,
) -> anyhow::Result<Gates> {
    let sign_on_header = args.access.sign_on().map(|sign_on| sign_on.header);
    let gates = Gates {
        http: Arc::new(Gate::new().with_extra_header(sign_on_header.clone())),
        lookup_http: Arc::new(Gate::new().with_extra_header(sign_on_header)),
    };
    let https_port = ports
        .https
        .as_ref()
        .map(|port| Address::of(&port.listener))
        .transpose()?;
    let https_port = https_port.and_then(|address| address.port()).unwrap_or_default();
    match (ports.http, args.tls.requirement()) {
        (None, _) => {}
        (Some(port), TlsRequirement::Everybody) => {
            let service = Arc::new(plain_port::ProbesOnly {
                service: Arc::clone(&gates.http),
                refusal: TlsRequired { https_port },
                answers_node_check: args.tls.plain_node_check,
            });
            servers.spawn(nsquorum_http::serve(port, service, stopped.clone()));
        }
        (Some(port), TlsRequirement::TcpClients | TlsRequirement::Nobody) => {
            servers.spawn(HttpFrontend::serve(Arc::clone(&gates.http), port, stopped.clone()));
        }
    }
    if let (Some(port), Some(tls)) = (ports.https, &config.tls) {
        let service = SecurePort::new(
            Arc::clone(&gates.http),
            Arc::clone(&gates.lookup_http),
            !args.forwards(),
        );
        servers.spawn(nsquorum_http::serve_tls(
            port,
            tls.acceptor(),
            Arc::new(service),
            stopped.clone(),
        ));
    }
    if let Some(port) = ports.lookup_http {
        servers.spawn(nsquorum_http::serve(
            port,
            Arc::clone(&gates.lookup_http),
            stopped.clone(),
        ));
    }
    Ok(gates)
}

/// Where stock nsqds register.
fn lookup_server(
    directory: Directory,
    config: &FrontendConfig,
    access: watch::Receiver<Access>,
    addresses: &Addresses,
) -> LookupServer {
    let port = |address: &Option<Address>| address.as_ref().and_then(Address::port).unwrap_or_default();
    LookupServer::new(
        directory,
        (config.broadcast_address.clone(), config.hostname.clone()),
        (port(&addresses.lookup_tcp), port(&addresses.lookup_http)),
        config.features.version.clone(),
        access,
    )
}

/// How clients reach this node.
fn description(args: &ServeArgs, config: &FrontendConfig, addresses: &Addresses) -> NodeDescription {
    // A socket in the file system has no port that others could be told.
    let or_real = |port: u16, real: Option<u16>| if port == 0 { real.unwrap_or_default() } else { port };
    NodeDescription {
        hostname: config.hostname.clone(),
        broadcast_address: config.broadcast_address.clone(),
        tcp_port: or_real(args.broadcast_tcp_port, addresses.tcp.port()),
        http_port: or_real(args.broadcast_http_port, addresses.http_port()),
        version: config.features.version.clone(),
        topology_zone: config.features.topology_zone.clone(),
        topology_region: config.features.topology_region.clone(),
        release: config.release.clone(),
    }
}

fn install_metrics() -> anyhow::Result<PrometheusHandle> {
    PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS_BUCKETS)
        .and_then(PrometheusBuilder::install_recorder)
        .inspect(|_| metric_help::describe())
        .context("cannot collect metrics")
}
