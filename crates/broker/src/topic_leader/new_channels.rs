//! Why a channel cannot be created, whether a consumer or an administrator asks.

use nsquorum_protocol::ChannelName;
use nsquorum_topic::TopicState;

use crate::topic_context::TopicContext;

/// A topic's first channel takes all messages that wait, and an ephemeral one drops them when it ends.
pub(super) fn protection_refusal(name: &ChannelName, state: &TopicState) -> Option<&'static str> {
    let would_drop = name.is_ephemeral() && !has_lasting_channel(state) && state.settings().is_protected();
    would_drop.then_some("the topic is protected and has no lasting channel: an ephemeral one would drop its messages")
}

pub(super) fn has_lasting_channel(state: &TopicState) -> bool {
    state.channels().any(|channel| !channel.name().is_ephemeral())
}

/// Consumers of dead letters connect again when their view ends, and must not get healthy messages then.
pub(super) fn ended_view_refusal(name: &ChannelName, state: &TopicState) -> Option<String> {
    let advice = "set max_attempts again, or create an ordinary channel of that name";
    state
        .is_ended_view(name)
        .then(|| format!("{name} showed dead letters and has ended: {advice}"))
}

/// `coming` channels are being created already.
pub(super) fn limit_refusal(state: &TopicState, coming: usize, context: &TopicContext) -> Option<String> {
    let settings = &context.settings;
    let (of_topic, of_node) = (settings.limits.channels_max, settings.limits.node_channels_max);
    let (limit, what) = if state.channels().len() + coming >= of_topic {
        (
            "topic",
            format!("channels for {} exceed limit of {of_topic}", settings.name),
        )
    } else if context.node_channels + coming >= of_node {
        ("node", format!("channels for all topics exceed limit of {of_node}"))
    } else {
        return None;
    };
    metrics::counter!("nsquorum_channels_refused_total", "limit" => limit).increment(1);
    Some(what)
}
