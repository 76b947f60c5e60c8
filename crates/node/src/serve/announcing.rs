//! Registers the node at the nsqlookupds of `--lookupd-tcp-address`.

use std::sync::Arc;

use nsquorum_broker::{ChannelSource, HostedTopics, NodeDescription};
use nsquorum_http::{StopSignal, StopSource};
use nsquorum_lookup::{Announcer, QuestionTimeouts};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::cli::ServeArgs;

pub(super) struct Announcing {
    /// The nsqlookupds, which `PUT /config` can change.
    pub(super) addresses: watch::Sender<Vec<String>>,
    /// Takes the node's topics when they are recovered.
    pub(super) recovered: oneshot::Sender<Option<HostedTopics>>,
    /// Withdraws the topics when the node begins to stop.
    pub(super) drain: StopSource,
    pub(super) known_channels: Option<Arc<dyn ChannelSource>>,
}

impl Announcing {
    /// Registers at once, as nsqd does. A forwarding node registers nowhere.
    pub(super) fn start(
        servers: &mut JoinSet<()>,
        args: &ServeArgs,
        description: &NodeDescription,
        stopped: &StopSignal,
    ) -> Self {
        let (addresses, announced_at) = watch::channel(args.lookup.lookupd_tcp_address.clone());
        let (recovered, held) = oneshot::channel();
        let (drain, draining) = StopSource::new();
        let mut known_channels = None;
        if !args.forwards() {
            let announcer = Announcer::new(announced_at);
            known_channels = Some(announcer.channel_source(question_timeouts(args)));
            let held = async { held.await.ok().flatten() };
            servers.spawn(announcer.run(held, description.clone().into(), draining, stopped.clone()));
        }
        Self {
            addresses,
            recovered,
            drain,
            known_channels,
        }
    }
}

/// How long nsqlookupds are asked for the channels of a new topic. Half of the time of the publishes that wait for it
/// is left to have them stored.
fn question_timeouts(args: &ServeArgs) -> QuestionTimeouts {
    QuestionTimeouts {
        connect: args.session.http_client_connect_timeout,
        request: args.session.http_client_request_timeout,
        total: args.publish_timeout / 2,
    }
}
