//! nsqd's routes, and the others that take their arguments in the query. Their parameters and answers are frozen.

use std::str::FromStr;

use futures_util::future::BoxFuture;
use nsquorum_access::{Need, Refusal, Target};
use nsquorum_api::{
    Change, ChangeOptions, Error, ErrorCode, Message, Operation, REPLICAS_MAX, Read, Route, TopicChange,
};
use nsquorum_http::{
    AuditEntry, HttpError, PossibleTombstone, Query, Recording, Reply, Request, Response, is_from_nsqadmin, names_in,
};
use nsquorum_ids::NodeId;
use nsquorum_protocol::{ChannelName, TopicName};

use crate::admin::Admin;
use crate::change::status_of;

/// A route that makes a change, by how its query is read.
#[derive(Clone, Copy, Debug)]
pub enum ChangeRoute {
    /// `/topic/create`.
    CreateTopic,
    /// nsqd's other routes about a topic.
    Topic(&'static TopicChange),
    /// nsqd's routes about a channel.
    Channel(fn(ChannelName) -> TopicChange),
    /// `/cluster/node/…`.
    Node(fn(NodeId) -> Change),
    /// `/cluster/topic/replicas`.
    Replicas,
    /// `/cluster/topic/move`.
    Move,
    /// Those about settings and dead letters.
    Operation(Route),
}

/// The two forms in which these routes refuse a query.
enum Malformed {
    AsNsqd(HttpError),
    WithDetail(Error),
}

impl From<HttpError> for Malformed {
    fn from(error: HttpError) -> Self {
        Self::AsNsqd(error)
    }
}

impl ChangeRoute {
    /// Who is told that the query cannot be parsed. Otherwise the parsed change says what it needs.
    const fn need_if_malformed(self, names: Target<'_>) -> Need<'_> {
        match self {
            Self::CreateTopic | Self::Topic(_) | Self::Operation(Route::ConfigureTopic | Route::ReleaseKey) => {
                Need::Operate(names.whole_topic())
            }
            Self::Channel(_) | Self::Operation(_) => Need::Operate(names),
            Self::Node(_) | Self::Replicas | Self::Move => Need::Cluster,
        }
    }

    fn parse(self, request: &Request) -> Result<Change, Malformed> {
        let given = || query(request);
        let topic = |invalid| topic_argument(&given()?, invalid);
        let node = |name, missing| number(&given()?, name, missing, "INVALID_ARG_NODE").map(NodeId::new);
        Ok(match self {
            Self::CreateTopic => Change::CreateTopic(topic("INVALID_TOPIC")?),
            Self::Topic(TopicChange::EmptyTopic) => Change::Topic(topic("INVALID_TOPIC")?, TopicChange::EmptyTopic),
            Self::Topic(change) => {
                // These do not judge the name in nsqd: one that cannot exist is simply not found.
                let unknown = HttpError::not_found("TOPIC_NOT_FOUND");
                let topic =
                    topic(unknown.code).map_err(|error| if error.code == unknown.code { unknown } else { error })?;
                match (change, given()?.get("force")) {
                    (TopicChange::DeleteTopic, Some(b"true" | b"1")) => Change::ForceDeleteTopic(topic),
                    _ => Change::Topic(topic, change.clone()),
                }
            }
            Self::Channel(change) => Change::Topic(topic("INVALID_ARG_TOPIC")?, change(channel_argument(&given()?)?)),
            Self::Node(change) => change(node("node", "MISSING_ARG_NODE")?),
            Self::Replicas => {
                let (topic, invalid) = (topic("INVALID_TOPIC")?, "INVALID_ARG_REPLICAS");
                match number(&given()?, "replicas", "MISSING_ARG_REPLICAS", invalid)? {
                    count @ 1..=REPLICAS_MAX => Change::SetReplicas(topic, count),
                    _ => return Err(HttpError::bad_request(invalid).into()),
                }
            }
            Self::Move => Change::MoveReplica {
                topic: topic("INVALID_TOPIC")?,
                from: node("from", "MISSING_ARG_FROM")?,
                to: node("to", "MISSING_ARG_TO")?,
            },
            Self::Operation(route) => {
                let parsed =
                    nsquorum_api::Request::parse(route, request.uri().query()).map_err(Malformed::WithDetail)?;
                match parsed.operation {
                    Operation::Change(change) => Change::Topic(parsed.topic, change),
                    Operation::Read(_) => return Err(HttpError::not_found("NOT_FOUND").into()),
                }
            }
        })
    }
}

impl Admin {
    /// Answers such a route, if the caller has the right to the change that it asks for.
    pub fn change_by<'a>(
        &'a self,
        route: ChangeRoute,
        request: &'a Request,
    ) -> BoxFuture<'a, Result<Response, Refusal>> {
        Box::pin(self.parse_and_change(route, request))
    }

    async fn parse_and_change(&self, route: ChangeRoute, request: &Request) -> Result<Response, Refusal> {
        let names = names_in(request.uri().query());
        let need = route.need_if_malformed(Target::from(&names));
        let entry = AuditEntry::of(request, need);
        let change = match route.parse(request) {
            Ok(change) => change,
            Err(malformed) => {
                let response = match malformed {
                    Malformed::AsNsqd(error) => error.into_response(),
                    Malformed::WithDetail(error) => refusal(&error).into_response(),
                };
                return self
                    .note_malformed(request, need, entry, response.status(), Recording::Usual)
                    .await
                    .map(|()| response);
            }
        };
        let from_nsq_route = matches!(
            route,
            ChangeRoute::CreateTopic | ChangeRoute::Topic(_) | ChangeRoute::Channel(_)
        );
        let options = ChangeOptions {
            from_nsq_route,
            nsqadmin_nodes: u32::from(from_nsq_route && is_from_nsqadmin(request)),
            may_be_tombstone: request.extensions().get::<PossibleTombstone>().is_some(),
            ..ChangeOptions::default()
        };
        let reply = match (
            self.change(request, |_| entry.clone(), &change, options).await?,
            &change,
        ) {
            (Ok(effect), Change::Topic(_, change)) if !from_nsq_route => {
                Ok(Reply::RawJson(nsquorum_api::Request::answer(change, &effect)))
            }
            (Ok(_), _) => Ok(Reply::Empty),
            (Err(error), _) if from_nsq_route => nsqd_refusal(&error),
            (Err(error), _) => Ok(refusal(&error)),
        };
        Ok(reply.map_or_else(HttpError::into_response, Reply::into_response))
    }

    /// Answers `/topic/settings` or `/messages`, for a caller who has the right.
    pub async fn read_by(&self, route: Route, request: &Request) -> Result<Reply, Error> {
        let nsquorum_api::Request { topic, operation } = nsquorum_api::Request::parse(route, request.uri().query())?;
        let Operation::Read(Read::Messages(peek)) = operation else {
            let settings = self.broker.leaders().settings(&topic).await?;
            return Reply::serialized(&settings).map_err(|why| ErrorCode::Other.because(why));
        };
        let messages = self.broker.leaders().peek(&topic, peek).await?;
        let lines = self
            .broker
            .environment()
            .run_blocking(move || Message::lines(&messages));
        Ok(Reply::JsonLines(lines.await.into()))
    }
}

/// A refusal with its code where nsqd has one, and with words for people.
pub fn refusal(error: &Error) -> Reply {
    Reply::Refusal(
        status_of(error.code),
        serde_json::to_vec(error).expect("a refusal is plain data"),
    )
}

/// The same at nsqd's routes, where the usual codes come without words.
pub fn nsqd_refusal(error: &Error) -> Result<Reply, HttpError> {
    match error.code {
        ErrorCode::TopicNotFound => Err(HttpError::not_found("TOPIC_NOT_FOUND")),
        ErrorCode::ChannelNotFound => Err(HttpError::not_found("CHANNEL_NOT_FOUND")),
        ErrorCode::Unavailable => {
            tracing::warn!(cause = error.detail, "an administrative request failed");
            Err(HttpError::unavailable("UNAVAILABLE"))
        }
        _ => Ok(refusal(error)),
    }
}

fn number<T: FromStr>(query: &Query, name: &str, missing: &'static str, invalid: &'static str) -> Result<T, HttpError> {
    let text = String::from_utf8_lossy(query.get(name).ok_or(HttpError::bad_request(missing))?);
    text.parse().map_err(|_| HttpError::bad_request(invalid))
}

/// The parameters of a request.
pub fn query(request: &Request) -> Result<Query, HttpError> {
    Query::parse(request.uri().query()).map_err(|_| HttpError::bad_request("INVALID_REQUEST"))
}

/// The topic that a request names, with the code for an invalid name: nsqd has two. A name that is given and empty is
/// invalid.
pub fn topic_argument(query: &Query, invalid: &'static str) -> Result<TopicName, HttpError> {
    let name = query.get("topic").ok_or(HttpError::bad_request("MISSING_ARG_TOPIC"))?;
    TopicName::try_from(name).map_err(|_| HttpError::bad_request(invalid))
}

/// The channel that a request names.
pub fn channel_argument(query: &Query) -> Result<ChannelName, HttpError> {
    let name = query
        .get("channel")
        .ok_or(HttpError::bad_request("MISSING_ARG_CHANNEL"))?;
    ChannelName::try_from(name).map_err(|_| HttpError::bad_request("INVALID_ARG_CHANNEL"))
}
