//! When a host releases copies: after their time if the cluster confirms them, and at once if they take too much room.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_api::host_report::Restores;
use nsquorum_environment::Monotonic;
use nsquorum_protocol::TopicName;
use nsquorum_topic::CopyLimits;

use super::destination::Destination;
use super::uplink::Uplink;
use crate::broker::Broker;
use crate::forwarding_state::forward_requests::OutboxFigures;
use crate::forwarding_state::host::Host;
use crate::topic_shared::topic_context::SET_ASIDE_MAX;

const RELEASES_PER_KEEP_TIME: u32 = 8;
/// A release also saves the copies' age, which a restart would lose.
const RELEASE_EVERY_MAX: Duration = Duration::from_secs(3600);
const ROOM_CHECKED_EVERY: Duration = Duration::from_secs(1);
/// So often a former host waits for the leaders of its topics. What is left is released at its next start.
const LEADER_WAITS_MAX: u32 = 600;

const fn within_bytes(bytes_max: u64) -> CopyLimits {
    CopyLimits {
        age_max: Duration::MAX,
        bytes_max,
    }
}

/// When each topic's copies were last released for their age.
#[derive(Default)]
pub(super) struct Expiry(BTreeMap<TopicName, Monotonic>);

impl Expiry {
    /// To be called when the cluster has just named its restores. So no copy expires during an outage.
    pub(super) fn release_confirmed(&mut self, uplink: &Uplink<impl Destination>, restores: Restores) {
        let Some(age_max) = uplink.host.settings.keep_for else {
            return;
        };
        let now = uplink.now();
        let period = (age_max / RELEASES_PER_KEEP_TIME).min(RELEASE_EVERY_MAX);
        self.0.retain(|_, released_at| now.since(*released_at) < period);
        for (name, topic) in uplink.host.topics() {
            let has_copies = topic.figures().is_some_and(|figures| figures.copy_bytes > 0);
            if has_copies && topic.is_checked_for(restores) && !self.0.contains_key(&name) {
                let limits = CopyLimits {
                    age_max,
                    bytes_max: u64::MAX,
                };
                drop(uplink.broker.outbox(name.clone()).release_copies(limits));
                self.0.insert(name, now);
            }
        }
    }
}

/// The most that one topic may keep, so that all fit into `total_max` and the largest give way first.
fn largest_share(mut sizes: Vec<u64>, total_max: u64) -> u64 {
    sizes.sort_unstable();
    let mut left = total_max;
    for (place, size) in sizes.iter().enumerate() {
        let share = left / (sizes.len() - place) as u64;
        if *size > share {
            return share;
        }
        left -= size;
    }
    u64::MAX
}

/// Never returns.
pub(super) async fn keep_within_room(broker: &Broker, host: &Host) {
    let mut has_warned = false;
    loop {
        tokio::time::sleep(ROOM_CHECKED_EVERY).await;
        let topics = host.topics().into_iter();
        let all: Vec<(TopicName, OutboxFigures)> = topics
            .filter_map(|(name, topic)| Some((name, topic.figures()?)))
            .collect();
        let bytes_max = host.copy_bytes_max();
        let byte_share = largest_share(all.iter().map(|(_, figures)| figures.copy_bytes).collect(), bytes_max);
        let deferred = all.iter().map(|(_, figures)| figures.deferred_copies).collect();
        let deferred_share = largest_share(deferred, broker.set_aside_max()).min(SET_ASIDE_MAX);
        for (topic, figures) in all {
            let mut share = byte_share;
            if figures.deferred_copies > deferred_share {
                share = share.min(figures.copy_bytes / figures.deferred_copies * deferred_share);
            }
            if figures.copy_bytes <= share {
                continue;
            }
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    %topic,
                    bytes_max,
                    "releasing copies before their time; see --forward-keep, --forward-keep-bytes, --memory-budget \
                     and the free space"
                );
            }
            host.note_early_release();
            drop(broker.outbox(topic).release_copies(within_bytes(share)));
        }
    }
}

/// At a node that does not forward: releases the copies from the time when it did.
pub async fn release_all_copies(broker: Broker) {
    if broker.cluster().followed_cluster().is_none() {
        return;
    }
    let mut waits = 0;
    for topic in broker.cluster().topics() {
        let outbox = broker.outbox(topic);
        while outbox.release_copies(within_bytes(0)).await.is_err() && waits < LEADER_WAITS_MAX {
            waits += 1;
            tokio::time::sleep(ROOM_CHECKED_EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_topic_does_not_crowd_out_the_copies_of_a_quiet_one() {
        assert_eq!(largest_share(vec![900, 10, 90], 1_000), u64::MAX);
        assert_eq!(largest_share(vec![5_000, 10, 90], 1_000), 900);
        assert_eq!(largest_share(vec![5_000, 100, 700], 1_000), 450);
        assert_eq!(largest_share(vec![0, 1], 0), 0);
    }
}
