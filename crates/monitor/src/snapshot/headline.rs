//! The first words of the overview: the gravest problem, and the advice that belongs to it.

use nsquorum_api::v1::NodeState;
use nsquorum_api::{Problem, ProblemCode, Severity};
use nsquorum_display::counted;

use super::Snapshot;
use crate::problems::{drill, listed};

pub(super) struct Headline {
    pub(super) verdict: String,
    pub(super) advice: String,
}

fn headline(verdict: &str, advice: &str) -> Headline {
    let mut verdict = verdict.to_owned();
    verdict[..1].make_ascii_uppercase();
    Headline {
        verdict,
        advice: advice.trim_end().to_owned(),
    }
}

impl Snapshot {
    pub(super) fn headline(&self) -> Headline {
        let gravest = Problem::gravest(&self.problems);
        let Some(problem) =
            gravest.filter(|problem| problem.severity > Severity::Warning || problem.holds_messages_up())
        else {
            return self.calm_headline();
        };
        // Backticks mark commands in advice, and the text may quote a client.
        let mut advice = format!("The cause: {}. {}", problem.text.replace('`', "'"), problem.advice);
        let down = self.nodes.iter().filter(|node| node.state != NodeState::Up);
        let down: Vec<&str> = down.map(|node| node.node.name.as_str()).collect();
        if problem.severity == Severity::Unavailable {
            if !down.is_empty() {
                advice += &format!(" Nodes that are down: {}.", listed(&down));
            }
            let has_no_majority = 2 * down.len() >= self.nodes.len();
            if has_no_majority && self.topics.iter().all(|topic| topic.leader.is_none()) {
                return headline("all publishes and deliveries fail", &advice);
            }
            return headline("some publishes or deliveries fail", &advice);
        }
        if let Some(words) = problem.for_messages(self.nodes.len()) {
            return headline(words, &advice);
        }
        if problem.code == ProblemCode::NodeSick {
            return headline("a node is sick", &advice);
        }
        let but = if self.problems.iter().any(Problem::holds_messages_up) {
            ""
        } else {
            "everything works, but "
        };
        if down.is_empty() {
            return headline(&format!("{but}something is missing"), &advice);
        }
        let are = if down.len() == 1 { "is" } else { "are" };
        let node = if down.len() == 1 { "node" } else { "nodes" };
        let verdict = format!("{but}{} {are} down", counted(down.len() as u64, "node"));
        headline(
            &verdict,
            &format!("Start {node} {} again before you restart another node.", listed(&down)),
        )
    }

    fn calm_headline(&self) -> Headline {
        if self.settings().forwards() {
            return headline(
                "this node forwards its messages to a cluster",
                "Its OK means one disk until the cluster has the message.",
            );
        }
        if self.settings().is_drill {
            return headline("this cluster is a drill", &drill().advice);
        }
        let count = self.problems.len() as u64;
        if count == 0 {
            return headline("everything works", "No node, topic or channel needs attention.");
        }
        let need = if count == 1 { "needs" } else { "need" };
        let verdict = format!("the cluster works, but {} {need} attention", counted(count, "thing"));
        headline(&verdict, "All nodes answer, and all replicas are in sync.")
    }
}
