//! GET /api/v1/find. A search passes all topics once for each [`Stage`]. Its whole state is in the cursor, so any node
//! goes on with it, and it ends when nobody asks for the next page.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use nsquorum_access::Need;
use nsquorum_api::v1::{Found, FoundBy, GetFound, Hit, Suggestion};
use nsquorum_api::{Error, ErrorCode, Id, Message, Peek};
use nsquorum_broker::{SearchPlace, Sifted};
use nsquorum_display::counted;
use nsquorum_http::{Request, account_of};
use nsquorum_keys::SearchText;
use nsquorum_protocol::TopicName;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::budget::Budget;
use super::messages::{LISTED_BYTES_MAX, cut, topic_name};
use super::{invalid, to_bytes};
use crate::admin::Admin;

/// So many topics are searched last, if they have so many bytes. The cursor names them, since sizes change.
const LARGE_TOPICS_MAX: usize = 16;
const LARGE_BYTES_MIN: u64 = 1 << 20;
const SUGGESTIONS_MAX: usize = 5;
const FEW_TOPICS_MAX: usize = 5;
/// A page ends after so many bodies, also if it has time left.
const SCANNED_MAX: u64 = 200_000;
/// How long a page that has a hit looks through further bodies.
const AFTER_HIT_MAX: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
enum Stage {
    #[default]
    Id,
    Key,
    /// Before the other parts, if the text could be the year or the type of thousands of invoices.
    Numbers,
    KeyParts,
    /// Behind the keys, because every topic has the id 17.
    ShortId,
    Bodies,
    /// In place of [`Self::ShortId`] among many topics, whose ids would bury all other hits.
    LateShortId,
    /// Only if nothing was found.
    Similar,
    End,
}

fn could_be_year_or_type(text: &str) -> bool {
    (3..=4).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Cursor {
    large: Vec<String>,
    stage: Stage,
    has_many_topics: bool,
    /// Empty before the first one.
    topic: String,
    /// `None` once the stage has passed this topic.
    place: Option<SearchPlace>,
    /// Its hits that are yet to be shown.
    ids: BTreeSet<Id>,
    scanned: u64,
    /// About so many of its bodies or keys are left; 0 if that is unknown.
    left: u64,
    gap: Option<String>,
    /// Whether a page had a hit that is no short id.
    #[serde(default)]
    has_hit: bool,
    #[serde(default)]
    suggestions: Vec<Suggestion>,
}

impl Cursor {
    fn rank<'a>(&self, topic: &'a str) -> (Option<usize>, &'a str) {
        (self.large.iter().position(|large| large == topic), topic)
    }

    /// Goes to the next of these topics, or to the next stage.
    fn advance(&mut self, topics: &[TopicName], text: &str) {
        let next = topics.get(topics.partition_point(|topic| self.rank(topic.as_str()) <= self.rank(&self.topic)));
        (self.topic, self.ids, self.left) = (next.map(TopicName::to_string).unwrap_or_default(), BTreeSet::new(), 0);
        self.has_many_topics |= self.stage == Stage::Id && topics.len() > FEW_TOPICS_MAX;
        self.stage = match self.stage {
            stage if next.is_some() => stage,
            Stage::Id => Stage::Key,
            Stage::Key if could_be_year_or_type(text) => Stage::Numbers,
            Stage::Key | Stage::Numbers => Stage::KeyParts,
            Stage::KeyParts => Stage::ShortId,
            Stage::ShortId => Stage::Bodies,
            Stage::Bodies if self.has_many_topics => Stage::LateShortId,
            Stage::Bodies | Stage::LateShortId if !self.has_hit => Stage::Similar,
            Stage::Bodies | Stage::LateShortId | Stage::Similar | Stage::End => Stage::End,
        };
        self.place = next.map(|_| match self.stage {
            Stage::Bodies => SearchPlace::Bodies(Id(u64::MAX)),
            Stage::Numbers => SearchPlace::Numbers(Vec::new()),
            Stage::Similar => SearchPlace::Similar(Vec::new()),
            _ => SearchPlace::Keys(Vec::new()),
        });
    }

    /// The index is in the order of its keys, so the newest hits there are known only at its end.
    fn next_hit(&mut self) -> Option<Id> {
        let is_in_index = matches!(self.stage, Stage::Numbers | Stage::KeyParts | Stage::Similar);
        (!is_in_index || self.place.is_none()).then(|| self.ids.pop_last())?
    }

    fn take(&mut self, sifted: Sifted) {
        (self.place, self.left, self.scanned) = (sifted.next, sifted.left, self.scanned.saturating_add(sifted.scanned));
        self.ids.extend(sifted.ids);
        // Only of keys there can be more. The search of bodies finds the older ones.
        while self.ids.len() > Found::HITS_MAX {
            self.ids.pop_first();
        }
    }

    /// Takes a message that this stage has found.
    fn note(&mut self, message: Message, text: &str, hits: &mut Vec<Hit>) {
        if self.stage != Stage::Similar {
            let hit = hit(message, text, self);
            self.has_hit |= !hit.is_by_short_id(text);
            return add(hit, hits);
        }
        self.suggestions.extend(message.dedup_key.map(|key| Suggestion {
            topic: self.topic.clone(),
            id: message.id,
            key,
        }));
        if self.suggestions.len() >= SUGGESTIONS_MAX {
            self.stage = Stage::End;
        }
    }

    fn progress(&self) -> String {
        let is_in_keys = self.stage < Stage::Bodies || self.stage == Stage::Similar;
        match self.left {
            0 if is_in_keys => format!("in the keys of {}", self.topic),
            left if is_in_keys => format!(
                "in the keys of {}, with about {} left",
                self.topic,
                counted(left, "key")
            ),
            0 => format!("in {}", self.topic),
            left => format!("in {}, with up to {} left", self.topic, counted(left, "older message")),
        }
    }
}

fn may_read(request: &Request, topic: &str) -> bool {
    account_of(request).is_none_or(|account| account.allows(Need::Search(Some(topic))))
}

impl Admin {
    pub(super) async fn find(&self, query: GetFound, request: &Request) -> Result<Found, Error> {
        let text = Some(query.q.trim())
            .filter(|q| !q.is_empty())
            .ok_or_else(|| invalid("q is empty"))?;
        let budget = Budget::new();
        let _place = self.searches.enter().await?;
        let mut cursor = self.cursor_of(&query, request).await?;
        let (snapshot, audit) = (
            self.monitor.snapshot().await?,
            self.monitor.settings().audit_topic.as_deref(),
        );
        let mut topics = match &query.topic {
            Some(topic) => vec![topic_name(topic)?],
            None => self
                .broker
                .cluster()
                .topics()
                .into_iter()
                .filter(|topic| Some(topic.as_str()) != audit && may_read(request, topic.as_str()))
                .collect(),
        };
        topics.sort_by(|one, other| cursor.rank(one.as_str()).cmp(&cursor.rank(other.as_str())));
        let (mut hits, mut is_spent, mut hurry_at) = (Vec::<Hit>::new(), false, None);
        let scanned_max = cursor.scanned.saturating_add(SCANNED_MAX);
        while cursor.stage != Stage::End {
            // A caller may have made the cursor up, so it only chooses among these topics.
            let place = topics.binary_search_by_key(&cursor.rank(&cursor.topic), |topic| cursor.rank(topic.as_str()));
            let Some(topic) = place
                .ok()
                .map(|place| &topics[place])
                .filter(|_| cursor.place.is_some() || !cursor.ids.is_empty())
            else {
                cursor.advance(&topics, text);
                continue;
            };
            if is_spent || hits.len() == Found::HITS_MAX {
                break;
            }
            // Asking a topic without a leader takes seconds.
            let is_unled = query.topic.is_none()
                && snapshot
                    .topic(topic.as_str())
                    .is_ok_and(|(row, _)| row.leader.is_none());
            let step = match is_unled {
                true => Err(ErrorCode::Unavailable.because("it has no leader")),
                false => Box::pin(self.step(topic, text, &mut cursor)).await,
            };
            match step {
                Ok(Some(message)) => cursor.note(message, text, &mut hits),
                Ok(None)
                | Err(Error {
                    code: ErrorCode::MessageNotFound,
                    ..
                }) => {}
                Err(error) if query.topic.is_some() => return Err(error),
                Err(error) => {
                    let gap =
                        (error.code != ErrorCode::TopicNotFound).then(|| format!("{topic}: {:.200}", error.detail));
                    (cursor.gap, cursor.place, cursor.ids) = (cursor.gap.or(gap), None, BTreeSet::new());
                }
            }
            let is_hurried = cursor.stage == Stage::Bodies
                && cursor.left > 0
                && cursor.ids.is_empty()
                && !hits.is_empty()
                && *hurry_at.get_or_insert(Instant::now() + AFTER_HIT_MAX) <= Instant::now();
            is_spent = is_hurried || budget.is_spent() || cursor.scanned >= scanned_max;
        }
        let goes_on = cursor.stage != Stage::End;
        Ok(Found {
            hits,
            scanned: cursor.scanned,
            complete: !goes_on && cursor.gap.is_none(),
            next: goes_on.then(|| URL_SAFE_NO_PAD.encode(to_bytes(&cursor))),
            progress: goes_on.then(|| cursor.progress()),
            gap: cursor.gap,
            suggestions: if goes_on { Vec::new() } else { cursor.suggestions },
        })
    }

    async fn cursor_of(&self, query: &GetFound, request: &Request) -> Result<Cursor, Error> {
        if let Some(after) = &query.after {
            let cursor = URL_SAFE_NO_PAD
                .decode(after)
                .ok()
                .and_then(|json| serde_json::from_slice::<Cursor>(&json).ok());
            return cursor
                .filter(|cursor| cursor.large.len() <= LARGE_TOPICS_MAX && cursor.suggestions.len() <= SUGGESTIONS_MAX)
                .ok_or_else(|| invalid("after is not from a search"));
        }
        if query.topic.is_some() {
            return Ok(Cursor::default());
        }
        // A topic may just have been created through another node.
        let gap = self
            .broker
            .cluster()
            .catch_up()
            .await
            .err()
            .map(|error| format!("new topics: {:.200}", error.detail));
        let snapshot = self.monitor.snapshot().await?;
        let mut large: Vec<_> = snapshot
            .topics
            .iter()
            .filter(|row| row.bytes >= Some(LARGE_BYTES_MIN) && may_read(request, &row.topic))
            .collect();
        large.sort_by_key(|row| row.bytes);
        let large = large
            .iter()
            .rev()
            .take(LARGE_TOPICS_MAX)
            .rev()
            .map(|row| row.topic.clone())
            .collect();
        Ok(Cursor {
            large,
            gap,
            ..Cursor::default()
        })
    }

    /// Moves the cursor on, and returns a hit if one is due.
    async fn step(&self, topic: &TopicName, text: &str, cursor: &mut Cursor) -> Result<Option<Message>, Error> {
        let one = async |id, dedup_key| {
            Ok(self
                .broker
                .leaders()
                .peek(
                    topic,
                    Peek {
                        id,
                        dedup_key,
                        finds_given_up: true,
                        ..Peek::default()
                    },
                )
                .await?
                .pop())
        };
        if let id @ Some(_) = cursor.next_hit() {
            return one(id, None).await;
        }
        match (cursor.stage, cursor.place.take()) {
            (Stage::Id, _) => cursor.ids.extend(text.parse::<Id>()),
            (Stage::ShortId, _) if cursor.has_many_topics => {}
            (Stage::ShortId | Stage::LateShortId, _) if text.parse::<Id>().is_err() => {
                cursor.ids.extend(Id::typed(text))
            }
            (Stage::Key, _) => return one(None, Some(text.into())).await,
            (Stage::Numbers | Stage::KeyParts | Stage::Bodies | Stage::Similar, Some(place)) => {
                cursor.take(self.broker.leaders().sift(topic, text, place).await?)
            }
            _ => {}
        }
        Ok(None)
    }
}

/// A page has each message once. A hit by key or text replaces one by id, which `find` may not count as found.
fn add(new: Hit, hits: &mut Vec<Hit>) {
    match hits
        .iter_mut()
        .find(|hit| hit.message.id == new.message.id && hit.topic == new.topic)
    {
        Some(hit) if hit.by == FoundBy::Id => *hit = new,
        Some(_) => {}
        None => hits.push(new),
    }
}

fn hit(message: Message, text: &str, cursor: &Cursor) -> Hit {
    let by = match (cursor.stage, &message.dedup_key) {
        (Stage::Id | Stage::ShortId | Stage::LateShortId, _) => FoundBy::Id,
        (Stage::Key | Stage::KeyParts, _) => FoundBy::Key,
        (_, Some(key)) if SearchText::new(text).is_part_of(key.as_bytes()) => FoundBy::Key,
        _ => FoundBy::Text,
    };
    Hit {
        topic: cursor.topic.clone(),
        by,
        message: cut(message, LISTED_BYTES_MAX),
    }
}
