//! The table of endpoints.

use nsquorum_api::{Route, cluster};
use nsquorum_http::{Action, Method, Router, Scope};

/// What can be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Endpoint {
    Ping,
    Ready,
    Info,
    Stats,
    Metrics,
    ClusterStatus,
    Pub,
    Mpub,
    /// For one channel: nsqd has no such thing.
    ChannelMpub,
    Topic(TopicAction),
    Channel(ChannelAction),
    Operation(Route),
    /// /config/…
    Setting(SettingAction),
    /// /cluster/node/…
    Node(NodeAction),
    /// /cluster/topic/…
    Placement(PlacementAction),
    SetBlockRate,
    FreeMemory,
    Backup(BackupAction),
}

impl Endpoint {
    /// What it takes to ask for it.
    pub(super) const fn right(self) -> (Action, Scope) {
        match self {
            Self::Ping
            | Self::Ready
            | Self::Info
            | Self::Stats
            | Self::Metrics
            | Self::ClusterStatus
            | Self::Operation(Route::ShowSettings)
            | Self::Setting(SettingAction::Show) => (Action::Read, Scope::Cluster),
            Self::Operation(Route::Messages) => (Action::Inspect, Scope::Channel),
            Self::Pub | Self::Mpub => (Action::Publish, Scope::Topic),
            Self::ChannelMpub => (Action::Administer, Scope::TopicAndChannel),
            Self::Topic(_) | Self::Operation(Route::ConfigureTopic) => (Action::Administer, Scope::Topic),
            Self::Channel(_) | Self::Operation(_) => (Action::Administer, Scope::Channel),
            Self::Setting(SettingAction::Change)
            | Self::Node(_)
            | Self::Placement(_)
            | Self::SetBlockRate
            | Self::FreeMemory
            | Self::Backup(_) => (Action::Administer, Scope::Cluster),
        }
    }
}

/// The steps of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BackupAction {
    Begin,
    Read,
    End,
    Complete,
}

/// What can be done to a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SettingAction {
    Show,
    Change,
}

/// What can be done to a node of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeAction {
    Drain,
    Undrain,
    Remove,
}

/// What can be done to the replicas of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlacementAction {
    Replicas,
    Move,
}

/// What can be done to a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TopicAction {
    Create,
    Delete,
    Empty,
    Pause,
    Unpause,
}

/// What can be done to a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChannelAction {
    Create,
    Delete,
    Empty,
    Pause,
    Unpause,
}

const fn operation(route: Route) -> (Method, &'static str, Endpoint) {
    let method = if route.is_change() { Method::POST } else { Method::GET };
    (method, route.path(), Endpoint::Operation(route))
}

pub(super) static ROUTER: Router<Endpoint> = Router::new(&ROUTES);

static ROUTES: [(Method, &str, Endpoint); 40] = [
    (Method::GET, "/ping", Endpoint::Ping),
    (Method::GET, "/ready", Endpoint::Ready),
    (Method::GET, "/info", Endpoint::Info),
    (Method::GET, "/stats", Endpoint::Stats),
    (Method::GET, "/metrics", Endpoint::Metrics),
    (Method::GET, cluster::STATUS, Endpoint::ClusterStatus),
    (Method::POST, cluster::DRAIN, Endpoint::Node(NodeAction::Drain)),
    (Method::POST, cluster::UNDRAIN, Endpoint::Node(NodeAction::Undrain)),
    (Method::POST, cluster::REMOVE, Endpoint::Node(NodeAction::Remove)),
    (
        Method::POST,
        cluster::REPLICAS,
        Endpoint::Placement(PlacementAction::Replicas),
    ),
    (Method::POST, cluster::MOVE, Endpoint::Placement(PlacementAction::Move)),
    (Method::POST, cluster::BACKUP, Endpoint::Backup(BackupAction::Begin)),
    (Method::GET, "/cluster/backup/:id", Endpoint::Backup(BackupAction::Read)),
    (
        Method::DELETE,
        "/cluster/backup/:id",
        Endpoint::Backup(BackupAction::End),
    ),
    (
        Method::POST,
        cluster::BACKUP_COMPLETE,
        Endpoint::Backup(BackupAction::Complete),
    ),
    (Method::POST, "/pub", Endpoint::Pub),
    (Method::POST, "/mpub", Endpoint::Mpub),
    (Method::POST, "/channel/mpub", Endpoint::ChannelMpub),
    (Method::POST, "/topic/create", Endpoint::Topic(TopicAction::Create)),
    (Method::POST, "/topic/delete", Endpoint::Topic(TopicAction::Delete)),
    (Method::POST, "/topic/empty", Endpoint::Topic(TopicAction::Empty)),
    (Method::POST, "/topic/pause", Endpoint::Topic(TopicAction::Pause)),
    (Method::POST, "/topic/unpause", Endpoint::Topic(TopicAction::Unpause)),
    (
        Method::POST,
        "/channel/create",
        Endpoint::Channel(ChannelAction::Create),
    ),
    (
        Method::POST,
        "/channel/delete",
        Endpoint::Channel(ChannelAction::Delete),
    ),
    (Method::POST, "/channel/empty", Endpoint::Channel(ChannelAction::Empty)),
    (Method::POST, "/channel/pause", Endpoint::Channel(ChannelAction::Pause)),
    (
        Method::POST,
        "/channel/unpause",
        Endpoint::Channel(ChannelAction::Unpause),
    ),
    operation(Route::ShowSettings),
    operation(Route::ConfigureTopic),
    operation(Route::ConfigureChannel),
    operation(Route::Messages),
    operation(Route::Redrive),
    operation(Route::Discard),
    operation(Route::Seek),
    operation(Route::Finish),
    (Method::GET, "/config/:opt", Endpoint::Setting(SettingAction::Show)),
    (Method::PUT, "/config/:opt", Endpoint::Setting(SettingAction::Change)),
    (Method::PUT, "/debug/setblockrate", Endpoint::SetBlockRate),
    (Method::POST, "/debug/freememory", Endpoint::FreeMemory),
];

#[cfg(test)]
mod tests {
    use nsquorum_http::Resolution;

    use super::*;

    #[test]
    fn every_path_of_nsqd_that_is_implemented_is_in_the_table_once() {
        let gets = ["/ping", "/info", "/stats", "/metrics", "/cluster/status"];
        let actions = ["create", "delete", "empty", "pause", "unpause"];
        let posts = ["topic", "channel"]
            .iter()
            .flat_map(|of| actions.map(|action| format!("/{of}/{action}")));
        for path in posts.chain(["/pub".to_owned(), "/mpub".to_owned(), "/channel/mpub".to_owned()]) {
            assert!(
                matches!(ROUTER.resolve(&Method::POST, &path), Resolution::Endpoint(_)),
                "{path}"
            );
            let refused = Resolution::MethodNotAllowed("OPTIONS, POST".to_owned());
            assert_eq!(ROUTER.resolve(&Method::GET, &path), refused, "{path}");
        }
        for path in gets {
            assert!(
                matches!(ROUTER.resolve(&Method::GET, path), Resolution::Endpoint(_)),
                "{path}"
            );
            let refused = Resolution::MethodNotAllowed("GET, OPTIONS".to_owned());
            assert_eq!(ROUTER.resolve(&Method::HEAD, path), refused, "{path}");
        }
        assert_eq!(ROUTER.resolve(&Method::GET, "/put"), Resolution::NotFound);
    }

    #[test]
    fn topic_and_channel_actions_are_not_mixed_up() {
        let of = |path| match ROUTER.resolve(&Method::POST, path) {
            Resolution::Endpoint(endpoint) => endpoint,
            other => panic!("{path}: {other:?}"),
        };
        assert_eq!(of("/topic/unpause"), Endpoint::Topic(TopicAction::Unpause));
        assert_eq!(of("/topic/empty"), Endpoint::Topic(TopicAction::Empty));
        assert_eq!(of("/channel/delete"), Endpoint::Channel(ChannelAction::Delete));
        assert_eq!(of("/channel/pause"), Endpoint::Channel(ChannelAction::Pause));
    }

    #[test]
    fn settings_are_shown_and_changed() {
        for (method, action) in [(Method::GET, SettingAction::Show), (Method::PUT, SettingAction::Change)] {
            let found = Resolution::WithParameter(Endpoint::Setting(action), "log_level".to_owned());
            assert_eq!(ROUTER.resolve(&method, "/config/log_level"), found);
        }
    }
}
