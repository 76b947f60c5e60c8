//! The help text of each metric that is made with the macros of `metrics`, and the series that start at 0.
//!
//! Metrics of topics, channels and problems are written for each scrape, and carry their own help.

use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge};

#[rustfmt::skip]
const COUNTERS: &[(&str, &str)] = &[
    // Publishing
    ("nsquorum_frontend_publishes_total", "Publish commands and requests answered."),
    ("nsquorum_frontend_published_messages_total", "Messages answered OK."),
    ("nsquorum_frontend_published_bytes_total", "Bytes of message bodies received, failed publishes included."),
    ("nsquorum_slow_publishes_displaced_total", "Slow uploads closed because other clients waited for buffer space."),
    ("nsquorum_publishes_resent_total", "Publishes sent to a leader again, after a broken link or a change of leader."),
    ("nsquorum_publishes_repeated_total", "Resent publishes that the leader recognised as already stored."),
    ("nsquorum_void_batches_total", "Batches in the log that were not accepted and had no effect."),
    ("nsquorum_topics_refused_total", "Topics that were not created by first use because of a limit."),
    ("nsquorum_channels_refused_total", "Channels that were not created because of a limit."),
    // Delivery
    ("nsquorum_frontend_deliveries_total", "Messages whose first byte was written to a socket."),
    ("nsquorum_frontend_finishes_total", "FINs accepted."),
    ("nsquorum_redeliveries_total", "Messages that returned to their channel."),
    ("nsquorum_lone_attempts_total", "Last attempts that went to a consumer that held nothing else."),
    ("nsquorum_failure_reasons_total", "Failure reasons that consumers gave."),
    ("nsquorum_http_received_total", "Messages handed out by /receive."),
    ("nsquorum_http_settled_total", "Items answered by /settle."),
    ("nsquorum_requeues_unrecorded_total", "Requeues beyond the node's limit, which only the leader remembers."),
    ("nsquorum_ephemeral_messages_dropped_total", "Messages that ephemeral channels dropped beyond --mem-queue-size."),
    ("nsquorum_subscriptions_closed_total", "Consumers that this node disconnected."),
    ("nsquorum_read_ahead_evicted_bytes_total", "Bytes that lagging channels had read ahead and that were evicted."),
    ("nsquorum_associations_total", "Times that a leader asked another node which messages its consumers hold."),
    ("nsquorum_claims_total", "Reports received from other nodes of the messages that their consumers hold."),
    ("nsquorum_claims_late_total", "Claimed messages that another consumer had already received."),
    ("nsquorum_claims_missing_total", "Nodes that sent no claim in time after a change of leader."),
    // Connections and requests
    ("nsquorum_frontend_connections_total", "TCP connections accepted."),
    ("nsquorum_connections_displaced_total", "Connections that a full port evicted."),
    ("nsquorum_connections_refused_total", "Connections that a full port refused."),
    ("nsquorum_frontend_read_bytes_total", "Bytes read from TCP clients."),
    ("nsquorum_frontend_written_bytes_total", "Bytes written to TCP clients."),
    ("nsquorum_frontend_unread_disconnects_total", "TCP clients that were disconnected for not reading."),
    ("nsquorum_frontend_protocol_errors_total", "Error frames sent."),
    ("nsquorum_frontend_http_requests_total", "Requests to the node's HTTP routes."),
    ("nsquorum_requests_refused_total", "HTTP requests and registrations that were denied."),
    ("nsquorum_unaudited_requests_total", "Requests that went on with unaudited=true and have no audit record."),
    ("nsquorum_actions_skipped_total", "Requests to empty or delete that were answered 200 and skipped."),
    ("nsquorum_log_lines_lost_total", "Log lines dropped because standard error was not read in time."),
    // Leaders and replicas
    ("nsquorum_campaigns_total", "Elections that this node started because a leader was gone or silent."),
    ("nsquorum_node_outs_total", "Times that this node took itself out of service."),
    ("nsquorum_elections_won_total", "Elections that this node won."),
    ("nsquorum_leaderships_lost_total", "Leaderships that this node gave up."),
    ("nsquorum_membership_changes_total", "Changes of the replicas of groups that this node leads."),
    ("nsquorum_copy_rate_exceeded_total", "Requests to new replicas that --copy-rate delayed."),
    ("nsquorum_snapshots_sent_total", "Snapshots sent to other replicas."),
    ("nsquorum_snapshot_bytes_sent_total", "Bytes of snapshots sent to other replicas."),
    ("nsquorum_snapshots_installed_total", "Snapshots received from leaders."),
    ("nsquorum_peer_frames_refused_total", "Raft requests that were not served."),
    // Links between nodes
    ("nsquorum_link_connections_total", "Links made to the peer; more than 1 means a reconnect."),
    ("nsquorum_link_ended_total", "Links to the peer that ended."),
    ("nsquorum_link_sent_frames_total", "Frames queued for the peer."),
    ("nsquorum_link_sent_bytes_total", "Bytes queued for the peer."),
    ("nsquorum_link_received_frames_total", "Frames received from the peer and handed to a service."),
    ("nsquorum_link_received_bytes_total", "Bytes received from the peer and handed to a service."),
    ("nsquorum_link_dropped_frames_total", "Frames that were still queued when their link ended."),
    ("nsquorum_link_unclaimed_frames_total", "Frames for a service that this node does not run or may not use."),
    ("nsquorum_link_strangers_total", "Connections to the peer port that ended before TLS was established."),
    ("nsquorum_broker_frames_unreadable_total", "Frames of other nodes that could not be decoded."),
    ("nsquorum_broker_frames_too_large_total", "Frames too large for a link. Any value above 0 is a bug."),
    // Storage
    ("nsquorum_storage_fsyncs_total", "Synced writes."),
    ("nsquorum_storage_written_bytes_total", "Bytes of keys and values given to the database."),
    ("nsquorum_storage_written_entries_total", "Log entries given to the database."),
    ("nsquorum_storage_stalls_total", "Times that a write waited for 1 ms because the database's memory was full."),
    ("nsquorum_storage_purged_entries_total", "Log entries deleted because nothing needs them."),
    ("nsquorum_storage_reclaims_total", "Times that files were rewritten to free the space of finished messages."),
    ("nsquorum_retained_messages_total", "Old unfinished messages rewritten so that the log before them could go."),
    ("nsquorum_retained_bytes_total", "Bytes of old unfinished messages that were rewritten."),
    ("nsquorum_checkpoints_total", "Checkpoints taken."),
    ("nsquorum_checkpoint_bytes_total", "Bytes of checkpoints taken."),
    // Damage
    ("nsquorum_scrubs_total", "Completed passes of the scrub over this node's data."),
    ("nsquorum_scrubbed_bytes_total", "Bytes that the scrub has read."),
    ("nsquorum_scrub_damages_total", "Times that the scrub found damaged data."),
    ("nsquorum_quarantined_groups_total", "Topics whose data were found damaged on this node."),
    ("nsquorum_state_comparisons_total", "Comparisons of a topic's state with its other replicas."),
    ("nsquorum_contradictions_total", "Changes in a log that no correct node writes. Any value above 0 is a bug."),
    // Discovery
    ("nsquorum_lookup_errors_total", "Connections of stock nsqds that ended with an error."),
    ("nsquorum_lookupd_questions_total", "Requests to external nsqlookupds for the channels of a new topic."),
];

#[rustfmt::skip]
const GAUGES: &[(&str, &str)] = &[
    ("nsquorum_publish_bytes", "Bytes of publishes that wait for their answer, and of large ones that are arriving."),
    ("nsquorum_failing_topics", "Topics whose last publish at this node failed for lack of replicas, space or room."),
    ("nsquorum_frontend_connections", "Open TCP connections."),
    ("nsquorum_unread_bytes", "Bytes that TCP clients have not read."),
    ("nsquorum_certificate_expiry_timestamp_seconds", "When the node's TLS certificate expires, in Unix time."),
    ("nsquorum_certificate_lifetime_seconds", "For how long the node's TLS certificate was issued."),
    ("nsquorum_replication_factor", "Replicas that the cluster gives a new topic."),
    ("nsquorum_metadata_voters", "Nodes that vote in the metadata group."),
    ("nsquorum_beat_seconds", "The period at which a node that is short of processor time writes; otherwise 0."),
    ("nsquorum_groups_led", "Raft groups that this node leads."),
    ("nsquorum_groups_under_replicated", "Raft groups that this node leads and that have a replica out of sync."),
    ("nsquorum_clock_error_seconds", "How far this node's wall clock is ahead of most others; negative if behind."),
    ("nsquorum_link_up", "1 while frames can be sent to the peer."),
    ("nsquorum_storage_size_bytes", "Size of the disk that holds the data directory."),
    ("nsquorum_storage_free_bytes", "Free space on the disk that holds the data directory."),
    ("nsquorum_erasure_age_seconds", "Age of the time by which everything that had ended is erased."),
    ("nsquorum_storage_reserve_bytes", "Free disk space below which publishes are refused."),
    ("nsquorum_storage_pending_bytes", "Bytes that wait to be written."),
    ("nsquorum_lookup_producers", "Stock nsqds that are registered with this node."),
    ("nsquorum_lookupd_registered", "1 while this node is registered with the external nsqlookupd."),
];

#[rustfmt::skip]
const DISTRIBUTIONS: &[(&str, &str)] = &[
    ("nsquorum_frontend_publish_seconds", "Time from the complete publish command to its OK."),
    ("nsquorum_batch_messages", "Messages per proposed batch; 0 for a batch of only FINs and changes."),
    ("nsquorum_link_chunks_per_write", "Chunks of frames that share one write to the peer."),
    ("nsquorum_storage_sync_seconds", "Duration of a synced write."),
    ("nsquorum_storage_batch_bytes", "Bytes per synced write."),
    ("nsquorum_storage_batch_entries", "Log entries per synced write."),
];

/// Counters that operators watch for rising. Prometheus' `increase()` misses the event with which a series begins.
const WATCHED: &[&str] = &[
    "nsquorum_scrub_damages_total",
    "nsquorum_quarantined_groups_total",
    "nsquorum_broker_frames_unreadable_total",
    "nsquorum_broker_frames_too_large_total",
    "nsquorum_slow_publishes_displaced_total",
    "nsquorum_frontend_unread_disconnects_total",
    "nsquorum_unaudited_requests_total",
    "nsquorum_log_lines_lost_total",
    "nsquorum_elections_won_total",
    "nsquorum_storage_stalls_total",
];

/// As [`WATCHED`], with a label and its values. Ports and publish results are registered where they are counted.
#[rustfmt::skip]
const WATCHED_BY_LABEL: &[(&str, &str, &[&str])] = &[
    ("nsquorum_state_comparisons_total", "outcome", &["confirmed", "incomplete", "diverged", "disputed"]),
    ("nsquorum_contradictions_total", "in", &["topics", "metadata"]),
    ("nsquorum_http_settled_total", "result", &["done", "lost"]),
    ("nsquorum_campaigns_total", "why", &["gone", "silent"]),
    ("nsquorum_topics_refused_total", "why", &["cluster", "client", "memory", "off"]),
    ("nsquorum_channels_refused_total", "limit", &["topic", "node", "client"]),
    ("nsquorum_subscriptions_closed_total", "why", &["cut_off", "out"]),
    ("nsquorum_node_outs_total", "cause", &["disk", "link", "no_majority"]),
    ("nsquorum_peer_frames_refused_total", "why", &[
        "unknown_group", "unreadable", "no_space", "other_replica", "lost_commits",
    ]),
    ("nsquorum_leaderships_lost_total", "why", &[
        "silence", "slow_disk", "full_disk", "damaged_log", "tombstone", "wrong_clock", "removed", "spread", "out",
        "leaving", "weaker",
    ]),
    ("nsquorum_redeliveries_total", "cause", &[
        "requeue", "later", "timeout", "disconnect", "node_gone", "link_lost", "lost_frame",
    ]),
    ("nsquorum_requests_refused_total", "why", &[
        "network", "foreign_page", "foreign_host", "role", "certificate", "auth", "auth_failed", "register",
        "unaudited",
    ]),
];

/// Gauges that are otherwise first set when something is wrong.
const WATCHED_GAUGES: &[&str] = &["nsquorum_groups_under_replicated", "nsquorum_failing_topics"];

/// Gives the installed recorder the help texts and the series that start at 0. Changes no value.
pub(crate) fn describe() {
    for &(name, help) in COUNTERS {
        describe_counter!(name, help);
    }
    for &(name, help) in GAUGES {
        describe_gauge!(name, help);
    }
    for &(name, help) in DISTRIBUTIONS {
        describe_histogram!(name, help);
    }
    for &name in WATCHED {
        counter!(name).increment(0);
    }
    for &(name, label, values) in WATCHED_BY_LABEL {
        for &value in values {
            counter!(name, label => value).increment(0);
        }
    }
    for &name in WATCHED_GAUGES {
        gauge!(name).increment(0.0);
    }
}
