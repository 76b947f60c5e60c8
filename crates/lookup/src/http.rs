//! nsqlookupd's HTTP interface.
//!
//! Answers are what the node itself has, if there is one, and after it what has registered. What is created at a node
//! is created in its cluster; without one it is a key, which consumers find although nobody produces. Deleting touches
//! registrations only: tools send the real deletion to the producers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use nsquorum_access::{Refusal, Target};
use nsquorum_broker::{Broker, Error, ErrorCode};
use nsquorum_http::{
    Access, AuditEntry, Effect, HttpError, Method, Query, Recording, Reply, Request, Resolution, Response, RouteOfNsq,
    RoutedReply, Service, StatusCode, names_in, refusal_response,
};
use nsquorum_protocol::{ChannelName, TopicName};
use tokio::sync::Semaphore;

use crate::answers::{LookupAnswer, NodeAnswer, NodesAnswer};
use crate::own::OwnNode;
use crate::registrations::{Full, Place};
use crate::routes::{Endpoint, ROUTER};
use crate::{Directory, ProducerDescription};

type HttpResult = Result<Reply, HttpError>;

/// Answers about everything that are made at the same time: each takes a processor, and publishes need one too.
const REPORTS_MAX: usize = 1;
/// The longest page of /debug.
const DEBUG_BYTES_MAX: usize = 32 << 20;

/// Answers nsqlookupd's HTTP requests.
#[derive(Clone)]
pub struct LookupFrontend {
    directory: Directory,
    /// `None`: a lookup service without a node.
    own: Option<OwnNode>,
    version: String,
    access: Access,
    reports: Arc<Semaphore>,
    is_public: bool,
}

impl LookupFrontend {
    /// Discovery of the topics of `broker`, at `producer`, which is this node, and at the other nodes that hold them;
    /// and of what has registered in `directory`.
    pub fn of_node(directory: Directory, broker: Broker, producer: ProducerDescription, access: Access) -> Self {
        Self {
            access,
            directory,
            version: producer.version.clone(),
            own: Some(OwnNode::new(broker, producer)),
            reports: Arc::new(Semaphore::new(REPORTS_MAX)),
            is_public: true,
        }
    }

    /// Discovery of what has registered in `directory`.
    pub fn alone(directory: Directory, version: String, access: Access) -> Self {
        Self {
            access,
            directory,
            own: None,
            version,
            reports: Arc::new(Semaphore::new(REPORTS_MAX)),
            is_public: true,
        }
    }

    /// Whether it shows names to everybody, as nsqlookupd does. Otherwise a caller needs what `/stats` needs.
    pub fn with_public_names(self, is_public: bool) -> Self {
        Self { is_public, ..self }
    }

    /// The method and the path of every route.
    pub fn routes() -> impl Iterator<Item = (Method, &'static str)> {
        ROUTER.routes()
    }

    /// Makes an answer about everything, on a thread where that may take long. The others wait for their turn, also if
    /// nobody waits for this one any more.
    async fn report(&self, make: fn(&Self) -> HttpResult) -> HttpResult {
        // The semaphore is never closed.
        let turn = Arc::clone(&self.reports).acquire_owned().await.ok();
        let frontend = self.clone();
        let made = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            make(&frontend)
        });
        made.await.map_err(|_| HttpError::internal("INTERNAL_ERROR"))?
    }

    async fn answer(&self, endpoint: Endpoint, request: &Request) -> HttpResult {
        let arguments = Query::parse(request.uri().query()).map_err(|_| HttpError::bad_request("INVALID_REQUEST"));
        match endpoint {
            Endpoint::Ping => Ok(Reply::Plain(StatusCode::OK, "OK".to_owned())),
            Endpoint::Info => Ok(Reply::Json(serde_json::json!({ "version": self.version }))),
            Endpoint::Debug => self.report(Self::debug).await,
            Endpoint::Lookup => self.lookup(&arguments?).await,
            Endpoint::Topics => self.report(Self::topics).await,
            Endpoint::Channels => {
                let channels = self.channels(&arguments?).await?;
                Ok(Reply::Json(serde_json::json!({ "channels": channels })))
            }
            Endpoint::Nodes => self.report(Self::nodes).await,
            Endpoint::CreateTopic => self.create(&topic(&arguments?)?, None).await,
            Endpoint::CreateChannel => {
                let arguments = arguments?;
                let topic = topic(&arguments)?;
                self.create(&topic, Some(channel(&arguments)?)).await
            }
            Endpoint::DeleteTopic => self.delete_topic(&arguments?),
            Endpoint::DeleteChannel => self.delete_channel(&arguments?).await,
            Endpoint::TombstoneTopic => self.tombstone(&arguments?).await,
        }
    }

    fn topics(&self) -> HttpResult {
        let mut topics: BTreeSet<TopicName> = self.own.iter().flat_map(OwnNode::topics).collect();
        self.directory
            .with_registrations(|registrations| topics.extend(registrations.topics().cloned()));
        let topics: Vec<&str> = topics.iter().map(TopicName::as_str).collect();
        Ok(Reply::Json(serde_json::json!({ "topics": topics })))
    }

    async fn channels_of(&self, topic: &TopicName) -> Vec<String> {
        let mut channels = BTreeSet::new();
        if let Some(own) = &self.own {
            channels.extend(own.channels(topic).await);
        }
        self.directory
            .with_registrations(|registrations| channels.extend(registrations.channels(topic).cloned()));
        channels.iter().map(ToString::to_string).collect()
    }

    /// What cannot be a topic's name has no channels.
    async fn channels(&self, arguments: &Query) -> Result<Vec<String>, HttpError> {
        match TopicName::try_from(given(arguments, "topic", "MISSING_ARG_TOPIC")?) {
            Ok(topic) => Ok(self.channels_of(&topic).await),
            Err(_) => Ok(Vec::new()),
        }
    }

    async fn lookup(&self, arguments: &Query) -> HttpResult {
        let name = given(arguments, "topic", "MISSING_ARG_TOPIC")?;
        let unknown = HttpError::not_found("TOPIC_NOT_FOUND");
        let topic = TopicName::try_from(name).map_err(|_| unknown)?;
        let is_registered = self
            .directory
            .with_registrations(|registrations| registrations.has_topic(&topic));
        if !is_registered && !self.own.as_ref().is_some_and(|own| own.has_topic(&topic)) {
            return Err(unknown);
        }
        let channels = self.channels_of(&topic).await;
        let mut producers: Vec<ProducerDescription> = self.own.iter().flat_map(|own| own.producers(&topic)).collect();
        let now = self.directory.now();
        self.directory.with_registrations(|registrations| {
            for producer in registrations.producers(&topic, now) {
                // A node that registers with its own cluster is listed already.
                if !producers.iter().any(|known| known.is_same_place(producer)) {
                    producers.push(producer.clone());
                }
            }
        });
        Reply::serialized(&LookupAnswer { channels, producers })
    }

    fn nodes(&self) -> HttpResult {
        let mut nodes = self.own.as_ref().map(OwnNode::nodes).unwrap_or_default();
        let now = self.directory.now();
        for node in self
            .directory
            .with_registrations(|registrations| registrations.nodes(now))
        {
            if !nodes.iter().any(|known| known.producer.is_same_place(&node.producer)) {
                nodes.push(node);
            }
        }
        Reply::serialized(&NodesAnswer {
            producers: nodes.into_iter().map(NodeAnswer::from).collect(),
        })
    }

    fn debug(&self) -> HttpResult {
        let now = self.directory.now();
        let mut places: BTreeMap<String, Vec<Place>> = self.own.as_ref().map(|own| own.places(now)).unwrap_or_default();
        let too_many = HttpError::unavailable("TOO_MANY_REGISTRATIONS");
        let registered = self
            .directory
            .with_registrations(|registrations| registrations.places());
        for (key, more) in registered.map_err(|Full| too_many)? {
            places.entry(key).or_default().extend(more);
        }
        let mut page = BoundedPage(Vec::new());
        serde_json::to_writer(&mut page, &places).map_err(|_| too_many)?;
        Ok(Reply::RawJson(page.0))
    }

    async fn create(&self, topic: &TopicName, channel: Option<ChannelName>) -> HttpResult {
        match &self.own {
            Some(own) => own.create(topic, channel).await.map_err(unavailable)?,
            None => self
                .directory
                .with_registrations(|registrations| registrations.create(topic, channel.as_ref()))
                .map_err(|Full| HttpError::unavailable("TOO_MANY_REGISTRATIONS"))?,
        }
        Ok(Reply::Empty)
    }

    fn delete_topic(&self, arguments: &Query) -> HttpResult {
        if let Ok(topic) = TopicName::try_from(given(arguments, "topic", "MISSING_ARG_TOPIC")?) {
            self.directory
                .with_registrations(|registrations| registrations.delete_topic(&topic));
        }
        Ok(Reply::Empty)
    }

    async fn delete_channel(&self, arguments: &Query) -> HttpResult {
        let topic = topic(arguments)?;
        let channel = channel(arguments)?;
        let mut was_there = self
            .directory
            .with_registrations(|registrations| registrations.delete_channel(&topic, &channel));
        if let Some(own) = &self.own {
            was_there |= own.channels(&topic).await.contains(&channel);
        }
        if was_there {
            Ok(Reply::Empty)
        } else {
            Err(HttpError::not_found("CHANNEL_NOT_FOUND"))
        }
    }

    async fn tombstone(&self, arguments: &Query) -> HttpResult {
        let topic = given(arguments, "topic", "MISSING_ARG_TOPIC")?;
        let node = given(arguments, "node", "MISSING_ARG_NODE")?;
        let Ok(topic) = TopicName::try_from(topic) else {
            return Ok(Reply::Empty);
        };
        let now = self.directory.now();
        self.directory
            .with_registrations(|registrations| registrations.tombstone(&topic, node, now));
        if let Some(own) = &self.own {
            let lifetime = self.directory.lifetimes().tombstone_lifetime;
            own.tombstone(&topic, node, lifetime).await.map_err(unavailable)?;
        }
        Ok(Reply::Empty)
    }
}

impl Service for LookupFrontend {
    async fn handle(&self, request: &mut Request) -> Response {
        match ROUTER.resolve(request.method(), request.uri().path()) {
            Resolution::Endpoint(endpoint) => {
                self.access.identify(request);
                request.extensions_mut().insert(RouteOfNsq);
                let names = names_in(request.uri().query());
                let names = Target::from(&names);
                let need = if self.is_public {
                    endpoint.need(names)
                } else {
                    endpoint.private_need(names)
                };
                let describe = || AuditEntry::of(request, need);
                let permit = match self.access.permit(request, need, Recording::Usual, describe).await {
                    Ok(permit) => permit,
                    Err(refusal) => return refusal_response(&without_https_port(refusal)),
                };
                let response = match self.answer(endpoint, request).await {
                    Ok(reply) => reply.into_response(),
                    Err(error) => error.into_response(),
                };
                // These forget registrations, and delete no message.
                let deletes = matches!(endpoint, Endpoint::DeleteTopic | Endpoint::DeleteChannel);
                let effect = Effect {
                    skipped: deletes && response.status().is_success(),
                    ..Effect::default()
                };
                permit.answered(response.status(), Some(effect)).await;
                response
            }
            routed => RoutedReply::of(routed, request),
        }
    }
}

/// Up to [`DEBUG_BYTES_MAX`].
struct BoundedPage(Vec<u8>);

impl io::Write for BoundedPage {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > DEBUG_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Tools must not be sent to the HTTPS port: there `/topic/delete` deletes messages, and not only registrations.
fn without_https_port(refusal: Refusal) -> Refusal {
    match refusal {
        Refusal::NoCertificate { .. } => Refusal::NoCertificate { https_port: 0 },
        other => other,
    }
}

/// A parameter that may be empty, but must be there.
fn given<'a>(arguments: &'a Query, name: &str, missing: &'static str) -> Result<&'a [u8], HttpError> {
    arguments.get(name).ok_or(HttpError::bad_request(missing))
}

fn topic(arguments: &Query) -> Result<TopicName, HttpError> {
    let name = given(arguments, "topic", "MISSING_ARG_TOPIC")?;
    TopicName::try_from(name).map_err(|_| HttpError::bad_request("INVALID_ARG_TOPIC"))
}

fn channel(arguments: &Query) -> Result<ChannelName, HttpError> {
    let name = given(arguments, "channel", "MISSING_ARG_CHANNEL")?;
    ChannelName::try_from(name).map_err(|_| HttpError::bad_request("INVALID_ARG_CHANNEL"))
}

fn unavailable(error: Error) -> HttpError {
    if error.code.status() == ErrorCode::Protected.status() {
        // Only the name of a channel is ever refused here: one for dead letters, or an ephemeral one.
        return HttpError::bad_request("INVALID_ARG_CHANNEL");
    }
    tracing::warn!(%error, "an administrative request to the lookup service failed");
    HttpError::unavailable("UNAVAILABLE")
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use nsquorum_environment::Environment;
    use nsquorum_http::StopSource;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use crate::Lifetimes;

    async fn ask(at: SocketAddr, path: &str) -> TcpStream {
        let mut stream = TcpStream::connect(at).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn status(mut stream: TcpStream) -> String {
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer.lines().next().unwrap().to_owned()
    }

    /// Sixteen clients that asked for /debug again and again once made the publishes of all others slow.
    #[tokio::test]
    async fn answers_about_everything_wait_for_their_turn_and_others_do_not() {
        let directory = Directory::new(Environment::system(), Lifetimes::default());
        let frontend = LookupFrontend::alone(directory, "1.3.0".to_owned(), Access::of_nsqd());
        let turn = Arc::clone(&frontend.reports).acquire_owned().await.unwrap();
        let listener = nsquorum_http::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let (_stop, stopped) = StopSource::new();
        tokio::spawn(nsquorum_http::serve(listener, Arc::new(frontend), stopped));

        let mut waiting = Vec::new();
        for path in ["/topics", "/nodes", "/debug"] {
            waiting.push(ask(address, path).await);
        }
        assert_eq!(status(ask(address, "/ping").await).await, "HTTP/1.1 200 OK");
        let unknown = status(ask(address, "/lookup?topic=t").await).await;
        assert_eq!(unknown, "HTTP/1.1 404 Not Found");
        for stream in &waiting {
            assert!(stream.try_read(&mut [0]).is_err(), "another report is being made");
        }
        drop(turn);
        for stream in waiting {
            assert_eq!(status(stream).await, "HTTP/1.1 200 OK");
        }
    }

    #[test]
    fn a_page_has_an_end() {
        let mut page = BoundedPage(vec![0; DEBUG_BYTES_MAX - 2]);
        assert!(serde_json::to_writer(&mut page, &10).is_ok());
        assert!(serde_json::to_writer(&mut page, &1).is_err());
    }
}
