//! Statistics of a topic, as its leader tells them.

use nsquorum_protocol::TopicName;

use super::WireError;
use super::messages;
use super::parts::{channel_name, client_from_wire, client_to_wire, nearness_from_wire, nearness_to_wire};
use crate::consuming::nearness::DeliveriesByNearness;
use crate::consuming::subscription::SubscriptionId;
use crate::statistics::latency::{LatencyPercentile, LatencySummary, Quantile};
use crate::statistics::stats::{ChannelStats, KeyCounts, SubscriptionStats, TopicStats};

pub(super) fn stats_to_wire(stats: &TopicStats) -> messages::TopicStats {
    messages::TopicStats {
        name: stats.name.to_string(),
        depth: stats.depth,
        message_count: stats.message_count,
        message_bytes: stats.message_bytes,
        paused: stats.paused,
        channels: stats.channels.iter().map(channel_to_wire).collect(),
        latency: stats.latency.as_ref().map(latency_to_wire),
        keys: stats.keys.map(|keys| messages::KeyCounts {
            duplicates: keys.duplicates,
            ignored_conflicts: keys.ignored_conflicts,
            without_key: keys.without_key,
            doubtful: keys.doubtful,
            mislabelled: keys.mislabelled,
            weak_sellers: keys.weak_sellers,
        }),
    }
}

pub(super) fn stats_from_wire(stats: messages::TopicStats) -> Result<TopicStats, WireError> {
    let channels = stats.channels.into_iter().map(channel_from_wire);
    Ok(TopicStats {
        name: TopicName::try_from(stats.name.as_str()).map_err(|_| WireError::Value("topic name"))?,
        // Whoever gets it over a link is not the leader.
        is_leader: false,
        depth: stats.depth,
        message_count: stats.message_count,
        message_bytes: stats.message_bytes,
        paused: stats.paused,
        channels: channels.collect::<Result<_, _>>()?,
        latency: stats.latency.map(latency_from_wire).transpose()?,
        keys: stats.keys.map(|keys| KeyCounts {
            duplicates: keys.duplicates,
            ignored_conflicts: keys.ignored_conflicts,
            without_key: keys.without_key,
            doubtful: keys.doubtful,
            mislabelled: keys.mislabelled,
            weak_sellers: keys.weak_sellers,
        }),
    })
}

fn channel_to_wire(channel: &ChannelStats) -> messages::ChannelStats {
    messages::ChannelStats {
        name: channel.name.to_string(),
        depth: channel.depth,
        in_flight_count: channel.in_flight_count,
        deferred_count: channel.deferred_count,
        blocked_count: channel.blocked_count,
        message_count: channel.message_count,
        requeue_count: channel.requeue_count,
        timeout_count: channel.timeout_count,
        suspect_finish_count: channel.suspect_finish_count,
        zone_deliveries: channel.deliveries.zone,
        region_deliveries: channel.deliveries.region,
        global_deliveries: channel.deliveries.global,
        paused: channel.paused,
        consumer_count: channel.consumer_count,
        consumers: channel.clients.iter().map(consumer_to_wire).collect(),
        latency: channel.latency.as_ref().map(latency_to_wire),
    }
}

fn channel_from_wire(channel: messages::ChannelStats) -> Result<ChannelStats, WireError> {
    let consumers = channel.consumers.into_iter().map(consumer_from_wire);
    Ok(ChannelStats {
        name: channel_name(&channel.name)?,
        depth: channel.depth,
        in_flight_count: channel.in_flight_count,
        deferred_count: channel.deferred_count,
        blocked_count: channel.blocked_count,
        message_count: channel.message_count,
        requeue_count: channel.requeue_count,
        timeout_count: channel.timeout_count,
        incarnation: 0,
        suspect_finish_count: channel.suspect_finish_count,
        deliveries: DeliveriesByNearness {
            zone: channel.zone_deliveries,
            region: channel.region_deliveries,
            global: channel.global_deliveries,
        },
        paused: channel.paused,
        consumer_count: channel.consumer_count,
        clients: consumers.collect::<Result<_, _>>()?,
        latency: channel.latency.map(latency_from_wire).transpose()?,
    })
}

fn consumer_to_wire(consumer: &SubscriptionStats) -> messages::ConsumerStats {
    messages::ConsumerStats {
        subscription: consumer.id.0,
        client: Some(client_to_wire(&consumer.client)),
        ready_count: consumer.ready_count,
        in_flight_count: consumer.in_flight_count,
        message_count: consumer.message_count,
        finish_count: consumer.finish_count,
        requeue_count: consumer.requeue_count,
        nearness: nearness_to_wire(consumer.nearness),
    }
}

fn consumer_from_wire(consumer: messages::ConsumerStats) -> Result<SubscriptionStats, WireError> {
    Ok(SubscriptionStats {
        id: SubscriptionId(consumer.subscription),
        client: client_from_wire(consumer.client)?,
        ready_count: consumer.ready_count,
        in_flight_count: consumer.in_flight_count,
        message_count: consumer.message_count,
        finish_count: consumer.finish_count,
        requeue_count: consumer.requeue_count,
        nearness: nearness_from_wire(consumer.nearness)?,
    })
}

fn latency_to_wire(latency: &LatencySummary) -> messages::Latency {
    let percentiles = latency.percentiles.iter().map(|percentile| messages::Percentile {
        quantile: percentile.quantile.get(),
        nanoseconds: percentile.nanos,
    });
    messages::Latency {
        count: latency.count,
        percentiles: percentiles.collect(),
    }
}

fn latency_from_wire(latency: messages::Latency) -> Result<LatencySummary, WireError> {
    let percentiles = latency.percentiles.into_iter().map(|percentile| {
        Ok(LatencyPercentile {
            quantile: Quantile::new(percentile.quantile).ok_or(WireError::Value("quantile"))?,
            // Minus zero does not travel.
            nanos: percentile.nanoseconds + 0.0,
        })
    });
    Ok(LatencySummary {
        count: latency.count,
        percentiles: percentiles.collect::<Result<_, WireError>>()?,
    })
}
