//! The program under the name `nsqd`: the flags, the file, the log and the exit codes of stock nsqd, in front of the
//! node that `serve` runs.

mod options;
mod settings;
mod values;

use std::ffi::OsString;

use nsquorum_node::cli::logging;
use nsquorum_node::config::Configuration;
use nsquorum_node::process::complaint::{abridged, explain};
use nsquorum_node::process::exit::Exit;
use nsquorum_node::serve;

use super::go::{self, End, Given, Options as _};
use options::{MEANS_SOMETHING_ELSE, NsqdOptions};

/// Runs a node until a signal or a failure.
pub(crate) fn run(arguments: impl Iterator<Item = OsString>) -> Exit {
    let arguments: Vec<OsString> = arguments.collect();
    let served = read(arguments.iter().cloned()).and_then(|(configuration, given)| {
        let log_filter = logging::start(configuration.args.log_level, &configuration.args.log_style);
        nsquorum_node::forwarding::announce(&configuration.args);
        tracing::info!("{}", go::version_line(NsqdOptions::PROGRAM));
        for (name, meaning) in MEANS_SOMETHING_ELSE.iter().filter(|(name, _)| given.has(name)) {
            tracing::info!("--{name}: {meaning}");
        }
        if !given.ignored.is_empty() {
            tracing::warn!(
                "ignored, as by nsqd: {}",
                nsquorum_display::visible(&abridged(&given.ignored.join("; ")))
            );
        }
        let arguments = arguments.clone();
        let reread = Box::new(move || Some(read(arguments.iter().cloned()).ok()?.0));
        serve::run(configuration, reread, log_filter).map_err(|stopped| cannot(&explain(&stopped.cause)))
    });
    served.map_or_else(|end| end.report(NsqdOptions::PROGRAM), Exit::from)
}

fn read(arguments: impl Iterator<Item = OsString>) -> Result<(Configuration, Given), End> {
    let (mut options, flags) = go::read_flags::<NsqdOptions>(arguments)?;
    if !flags.has("config") {
        options.common.config = std::env::var("NSQUORUM_CONFIG").unwrap_or_default();
    }
    let mut given = flags.clone();
    go::read_file(&mut options, &mut given)?;
    let mut configuration = options
        .configuration(&flags, &given)
        .map_err(|complaint| cannot(&complaint))?;
    if !options.common.config.is_empty() {
        configuration.file = Some(options.common.config.clone().into());
    }
    Ok((configuration, given))
}

fn cannot(complaint: &str) -> End {
    End::Fatal(format!("failed to instantiate nsqd - {complaint}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use nsquorum_node::cli::ServeArgs;

    fn args(line: &str) -> Result<ServeArgs, End> {
        read(line.split_whitespace().map(OsString::from)).map(|(configuration, _)| configuration.args)
    }

    #[test]
    fn settings_that_nsqd_lacks_can_be_given() {
        let args = args("-memory-budget 1GB -join=a,b -admin-networks=local -console=false -data-path=").unwrap();
        assert_eq!(
            (args.memory_budget, args.join.join(" ")),
            (1_000_000_000, "a:4170 b:4170".to_owned())
        );
        assert!(args.peer_address.is_none() && !args.access.is_as_in_nsqd && !args.console.console);
    }

    #[test]
    fn without_flags_it_is_serve_without_lookup_and_as_open_as_nsqd() {
        let mut expected = ServeArgs {
            neighbours: nsquorum_storage::Neighbours::Allowed,
            peer_address: Some(String::new()),
            consumer_drain: std::time::Duration::ZERO,
            log_style: nsquorum_node::cli::log_lines::LogStyle::Go {
                prefix: "[nsqd] ".to_owned(),
            },
            ..ServeArgs::default()
        };
        expected.lookup.lookup_tcp_address.clear();
        expected.lookup.lookup_http_address.clear();
        expected.access.client_networks = vec![nsquorum_access::Network::All];
        expected.pin_settings = false;
        expected.given = args("").unwrap().given;
        expected.access.is_as_in_nsqd = true;
        assert_eq!(format!("{:?}", args("").unwrap()), format!("{expected:?}"));
    }

    #[test]
    fn flags_reach_the_node() {
        let line = "-tcp-address :1 --http-address= -broadcast-tcp-port=7 --max-rdy-count 5000 -deflate=false -tls-required=TCP-HTTPS -tls-cert=c \
                    -tls-key=k --auth-http-address a --auth-http-address=b -topology-zone z -enable-experiment topology-aware-consumption -msg-timeout=20m --max-msg-size=10485760";
        let args = args(line).unwrap();
        assert_eq!(
            (
                args.tcp_address.as_str(),
                args.http_address.as_str(),
                args.broadcast_tcp_port
            ),
            (":1", "", 7)
        );
        let limits = args.limits();
        assert_eq!(
            (limits.max_rdy_count, limits.msg_timeout_ms, limits.max_msg_size),
            (5000, 1_200_000, 10 << 20)
        );
        assert_eq!(args.session.topology().map(|here| here.zone), Some("z".to_owned()));
        let features = args.session.features();
        assert!(!features.deflate && features.snappy && features.topology_zone == "z");
        assert_eq!(args.tls.requirement(), nsquorum_node::cli::TlsRequirement::TcpClients);
        assert_eq!(args.session.auth_http_address, ["a", "b"]);

        let line = "-max-output-buffer-size=1000 -max-output-buffer-timeout=2s -min-output-buffer-timeout=3ms -output-buffer-timeout=40ms";
        let limits = self::args(line).unwrap().limits();
        let timeouts = (
            limits.max_output_buffer_timeout_ms,
            limits.min_output_buffer_timeout_ms,
            limits.output_buffer_timeout_ms,
        );
        assert_eq!((limits.max_output_buffer_size, timeouts), (1000, (2000, 3, 40)));
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for line in [
            "-max-rdy-count=-1",
            "-msg-timeout=-1s",
            "-enable-experiment=telepathy",
            "-broadcast-tcp-port=70000",
            "-max-msg-size=0",
            "-tls-client-auth-policy=yes",
        ] {
            assert!(args(line).is_err(), "{line}");
        }
    }

    /// The flags of nsqd 1.3.0, as its `--help` lists them.
    #[test]
    fn no_flag_of_stock_nsqd_is_missing() {
        let stock = "auth-http-address broadcast-address broadcast-http-port broadcast-tcp-port config data-path deflate \
                     e2e-processing-latency-percentile e2e-processing-latency-window-time http-address http-client-connect-timeout \
                     http-client-request-timeout https-address log-level log-prefix lookupd-tcp-address max-body-size max-bytes-per-file \
                     max-channel-consumers max-deflate-level max-heartbeat-interval max-msg-size max-msg-timeout max-output-buffer-size \
                     max-output-buffer-timeout max-rdy-count max-req-timeout mem-queue-size min-output-buffer-timeout msg-timeout node-id \
                     output-buffer-timeout queue-scan-selection-count queue-scan-worker-pool-max snappy statsd-address \
                     statsd-exclude-ephemeral statsd-interval statsd-mem-stats statsd-prefix statsd-udp-packet-size sync-every sync-timeout \
                     tcp-address tls-cert tls-client-auth-policy tls-key tls-min-version tls-required tls-root-ca-file verbose version worker-id";
        let Err(go::End::Help(usage)) = go::read::<NsqdOptions>([OsString::from("-h")].into_iter()) else {
            panic!("no help")
        };
        let ours: BTreeSet<&str> = usage
            .lines()
            .filter_map(|line| line.strip_prefix("  -")?.split(' ').next())
            .collect();
        let missing: Vec<_> = stock.split_whitespace().filter(|name| !ours.contains(name)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
