//! GET /api/v1/audit: the audit topic, read backwards.

use std::collections::BTreeSet;

use nsquorum_api::v1::{Audit, AuditRecord, GetAudit};
use nsquorum_api::{Error, ErrorCode, Id, Peek, Position};
use nsquorum_monitor::limit_of;

use super::messages::{Budget, topic_name};
use crate::admin::Admin;

/// Records that are read at once. So many of the longest fit into one answer of the leader.
const WINDOW: u64 = 50;

impl Admin {
    pub(super) async fn audit(&self, query: GetAudit) -> Result<Audit, Error> {
        let topic = self.monitor.settings().audit_topic.as_deref();
        let topic = topic_name(topic.ok_or_else(|| ErrorCode::AuditOff.because("this node keeps no audit trail"))?)?;
        let (limit, budget) = (limit_of(query.limit)?, Budget::new());
        let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
        let first = match self
            .broker
            .peek(
                &topic,
                Peek {
                    count: 1,
                    ..Peek::default()
                },
            )
            .await
        {
            Err(error) if error.code == ErrorCode::TopicNotFound => None,
            first => first?.pop(),
        };
        let Some(Id(first)) = first.map(|first| first.id) else {
            return Ok(Audit { records, next: None });
        };
        let mut end = self
            .next_id(&topic)
            .await?
            .min(query.before.map_or(u64::MAX, |before| before.0));
        let mut window = WINDOW;
        while end > first && records.len() < limit && !budget.is_spent() {
            let from = end.saturating_sub(window).max(first);
            let mut page = self
                .broker
                .peek(
                    &topic,
                    Peek {
                        from: Position::Id(Id(from)),
                        count: WINDOW + 1,
                        ..Peek::default()
                    },
                )
                .await?;
            page.retain(|message| message.id.0 < end);
            // Ids take a long step where a topic was restored. Too many records: the window has passed it.
            if page.len() as u64 > WINDOW {
                window /= 2;
                continue;
            }
            window = if page.is_empty() {
                window.saturating_mul(2)
            } else {
                WINDOW
            };
            end = from;
            for message in page.into_iter().rev() {
                let Ok(record) = serde_json::from_slice::<AuditRecord>(&message.body) else {
                    continue;
                };
                let fits = |wanted: &Option<String>, of| wanted.is_none() || wanted == of;
                if !fits(&query.topic, &record.subject.topic)
                    || !fits(&query.channel, &record.subject.channel)
                    || !seen.insert(record.request.clone())
                {
                    continue;
                }
                if records.len() == limit {
                    end = message.id.0 + 1;
                    break;
                }
                records.push(record);
            }
        }
        Ok(Audit {
            records,
            next: (end > first).then_some(Id(end)),
        })
    }
}
