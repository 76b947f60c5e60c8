//! The table of endpoints.

use nsquorum_access::{Need, Target};
use nsquorum_http::{Method, Router};

/// What can be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Ping,
    Info,
    Debug,
    Lookup,
    Topics,
    Channels,
    Nodes,
    CreateTopic,
    DeleteTopic,
    TombstoneTopic,
    CreateChannel,
    DeleteChannel,
}

impl Endpoint {
    /// What it takes to ask for it. Whoever may consume has to find the producers.
    pub(crate) const fn need(self, names: Target<'_>) -> Need<'_> {
        match self {
            Self::Ping => Need::Public,
            Self::Info | Self::Lookup => Need::Lookup,
            Self::Channels => Need::LookupList(names.topic),
            Self::Debug | Self::Topics | Self::Nodes => Need::LookupList(None),
            Self::CreateTopic | Self::DeleteTopic | Self::TombstoneTopic => Need::ChangeLookup(names.whole_topic()),
            Self::CreateChannel | Self::DeleteChannel => Need::ChangeLookup(names),
        }
    }

    /// What it takes where the lookup service is not public: the same as to see these names at the node.
    pub(crate) const fn private_need(self, names: Target<'_>) -> Need<'_> {
        match self {
            Self::Lookup | Self::Channels => Need::Names(names.topic),
            Self::Debug | Self::Topics | Self::Nodes => Need::AllNames,
            _ => self.need(names),
        }
    }
}

pub(crate) const ROUTER: Router<Endpoint> = Router::new(&[
    (Method::GET, "/ping", Endpoint::Ping),
    (Method::GET, "/info", Endpoint::Info),
    (Method::GET, "/debug", Endpoint::Debug),
    (Method::GET, "/lookup", Endpoint::Lookup),
    (Method::GET, "/topics", Endpoint::Topics),
    (Method::GET, "/channels", Endpoint::Channels),
    (Method::GET, "/nodes", Endpoint::Nodes),
    (Method::POST, "/topic/create", Endpoint::CreateTopic),
    (Method::POST, "/topic/delete", Endpoint::DeleteTopic),
    (Method::POST, "/topic/tombstone", Endpoint::TombstoneTopic),
    (Method::POST, "/channel/create", Endpoint::CreateChannel),
    (Method::POST, "/channel/delete", Endpoint::DeleteChannel),
]);
