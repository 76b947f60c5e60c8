//! Whether all is well, and if not, what to do.

use futures_util::future::join;
use nsquorum_api::v1::{Failure, GetChannels, GetHistory, GetProblems, Sort};
use nsquorum_display::{counted, number};

use super::parts::{self, FINISHED, PUBLISHED, count, figure, legend, more, per_second, seconds};
use super::{channels, nodes};
use crate::context::{Context, href};
use crate::widgets::block::{Block, View};
use crate::widgets::chart::Unit;
use crate::widgets::inline::{Line, prose, small, text};

const PROBLEMS_SHOWN: usize = 5;
const CHANNELS_SHOWN: u64 = 10;

pub(super) async fn view(context: &Context<'_>) -> Result<View, Failure> {
    let history = context.get(GetHistory {
        range: Some(context.range()),
        ..GetHistory::default()
    });
    let oldest = context.get(GetChannels {
        sort: Some(Sort::Oldest),
        limit: Some(CHANNELS_SHOWN),
        trend: Some(true),
        ..GetChannels::default()
    });
    let (history, oldest) = join(history, oldest).await;
    let (overview, totals, oldest) = (&context.overview, &context.overview.totals, oldest?);

    let shown = &overview.problems[..overview.problems.len().min(PROBLEMS_SHOWN)];
    let all = more(
        href("problems", &[]),
        &format!("All {}", counted(overview.problem_count, "problem")),
    );
    let all = (overview.problem_count > shown.len() as u64).then_some(Block::Row("bar", all));
    let mut blocks = Vec::from_iter(parts::problems(context, shown, all));

    let figures = vec![
        figure(
            legend("accent", "Published"),
            per_second(totals.published_per_second),
            "/s",
        ),
        figure(legend("ok", "Finished"), per_second(totals.finished_per_second), "/s"),
        figure(text("Waiting"), count(totals.waiting), ""),
        figure(text("Publish time, p99"), seconds(totals.publish_p99_seconds), ""),
    ];
    let mut flow = vec![
        Block::Group("figures", figures),
        parts::chart(&history, Unit::Count, &[PUBLISHED, FINISHED]),
    ];
    flow.extend(totals.caveat().map(|caveat| Block::Row("bar", small(caveat))));
    let summaries = overview.nodes.iter().map(|node| nodes::summary(context, node));
    let nodes = Block::Card("Nodes", nodes::last_backup(context).class("end"), summaries.collect());
    blocks.push(Block::Group("split", vec![Block::untitled(flow), nodes]));

    let note = format!(
        "{} of {}, oldest unfinished message first",
        oldest.items.len(),
        number(oldest.total)
    );
    let table = Block::table_or_empty(
        channels::table(context, &oldest.items),
        "There is no channel yet. A consumer makes one, and so does this:",
        "nsquorum channel create TOPIC NAME",
    );
    let beside = small(note).class("wide") + more(href("channels", &[]), "All channels");
    blocks.push(Block::Card("Channels", beside, vec![table]));
    if let Some(notes) = parts::problems(context, &overview.notes, None) {
        blocks.push(Block::Card("Advice", Line::default(), vec![notes]));
    }
    Ok(View {
        heading: text(&overview.verdict),
        tools: context.range_choice(),
        ..View::new("Overview", prose(&overview.advice), blocks)
    })
}

pub(super) async fn all_problems(context: &Context<'_>) -> Result<View, Failure> {
    let after = context.query.get("after");
    let list = context.get(GetProblems { limit: None, after }).await?;
    if list.total == 0 {
        let hint = Block::empty(
            "This checks whether the cluster is also fit for production:",
            "nsquorum doctor",
        );
        let lead = text("Nothing needs attention.");
        return Ok(View::new("Problems", lead, vec![Block::untitled(vec![hint])]));
    }
    let summary = format!("{}, the worst first.", counted(list.total, "problem"));
    let pager = parts::pager(
        context,
        format!("{} on this page", list.items.len()),
        "after",
        list.next,
    );
    let blocks = Vec::from_iter(parts::problems(context, &list.items, Some(pager)));
    Ok(View::new("Problems", text(summary), blocks))
}
