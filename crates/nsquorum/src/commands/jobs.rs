//! `nsquorum jobs`.

use nsquorum_api::v1::{GetJobs, Job};
use nsquorum_display::bytes;

use super::output::{Common, figure, or_dash, table};

/// Prints the copies and drains that go on.
pub(crate) async fn run(common: Common) -> anyhow::Result<()> {
    let jobs = common.nodes()?.get(&GetJobs {}).await?.items;
    let row = |job: &Job| {
        [
            job.kind.to_string(),
            job.node.name.clone(),
            or_dash(job.topic.as_ref()),
            or_dash(job.topics_left),
            figure(job.bytes_left, bytes),
        ]
    };
    common.list(&jobs, "nothing is being copied or drained", |jobs| {
        table(
            ["JOB", "NODE", "TOPIC", ">TOPICS LEFT", ">BYTES LEFT"],
            jobs.iter().map(row),
        )
    })
}
