//! `nsquorum node check`: whether a node may be stopped, now or when its turn comes.

use std::time::{Duration, Instant};

use nsquorum_api::cluster::Report;
use nsquorum_api::v1::{self, Answer, CheckNode, GetNode, NodeChecked, Route};
use nsquorum_display::visible;
use nsquorum_http::Method;
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;

use super::output::Common;
use super::reaching::{Nodes, Repeat, has_declined, parse};

/// With `--wait` the command takes at least so long. As a `preStop` hook, it gives Services the time to drop the pod.
const WAIT_MIN: Duration = Duration::from_secs(3);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// `find_id` picks the node from the cluster's status.
pub(super) async fn run(
    common: &Common,
    find_id: impl FnOnce(&Report) -> anyhow::Result<u64>,
    wait: Option<Duration>,
) -> anyhow::Result<Exit> {
    let began = Instant::now();
    let outcome = check(common, find_id, wait).await;
    if wait.is_some() {
        tokio::time::sleep(WAIT_MIN.saturating_sub(began.elapsed())).await;
    }
    outcome
}

async fn check(
    common: &Common,
    find_id: impl FnOnce(&Report) -> anyhow::Result<u64>,
    wait: Option<Duration>,
) -> anyhow::Result<Exit> {
    let began = Instant::now();
    let nodes = common.nodes()?;
    let patience = wait.unwrap_or_default();
    let report = until_answered(began, patience, || nodes.report()).await?;
    let question = Question {
        nodes,
        node: find_id(&report)?.to_string(),
        is_forwarding: !report.forward_to.is_empty(),
    };
    // Also before waiting: this makes sure that the node has looked at its files since the command began.
    let mut checked = until_answered(began, patience, || question.look()).await?;
    if let Some(wait) = wait {
        checked = question.wait_for_turn(began, wait).await?;
    }
    let NodeChecked { node, must_stay, .. } = checked;
    // A forwarding node may restart at any time.
    let stopped = if question.is_forwarding { "retired" } else { "stopped" };
    let text = match &must_stay {
        None => format!("{} may be {stopped}", node.name),
        Some(why) => format!("{} must not be {stopped} now: {why}", node.name),
    };
    let json = serde_json::json!({
        "id": node.id, "name": node.name, "may_stop": must_stay.is_none(), "must_stay": must_stay,
    });
    common.say(&visible(&text), &json)?;
    Ok(if must_stay.is_none() { Exit::Ok } else { Exit::Degraded })
}

/// Kubernetes stops a container as soon as its hook ends, so a failure that may pass must not end the command.
async fn until_answered<T, F>(began: Instant, wait: Duration, ask: impl Fn() -> F) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    let mut said = String::new();
    loop {
        match ask().await {
            Err(error) if began.elapsed() < wait && !has_declined(&error) => say_if_new(error.to_string(), &mut said),
            answer => return answer,
        }
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
    }
}

fn say_if_new(why: String, said: &mut String) {
    if why != *said {
        complain(&format!("waiting: {}", visible(&why)));
        *said = why;
    }
}

/// Whether one node may stop.
struct Question {
    nodes: Nodes,
    /// Its id.
    node: String,
    is_forwarding: bool,
}

impl Question {
    /// The answer at this moment. It reserves nothing.
    async fn look(&self) -> anyhow::Result<NodeChecked> {
        let asking = GetNode {
            node: self.node.clone(),
        };
        let mut found = self.nodes.answer(&asking).await?.content;
        if found.must_stay.is_none() && !self.is_forwarding {
            found = after_next_report(&self.nodes, &asking).await?;
        }
        Ok(NodeChecked {
            node: found.node,
            waiting_helps: found.must_stay.is_some(),
            must_stay: found.must_stay,
        })
    }

    async fn ask_for_turn(&self) -> anyhow::Result<NodeChecked> {
        let body = serde_json::to_vec(&CheckNode {
            node: self.node.clone(),
        })?;
        let asking = self
            .nodes
            .ask(Method::POST, Route::CheckNode.path(), body.into(), Repeat::Harmless);
        let (_, answer) = asking.await?;
        Ok(parse::<Answer<NodeChecked>>(answer.body)?.content)
    }

    async fn wait_for_turn(&self, began: Instant, wait: Duration) -> anyhow::Result<NodeChecked> {
        // Fails at once on a lasting error, such as a missing right. It may already take the turn; the loop renews it.
        until_answered(began, wait, || self.ask_for_turn()).await?;
        // The answer that counts is given afterwards, so that it is still true when the command ends.
        tokio::time::sleep(WAIT_MIN.saturating_sub(began.elapsed())).await;
        let mut said = String::new();
        loop {
            let answer = self.ask_for_turn().await;
            let why = match &answer {
                Ok(NodeChecked { must_stay: None, .. }) => return answer,
                Ok(NodeChecked {
                    waiting_helps: false, ..
                }) => {
                    complain("gave up: all other nodes are down, waiting or leaving, or there are too few replicas");
                    return answer;
                }
                Ok(NodeChecked {
                    must_stay: Some(why), ..
                }) => why.clone(),
                Err(error) => error.to_string(),
            };
            if began.elapsed() >= wait {
                return answer;
            }
            let is_first = said.is_empty();
            say_if_new(why, &mut said);
            if is_first && !self.is_forwarding {
                complain("on Kubernetes, delete a broken pod that only this rollout would cure");
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    }
}

/// A node looks at its files for each report. Only its next report can know of a file that was just changed.
async fn after_next_report(nodes: &Nodes, asking: &GetNode) -> anyhow::Result<v1::Node> {
    /// From looking at the files until the report has arrived.
    const REPORT_TAKES: Duration = Duration::from_millis(500);
    const WAIT_MAX: Duration = Duration::from_secs(5);
    const ASK_EVERY: Duration = Duration::from_millis(100);
    let began = Instant::now();
    tokio::time::sleep(REPORT_TAKES).await;
    let mut node = nodes.answer(asking).await?.content;
    let measured_at = node.measured_at;
    while node.current && node.measured_at == measured_at && began.elapsed() < WAIT_MAX {
        tokio::time::sleep(ASK_EVERY).await;
        node = nodes.answer(asking).await?.content;
    }
    Ok(node)
}
