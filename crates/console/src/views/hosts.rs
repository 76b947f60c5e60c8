//! The forwarding nodes, on the page of nodes.

use nsquorum_api::v1::{GetHosts, Host, HostState};
use nsquorum_display::number;

use super::parts::{self, count, known};
use crate::context::Context;
use crate::widgets::block::Block;
use crate::widgets::inline::{Line, small, tag, text};
use crate::widgets::table::Table;

const TITLE: &str = "Forwarding nodes";
const SHOWN_MAX: usize = 50;

fn state(host: &Host) -> Line {
    match host.state {
        HostState::Silent => tag("bad", "Silent with a backlog"),
        HostState::Unknown => tag("warn", "Backlog unknown"),
        HostState::Resending => tag("warn", "Resending"),
        HostState::Backlog => tag("warn", "Backlog"),
        HostState::Ok => tag("ok", "OK"),
    }
}

/// `None` if there are none, or the caller may not see them.
pub(super) async fn card(context: &Context<'_>) -> Option<Block> {
    if context.is_team() {
        return None;
    }
    let hosts = match context.get(GetHosts {}).await {
        Ok(list) if list.items.is_empty() => return None,
        Ok(list) => list.items,
        Err(failure) => return Some(Block::Card(TITLE, Line::default(), vec![parts::failed(&failure)])),
    };
    let mut table = Table::new(
        TITLE,
        "Host|State|~Account|~Keeps copies|>Waiting|>~Dead letters|>~Last report",
    );
    for (place, host) in hosts.iter().take(SHOWN_MAX).enumerate() {
        let cells = vec![
            parts::key(&host.name),
            state(host),
            text(host.account.as_deref().unwrap_or_default()),
            known(host.keeps, |keeps| if keeps { "yes" } else { "no" }.to_owned()),
            count(host.waiting),
            count(host.dead_letters),
            known(host.reported_at, |at| format!("{} ago", context.age(at))),
        ];
        table.row(place.to_string(), "", cells);
    }
    let shown = format!(
        "{} of {}, the worst first",
        hosts.len().min(SHOWN_MAX),
        number(hosts.len() as u64)
    );
    Some(Block::Card(TITLE, small(shown), vec![Block::Table(table)]))
}
