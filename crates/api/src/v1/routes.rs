//! The table of routes. Paths, rights and the description in OpenAPI's form all follow from it.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::access::{Me, Role, SignIn};
use super::actions::{Action, ActionQuery, Outcome};
use super::answers::List;
use super::description::{AnyJson, Binary, Description, Json, NoQuery, Nothing, Operation};
use super::hosts::{GetHosts, Host};
use super::messages::{Audit, Found, Groups, MessageDetail, Messages};
use super::nodes::{CheckNode, Finding, History, Job, Node, NodeChecked, Overview};
use super::queries::{
    GetAudit, GetBody, GetChannel, GetChannels, GetChecks, GetClients, GetFound, GetGroups, GetHistory, GetJobs, GetMe,
    GetMessage, GetMessages, GetNode, GetNodes, GetOverview, GetProblems, GetTopic, GetTopics,
};
use super::restore::{BeginRestore, FinishRestore, RestoreBegun, RestorePart, Restored};
use super::topics::{Channel, ChannelDetail, Client, Topic, TopicDetail};
use crate::error::{Error, ErrorCode};
use crate::problem::Problem;

/// A query that only shows something.
pub trait Get: Serialize + DeserializeOwned {
    /// Its route.
    const ROUTE: Route;
    /// The content of its answer.
    type Answer: Serialize + DeserializeOwned;

    /// Its path and query.
    fn path(&self) -> String {
        self::path(Self::ROUTE, self)
    }
}

/// The path of a route, with a query whose fields are plain values.
pub fn path(route: Route, query: &impl Serialize) -> String {
    let query = serde_urlencoded::to_string(query).expect("a query has plain fields");
    format!("{}{}{query}", route.path(), if query.is_empty() { "" } else { "?" })
}

/// Reads a query. A parameter that the route does not know is refused.
pub fn parse<Query: DeserializeOwned>(query: &str) -> Result<Query, Error> {
    serde_urlencoded::from_str(query)
        .map_err(|why| ErrorCode::InvalidRequest.because(format!("{:.200}", why.to_string())))
}

/// What a caller must be allowed. The names that it is about are those in the query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteNeed {
    /// Nothing, but a browser must not ask for a foreign page.
    OwnPage,
    /// To see a list, which shows only the topics that the caller sees.
    NameList,
    /// To see the figures and settings of the topic.
    Names,
    /// To see the names and numbers of the whole cluster.
    AllNames,
    /// To see the bodies of the channel, or without one those of the topic.
    Bodies,
    /// To see the bodies of the whole topic.
    TopicBodies,
    /// To search the bodies of the topic, or without one those that the caller may read.
    Search,
    /// To see the bodies of the audit trail's topic.
    AuditTrail,
    /// The change that is asked for. Its handler checks and records that.
    Change,
}

impl RouteNeed {
    const fn role(self) -> Role {
        match self {
            Self::OwnPage | Self::NameList | Self::Names | Self::AllNames => Role::Viewer,
            Self::Bodies | Self::TopicBodies | Self::Search | Self::AuditTrail => Role::Reader,
            Self::Change => Role::Operator,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Get,
    Post,
}

macro_rules! routes {
    (
        queries { $($shown:ident, $shown_path:literal, $shown_need:ident, $get:ty, $content:ty;)* }
        others {
            $(#[$doc:meta] $route:ident, $method:ident, $path:literal, $need:ident, $query:ty, $body:ty, $answer:ty;)*
        }
    ) => {
        /// A route of `/api/v1`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Route {
            $(#[doc = concat!("See [`", stringify!($get), "`].")] $shown,)*
            $(#[$doc] $route,)*
        }

        impl Route {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$shown,)* $(Self::$route,)*];

            /// Its path.
            pub const fn path(self) -> &'static str {
                match self {
                    $(Self::$shown => $shown_path,)*
                    $(Self::$route => $path,)*
                }
            }

            /// What it needs.
            pub const fn need(self) -> RouteNeed {
                match self {
                    $(Self::$shown => RouteNeed::$shown_need,)*
                    $(Self::$route => RouteNeed::$need,)*
                }
            }

            const fn method(self) -> Method {
                match self {
                    $(Self::$shown => Method::Get,)*
                    $(Self::$route => Method::$method,)*
                }
            }

            pub(super) fn describe(self, api: &mut Description) {
                match self {
                    $(Self::$shown => api.add::<$get, Nothing, Json<$content>>(self.operation()),)*
                    $(Self::$route => api.add::<$query, $body, $answer>(self.operation()),)*
                }
            }
        }

        $(impl Get for $get {
            const ROUTE: Route = Route::$shown;
            type Answer = $content;
        })*
    };
}

routes! {
    // GET with an answer in JSON: route, path, need, query, answer.
    queries {
        Overview, "/api/v1/overview", NameList, GetOverview, Overview;
        Problems, "/api/v1/problems", NameList, GetProblems, List<Problem>;
        Checks, "/api/v1/checks", AllNames, GetChecks, List<Finding>;
        Topics, "/api/v1/topics", NameList, GetTopics, List<Topic>;
        Channels, "/api/v1/channels", NameList, GetChannels, List<Channel>;
        Clients, "/api/v1/clients", NameList, GetClients, List<Client>;
        Nodes, "/api/v1/nodes", NameList, GetNodes, List<Node>;
        Hosts, "/api/v1/hosts", AllNames, GetHosts, List<Host>;
        Topic, "/api/v1/topic", Names, GetTopic, TopicDetail;
        Channel, "/api/v1/channel", Names, GetChannel, ChannelDetail;
        Node, "/api/v1/node", NameList, GetNode, Node;
        History, "/api/v1/history", NameList, GetHistory, History;
        Jobs, "/api/v1/jobs", NameList, GetJobs, List<Job>;
        Me, "/api/v1/me", NameList, GetMe, Me;
        Messages, "/api/v1/messages", Bodies, GetMessages, Messages;
        Groups, "/api/v1/groups", Bodies, GetGroups, Groups;
        Message, "/api/v1/message", TopicBodies, GetMessage, MessageDetail;
        Find, "/api/v1/find", Search, GetFound, Found;
        Audit, "/api/v1/audit", AuditTrail, GetAudit, Audit;
    }
    // Route, method, path, need, query, body, answer.
    others {
        /// The whole body of a message.
        Body, Get, "/api/v1/message/body", TopicBodies, GetBody, Nothing, Binary;
        /// Describes all routes.
        OpenApi, Get, "/api/v1/openapi.json", NameList, NoQuery, Nothing, AnyJson;
        /// Changes something, or shows what that would do.
        Actions, Post, "/api/v1/actions", Change, ActionQuery, Json<Action>, Json<Outcome>;
        /// Sets the cookie of a session.
        SignIn, Post, "/api/v1/sign-in", OwnPage, NoQuery, Json<SignIn>, Nothing;
        /// Removes the cookie.
        SignOut, Post, "/api/v1/sign-out", OwnPage, NoQuery, Nothing, Nothing;
        /// Begins the upload of a topic.
        BeginRestore, Post, "/api/v1/restore", Change, NoQuery, Json<BeginRestore>, Json<RestoreBegun>;
        /// Takes the next bytes of an upload.
        RestorePart, Post, "/api/v1/restore/part", Change, RestorePart, Binary, Nothing;
        /// Makes a topic of an upload.
        FinishRestore, Post, "/api/v1/restore/finish", Change, NoQuery, Json<FinishRestore>, Json<Restored>;
        /// Whether a node may be stopped.
        CheckNode, Post, "/api/v1/node/check", Change, NoQuery, Json<CheckNode>, Json<NodeChecked>;
    }
}

impl Route {
    /// The route with this path.
    pub fn at(path: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|route| route.path() == path)
    }

    /// The lowest role that may use it.
    pub const fn role(self) -> Role {
        self.need().role()
    }

    /// Whether its method is POST. The others have GET.
    pub const fn is_post(self) -> bool {
        matches!(self.method(), Method::Post)
    }

    fn operation(self) -> Operation {
        Operation {
            id: format!("{self:?}"),
            method: if self.is_post() { "post" } else { "get" },
            path: self.path(),
            role: self.role(),
        }
    }
}
