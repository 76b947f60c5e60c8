//! The answer for people: what is wrong first, then nodes, then topics, in 80 columns unless names are long.

use std::fmt::Write as _;

use nsquorum_api::cluster::{Group, Node, Replica, Report};
use nsquorum_api::v1::health_trouble;
use nsquorum_api::{Problem, State};
use nsquorum_display::{counted, visible};

use super::names::Names;
use crate::commands::output::cut;
use crate::commands::typed::now;

/// Topics without problems that are listed unless all are asked for.
const TOPICS_MAX: usize = 20;
const WIDTH: usize = 80;

/// The whole page.
pub(super) fn text(report: &Report, all: bool) -> String {
    let mut text = String::new();
    let names = Names::of(&report.nodes);
    let width = names.width();
    let (nodes, factor) = (report.nodes.len(), report.replication_factor);
    let words = Problem::gravest(&report.details).and_then(|problem| problem.for_messages(nodes));
    let says = match (report.state, words) {
        (State::Ok, None) => "OK".to_owned(),
        (State::Ok, Some(words)) => format!("OK, but {words}"),
        (State::Degraded, Some(words)) => format!("DEGRADED: {words}"),
        (State::Degraded, None) if report.details.iter().any(Problem::holds_messages_up) => {
            "DEGRADED: something is missing".to_owned()
        }
        (State::Degraded, None) => "DEGRADED: everything works, but something is missing".to_owned(),
        (State::Unavailable, _) => "UNAVAILABLE: something does not work".to_owned(),
    };
    // Writing to a String does not fail; so below.
    _ = writeln!(text, "{says}");
    if !report.forward_to.is_empty() {
        _ = writeln!(
            text,
            "This node forwards to {}.",
            visible(&report.forward_to.join(", "))
        );
        _ = writeln!(
            text,
            "Its OK to a producer means one disk until the cluster has the message."
        );
    }
    for problem in &report.problems {
        wrap(&mut text, &visible(&names.in_sentence(problem)));
    }
    for advice in &report.advice {
        wrap(
            &mut text,
            &visible(&format!("advice: {}. {}", advice.text, advice.advice)),
        );
    }
    let are_alike = report.topics.iter().all(|topic| topic.group.replicas.len() == factor);
    let which = if are_alike { "of each" } else { "for new topics" };
    let counts = [(nodes, "node"), (report.topics.len(), "topic"), (factor, "replica")];
    let counts = counts.map(|(count, noun)| counted(count as u64, noun));
    _ = writeln!(text, "\n{} {which}", counts.join(", "));
    _ = writeln!(
        text,
        "\n{:<width$}  HTTP                    STATE        LEADS  VERSION  ID",
        "NODE"
    );
    let mut nodes: Vec<&Node> = report.nodes.iter().collect();
    nodes.sort_by_key(|node| names.of_node(node.id));
    for node in nodes {
        let led = report.topics.iter().filter(|topic| topic.group.leader == Some(node.id));
        text.push_str(&line_of(node, &names, led.count()));
    }
    _ = writeln!(
        text,
        "\nTOPIC                      {:<width$}  IN SYNC  ENTRIES BEHIND",
        "LEADER"
    );
    text.push_str(&line("(metadata)", &report.metadata, &names));
    let mut listed = 0;
    let mut left_out = 0;
    for topic in &report.topics {
        let is_always_listed =
            topic.group.under_replicated || topic.group.leader.is_none() || !topic.group.learners.is_empty();
        if all || is_always_listed || listed < TOPICS_MAX {
            listed += usize::from(!is_always_listed);
            text.push_str(&line(&topic.name, &topic.group, &names));
        } else {
            left_out += 1;
        }
    }
    if left_out > 0 {
        _ = writeln!(text, "… and {left_out} more without problems; --all lists them");
    }
    if let Some(point) = report.last_restore_point {
        let age = nsquorum_display::duration(now().0.saturating_sub(point.0) as f64 / 1e9);
        _ = writeln!(text, "\nLast restore point: {point}, {age} ago");
    }
    if report.nodes.iter().any(|node| node.encryption_key.is_some()) {
        let keys = report.nodes.iter().map(|node| {
            format!(
                "{} {}",
                names.of_node(node.id),
                node.encryption_key.as_deref().unwrap_or("-")
            )
        });
        _ = writeln!(text, "\nEncryption keys: {}", visible(&Vec::from_iter(keys).join(", ")));
    }
    if !report.pins.is_empty() {
        text.push_str("\nPinned settings:\n");
        let pins = report.pins.iter().map(|(flag, value)| format!("{flag}={value}"));
        wrap(&mut text, &visible(&Vec::from_iter(pins).join(", ")));
    }
    text
}

/// A problem, indented, on as many lines as it needs.
fn wrap(text: &mut String, problem: &str) {
    let mut line = "  -".to_owned();
    for word in problem.split(' ') {
        if line.chars().count() + 1 + word.chars().count() > WIDTH && line.len() > 3 {
            _ = writeln!(text, "{line}");
            line = "   ".to_owned();
        }
        line.push(' ');
        line.push_str(word);
    }
    _ = writeln!(text, "{line}");
}

fn line_of(node: &Node, names: &Names, leads: usize) -> String {
    let address = match (&node.address, node.http_port) {
        (Some(address), Some(port)) => format!("{}:{port}", cut(address, 16)),
        _ => "-".to_owned(),
    };
    let state = match node.state.as_str() {
        _ if node.leaving => "leaving".to_owned(),
        "here" | "up" if node.draining => "draining".to_owned(),
        "here" => "up, asked".to_owned(),
        "not_reached" => "not reached".to_owned(),
        other => other.to_owned(),
    };
    let state = health_trouble(&node.health).unwrap_or(state);
    format!(
        "{:<width$}  {address:<22}  {:<11}  {leads:>5}  {:<7}  {}\n",
        names.of_node(node.id),
        cut(&state, 11),
        cut(node.version.as_deref().unwrap_or("-"), 7),
        node.id,
        width = names.width(),
    )
}

fn line(topic: &str, group: &Group, names: &Names) -> String {
    let leader = group
        .leader
        .map_or_else(|| "none".to_owned(), |leader| names.of_node(leader));
    let in_sync = match group.leader {
        Some(_) => format!("{}/{}", group.in_sync, group.replication_factor),
        None => format!("?/{}", group.replication_factor),
    };
    format!(
        "{:<25}  {leader:<width$}  {in_sync:<7}  {}\n",
        cut(topic, 25),
        farthest_behind(group, names),
        width = names.width(),
    )
}

/// The replica that lacks most, those first of which the leader knows nothing.
fn farthest_behind(group: &Group, names: &Names) -> String {
    if group.leader.is_none() {
        return "unknown".to_owned();
    }
    let lag = |replica: &&Replica| replica.lag_entries.unwrap_or(u64::MAX);
    // A voter that is behind matters more than a copy.
    let learners = group.learners.iter().filter(|_| !group.under_replicated);
    match group.replicas.iter().chain(learners).max_by_key(lag) {
        Some(worst) if worst.lag_entries.is_none() => format!("{}: unknown", names.of_node(worst.node)),
        Some(worst) if lag(&worst) > 0 || worst.in_sync == Some(false) => {
            format!("{}: {}", names.of_node(worst.node), entries(lag(&worst)))
        }
        _ => "-".to_owned(),
    }
}

fn entries(count: u64) -> String {
    match count {
        1_000_000_000.. => format!("{}M", count / 1_000_000),
        100_000.. => format!("{}k", count / 1000),
        _ => count.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_api::cluster::{Asked, Topic};

    use super::*;

    fn group(leader: Option<u64>, lag: Option<u64>) -> Group {
        let replica = |node, lag_entries: Option<u64>| Replica {
            node,
            in_sync: leader.map(|_| lag_entries == Some(0)),
            lag_entries,
            fault: None,
        };
        let replicas = vec![
            replica(1_234_567_890, Some(0)),
            replica(9_876_543_210, Some(0)),
            replica(1_111_111_111, lag),
        ];
        Group {
            leader,
            replication_factor: 3,
            in_sync: if lag == Some(0) { 3 } else { 2 },
            under_replicated: lag != Some(0) || leader.is_none(),
            replicas,
            ..Group::default()
        }
    }

    fn report(topics: Vec<(String, Group)>) -> Report {
        let node = |id, state: &str| Node {
            id,
            alive: ["here", "up"].contains(&state),
            state: state.to_owned(),
            health: "fit".to_owned(),
            version: Some("10.10.10-rc1".to_owned()),
            hostname: Some("one-name-for-all.example.com".to_owned()),
            address: Some("a-rather-long-host-name.queues.example.com".to_owned()),
            http_port: Some(41_510),
            ..Node::default()
        };
        Report {
            time: nsquorum_api::Timestamp(0),
            forward_to: Vec::new(),
            lineage: String::new(),
            audit_topic: None,
            pins: Default::default(),
            advice: Vec::new(),
            last_restore_point: None,
            state: State::Degraded,
            details: Vec::new(),
            asked: Asked::default(),
            feature_level: 1,
            problems: vec![format!("{} is in a bad way", "a topic with words ".repeat(9))],
            replication_factor: 3,
            nodes: vec![
                node(1_234_567_890, "here"),
                node(9_876_543_210, "not_reached"),
                node(1_111_111_111, "down"),
            ],
            metadata: group(Some(1_234_567_890), Some(0)),
            topics: topics
                .into_iter()
                .map(|(name, group)| Topic {
                    stopped: false,
                    name,
                    group,
                })
                .collect(),
        }
    }

    #[test]
    fn every_line_fits_a_terminal() {
        let topics = vec![
            ("x".repeat(64), group(Some(1_234_567_890), Some(123_456_789_012))),
            ("orders".to_owned(), group(None, None)),
            ("bills".to_owned(), group(Some(1_234_567_890), None)),
        ];
        let text = text(&report(topics), false);
        for line in text.lines() {
            assert!(line.chars().count() <= WIDTH, "{} in {line:?}", line.chars().count());
        }
        assert!(text.contains("orders                     none            ?/3      unknown"));
        assert!(text.contains("1111111111: 123456M"));
        assert!(text.contains("1111111111: unknown"));
    }

    #[test]
    fn the_summary_gives_each_topic_the_usual_replicas_only_if_each_has_them() {
        let mut report = report(vec![("bills".to_owned(), group(None, None))]);
        assert!(text(&report, false).contains("1 topic, 3 replicas of each\n"));
        report.replication_factor = 1;
        assert!(text(&report, false).contains("1 topic, 1 replica for new topics\n"));
    }

    #[test]
    fn a_node_leads_as_many_as_there_are_topics_and_not_the_metadata() {
        let leads = |topics: Vec<(String, Group)>| {
            let text = text(&report(topics), false);
            let line = text.lines().find(|line| line.contains("up, asked"));
            line.and_then(|line| line.split_whitespace().nth(4)).map(str::to_owned)
        };
        assert_eq!(leads(Vec::new()).as_deref(), Some("0"));
        let bills = ("bills".to_owned(), group(Some(1_234_567_890), Some(0)));
        assert_eq!(leads(vec![bills]).as_deref(), Some("1"));
    }

    #[test]
    fn topics_with_problems_are_listed_however_many_there_are() {
        let name = |number| format!("topic-{number:03}");
        let well = group(Some(1_234_567_890), Some(0));
        let topics = (0..100).map(|number| {
            let group = if number == 77 {
                group(Some(1_234_567_890), Some(5))
            } else {
                well.clone()
            };
            (name(number), group)
        });
        let report = report(topics.collect());
        let some = text(&report, false);
        assert!(some.contains("topic-019") && !some.contains("topic-020") && some.contains("topic-077"));
        assert!(some.contains("and 79 more without problems"));
        let all = text(&report, true);
        assert!((0..100).all(|number| all.contains(&name(number))));
    }
}
