//! The table of routes: path, role, query and answer of each.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::access::{Me, Role};
use super::messages::{Audit, Found, MessageDetail, Messages};
use super::nodes::{Finding, History, Job, Node, NodeName, Overview};
use super::queries::{
    GetAudit, GetChannel, GetChannels, GetChecks, GetClients, GetFound, GetHistory, GetJobs, GetMe, GetMessage,
    GetMessages, GetNode, GetNodes, GetOverview, GetProblems, GetTopic, GetTopics,
};
use super::topics::{Channel, ChannelDetail, Client, Topic, TopicDetail};
use crate::error::{Error, ErrorCode};
use crate::problem::Problem;

/// A query that only shows something.
pub trait Get: Serialize + DeserializeOwned {
    /// Its route.
    const ROUTE: Route;
    /// What its [`Answer`] holds.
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

/// Calls a macro with `Route, path, role, query, answer;` for each [`Get`].
macro_rules! with_queries {
    ($then:ident) => {
        $then! {
            Overview, "/api/v1/overview", Viewer, GetOverview, Overview;
            Problems, "/api/v1/problems", Viewer, GetProblems, List<Problem>;
            Checks, "/api/v1/checks", Viewer, GetChecks, List<Finding>;
            Topics, "/api/v1/topics", Viewer, GetTopics, List<Topic>;
            Channels, "/api/v1/channels", Viewer, GetChannels, List<Channel>;
            Clients, "/api/v1/clients", Viewer, GetClients, List<Client>;
            Nodes, "/api/v1/nodes", Viewer, GetNodes, List<Node>;
            Topic, "/api/v1/topic", Viewer, GetTopic, TopicDetail;
            Channel, "/api/v1/channel", Viewer, GetChannel, ChannelDetail;
            Node, "/api/v1/node", Viewer, GetNode, Node;
            History, "/api/v1/history", Viewer, GetHistory, History;
            Jobs, "/api/v1/jobs", Viewer, GetJobs, List<Job>;
            Me, "/api/v1/me", Viewer, GetMe, Me;
            Messages, "/api/v1/messages", Reader, GetMessages, Messages;
            Message, "/api/v1/message", Reader, GetMessage, MessageDetail;
            Find, "/api/v1/find", Reader, GetFound, Found;
            Audit, "/api/v1/audit", Reader, GetAudit, Audit;
        }
    };
}
pub(super) use with_queries;

macro_rules! routes {
    ($($route:ident, $path:literal, $role:ident, $query:ident, $answer:ty;)*) => {
        /// A route of `/api/v1`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Route {
            $(#[doc = concat!("See [`", stringify!($query), "`].")] $route,)*
            /// See [`GetBody`](super::GetBody).
            Body,
            /// Describes all routes.
            OpenApi,
            /// Takes an [`Action`](super::Action), and answers an [`Outcome`](super::Outcome).
            Actions,
            /// Takes a [`SignIn`](super::SignIn), and sets the cookie of a session.
            SignIn,
            /// Removes the cookie.
            SignOut,
            /// Takes a [`BeginRestore`](super::BeginRestore).
            BeginRestore,
            /// See [`RestorePart`](super::RestorePart).
            RestorePart,
            /// Takes a [`FinishRestore`](super::FinishRestore).
            FinishRestore,
            /// Takes a [`CheckNode`](super::CheckNode).
            CheckNode,
        }

        impl Route {
            /// All of them.
            pub const ALL: &[Self] = &[
                $(Self::$route,)*
                Self::Body,
                Self::OpenApi,
                Self::Actions,
                Self::SignIn,
                Self::SignOut,
                Self::BeginRestore,
                Self::RestorePart,
                Self::FinishRestore,
                Self::CheckNode,
            ];

            /// Its path.
            pub const fn path(self) -> &'static str {
                match self {
                    $(Self::$route => $path,)*
                    Self::Body => "/api/v1/message/body",
                    Self::OpenApi => "/api/v1/openapi.json",
                    Self::Actions => "/api/v1/actions",
                    Self::SignIn => "/api/v1/sign-in",
                    Self::SignOut => "/api/v1/sign-out",
                    Self::BeginRestore => "/api/v1/restore",
                    Self::RestorePart => "/api/v1/restore/part",
                    Self::FinishRestore => "/api/v1/restore/finish",
                    Self::CheckNode => "/api/v1/node/check",
                }
            }

            /// The lowest role that may use it.
            pub const fn role(self) -> Role {
                match self {
                    $(Self::$route => Role::$role,)*
                    Self::OpenApi | Self::SignIn | Self::SignOut => Role::Viewer,
                    Self::Body => Role::Reader,
                    Self::Actions | Self::BeginRestore | Self::RestorePart | Self::FinishRestore => Role::Operator,
                    Self::CheckNode => Role::Operator,
                }
            }

            /// Whether its method is POST. The others have GET.
            pub const fn is_post(self) -> bool {
                matches!(self, Self::SignIn | Self::SignOut) || matches!(self.role(), Role::Operator)
            }
        }

        $(impl Get for $query {
            const ROUTE: Route = Route::$route;
            type Answer = $answer;
        })*
    };
}
with_queries!(routes);

/// Who says this.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Origin {
    /// The node that answers.
    pub answered_by: NodeName,
    /// Nodes whose figures or clients the answer lacks.
    pub missing_nodes: Vec<NodeName>,
}

/// The body of an answer with status 200.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Answer<T> {
    /// Who says this.
    #[serde(flatten)]
    pub origin: Origin,
    /// What was asked for.
    #[serde(flatten)]
    pub content: T,
}

/// A page of a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct List<T> {
    /// Its rows.
    pub items: Vec<T>,
    /// The rows of all pages.
    pub total: u64,
    /// For `after`; `null` on the last page.
    pub next: Option<String>,
}

/// The body of any other answer.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Serialize, Deserialize, ToSchema)]
#[error("{text} ({code}){}{advice}", if advice.is_empty() { "" } else { ". " })]
pub struct Failure {
    /// For programs.
    pub code: ErrorCode,
    /// The cause. The words may change.
    pub text: String,
    /// What to do; may be empty.
    pub advice: String,
}

impl From<Error> for Failure {
    fn from(Error { code, detail, .. }: Error) -> Self {
        Self {
            code,
            text: detail,
            advice: code.advice().to_owned(),
        }
    }
}
