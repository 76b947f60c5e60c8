//! The routes that show messages. The leader hands out pages of them, and this node looks through those.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::v1::{
    Found, FoundBy, GetBody, GetFound, GetMessage, GetMessages, Hit, MessageDetail, Messages, Role, Whereabouts,
};
use nsquorum_api::{Error, ErrorCode, Id, MESSAGES_MAX, Message, MessageState, Peek, Position};
use nsquorum_http::Request;
use nsquorum_monitor::limit_of;
use nsquorum_protocol::{ChannelName, TopicName};
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::invalid;
use crate::admin::Admin;

const SCAN_BYTES_MAX: u64 = 64 << 20;
const SCAN_TIME_MAX: Duration = Duration::from_secs(2);
/// Of each body in a list, and of a single one.
const LISTED_BYTES_MAX: usize = 256;
const SHOWN_BYTES_MAX: usize = 64 << 10;
const CHANNELS_MAX: usize = 50;
const HITS_MAX: usize = 20;

pub(super) fn topic_name(name: &str) -> Result<TopicName, Error> {
    name.parse()
        .map_err(|why| ErrorCode::InvalidArgTopic.because(format!("topic: {why:.200}")))
}

pub(super) fn channel_name(name: &str) -> Result<ChannelName, Error> {
    name.parse()
        .map_err(|why| ErrorCode::InvalidArgChannel.because(format!("channel: {why:.200}")))
}

fn cut(mut message: Message, bytes_max: usize) -> Message {
    message.body = message.body[..message.body.len().min(bytes_max)].to_vec();
    message
}

/// The text of the field at a JSON pointer. No number is converted.
fn field(body: &[u8], pointer: &str) -> Option<String> {
    let mut value: &RawValue = serde_json::from_slice(body).ok()?;
    for part in pointer.split('/').skip(1) {
        let (name, text) = (part.replace("~1", "/").replace("~0", "~"), value.get());
        value = match serde_json::from_str::<std::collections::BTreeMap<String, &RawValue>>(text) {
            Ok(fields) => fields.get(&name)?,
            Err(_) => serde_json::from_str::<Vec<&RawValue>>(text)
                .ok()?
                .get(name.parse::<usize>().ok()?)?,
        };
    }
    Some(serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned()))
}

/// `wanted` is text in the body, a key or the failure reason, or `/pointer=value`.
fn matches(message: &Message, wanted: &str) -> bool {
    let by_field = wanted.split_once('=').filter(|(pointer, _)| pointer.starts_with('/'));
    let mut keys = message.dedup_key.iter().chain(&message.order_key);
    by_field.is_some_and(|(pointer, value)| field(&message.body, pointer).as_deref() == Some(value))
        || String::from_utf8_lossy(&message.body).contains(wanted)
        || keys.any(|key| key.contains(wanted))
        || message
            .failure
            .as_ref()
            .is_some_and(|failure| failure.reason.contains(wanted))
}

/// What is left of the bounds of one request.
pub(super) struct Budget {
    until: Instant,
    bytes: u64,
    scanned: u64,
}

impl Budget {
    pub(super) fn new() -> Self {
        Self {
            until: Instant::now() + SCAN_TIME_MAX,
            bytes: 0,
            scanned: 0,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes >= SCAN_BYTES_MAX || Instant::now() >= self.until
    }
}

/// What a message must be like, and how many of them are wanted.
#[derive(Clone, Default)]
struct Wanted {
    text: Option<String>,
    order_key: Option<String>,
    limit: usize,
}

impl Admin {
    async fn one(&self, topic: &TopicName, peek: Peek) -> Result<Message, Error> {
        self.broker
            .peek(topic, peek)
            .await?
            .pop()
            .ok_or_else(|| ErrorCode::MessageNotFound.because("there is no such message"))
    }

    /// The id of a topic's next message.
    pub(super) async fn next_id(&self, topic: &TopicName) -> Result<u64, Error> {
        let (snapshot, ..) = self.monitor.fetch(Some(topic.as_str()), None).await?;
        let is_current = snapshot.topic(topic.as_str())?.0.current;
        let figures = snapshot.figures(topic.as_str()).filter(|_| is_current);
        Ok(figures
            .ok_or_else(|| ErrorCode::Unavailable.because(format!("no leader of {topic} answers")))?
            .next_id)
    }

    async fn scan(
        &self,
        topic: &TopicName,
        mut peek: Peek,
        wanted: Wanted,
        budget: &mut Budget,
    ) -> Result<Messages, Error> {
        let is_search = wanted.text.is_some() || wanted.order_key.is_some();
        let mut messages = Vec::new();
        let next = loop {
            // One more tells whether there is a next page.
            let count = if is_search {
                MESSAGES_MAX
            } else {
                MESSAGES_MAX.min((wanted.limit + 1 - messages.len()) as u64)
            };
            let page = self.broker.peek(topic, Peek { count, ..peek.clone() }).await?;
            let Some(behind) = page.last().map(|last| Id(last.id.0.saturating_add(1))) else {
                break None;
            };
            budget.scanned += page.len() as u64;
            budget.bytes += page.iter().map(|message| message.body.len() as u64).sum::<u64>();
            let Wanted { text, order_key, .. } = wanted.clone();
            let sift = move || {
                let of_key = page
                    .into_iter()
                    .filter(|message| order_key.is_none() || message.order_key == order_key);
                let fitting = of_key.filter(|message| text.as_ref().is_none_or(|text| matches(message, text)));
                fitting
                    .map(|message| cut(message, LISTED_BYTES_MAX))
                    .collect::<Vec<_>>()
            };
            messages.extend(self.broker.environment().run_blocking(sift).await);
            if messages.len() > wanted.limit || budget.is_spent() {
                break Some(messages.get(wanted.limit).map_or(behind, |message| message.id));
            }
            peek.from = Position::Id(behind);
        };
        messages.truncate(wanted.limit);
        Ok(Messages {
            messages,
            scanned: budget.scanned,
            next,
        })
    }

    pub(super) async fn messages_of(&self, query: GetMessages) -> Result<Messages, Error> {
        let (topic, limit) = (topic_name(&query.topic)?, limit_of(query.limit)?);
        let channel = query.channel.as_deref().map(channel_name).transpose()?;
        if query.state.is_some() && channel.is_none() {
            return Err(ErrorCode::MissingArgChannel.because("a state needs a channel"));
        }
        let from = match query
            .from
            .as_deref()
            .map_or(Ok(Position::Begin), str::parse)
            .map_err(invalid)?
        {
            Position::End => Position::Id(Id(self.next_id(&topic).await?.saturating_sub(limit as u64))),
            from => from,
        };
        let wanted = Wanted {
            text: query.matching.filter(|text| !text.is_empty()),
            order_key: query.order_key,
            limit,
        };
        // The semaphore is never closed.
        let _scan = self.scans.acquire().await.ok();
        self.scan(
            &topic,
            Peek {
                channel,
                state: query.state,
                from,
                ..Peek::default()
            },
            wanted,
            &mut Budget::new(),
        )
        .await
    }

    pub(super) async fn message_detail(&self, query: GetMessage, request: &Request) -> Result<MessageDetail, Error> {
        let topic = topic_name(&query.topic)?;
        if query.id.is_some() == query.key.is_some() {
            return Err(invalid("give either id or key"));
        }
        let peek = Peek {
            id: query.id,
            dedup_key: query.key.map(String::into_bytes),
            ..Peek::default()
        };
        let message = cut(self.one(&topic, peek).await?, SHOWN_BYTES_MAX);
        let names = self.broker.channels(&topic).await;
        let names = names.ok_or_else(|| ErrorCode::Unavailable.because(format!("no leader of {topic} answers")))?;
        let (budget, mut channels) = (Budget::new(), Vec::new());
        for name in names.iter().take(CHANNELS_MAX) {
            let peek = Peek {
                channel: Some(name.clone()),
                id: Some(message.id),
                ..Peek::default()
            };
            let there = if budget.is_spent() {
                None
            } else {
                self.one(&topic, peek).await.ok()
            };
            let source = name
                .as_str()
                .strip_suffix(".dead")
                .filter(|source| names.iter().any(|other| other.as_str() == *source));
            // The view of dead letters says nothing that its channel does not.
            if source.is_none() || !self.is_view(&topic, name).await {
                let there = there.as_ref();
                channels.push(Whereabouts {
                    channel: name.to_string(),
                    state: there.and_then(|there| there.state),
                    attempts: there.and_then(|there| there.attempts),
                    death: there.and_then(|there| there.death.clone()),
                    parked: there.and_then(|there| there.parked),
                    due: there
                        .filter(|there| there.state == Some(MessageState::Deferred))
                        .and_then(|there| there.due),
                    failure: there.and_then(|there| there.failure.clone()),
                    withdrawn: there.is_some_and(|there| there.withdrawn),
                });
            }
        }
        // The right to publish to a topic does not cover what its consumers say.
        if channels.iter().any(|place| place.failure.is_some()) && self.access.me(request).await.role < Role::Reader {
            channels.iter_mut().for_each(|place| place.failure = None);
        }
        Ok(MessageDetail {
            topic: query.topic,
            message,
            channels,
        })
    }

    /// Only a view has a name such as this and takes no settings.
    async fn is_view(&self, topic: &TopicName, channel: &ChannelName) -> bool {
        let settings = self.settings_of(topic.as_str()).await;
        settings.is_some_and(|settings| !settings.channels.contains_key(channel.as_str()))
    }

    pub(super) async fn whole_body(&self, query: GetBody) -> Result<Bytes, Error> {
        let id = Some(query.id.ok_or_else(|| invalid("id is missing"))?);
        let message = self
            .one(&topic_name(&query.topic)?, Peek { id, ..Peek::default() })
            .await?;
        let is_whole = message.body.len() as u64 == message.size;
        is_whole
            .then(|| message.body.into())
            .ok_or_else(|| invalid("the body is too long to peek at: consume it"))
    }

    pub(super) async fn find(&self, query: GetFound) -> Result<Found, Error> {
        let q = Some(query.q.trim())
            .filter(|q| !q.is_empty())
            .ok_or_else(|| invalid("q is empty"))?;
        let snapshot = self.monitor.snapshot().await?;
        let mut complete = true;
        let topics: Vec<TopicName> = match &query.topic {
            Some(topic) => vec![topic_name(topic)?],
            None => {
                let audit = self.monitor.settings().audit_topic.as_ref();
                let all = snapshot.topics.iter().filter(|row| Some(&row.topic) != audit);
                let (mut led, unled): (Vec<_>, Vec<_>) = all.partition(|row| row.leader.is_some());
                complete = unled.is_empty();
                // Short logs first, so that one long log does not use the scan up.
                led.sort_by_key(|row| row.bytes);
                led.iter().filter_map(|row| row.topic.parse().ok()).collect()
            }
        };
        let _scan = self.scans.acquire().await.ok();
        let (mut budget, mut hits) = (Budget::new(), Vec::<Hit>::new());
        for by in [FoundBy::Id, FoundBy::Key, FoundBy::Text] {
            for topic in &topics {
                if budget.is_spent() || hits.len() >= HITS_MAX {
                    complete = false;
                    break;
                }
                let has_key = snapshot
                    .figures(topic.as_str())
                    .is_none_or(|figures| figures.has_dedup_key);
                let found = match (by, q.parse().ok()) {
                    (FoundBy::Id, id @ Some(_)) => self.broker.peek(topic, Peek { id, ..Peek::default() }).await,
                    (FoundBy::Key, _) if has_key => {
                        self.broker
                            .peek(
                                topic,
                                Peek {
                                    dedup_key: Some(q.into()),
                                    ..Peek::default()
                                },
                            )
                            .await
                    }
                    (FoundBy::Text, _) => {
                        let wanted = Wanted {
                            text: Some(q.to_owned()),
                            order_key: None,
                            limit: HITS_MAX,
                        };
                        let scanned = self.scan(topic, Peek::default(), wanted, &mut budget).await;
                        scanned
                            .inspect(|scanned| complete &= scanned.next.is_none())
                            .map(|scanned| scanned.messages)
                    }
                    _ => continue,
                };
                let found = match found {
                    Err(error) if error.code == ErrorCode::MessageNotFound => continue,
                    Err(error) if query.topic.is_some() => return Err(error),
                    found => found.inspect_err(|_| complete = false).unwrap_or_default(),
                };
                for message in found {
                    if !hits
                        .iter()
                        .any(|hit| hit.message.id == message.id && hit.topic == topic.as_str())
                    {
                        hits.push(Hit {
                            topic: topic.to_string(),
                            by,
                            message: cut(message, LISTED_BYTES_MAX),
                        });
                    }
                }
            }
        }
        complete &= hits.len() <= HITS_MAX;
        hits.truncate(HITS_MAX);
        Ok(Found {
            hits,
            scanned: budget.scanned,
            complete,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_compared_as_it_is_written() {
        let body = br#"{"total": 1190.00, "lines": [{"a/b": "x"}]}"#;
        let found = ["/total", "/lines/0/a~1b", "/lines/1"].map(|pointer| field(body, pointer));
        assert_eq!(found, [Some("1190.00".to_owned()), Some("x".to_owned()), None]);
    }
}
