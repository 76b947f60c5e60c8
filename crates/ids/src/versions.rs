//! What this release says to other nodes and writes into logs. Every change of a format changes this file:
//! `./dev prove upgrade` finds the release before by that.
//!
//! | protocol version | what changed |
//! |---|---|
//! | 1 | the first |
//! | 2 | heartbeats may name only the leaderships that have changed |
//! | 3 | nodes ask to join a cluster, and members tell each other their addresses |
//! | 4 | replicas ask each other for digests of their states; members check whether a damaged node may join anew |
//! | 5 | requests about settings and messages, keys and receipts of publishes; said only from feature level 8 on |
//! | 6 | the service `Monitor`: figures of topics and nodes, and questions about clients |
//! | 7 | typed changes, reads and barriers for a topic's leader; said only from feature level 9 on |
//! | 8 | polls, receipts, failure reasons and "retry now"; said only from feature level 10 on |
//! | 9 | searches and releases of keys; said only from feature level 11 on |
//! | 10 | the steps of a backup's cut, and pages of an export; said only from feature level 12 on |
//! | 11 | set-ups of topics, and forwarded requests; said only from feature level 13 on |
//! | 12 | echoes that measure links, and turns to stop |
//! | 13 | a node tells a topic's leader which publishes are overdue; from feature level 15 on, checks of witnesses |

use std::ops::RangeInclusive;

use crate::FeatureLevel;

/// The versions of the protocol between nodes (`*.proto`) that this release speaks: the present one and at least the
/// one before, so that a cluster can be upgraded node by node.
///
/// A new field needs no new version: a node that does not know it skips it. A new kind of message does, and so does
/// another meaning of an old one. They are only said over links whose version has them.
pub const PROTOCOL_VERSIONS: RangeInclusive<u32> = 13..=13;

/// What each level adds to [`FeatureLevel::FIRST`].
impl FeatureLevel {
    /// The level of the previous release, and the lowest at which a cluster serves.
    pub const PREVIOUS: Self = Self::new(16);
    /// The highest level that this release can apply.
    pub const CURRENT: Self = Self::new(16);
    /// The metadata command `announce_topic_limit`.
    pub const TOPIC_LIMIT: Self = Self::new(2);
    /// The event `Retain`: unfinished messages are written into a topic's log again.
    pub const RETAIN: Self = Self::new(3);
    /// Metadata commands about nodes that join and leave, and about where topics are.
    pub const MOVING_REPLICAS: Self = Self::new(4);
    /// `delete_topic` bounds the names of deleted topics that the metadata keep.
    pub const RETIRED_BOUNDED: Self = Self::new(5);
    /// The metadata commands `note_damage` and `forget_damage`; `place_topic` prefers intact replicas.
    pub const DAMAGE_NOTES: Self = Self::new(6);
    /// A leader start has a margin, which the log clock subtracts.
    pub const CLOCK_MARGIN: Self = Self::new(7);
    /// Events of settings, keys, dead letters and the kept log; version 4 of the state; thinned index points.
    pub const SETTINGS: Self = Self::new(8);
    /// Executed requests are remembered: the event `Request`, version 5 of the state, the metadata command `once`.
    pub const REQUESTS: Self = Self::new(9);
    /// Settings of retries and limits; the events `Withdraw`, `RetryNow` and `NoteFailure`; version 6 of the state.
    pub const FAILURES: Self = Self::new(10);
    /// The rules `xpath:`, `or:` and `einvoice`, XML in other encodings; searches; `ReleaseKey`; state version 7.
    pub const KEYS: Self = Self::new(11);
    /// Cuts and exports; the setting `compression`, whose entries raise a directory to format 3.
    pub const BACKUPS: Self = Self::new(12);
    /// Set-ups, key faults and forwarding; the key of receipts in the metadata; version 8 of the state.
    pub const MOVING_IN: Self = Self::new(13);
    /// Sick nodes withdraw, and replicas move back into their zones; the metadata keep the highest number of nodes,
    /// which topics `apply` has created, lost commits, gaps and hosts; the events of a host's copies; version 9 of the
    /// state.
    pub const HEALTH: Self = Self::new(14);
    /// The drop cause `Handled`; stranded copies and the originals of duplicates; a host's moves and processes, and
    /// adoptions with a resend; messages' headers; the event `ForChannel`; version 10 of the state.
    pub const APPLICATIONS: Self = Self::new(15);
    /// The event `Leases`, and polls with ids; version 11 of the state.
    pub const LEASES: Self = Self::new(16);
    /// A forwarding node stores the addresses at which its cluster has answered.
    pub const HOST_ADDRESSES: Self = Self::LEASES;
    /// The metadata keep pinned settings, and the names of the topics that a restore has lost.
    pub const GUARDS: Self = Self::LEASES;
    /// The setting `fair`, retries of several ids, the channels' endings, and the delay of a message written again.
    pub const BILLING: Self = Self::LEASES;
}

/// The highest feature level that this release can apply: what a node announces. Leaders write at the cluster's level,
/// which all nodes know.
///
/// A new kind of entry, event or metadata command needs a new level, and so do a new field of a metadata command and
/// another meaning of anything old. So does another encoding of a topic's state: releases with the same level compare
/// digests of it.
pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel::LEASES;

/// The lowest level that `--hold-feature-level` takes: that of 0.4.0. At a held level, nothing may be stored that
/// the release of that level cannot read or would forget to the user's harm, also not by `restore`.
pub const HELD_LEVEL_MIN: FeatureLevel = FeatureLevel::HEALTH;
