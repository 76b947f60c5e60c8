//! What `/config` shows: all settings in nsqd's forms, and nsqd's defaults for what has no meaning here.

use std::time::Duration;

use nsquorum_broker::NodeDescription;
use nsquorum_frontend::{EffectiveSettings, Setting, StatsdSettings, without_password};
use tokio::sync::watch;

use crate::cli::{LogFilter, ServeArgs, TlsRequirement, boolean, parse_bytes, parse_duration};
use crate::config::{self, Configuration};

/// The settings of a node that clients reach as `description` says.
pub(super) fn effective(
    configuration: &Configuration,
    description: &NodeDescription,
    filter: LogFilter,
    lookupd_addresses: watch::Sender<Vec<String>>,
) -> EffectiveSettings {
    let args = &configuration.args;
    let declared = config::Setting::all().iter();
    let declared = declared.map(|setting| (setting.nsqd_key(), shown(setting, configuration.texts(setting))));
    let others = derived(args, description).into_iter().chain(without_meaning());
    let fixed = declared.chain(others.map(|(name, value)| (name.to_owned(), value)));
    let set_log_level = move |level| filter.set(level);
    EffectiveSettings::new(fixed, args.log_level, set_log_level, lookupd_addresses)
}

fn shown(setting: &config::Setting, texts: Vec<String>) -> Setting {
    if setting.is_list() {
        return Setting::Texts(texts);
    }
    let text = texts.concat();
    let typed = if setting.holds::<bool>() {
        boolean::parse(&text).map(Setting::Boolean).ok()
    } else if setting.holds::<Duration>() {
        parse_duration(&text).map(Setting::Duration).ok()
    } else if setting.is_integer() || setting.placeholder() == "BYTES" {
        parse_bytes(&text).map(integer).ok()
    } else {
        None
    };
    typed.unwrap_or(Setting::Text(text))
}

/// What is not shown as it was given.
fn derived(args: &ServeArgs, node: &NodeDescription) -> [(&'static str, Setting); 9] {
    let prefix = StatsdSettings::prefix_of(&args.metrics.statsd_prefix, &node.broadcast_address, node.http_port);
    let auth = args
        .session
        .auth_addresses()
        .iter()
        .map(|address| without_password(address));
    let tls_required = match args.tls.requirement() {
        TlsRequirement::Nobody => 0,
        TlsRequirement::TcpClients => 1,
        TlsRequirement::Everybody => 2,
    };
    [
        ("node_name", text(&node.hostname)),
        ("broadcast_address", text(&node.broadcast_address)),
        ("broadcast_tcp_port", integer(node.tcp_port)),
        ("broadcast_http_port", integer(node.http_port)),
        ("auth_http_addresses", Setting::Texts(auth.collect())),
        ("statsd_prefix", Setting::Text(prefix)),
        (
            "e2e_processing_latency_percentiles",
            Setting::Numbers(args.metrics.percentiles()),
        ),
        ("tls_required", Setting::Integer(tls_required)),
        ("tls_min_version", integer(args.tls.version_number())),
    ]
}

/// What nsqd can be told about its queues on disk and about itself, with its defaults: tools that show it find it.
fn without_meaning() -> [(&'static str, Setting); 7] {
    [
        ("id", Setting::Integer(0)),
        ("log_prefix", text("[nsqd] ")),
        ("max_bytes_per_file", Setting::Integer(100 << 20)),
        ("sync_every", Setting::Integer(2_500)),
        ("sync_timeout", Setting::Duration(Duration::from_secs(2))),
        ("queue_scan_selection_count", Setting::Integer(20)),
        ("queue_scan_worker_pool_max", Setting::Integer(4)),
    ]
}

fn text(text: &str) -> Setting {
    Setting::Text(text.to_owned())
}

fn integer(number: impl TryInto<i64>) -> Setting {
    Setting::Integer(number.try_into().unwrap_or(i64::MAX))
}
