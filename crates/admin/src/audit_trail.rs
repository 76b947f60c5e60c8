//! The audit trail: a protected topic into which nodes publish what administrators ask.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use nsquorum_api::v1::{About, AuditRecord};
use nsquorum_api::{ErrorCode, Timestamp, TopicChange};
use nsquorum_broker::Broker;
use nsquorum_display::shortened;
use nsquorum_environment::Monotonic;
use nsquorum_http::{AuditEntry, Auditor, Occasion};
use nsquorum_protocol::TopicName;
use nsquorum_topic::{LogTime, NewMessage};
use parking_lot::Mutex;

/// 400 days: a year's audit still finds the year's first day.
const KEEP: &str = "9600h";
const RECORDED_WITHIN: Duration = Duration::from_secs(5);
/// A page asks every two seconds. The same read by the same caller is recorded once in this time.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(600);
const READS_MAX: usize = 1000;
/// So many refusals of each name and kind are recorded in a minute. Strangers count as one name. The metrics have all.
const REFUSALS_MAX: u32 = 20;
const REFUSED_NAMES_MAX: usize = 1000;
const RELEASE_EVERY: Duration = Duration::from_secs(3600);
const TEXT_CHARS_MAX: usize = 2000;
/// The command of a permitted change may name a thousand messages.
const COMMAND_CHARS_MAX: usize = 32_000;

/// See the module documentation.
pub struct AuditTrail {
    broker: Broker,
    topic: TopicName,
    node: String,
    /// Reads the common name of a certificate.
    common_name: fn(&[u8]) -> Option<String>,
    /// When reads were recorded, by caller and request.
    reads: Mutex<BTreeMap<String, Monotonic>>,
    /// When the present minute began, and its refusals.
    refusals: Mutex<(Monotonic, BTreeMap<String, u32>)>,
}

impl AuditTrail {
    /// From now on clients cannot publish to the topic. It is created with its first record. `node` is this
    /// node's name.
    pub fn new(broker: Broker, topic: TopicName, node: String, common_name: fn(&[u8]) -> Option<String>) -> Self {
        broker.reserve_for_audit(topic.clone());
        Self {
            broker,
            topic,
            node,
            common_name,
            reads: Mutex::default(),
            refusals: Mutex::new((Monotonic::START, BTreeMap::new())),
        }
    }

    /// Lets records expire although no channel reads them. Runs until it is dropped.
    pub async fn expire(&self) {
        loop {
            tokio::time::sleep(RELEASE_EVERY).await;
            if self.broker.has_topic(&self.topic) {
                // The next hour, or another node, makes up for a failure.
                drop(self.broker.administer(&self.topic, TopicChange::Release).await);
            }
        }
    }

    /// A topic without `keep` is new, or was made by a client. One with it is as an operator wants it.
    async fn prepare(&self) -> Result<(), nsquorum_api::Error> {
        let shown = match self.broker.settings(&self.topic).await {
            Err(error) if error.code == ErrorCode::TopicNotFound => None,
            shown => Some(shown?),
        };
        let value = |name: &str| shown.as_ref().and_then(|shown| shown.settings.get(name)?.as_deref());
        if value("keep").is_some() || value("protect") == Some("on") {
            return Ok(());
        }
        let settings = [("keep", KEEP), ("protect", "on")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let change = TopicChange::Configure {
            channel: None,
            settings: settings.into(),
            force: false,
        };
        self.broker.administer(&self.topic, change).await
    }

    async fn store(&self, request: &mut AuditEntry, status: Option<u16>, what_chars_max: usize) -> Result<(), String> {
        if request.request.is_empty() {
            request.request = format!("{:016x}", self.broker.environment().random.next());
            self.prepare().await.map_err(|error| error.to_string())?;
        }
        let (now, text) = (self.broker.wall_time().as_nanos(), |text: &str| {
            shortened(text, TEXT_CHARS_MAX).into_owned()
        });
        let certified = || (self.common_name)(request.client.certificate.as_deref()?);
        let asked = format!("{} {}?{}", request.method, request.path, request.query);
        let record = AuditRecord {
            request: request.request.clone(),
            time: Timestamp(now),
            node: self.node.clone(),
            address: request.client.ip.map(|ip| ip.to_string()),
            identity: request
                .identity
                .clone()
                .filter(|name| !name.is_empty())
                .or_else(certified)
                .as_deref()
                .map(text),
            method: request.method.clone(),
            path: text(&request.path),
            query: text(&request.query),
            what: shortened(
                request.what.as_deref().unwrap_or(asked.trim_end_matches('?')),
                what_chars_max,
            )
            .into_owned(),
            subject: About {
                topic: request.about.topic.as_deref().map(text),
                channel: request.about.channel.as_deref().map(text),
            },
            reason: request.reason.as_deref().map(text),
            status,
            effect: request.effect.take(),
        };
        let body = Bytes::from(serde_json::to_vec(&record).expect("a record is plain data"));
        let message = NewMessage::new(body, LogTime::new(now));
        self.broker
            .publish(&self.topic, vec![message], None)
            .receipt()
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    }

    fn may_record_refusal(&self, request: &AuditEntry, now: Monotonic) -> bool {
        let mut minute = self.refusals.lock();
        if now.since(minute.0) >= Duration::from_secs(60) {
            *minute = (now, BTreeMap::new());
        }
        let kind = match request.path.as_str() {
            "/pub" | "/mpub" | "PUB" | "MPUB" | "DPUB" => "publish",
            "/receive" | "/settle" | "/failure" | "SUB" => "consume",
            "/api/v1/sign-in" => "sign-in",
            _ => &request.method,
        };
        let name = request
            .identity
            .as_deref()
            .filter(|_| minute.1.len() < REFUSED_NAMES_MAX)
            .unwrap_or_default();
        let count = minute.1.entry(format!("{kind} {name:.200}")).or_default();
        *count = count.saturating_add(1);
        *count <= REFUSALS_MAX
    }

    fn remember_read(&self, read: String, now: Monotonic) {
        let mut reads = self.reads.lock();
        if reads.len() >= READS_MAX {
            reads.clear();
        }
        reads.insert(read, now);
    }
}

impl Auditor for AuditTrail {
    fn record<'a>(&'a self, request: &'a mut AuditEntry, occasion: Occasion) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let now = self.broker.environment().clock.now();
            let read = format!(
                "{:?} {:?} {} {}",
                request.client.ip, request.identity, request.path, request.query
            );
            let was_read = || {
                self.reads
                    .lock()
                    .get(&read)
                    .is_some_and(|at| now.since(*at) < READ_AGAIN_AFTER)
            };
            let status = match occasion {
                Occasion::Read if was_read() => return true,
                Occasion::Refused(_) if !self.may_record_refusal(request, now) => return true,
                Occasion::Change | Occasion::Read => None,
                Occasion::Changed(status) | Occasion::Refused(status) => Some(status.as_u16()),
            };
            // Whoever overrides the trail must not wait for it so long that the own request runs out of time.
            let time_max = if request.unaudited {
                RECORDED_WITHIN / 5
            } else {
                RECORDED_WITHIN
            };
            let chars_max = match occasion {
                Occasion::Change | Occasion::Changed(_) if request.what.is_some() => COMMAND_CHARS_MAX,
                _ => TEXT_CHARS_MAX,
            };
            let stored = tokio::time::timeout(time_max, self.store(request, status, chars_max)).await;
            let Err(cause) = stored.unwrap_or_else(|_| Err("it took too long".to_owned())) else {
                if occasion == Occasion::Read && read.len() <= TEXT_CHARS_MAX {
                    self.remember_read(read, now);
                }
                return true;
            };
            let (path, query, what) = (
                &request.path,
                shortened(&request.query, 200),
                request.what.as_deref().map(|what| shortened(what, 200)),
            );
            tracing::warn!(cause, ?path, ?query, ?what, client = ?request.client.ip, ?occasion, goes_on = request.unaudited, "an audit record is not stored");
            if request.unaudited && status.is_none() {
                metrics::counter!("nsquorum_unaudited_requests_total").increment(1);
            }
            request.unaudited
        })
    }
}
