//! How much is used of the limits that all topics share.

use nsquorum_api::{LimitUse, SharedLimit};

use super::Broker;
use crate::topic_shared::topic_context::LeaderLimits;

impl Broker {
    /// Those of which 80% or more are used.
    pub fn near_limits(&self) -> Vec<LimitUse> {
        let Ok(cluster) = self.cluster().started() else {
            return Vec::new();
        };
        let metadata = cluster.metadata();
        let metadata = metadata.borrow();
        let channels = cluster.channel_names();
        let mut all = vec![
            LimitUse {
                limit: SharedLimit::Channels,
                used: channels.count() as u64,
                max: LeaderLimits::default().node_channels_max as u64,
            },
            LimitUse {
                limit: SharedLimit::Delayed,
                used: channels.set_aside() as u64,
                max: self.inner.config.set_aside_max,
            },
        ];
        let topics = metadata.topic_count() as u64;
        // With 0 an operator has forbidden creation by first use.
        if let Some(max) = metadata.nodes.topics_max().filter(|max| *max > 0) {
            all.push(LimitUse {
                limit: SharedLimit::Topics,
                used: topics,
                max,
            });
            let mut replicas = LimitUse {
                limit: SharedLimit::Replicas,
                used: topics,
                max: self.inner.config.replicas_max as u64,
            };
            // Counting walks over all topics.
            if replicas.is_near() {
                replicas.used = metadata.topic_count_on(cluster.identity().node) as u64;
                all.push(replicas);
            }
        }
        all.retain(LimitUse::is_near);
        all
    }
}
