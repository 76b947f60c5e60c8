//! The options of nsqd: every setting of a node, and those that only nsqd has.

use nsquorum_node::cli::duration::GoDuration;
use nsquorum_node::config::Setting;

use super::values::NodeValue;
use crate::commands::go::{Common, Flag, Options};

/// Options about what is different here, and what is true instead.
pub(super) const MEANS_SOMETHING_ELSE: [(&str, &str); 9] = [
    ("verbose", "no effect, as in nsqd; see --log-level"),
    ("worker-id", "no effect, as in nsqd"),
    ("node-id", "no effect: a message's ID is its place in the topic's log"),
    (
        "mem-queue-size",
        "the bound of ephemeral channels only: messages are in the log, and memory for queues has a fixed budget",
    ),
    ("max-bytes-per-file", "no effect: the log's files have their own sizes"),
    ("sync-every", "no effect: a message is synced before it is answered OK"),
    (
        "sync-timeout",
        "no effect: a message is synced before it is answered OK",
    ),
    (
        "queue-scan-worker-pool-max",
        "no effect: timeouts are met without a scan",
    ),
    (
        "queue-scan-selection-count",
        "no effect: timeouts are met without a scan",
    ),
];

/// Defaults that nsqd's usage describes.
const DEFAULTS_IN_WORDS: [(&str, &str); 8] = [
    ("broadcast-address", "the host name"),
    ("broadcast-tcp-port", "the one that is listened on"),
    ("broadcast-http-port", "the one that is listened on"),
    ("data-path", "the current directory"),
    ("max-channel-consumers", "0, for any number"),
    ("lookup-tcp-address", "none"),
    ("lookup-http-address", "none"),
    ("admin-networks", "all, as in nsqd"),
];

fn text_of(table: &[(&str, &'static str)], flag: &str) -> Option<&'static str> {
    table.iter().find(|(name, _)| *name == flag).map(|(_, text)| *text)
}

/// A setting of the node, read as Go reads it.
pub(super) struct NodeOption {
    pub(super) setting: &'static Setting,
    pub(super) value: NodeValue,
    usage: String,
}

/// See the module documentation.
pub(super) struct NsqdOptions {
    pub(super) common: Common,
    pub(super) node: Vec<NodeOption>,
    pub(super) node_id: i64,
    pub(super) enable_experiment: Vec<String>,
    worker_id: bool,
    max_bytes_per_file: i64,
    sync_every: i64,
    sync_timeout: GoDuration,
    queue_scan_worker_pool_max: i64,
    queue_scan_selection_count: i64,
}

impl Default for NsqdOptions {
    fn default() -> Self {
        // All of NSQ's programs have a level, so `Common` reads it.
        let settings = Setting::all().iter().filter(|setting| setting.flag() != "log-level");
        let option = |setting| NodeOption {
            setting,
            value: NodeValue::default_of(setting),
            usage: setting.help(),
        };
        Self {
            common: Common::of(Self::PROGRAM),
            node: settings.map(option).collect(),
            node_id: 0,
            enable_experiment: Vec::new(),
            worker_id: false,
            max_bytes_per_file: 100 << 20,
            sync_every: 2500,
            sync_timeout: GoDuration::from_millis(2000),
            queue_scan_worker_pool_max: 4,
            queue_scan_selection_count: 20,
        }
    }
}

impl Options for NsqdOptions {
    const PROGRAM: &'static str = "nsqd";

    fn common(&self) -> &Common {
        &self.common
    }

    fn flags(&mut self) -> Vec<Flag<'_>> {
        let unused = |name, value| Flag::new(name, value, text_of(&MEANS_SOMETHING_ELSE, name).unwrap_or_default());
        let own = [
            unused("worker-id", &mut self.worker_id).on_the_command_line_only(),
            unused("node-id", &mut self.node_id).key("id"),
            unused("max-bytes-per-file", &mut self.max_bytes_per_file),
            unused("sync-every", &mut self.sync_every),
            unused("sync-timeout", &mut self.sync_timeout),
            unused("queue-scan-worker-pool-max", &mut self.queue_scan_worker_pool_max),
            unused("queue-scan-selection-count", &mut self.queue_scan_selection_count),
            Flag::new(
                "enable-experiment",
                &mut self.enable_experiment,
                "topology-aware-consumption: near consumers go first",
            ),
        ];
        let node = self.node.iter_mut().map(|option| {
            let name = option.setting.flag();
            Flag::new(name, option.value.as_go(), &option.usage)
                .key(&option.setting.nsqd_key())
                .default_in_words(text_of(&DEFAULTS_IN_WORDS, name))
        });
        self.common.flags().into_iter().chain(own).chain(node).collect()
    }
}
