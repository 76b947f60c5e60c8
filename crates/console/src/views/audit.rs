//! Who did what.

use nsquorum_api::v1::{AuditRecord, Failure, GetAudit};
use nsquorum_display::counted;

use super::parts;
use crate::context::Context;
use crate::widgets::block::{Block, View};
use crate::widgets::form::Field;
use crate::widgets::inline::{bold, code, dim, small, tag, text, wrapped};
use crate::widgets::table::Table;

pub(super) fn table(context: &Context<'_>, records: &[AuditRecord]) -> Block {
    let mut table = Table::new("Audit", "When|Who|What|~Reason|~Outcome");
    for record in records {
        // A read is recorded before its answer, and never gets a status.
        let is_read = record.status.is_none() && record.what.starts_with("GET ");
        let outcome = match record.status {
            None if is_read => tag("dim", "Read"),
            None => tag("warn", "Unknown"),
            Some(..300) => tag("ok", "Done"),
            Some(status @ ..500) => tag("bad", format!("Refused, {status}")),
            Some(status) => tag("warn", format!("Failed, {status}")),
        };
        let who = record.identity.as_ref().map(bold).unwrap_or_default() + record.address.as_ref().map(dim);
        let cells = vec![
            text(context.moment(record.time))
                + small(format!("at {}", record.node)).class("wide")
                + wrapped("narrow", outcome.clone()),
            wrapped("free", who),
            code(&record.what).class("free long")
                + record
                    .effect
                    .as_ref()
                    .map(|effect| small(effect.to_string()).class("free long")),
            text(record.reason.as_deref().unwrap_or_default()).class("free"),
            outcome,
        ];
        table.row(&record.request, if is_read { "dim" } else { "" }, cells);
    }
    Block::table_or_empty(
        table,
        "Nothing is recorded. Every change is, such as:",
        "nsquorum topic create NAME",
    )
}

/// The page of the trail that the URL asks for.
pub(super) async fn list(context: &Context<'_>) -> Result<Vec<Block>, Failure> {
    let audit = context.get(GetAudit {
        topic: context.query.get("topic"),
        channel: context.query.get("channel"),
        limit: None,
        before: context.query.get("before"),
    });
    let audit = audit.await?;
    let summary = format!("{}, the newest first", counted(audit.records.len() as u64, "request"));
    let pager = parts::pager(context, summary, "before", audit.next.map(String::from));
    Ok(vec![table(context, &audit.records), pager])
}

pub(super) async fn view(context: &Context<'_>) -> Result<View, Failure> {
    let mut blocks = vec![Block::Filter(vec![
        Field::text("topic", "Topic", "Its whole name", context.query.text("topic")),
        Field::text("channel", "Channel", "Its whole name", context.query.text("channel")),
    ])];
    blocks.extend(list(context).await?);
    let lead = text("Actions, refused actions and reads of bodies. Times are UTC.");
    Ok(View {
        is_live: false,
        ..View::new("Audit", lead, vec![Block::untitled(blocks)])
    })
}
