//! `--groups`: messages by the kinds of their last failures.

use nsquorum_api::v1::{GetGroups, Group, Groups};
use nsquorum_display::number;
use nsquorum_node::process::complaint::complain;

use super::listing::Wanted;
use super::output::{Common, table};

pub(super) const HELP: &str = "Count the failed messages by the kinds of their last failures, instead of listing them";

pub(super) fn table_of(groups: &[Group]) -> String {
    let row = |group: &Group| {
        [
            number(group.count),
            group.first_id.to_string(),
            group.label().to_owned(),
        ]
    };
    table([">COUNT", "FIRST ID", "REASON"], groups.iter().map(row))
}

/// The groups of what a listing would have. Says why a match may lack messages.
pub(super) async fn fetch(common: &Common, wanted: &Wanted) -> anyhow::Result<Groups> {
    let query = GetGroups {
        topic: wanted.topic.to_string(),
        channel: wanted
            .peek
            .channel
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        state: wanted.peek.state,
        matching: wanted.peek.matching.clone(),
        count: Some(wanted.peek.count),
        unaudited: wanted.unaudited.then_some(true),
    };
    let groups = common.nodes()?.get(&query).await?;
    if let Some(blind_spot) = groups.blind_spot() {
        complain(&blind_spot);
    }
    Ok(groups)
}

pub(super) async fn print(common: &Common, wanted: Wanted) -> anyhow::Result<()> {
    let groups = fetch(common, &wanted).await?.groups;
    common.list(&groups, "no such messages have failed", table_of)
}
