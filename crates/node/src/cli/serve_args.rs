//! The one declaration of a node's settings; `config` derives their other forms from it. Where nsqd has the flag, it
//! has nsqd's name, form and default. An alias is nsqd's key in its file, where that differs from the flag.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches as _};
use nsquorum_consensus::CopyRate;
use nsquorum_ids::FeatureLevel;
use nsquorum_protocol::Limits;
use nsquorum_storage::Neighbours;

use super::access_args::AccessArgs;
use super::console_args::ConsoleArgs;
use super::duration::{self, millis};
use super::log_lines::LogStyle;
use super::logging::LogLevel;
use super::lookup_args::LookupArgs;
use super::metrics_args::MetricsArgs;
use super::node_address;
use super::session_args::SessionArgs;
use super::tls_args::TlsArgs;
use super::{address, bytes, heading};

fn parse_copy_rate(text: &str) -> Result<CopyRate, String> {
    CopyRate::new(bytes::parse(text)?).ok_or_else(|| "it has to be at least 1MiB".to_owned())
}

/// The notification that systemd gets cannot name much more.
const CONSUMER_DRAIN_MAX: Duration = Duration::from_secs(3600);

/// A shorter drain might end before the node has counted its messages, and a shorter keep would be of no use.
fn parse_forward_time(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if time < Duration::from_secs(1) {
        return Err("it has to be at least 1s".to_owned());
    }
    Ok(time)
}

fn parse_drain_time(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if time > CONSUMER_DRAIN_MAX {
        return Err("it has to be at most 1h".to_owned());
    }
    Ok(time)
}

fn parse_erase_time(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if time < Duration::from_mins(1) {
        return Err("it has to be at least 1m, because all files are rewritten twice within it".to_owned());
    }
    Ok(time)
}

/// The name of a setting may be written as its flag or as its key.
fn parse_setting_name(text: &str) -> Result<String, Infallible> {
    Ok(text.trim_start_matches('-').replace('_', "-"))
}

/// A URL with its scheme and its port.
fn parse_forward_url(text: &str) -> Result<String, String> {
    let address = node_address::parse(text)?;
    if node_address::is_tls(&address) {
        Ok(address)
    } else {
        Ok(format!("http://{address}"))
    }
}

/// What a node is told: by the flags of `serve`, or by those of nsqd under that name.
#[derive(Debug, Args)]
pub struct ServeArgs {
    /// Address for NSQ clients over TCP; port 0 lets the system choose. A value that is not HOST:PORT is the path of a
    /// Unix socket.
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:4150", value_parser = address::or_path::<4150>,
        help_heading = heading::ADDRESSES)]
    pub tcp_address: String,
    /// Address for HTTP, or the path of a Unix socket; empty to have none.
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:4151", value_parser = address::or_path::<4151>,
        help_heading = heading::ADDRESSES)]
    pub http_address: String,
    /// Address for HTTP over TLS, if there is a certificate; empty to have none.
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:4152", value_parser = address::to_listen::<4152>,
        help_heading = heading::ADDRESSES)]
    pub https_address: String,
    /// The lookup service.
    #[command(flatten)]
    pub lookup: LookupArgs,
    /// What people see as this node's name, in `nsquorum status` and nsqadmin; the host name if not given.
    #[arg(long, value_name = "NAME", help_heading = heading::CLUSTER)]
    pub node_name: Option<String>,
    /// Address that discovery gives to clients; the host name if not given.
    #[arg(long, value_name = "HOST", help_heading = heading::DISCOVERY)]
    pub broadcast_address: Option<String>,
    /// TCP port that discovery gives to clients; 0 is the real one.
    #[arg(long, value_name = "PORT", default_value_t = 0, help_heading = heading::DISCOVERY)]
    pub broadcast_tcp_port: u16,
    /// HTTP port that discovery gives to clients; 0 is the real one.
    #[arg(long, value_name = "PORT", default_value_t = 0, help_heading = heading::DISCOVERY)]
    pub broadcast_http_port: u16,
    /// The data directory.
    #[arg(long, value_name = "DIR", default_value = ".", help_heading = heading::DATA)]
    pub data_path: PathBuf,
    /// Peer addresses of the nodes that found a cluster together; the same on each node. A node that is not among them
    /// joins them. Without them and --join the node begins as a cluster of one, which others can join.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = address::of_peer,
        help_heading = heading::CLUSTER)]
    pub cluster_seeds: Vec<String>,
    /// Peer addresses of a cluster that this node joins if its data directory is empty. A member also looks for its
    /// peers there.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = address::of_peer,
        help_heading = heading::CLUSTER)]
    pub join: Vec<String>,
    /// How many nodes --cluster-seeds must name: a check against a list that was cut short.
    #[arg(long, value_name = "N", help_heading = heading::CLUSTER)]
    pub cluster_expect: Option<usize>,
    /// How many nodes keep each topic, from 1 to 9, if there are so many. The highest number of all nodes counts.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9),
        help_heading = heading::CLUSTER)]
    pub replication_factor: u8,
    /// Bytes a second that this node sends to new replicas, for all topics together; at least 1MiB. Messages that are
    /// published during the copy do not count.
    #[arg(long, value_name = "BYTES", default_value = "100MiB", value_parser = parse_copy_rate,
        help_heading = heading::CLUSTER)]
    pub copy_rate: CopyRate,
    /// A node that is silent for so long is removed from the cluster, and its topics get other replicas. A node with an
    /// older copy of its directory joins as a new node after half this time. 0s turns both off, and a node with a
    /// damaged database does not rejoin.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration::parse,
        help_heading = heading::CLUSTER)]
    pub replace_after: Duration,
    /// A node that is cut off from the majority for so long, and for 5s at least, disconnects its consumers, so that a
    /// load balancer sends them to another node. With 0s they stay and wait.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse,
        help_heading = heading::CLUSTER)]
    pub close_consumers_after: Duration,
    /// Keeps the data at this feature level, or at their own if that is higher. The release with the kept level can
    /// still open them. Restart all nodes without it to finish the upgrade.
    #[arg(long, value_name = "LEVEL", value_parser = crate::cli::held_level::parse, help_heading = heading::CLUSTER)]
    pub hold_feature_level: Option<FeatureLevel>,
    /// The cluster remembers the accounts, TLS, audit, encryption and erasing that all nodes have, and a weaker node
    /// then does not serve, also after a restore. Written out on all nodes, it pins their limits too.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true",
        default_missing_value = "true", value_parser = super::boolean::parse, action = clap::ArgAction::Set,
        help_heading = heading::CLUSTER)]
    pub pin_settings: bool,
    /// The flags that have a value from elsewhere than their declaration.
    #[arg(skip)]
    pub given: BTreeSet<&'static str>,
    /// Removes the cluster's pins of these settings, such as require-accounts, for as long as any node has this flag.
    #[arg(long, value_name = "SETTING,...", value_delimiter = ',', value_parser = parse_setting_name,
        help_heading = heading::CLUSTER)]
    pub unpin: Vec<String>,
    /// Pause between two passes of the scrub, which slowly reads all data to find damage.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration::parse,
        help_heading = heading::DATA)]
    pub scrub_interval: Duration,
    /// Erase a message from this node's files at most so long after it is last needed, such as 7d [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_erase_time, help_heading = heading::DATA)]
    pub erase_within: Option<Duration>,
    /// Address for the other nodes of the cluster; empty to have none [default: 0.0.0.0:4170, and 127.0.0.1:4170 for a
    /// node that is alone and has no secret].
    #[arg(long, value_name = "HOST:PORT", value_parser = address::to_listen::<{ address::PEER_PORT }>,
        help_heading = heading::CLUSTER)]
    pub peer_address: Option<String>,
    /// Where the other nodes reach this one. Defaults to --peer-address, with --broadcast-address in place of a
    /// wildcard host.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::of_peer, help_heading = heading::CLUSTER)]
    pub peer_broadcast_address: Option<String>,
    /// A file with the secret that all nodes share, at least 16 bytes: `openssl rand -hex 32`. It must not be
    /// world-readable. Without it only nodes on this machine are accepted.
    #[arg(long, value_name = "FILE", help_heading = heading::CLUSTER)]
    pub cluster_secret_file: Option<PathBuf>,
    /// A file with a second secret that is accepted but not used, while the cluster's secret is changed node by node.
    #[arg(long, value_name = "FILE", help_heading = heading::CLUSTER)]
    pub cluster_other_secret_file: Option<PathBuf>,
    /// Forward all messages to the cluster with these HTTP addresses, and serve only producers. OK then means one disk
    /// until the cluster has the message. The node listens on 127.0.0.1 unless it is given other addresses.
    #[arg(long, value_name = "URL,...", value_delimiter = ',', value_parser = parse_forward_url,
        help_heading = heading::FORWARDING)]
    pub forward_to: Vec<String>,
    /// A file with the token that this node shows to that cluster. Its account needs the right publish.
    #[arg(long, value_name = "FILE", help_heading = heading::FORWARDING)]
    pub forward_token_file: Option<PathBuf>,
    /// Keep each forwarded message for this time, and resend it if a restore of the cluster loses it.
    #[arg(long, value_name = "DURATION", value_parser = parse_forward_time, help_heading = heading::FORWARDING)]
    pub forward_keep: Option<Duration>,
    /// Disk space for the copies of --forward-keep. Beyond it, the largest topics release their oldest copies.
    #[arg(long, value_name = "BYTES", default_value = "1GiB", value_parser = bytes::parse,
        help_heading = heading::FORWARDING)]
    pub forward_keep_bytes: u64,
    /// When it stops, the node forwards for up to this time, and exits with 1 if messages or dead letters are left.
    /// Without this flag it forwards for up to 5s, and exits with 3 if any are left.
    #[arg(long, value_name = "DURATION", value_parser = parse_forward_time, help_heading = heading::FORWARDING)]
    pub forward_drain: Option<Duration>,
    /// Encrypt a new data directory, and open an encrypted one. Each line is a key from `openssl rand -hex 32`: the
    /// first encrypts, all decrypt.
    #[arg(long, value_name = "FILE", help_heading = heading::ACCESS)]
    pub encryption_key_file: Option<PathBuf>,
    /// Threads that serve connections and groups; one per core if not given. The writer of the log and what reads the
    /// disk have their own.
    #[arg(long, value_name = "N", help_heading = heading::DATA)]
    pub worker_threads: Option<NonZeroUsize>,
    /// Largest message; at most 1GiB.
    #[arg(long, value_name = "BYTES", default_value_t = 1 << 20, value_parser = bytes::parse_length,
        help_heading = heading::MESSAGES)]
    pub max_msg_size: usize,
    /// Largest body of one MPUB; at most 1GiB.
    #[arg(long, value_name = "BYTES", default_value_t = 5 << 20, value_parser = bytes::parse_length,
        help_heading = heading::MESSAGES)]
    pub max_body_size: usize,
    /// Time until an unanswered message is delivered again.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration::parse,
        help_heading = heading::MESSAGES)]
    pub msg_timeout: Duration,
    /// Longest message timeout that a client may ask for; also caps TOUCH. Unless this is given, an HTTP lease may
    /// last 12 hours.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = duration::parse,
        help_heading = heading::MESSAGES)]
    pub max_msg_timeout: Duration,
    /// Longest delay of a requeued or deferred message; at most 49 days. Unless it is set, a worker over HTTP may ask
    /// for 49 days.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::parse,
        help_heading = heading::MESSAGES)]
    pub max_req_timeout: Duration,
    /// Highest RDY.
    #[arg(long, value_name = "COUNT", default_value_t = 2500, help_heading = heading::MESSAGES)]
    pub max_rdy_count: u32,
    /// Longest heartbeat interval that a client may ask for.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration::parse,
        help_heading = heading::MESSAGES)]
    pub max_heartbeat_interval: Duration,
    /// TLS for clients.
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Who may do what.
    #[command(flatten)]
    pub access: AccessArgs,

    /// The console.
    #[command(flatten)]
    pub console: ConsoleArgs,
    /// What clients may negotiate, and the auth servers.
    #[command(flatten)]
    pub session: SessionArgs,
    /// statsd and latencies.
    #[command(flatten)]
    pub metrics: MetricsArgs,
    /// A publish that is not stored after this time fails, and its outcome is unknown.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse,
        help_heading = heading::MESSAGES)]
    pub publish_timeout: Duration,
    /// When it stops, the node gives NSQ's consumers up to this time to finish the messages that they hold. With 0s
    /// it disconnects them at once, and others get those messages.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_drain_time,
        help_heading = heading::MESSAGES)]
    pub consumer_drain: Duration,
    /// Publishing or subscribing creates a topic only while the cluster has fewer than this many; 0 for never. The
    /// lowest number of all nodes counts.
    #[arg(long, value_name = "COUNT", default_value_t = 20_000, help_heading = heading::MESSAGES)]
    pub max_topics: u64,
    /// How many topics one client may create within an hour by using them, at this node, at most; 0 for any number. It
    /// may create fewer when --max-topics comes near.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, help_heading = heading::MESSAGES)]
    pub max_new_topics_per_client: u32,
    /// Memory for buffers and caches; not a limit on the process. The default is at most a quarter of the memory that
    /// the process may use.
    #[arg(long, value_name = "BYTES", default_value = "256MiB", value_parser = bytes::parse,
        help_heading = heading::DATA)]
    pub memory_budget: u64,
    /// Refuse publishes while less disk space than this is free. The default is at most a quarter of the volume.
    #[arg(long, value_name = "BYTES", value_parser = bytes::parse, default_value = "1GiB",
        help_heading = heading::DATA)]
    pub disk_refuse_publishes_below: u64,
    /// Store no more messages while less disk space than this is free. The default is at most a sixteenth of the
    /// volume.
    #[arg(long, value_name = "BYTES", value_parser = bytes::parse, default_value = "256MiB",
        help_heading = heading::DATA)]
    pub disk_refuse_all_below: u64,
    /// Write the real addresses to this file as JSON once the node serves.
    #[arg(long, value_name = "FILE", help_heading = heading::ADDRESSES)]
    pub ports_file: Option<PathBuf>,
    /// How much is logged.
    #[arg(long, value_name = "LEVEL", value_enum, default_value = "info", ignore_case = true,
        help_heading = heading::DATA)]
    pub log_level: LogLevel,
    /// How lines of the log look: text, or json for one object on each line.
    #[arg(long = "log-format", value_name = "FORMAT", default_value = "text", value_parser = LogStyle::parse,
        help_heading = heading::DATA)]
    pub log_style: LogStyle,
    /// What else may be in the data directory.
    #[arg(skip)]
    pub neighbours: Neighbours,
}

impl Default for ServeArgs {
    /// What `serve` without flags means.
    fn default() -> Self {
        let command = Self::augment_args(Command::new("serve"));
        let matches = command.try_get_matches_from(["serve"]);
        let args = matches.and_then(|matches| Self::from_arg_matches(&matches));
        args.expect("serve needs no flags")
    }
}

impl ServeArgs {
    /// Whether clients have to prove who they are.
    pub(crate) fn is_restricted(&self) -> bool {
        self.access.require_accounts
            || !self.session.auth_addresses().is_empty()
            || self.tls.needs_client_certificates()
    }

    /// Whether the node is told of others.
    pub(crate) fn has_company(&self) -> bool {
        !self.cluster_seeds.is_empty() || !self.join.is_empty()
    }

    /// Whether every client has to prove who it is.
    pub(crate) fn has_accounts(&self) -> bool {
        self.access.require_accounts
            || !self.session.auth_addresses().is_empty()
            || self.tls.tls_client_auth_policy == nsquorum_frontend::tls::ClientAuth::Verified
    }

    /// Whether it is a forwarding node.
    pub(crate) const fn forwards(&self) -> bool {
        !self.forward_to.is_empty()
    }

    /// What clients are held to.
    pub fn limits(&self) -> Limits {
        Limits {
            max_msg_size: self.max_msg_size,
            max_body_size: self.max_body_size,
            max_rdy_count: self.max_rdy_count,
            msg_timeout_ms: millis(self.msg_timeout),
            max_msg_timeout_ms: millis(self.max_msg_timeout),
            max_req_timeout_ms: millis(self.max_req_timeout),
            max_heartbeat_interval_ms: millis(self.max_heartbeat_interval),
            ..self.session.limits()
        }
    }

    /// What is obeyed, but was probably not meant.
    pub(crate) fn doubts(&self) -> impl Iterator<Item = &'static str> + use<> {
        let has_port = self
            .broadcast_address
            .as_ref()
            .is_some_and(|host| host.matches(':').count() == 1);
        let is_nowhere = self
            .peer_broadcast_address
            .as_ref()
            .is_some_and(|address| address.starts_with("0.0.0.0:"));
        let is_found = !self.lookup.lookupd_tcp_address.is_empty()
            || !self.lookup.lookup_http_address.is_empty()
            || !self.lookup.lookup_tcp_address.is_empty();
        let has_plain_url = self.forward_to.iter().any(|url| !node_address::is_tls(url));
        let checks = [
            (
                self.forwards() && is_found,
                "a forwarding node has no consumers, so it ignores --lookupd-tcp-address and the lookup addresses",
            ),
            (
                self.forward_token_file.is_some() && has_plain_url,
                "--forward-to has an http:// address, so the token travels in clear text",
            ),
            (
                has_port,
                "--broadcast-address is a host; its port belongs in --broadcast-tcp-port",
            ),
            (
                is_nowhere,
                "--peer-broadcast-address is 0.0.0.0, which other machines cannot dial",
            ),
            (
                self.data_path.starts_with("~"),
                "--data-path names a folder called ~, not the home directory",
            ),
            (
                self.memory_budget < 1 << 20,
                "--memory-budget is below 1MiB; a number without a unit counts bytes",
            ),
            (
                self.disk_refuse_all_below > self.disk_refuse_publishes_below,
                "--disk-refuse-all-below is above --disk-refuse-publishes-below",
            ),
        ];
        checks
            .into_iter()
            .filter_map(|(is_doubtful, text)| is_doubtful.then_some(text))
    }

    /// What cannot be obeyed although each value has the right form: the flags concerned, and the complaint.
    pub(crate) fn contradictions(&self) -> Vec<(&'static [&'static str], String)> {
        let limits = self.limits();
        let seeds = BTreeSet::from_iter(&self.cluster_seeds).len();
        let lacks_peer_port = self.has_company() && self.peer_address.as_deref() == Some("");
        let miscount = format!("differs from the number of different --cluster-seeds, which is {seeds}");
        // What only makes some wishes of clients impossible is allowed, as in nsqd: a longest message above the longest
        // body (which is MPUB's) is in many a configuration.
        let checks: [(&[&str], bool, &str); _] = [
            (&["max-msg-size"], limits.max_msg_size == 0, "must not be 0"),
            (
                &["max-msg-size"],
                limits.max_msg_size > 1 << 30,
                "must not exceed 1 GiB",
            ),
            (
                &["max-body-size"],
                limits.max_body_size > 1 << 30,
                "must not exceed 1 GiB",
            ),
            (&["msg-timeout"], limits.msg_timeout_ms == 0, "must be at least 1ms"),
            (
                &["max-req-timeout"],
                limits.max_req_timeout_ms > u64::from(u32::MAX),
                "must not exceed 49 days",
            ),
            (
                &["peer-address"],
                lacks_peer_port,
                "must not be empty: other nodes need it",
            ),
            (
                &["cluster-expect", "cluster-seeds"],
                self.cluster_expect.is_some_and(|count| count != seeds),
                &miscount,
            ),
            (
                &["require-accounts", "admin-tokens-file"],
                self.access.require_accounts && self.access.admin_tokens_file.is_none(),
                "needs --admin-tokens-file",
            ),
            (
                &["sign-on-proxies", "admin-tokens-file"],
                !self.access.sign_on_proxies.is_empty() && self.access.admin_tokens_file.is_none(),
                "needs --admin-tokens-file",
            ),
            (
                &["require-accounts", "auth-http-address"],
                self.access.require_accounts && !self.session.auth_addresses().is_empty(),
                "excludes --auth-http-address",
            ),
            (
                &["forward-to", "join", "cluster-seeds"],
                self.forwards() && self.has_company(),
                "excludes --join and --cluster-seeds: a forwarding node is no member of the cluster",
            ),
            (
                &["forward-to", "audit-topic"],
                self.forwards() && self.console.audit_topic.is_some(),
                "excludes --audit-topic: a forwarding node keeps no topic for itself",
            ),
            (
                &["forward-token-file", "forward-to"],
                self.forward_token_file.is_some() && !self.forwards(),
                "needs --forward-to",
            ),
            (
                &["forward-keep", "forward-to"],
                self.forward_keep.is_some() && !self.forwards(),
                "needs --forward-to",
            ),
            (
                &["forward-drain", "forward-to"],
                self.forward_drain.is_some() && !self.forwards(),
                "needs --forward-to",
            ),
            (
                &["cluster-other-secret-file", "cluster-secret-file"],
                self.cluster_other_secret_file.is_some() && self.cluster_secret_file.is_none(),
                "needs --cluster-secret-file",
            ),
        ];
        let failed = checks.into_iter().filter(|(_, fails, _)| *fails);
        let mut found: Vec<_> = failed
            .map(|(flags, _, text)| (flags, format!("--{} {text}", flags[0])))
            .collect();
        if let Err(complaint) = self.tls.check() {
            found.push((
                &["tls-cert", "tls-key", "tls-client-auth-policy", "tls-required"],
                complaint,
            ));
        }
        if let Err(complaint) = self.metrics.check() {
            found.push((&["e2e-processing-latency-percentile", "statsd-interval"], complaint));
        }
        found
    }
}
