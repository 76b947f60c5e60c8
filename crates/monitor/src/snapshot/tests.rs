use std::time::Duration;

use nsquorum_api::v1::{ChannelState, TopicState};
use nsquorum_api::{Id, Timestamp};
use nsquorum_broker::{
    ChannelFigures, ClockError, FewCopies, GroupStatus, LeaderLocation, Liveness, NodeIdentity, NodeStatus, Oldest,
    ReplicaFault, ReplicaProgress, ReplicaStatus, Sickness, StopStage, TopicFigures, Verdict,
};
use nsquorum_environment::Monotonic;
use nsquorum_ids::{FeatureLevel, LogIndex, NodeIncarnation, Term};

use super::*;
use crate::wire::Report;

fn group(number: u64, leader: Option<u64>, in_sync: [bool; 3]) -> GroupStatus {
    let replica = |(node, in_sync): (u64, bool)| ReplicaStatus {
        node: NodeId::new(node),
        progress: leader.map(|_| ReplicaProgress {
            lag_entries: Some(if in_sync { 0 } else { 7 }),
            in_sync,
        }),
        fault: None,
    };
    GroupStatus {
        group: GroupId::new(number),
        leader: leader.map(|node| LeaderLocation {
            term: Term::new(4),
            node: NodeId::new(node),
        }),
        last: leader.map(|_| LogIndex::new(20)),
        replicas: (1..=3).zip(in_sync).map(replica).collect(),
        learners: Vec::new(),
        changing_voters: None,
    }
}

fn status(liveness: [Liveness; 3], metadata: GroupStatus, topics: Vec<(&str, GroupStatus)>) -> ClusterStatus {
    let node = |(node, liveness): (u64, Liveness)| NodeStatus {
        node: NodeId::new(node),
        liveness,
        incarnation: Some(NodeIncarnation::of_start(3, 7)),
        description: None,
        feature_level: Some(FeatureLevel::new(1)),
        clock_error: None,
        is_short_of_space: false,
        is_damaged: false,
        is_draining: false,
        topics_left: None,
        is_leaving: false,
        unfit: None,
        health: nsquorum_broker::NodeHealth::default(),
    };
    ClusterStatus {
        asked: NodeIdentity {
            node: NodeId::new(1),
            incarnation: NodeIncarnation::of_start(3, 7),
        },
        feature_level: FeatureLevel::new(1),
        nodes: (1..=3).zip(liveness).map(node).collect(),
        metadata,
        topics: topics
            .into_iter()
            .map(|(name, group)| (name.parse().expect("a name"), group))
            .collect(),
        pending_voters: Vec::new(),
        incomplete: 0,
        restoring: Vec::new(),
        few_copies: Vec::new(),
        usual_replicas: 3,
        lost_commits: Default::default(),
        is_partial: false,
    }
}

const ALL: [Liveness; 3] = [Liveness::Here, Liveness::Up, Liveness::Up];

fn at(seconds: u64) -> Now {
    Now {
        at: Monotonic::START + Duration::from_secs(seconds),
        wall: Timestamp(seconds * 1_000_000_000),
    }
}

fn snapshot(status: ClusterStatus, table: Table, settings: Settings, seconds: u64) -> Snapshot {
    let sources = Sources {
        status: Arc::new(status),
        pins: nsquorum_broker::Pins::default(),
        lost_topics: Vec::new(),
        health: Health::Ok,
        table,
        without_reply: Vec::new(),
        hosts: Vec::new(),
        host_warnings: nsquorum_broker::HostWarnings::default(),
        rival: None,
        has_second_cluster: false,
        own_warnings: Vec::new(),
        disk_use: BTreeMap::new(),
        settings: Arc::new(settings),
        now: at(seconds),
    };
    Snapshot::of(sources, |_| Arc::from(["billing".parse().unwrap()]))
}

fn lines(status: ClusterStatus) -> (State, Vec<String>) {
    let snapshot = snapshot(status, Table::default(), Settings::default(), 0);
    (snapshot.state(), snapshot.status_problems().0)
}

fn healthy() -> ClusterStatus {
    status(
        ALL,
        group(0, Some(1), [true; 3]),
        vec![("orders", group(1, Some(2), [true; 3]))],
    )
}

/// The topic `orders` has had these figures since second 0.
fn after(seconds: u64, figures: TopicFigures, settings: Settings) -> Snapshot {
    let mut table = Table::default();
    let row = table.own_row("orders".into(), 1, TopicFigures { term: 4, ..figures }, at(0));
    table.take_row(NodeId::new(2), row, at(0));
    table.take_report(NodeId::new(2), Report::default(), at(seconds));
    snapshot(healthy(), table, settings, seconds)
}

fn codes(snapshot: &Snapshot) -> Vec<ProblemCode> {
    snapshot.problems.iter().map(|problem| problem.code).collect()
}

fn backlog(consumers: u64, paused: bool) -> TopicFigures {
    let oldest = Oldest::Since(Id(1), Timestamp(0));
    let channel = ChannelFigures {
        name: "billing".into(),
        waiting: 5000,
        consumers,
        paused,
        oldest,
        ..ChannelFigures::default()
    };
    TopicFigures {
        channels: vec![channel],
        ..TopicFigures::default()
    }
}

#[test]
fn a_cluster_is_degraded_until_its_new_nodes_vote() {
    let mut growing = healthy();
    growing.pending_voters = vec![NodeId::new(2), NodeId::new(3)];
    let line = "the metadata group waits for 2 new voters: stop no node until then";
    assert_eq!(lines(growing), (State::Degraded, vec![line.to_owned()]));
}

#[test]
fn a_restored_topic_is_unavailable_until_it_has_its_replicas() {
    let mut status = healthy();
    status.restoring = vec!["invoices".parse().unwrap()];
    let snapshot = snapshot(status, Table::default(), Settings::default(), 0);
    assert_eq!(snapshot.state(), State::Unavailable);
    assert_eq!(codes(&snapshot), [ProblemCode::Restoring]);
    assert!(snapshot.problems[0].text.ends_with("invoices"));
}

#[test]
fn what_no_leader_has_reported_is_unknown_and_no_problem() {
    let snapshot = snapshot(healthy(), Table::default(), Settings::default(), 0);
    assert_eq!((snapshot.state(), codes(&snapshot)), (State::Ok, vec![]));
    assert_eq!(
        (snapshot.channels[0].state, snapshot.channels[0].waiting),
        (ChannelState::Unknown, None)
    );
    assert_eq!(
        (snapshot.overview().totals.waiting, snapshot.topics[0].waiting),
        (None, None)
    );
    assert!(snapshot.nodes.iter().all(|node| node.must_stay.is_none()));
}

#[test]
fn figures_are_not_current_if_their_leader_has_not_replied() {
    let reported = after(1, backlog(1, false), Settings::default());
    let lacking = |node| {
        let sources = Sources {
            without_reply: vec![NodeId::new(node)],
            ..reported.sources.clone()
        };
        let snapshot = Snapshot::of(sources, |_| Arc::from([]));
        let topic = &snapshot.topics[0];
        let channel = &snapshot.channels[0];
        (topic.current, topic.state, channel.current, channel.waiting)
    };
    let [leader, follower] = [2, 3];
    assert_eq!(lacking(follower), (true, TopicState::Ok, true, Some(5000)));
    assert_eq!(lacking(leader), (false, TopicState::Unknown, false, Some(5000)));
}

#[test]
fn a_channel_has_the_first_state_that_fits_and_only_warns() {
    use ChannelState as Is;
    for (seconds, figures, state, problem) in [
        (30, backlog(0, false), Is::NoConsumer, None),
        (61, backlog(0, false), Is::NoConsumer, Some(ProblemCode::NoConsumer)),
        (1, backlog(1, false), Is::KeepsUp, None),
        (61, backlog(1, false), Is::Behind, None),
        (121, backlog(1, false), Is::Stuck, Some(ProblemCode::Stuck)),
        (299, backlog(1, true), Is::Paused, None),
        (301, backlog(1, true), Is::Paused, Some(ProblemCode::Late)),
    ] {
        let snapshot = after(seconds, figures, Settings::default());
        assert_eq!(
            (snapshot.channels[0].state, codes(&snapshot).pop()),
            (state, problem),
            "after {seconds} s"
        );
        assert_eq!(snapshot.state(), State::Ok);
    }
}

#[test]
fn nightly_channels_and_the_audit_topic_raise_no_problem() {
    let nightly = Settings {
        never_late: vec!["*/bill*".into()],
        ..Settings::default()
    };
    assert_eq!(codes(&after(9000, backlog(0, false), nightly)), []);
    let held = || TopicFigures {
        held: 3,
        oldest: Oldest::Since(Id(1), Timestamp(0)),
        ..TopicFigures::default()
    };
    assert_eq!(codes(&after(61, held(), Settings::default())), [ProblemCode::NoChannel]);
    let audit = Settings {
        audit_topic: Some("orders".into()),
        ..Settings::default()
    };
    assert_eq!(codes(&after(9000, held(), audit)), []);
}

#[test]
fn a_dead_node_and_what_it_costs_are_named_and_the_others_must_stay() {
    let liveness = [
        Liveness::Here,
        Liveness::Up,
        Liveness::Down("connection refused".into()),
    ];
    let status = status(
        liveness,
        group(0, Some(1), [true; 3]),
        vec![("orders", group(1, Some(2), [true, true, false]))],
    );
    let (state, problems) = lines(status.clone());
    assert_eq!((state, problems.len()), (State::Degraded, 2));
    assert!(
        problems[0].starts_with("node 3 is down: connection refused"),
        "{problems:?}"
    );
    assert!(problems[1].starts_with("1 topic with 2 of 3 replicas in sync, none to spare: orders"));
    let nodes = snapshot(status, Table::default(), Settings::default(), 0).nodes;
    assert_eq!(
        nodes.iter().map(|node| node.must_stay.is_some()).collect::<Vec<_>>(),
        [true, true, false]
    );
}

#[test]
fn a_wrong_clock_a_full_disk_and_damage_are_named() {
    let mut status = healthy();
    status.nodes[1].is_short_of_space = true;
    status.nodes[2].clock_error = Some(ClockError::Behind(Duration::from_millis(600_400)));
    status.topics[0].1.replicas[2].fault = Some(ReplicaFault::Unreadable);
    let (state, problems) = lines(status.clone());
    assert_eq!(state, State::Degraded);
    assert!(problems[0].starts_with("the disk of node 2 is full"), "{problems:?}");
    assert_eq!(
        problems[1],
        "the clock of node 3 is 600 s behind most others': set it right"
    );
    assert!(problems[2].starts_with("the data of 1 topic are damaged on node 3, the other nodes serve it: orders"));

    status.topics[0].1.replicas.drain(..2);
    let (state, problems) = lines(status);
    assert_eq!(state, State::Unavailable);
    assert!(
        problems[0].contains("some messages cannot be delivered"),
        "{problems:?}"
    );
}

#[test]
fn a_topic_without_a_leader_is_worse_than_a_dead_node() {
    let liveness = [Liveness::Here, Liveness::Silent, Liveness::NotReached];
    let (state, problems) = lines(status(
        liveness,
        group(0, None, [false; 3]),
        vec![("orders", group(1, None, [false; 3]))],
    ));
    assert_eq!((state, problems.len()), (State::Unavailable, 4), "{problems:?}");
    assert!(
        problems[1].contains("without a leader") && problems[2].contains("node 2"),
        "{problems:?}"
    );
}

fn failed(retrying: u64, has_schedule: bool, returns: u64) -> TopicFigures {
    let channel = ChannelFigures {
        name: "billing".into(),
        consumers: 1,
        deferred: retrying,
        retrying,
        oldest_failed: Oldest::Since(Id(1), Timestamp(0)),
        has_schedule,
        returns,
        ..ChannelFigures::default()
    };
    TopicFigures {
        term: 4,
        channels: vec![channel],
        ..TopicFigures::default()
    }
}

#[test]
fn a_failed_message_keeps_its_age_and_only_a_few_within_a_schedule_are_no_problem() {
    for (retrying, has_schedule, is_late) in [(1, false, true), (9, true, false), (10, true, true)] {
        let snapshot = after(301, failed(retrying, has_schedule, 0), Settings::default());
        assert_eq!(
            (snapshot.channels[0].oldest_seconds, codes(&snapshot).pop()),
            (Some(301.0), is_late.then_some(ProblemCode::Late))
        );
        assert_eq!(
            snapshot.overview().verdict == "Some messages do not get finished",
            is_late
        );
    }
}

#[test]
fn many_failures_without_a_finish_are_a_problem_unless_they_hold_up_few_within_a_schedule() {
    for (returns, finishes, behind, is_failing) in
        [(9, 0, 7, false), (10, 0, 7, true), (10, 1, 7, false), (10, 0, 6, false)]
    {
        let (mut table, mut later) = (Table::default(), failed(3, true, returns));
        let channel = &mut later.channels[0];
        (channel.finishes, channel.behind_failed) = (finishes, behind);
        // A worker over HTTP, between two requests.
        (channel.consumers, channel.waiting) = (0, u64::from(is_failing));
        for figures in [failed(3, true, 0), later] {
            table.take_row(NodeId::new(2), table.own_row("orders".into(), 1, figures, at(0)), at(0));
        }
        table.take_report(NodeId::new(2), Report::default(), at(121));
        assert_eq!(
            codes(&snapshot(healthy(), table, Settings::default(), 121)).pop(),
            is_failing.then_some(ProblemCode::Failing)
        );
    }
}

#[test]
fn refusals_of_all_nodes_and_a_recent_replacement_are_warnings() {
    let mut table = Table::default();
    for node in [2, 3] {
        let refused = nsquorum_broker::RefusedPublishes {
            is_forwarded: false,
            topic: "orders".into(),
            count: node,
            age_seconds: node,
            cause: "key missing".into(),
            producer: format!("shop\n{node}"),
        };
        table.take_report(
            NodeId::new(node),
            Report {
                refused: vec![refused],
                replaced_at: Some(at(node).wall),
                ..Report::default()
            },
            at(3602),
        );
    }
    let mut one_down = healthy();
    one_down.nodes[2].liveness = Liveness::Silent;
    let overview = snapshot(one_down, table.clone(), Settings::default(), 3602).overview();
    assert_eq!(overview.verdict, "1 node is down");
    assert!(overview.advice.starts_with("Start node 3 again"), "{}", overview.advice);
    let snapshot = snapshot(healthy(), table, Settings::default(), 3602);
    assert_eq!(
        (snapshot.state(), codes(&snapshot)),
        (State::Ok, vec![ProblemCode::ProducerRefused, ProblemCode::Damaged])
    );
    assert_eq!(
        snapshot.problems[0].text,
        "publishes to orders are refused (5), the last from shop<U+000A>2: key missing"
    );
    assert_eq!(snapshot.overview().verdict, "Some publishes were refused");
    assert!(snapshot.overview().advice.contains("to orders are refused (5)"));
    let refused = crate::Affected {
        code: ProblemCode::ProducerRefused,
        topic: "orders",
        channel: "",
        host: "",
    };
    assert_eq!(snapshot.affected(), [refused].into());
}

#[test]
fn a_topic_warns_at_four_fifths_of_max_bytes() {
    let problem = |bytes| {
        codes(&after(
            1,
            TopicFigures {
                bytes,
                max_bytes: Some(100),
                ..TopicFigures::default()
            },
            Settings::default(),
        ))
        .pop()
    };
    assert_eq!([79, 80].map(problem), [None, Some(ProblemCode::TopicFull)]);
}

#[test]
fn a_forwarding_node_names_why_its_backlog_stays_and_misses_no_consumer() {
    let at_host = |seconds, forwarding_failure| {
        let figures = TopicFigures {
            forwarding_failure,
            ..backlog(0, false)
        };
        let settings = Settings {
            forward_to: vec!["http://queue1:4151".to_owned()],
            ..Settings::default()
        };
        after(seconds, figures, settings)
    };
    let failure = nsquorum_broker::ForwardingFailure {
        since: Timestamp(0),
        cause: "connection\nrefused".to_owned(),
    };
    assert_eq!(codes(&at_host(5, Some(failure.clone()))), []);
    let failing = at_host(15, Some(failure));
    assert_eq!(codes(&failing), [ProblemCode::NotForwarding]);
    assert!(failing.problems[0].text.ends_with(": connection<U+000A>refused"));
    assert_eq!(codes(&at_host(15, None)), []);
    assert_eq!(codes(&at_host(3600, None)), [ProblemCode::NotForwarding]);
}

#[test]
fn key_faults_lead_to_the_last_message_for_a_day() {
    let faults = nsquorum_broker::KeyFaultFigures {
        count: 7,
        recent: vec![Id(9), Id(4)],
        last_cause: "key reused".to_owned(),
        last_at: Timestamp(0),
    };
    let figures = TopicFigures {
        key_faults: Some(faults),
        ..TopicFigures::default()
    };
    let fresh = after(1, figures.clone(), Settings::default());
    assert_eq!(codes(&fresh), [ProblemCode::KeyFaults]);
    assert!(fresh.problems[0].text.contains("7 messages"));
    assert_eq!(fresh.problems[0].subject.id, Some(Id(9)));
    assert_eq!(codes(&after(24 * 3600, figures, Settings::default())), []);
}

#[test]
fn messages_behind_a_deferred_one_become_late_and_their_idle_consumer_is_not_stuck() {
    let mut figures = backlog(1, false);
    let channel = &mut figures.channels[0];
    channel.oldest_blocked = std::mem::take(&mut channel.oldest);
    assert_eq!(codes(&after(290, figures.clone(), Settings::default())), []);
    let late = after(7200, figures, Settings::default());
    assert_eq!(codes(&late), [ProblemCode::Late]);
    assert!(late.problems[0].advice.contains("behind an earlier message of its key"));
}

/// Nodes 1 and 2 have said `usual` and node 3 has said `third`, in every second so far.
fn with_vitals(usual: &Vitals, third: &Vitals, seconds: u64) -> Snapshot {
    let mut table = Table::default();
    for second in 0..=seconds {
        for (node, vitals) in [(1, usual), (2, usual), (3, third)] {
            let report = Report {
                vitals: vitals.clone(),
                ..Report::default()
            };
            table.take_report(NodeId::new(node), report, at(second));
        }
    }
    snapshot(healthy(), table, Settings::default(), seconds)
}

fn set_up(tokens: &str, limits: &str) -> Vitals {
    Vitals {
        tokens: Some(tokens.to_owned()),
        limits: limits.to_owned(),
        problem_flags: Vec::from(["--admin-tokens-file", "--require-accounts", "--audit-topic"].map(str::to_owned)),
        ..Vitals::default()
    }
}

#[test]
fn a_node_whose_access_has_differed_for_five_seconds_is_named() {
    let usual = set_up("ab", "--audit-topic=audit --require-accounts");
    for (third, flag) in [
        (set_up("cd", &usual.limits), "--admin-tokens-file"),
        (set_up("ab", "--audit-topic=audit"), "--require-accounts"),
        (set_up("ab", "--audit-topic= --require-accounts"), "--audit-topic"),
    ] {
        assert_eq!(codes(&with_vitals(&usual, &third, 4)), []);
        let lines = with_vitals(&usual, &third, 5).status_problems().0;
        let expected = format!("warning: node 3 differs in {flag} from node 1, node 2");
        assert!(lines.len() == 1 && lines[0].starts_with(&expected), "{lines:?}");
    }
    assert_eq!(
        codes(&with_vitals(&usual, &Vitals::default(), 5)),
        [],
        "an earlier release"
    );
}

#[test]
fn a_stale_tokens_file_is_named_with_its_accounts() {
    let with_accounts = |tokens, accounts: [(&str, &str); 2]| Vitals {
        accounts: Some(
            accounts
                .map(|(name, digest)| (name.to_owned(), digest.to_owned()))
                .into(),
        ),
        ..set_up(tokens, "")
    };
    let usual = with_accounts("ab", [("ops", "1"), ("shop", "2")]);
    for (second, named) in [(("shop", "3"), "account shop"), (("old", "2"), "accounts old, shop")] {
        let seen = with_vitals(&usual, &with_accounts("cd", [("ops", "1"), second]), 5);
        let expected = format!("node 3 differs in --admin-tokens-file from node 1, node 2, for the {named}");
        assert_eq!(seen.problems[0].text, expected);
    }
}

#[test]
fn other_differences_in_access_are_advice_unless_a_proxy_is_trusted() {
    let with_networks = |networks: &str| Vitals {
        access_flags: [("--admin-networks".to_owned(), networks.to_owned())].into(),
        ..Vitals::default()
    };
    let seen = with_vitals(&with_networks("none"), &with_networks("local"), 0);
    assert_eq!(codes(&seen), []);
    assert_eq!(
        seen.advice[0].text,
        "node 3 differs in --admin-networks from node 1, node 2"
    );
    assert_eq!(with_vitals(&with_networks("none"), &Vitals::default(), 0).advice, []);

    let trusting = Vitals {
        trusted_proxy: Some("127.0.0.1".to_owned()),
        ..Vitals::default()
    };
    let seen = with_vitals(&Vitals::default(), &trusting, 0);
    assert_eq!(codes(&seen), [ProblemCode::NodesDiffer]);
}

#[test]
fn only_host_names_that_stand_for_no_single_node_are_a_difference() {
    let with_hosts = |own: &str, all: &str| Vitals {
        own_hosts: vec![own.to_owned()],
        access_flags: [("--admin-hosts".to_owned(), all.to_owned())].into(),
        ..Vitals::default()
    };
    for (usual, third, differs) in [("a,b", "a,b", false), ("a", "b", false), ("a", "b,console", true)] {
        let seen = with_vitals(&with_hosts("a", usual), &with_hosts("b", third), 0);
        assert_eq!(seen.advice.len(), usize::from(differs), "{usual} {third}");
    }
}

#[test]
fn a_warning_of_the_status_is_an_advisory_check() {
    let plain = Vitals {
        awaits_encryption: true,
        ..Vitals::default()
    };
    let checks = with_vitals(&Vitals::default(), &plain, 0).checks();
    let found = checks.iter().find(|check| check.check == "node_setup").unwrap();
    assert!(found.advisory && found.value.contains("stores clear text"), "{found:?}");
}

#[test]
fn a_key_that_another_node_lacks_is_named_at_once() {
    let keys = |known: &[&str]| Vitals {
        encryption_key: Some(known[0].to_owned()),
        known_keys: Some(known.iter().map(ToString::to_string).collect()),
        ..Vitals::default()
    };
    assert_eq!(
        codes(&with_vitals(&keys(&["old", "new"]), &keys(&["new", "old"]), 0)),
        []
    );
    let lines = with_vitals(&keys(&["old"]), &keys(&["new", "old"]), 0)
        .status_problems()
        .0;
    let expected = "warning: node 3 encrypts with the key new, which is missing at node 1, node 2";
    assert!(lines.len() == 1 && lines[0].starts_with(expected), "{lines:?}");
}

#[test]
fn a_node_that_could_not_start_again_must_stay() {
    let broken = Vitals {
        start_failure: Some("cannot read keys".to_owned()),
        ..Vitals::default()
    };
    let snapshot = with_vitals(&Vitals::default(), &broken, 0);
    assert_eq!(codes(&snapshot), [ProblemCode::NextStartFails]);
    let staying = snapshot.nodes.iter().filter(|node| node.must_stay.is_some());
    assert_eq!(staying.map(|node| node.node.id.as_str()).collect::<Vec<_>>(), ["3"]);
}

fn staying(status: ClusterStatus) -> Vec<Option<String>> {
    let nodes = snapshot(status, Table::default(), Settings::default(), 0).nodes;
    nodes.into_iter().map(|node| node.must_stay).collect()
}

#[test]
fn a_sick_node_is_named_with_its_link_and_is_not_called_down() {
    let mut status = healthy();
    status.nodes[2].liveness = Liveness::Silent;
    status.nodes[2].health.verdict = Verdict::Out(Sickness::Link);
    status.nodes[2].health.stuck_links = vec![NodeId::new(1)];
    let (state, lines) = lines(status);
    assert_eq!(state, State::Degraded);
    assert!(
        matches!(&lines[..], [only] if only.starts_with("node 3 is out of service, because its link to node 1")),
        "{lines:?}"
    );
}

#[test]
fn a_hanging_disk_beside_a_dead_node_is_an_outage() {
    let mut status = healthy();
    status.nodes[0].health.verdict = Verdict::Sick(Sickness::Disk);
    assert_eq!(lines(status.clone()).0, State::Degraded);
    status.nodes[2].liveness = Liveness::NotReached;
    assert_eq!(lines(status).0, State::Unavailable);
}

#[test]
fn a_topic_that_sick_nodes_block_needs_attention() {
    let mut status = healthy();
    for (sick, state) in [(0, TopicState::Ok), (1, TopicState::Attention)] {
        status.nodes[sick].health.verdict = Verdict::Sick(Sickness::Disk);
        let mut table = Table::default();
        let figures = TopicFigures {
            term: 4,
            ..TopicFigures::default()
        };
        let row = table.own_row("orders".into(), 1, figures, at(0));
        table.take_row(NodeId::new(2), row, at(0));
        table.take_report(NodeId::new(2), Report::default(), at(0));
        assert_eq!(
            snapshot(status.clone(), table, Settings::default(), 0).topics[0].state,
            state
        );
    }
}

#[test]
fn no_stop_counts_on_a_node_that_is_sick_leaving_or_full() {
    for remark in [
        "(3 is sick)",
        "(3 is leaving)",
        "(the disk of 3 is slow)",
        "(the disk of 3 is full)",
    ] {
        let mut status = healthy();
        let third = &mut status.nodes[2];
        match remark {
            "(3 is sick)" => third.health.verdict = Verdict::Out(Sickness::Disk),
            "(3 is leaving)" => third.health.stop = StopStage::Claimed,
            "(the disk of 3 is slow)" => third.health.has_slow_disk = true,
            _ => third.is_short_of_space = true,
        }
        let why = Some(format!(
            "without it 1 topic would have no majority in sync {remark}: orders"
        ));
        assert_eq!(staying(status), [why.clone(), why, None]);
    }
}

#[test]
fn few_copies_are_advice_until_drains_or_a_recovery_leave_one() {
    for (copies, is_draining, awaits_nodes, is_problem) in [
        (2, true, false, false),
        (1, false, false, false),
        (1, true, false, true),
        (1, false, true, true),
    ] {
        let mut status = healthy();
        status.nodes[2].is_draining = is_draining;
        status.topics[0].1.replicas.truncate(copies);
        status.few_copies = vec![FewCopies {
            topic: "orders".parse().unwrap(),
            copies,
            configured: 3,
            is_chosen: false,
            awaits_nodes,
        }];
        let seen = snapshot(status, Table::default(), Settings::default(), 0);
        let is_in = |list: &[Problem]| list.iter().any(|problem| problem.code == ProblemCode::FewCopies);
        assert_eq!([is_in(&seen.problems), is_in(&seen.advice)], [is_problem, !is_problem]);
    }
}

#[test]
fn a_drain_of_two_nodes_leaves_one_copy_only_when_the_other_has_gone() {
    let warnings = |replicas| {
        let mut status = healthy();
        status.nodes.truncate(2);
        status.nodes[1].is_draining = true;
        status.usual_replicas = 1;
        status.metadata.replicas.truncate(1);
        status.topics[0].1.replicas.truncate(replicas);
        status.few_copies = vec![FewCopies {
            topic: "orders".parse().unwrap(),
            copies: 1,
            configured: 3,
            is_chosen: false,
            awaits_nodes: false,
        }];
        let seen = snapshot(status, Table::default(), Settings::default(), 0);
        Vec::from_iter(seen.problems.into_iter().map(|problem| problem.text))
    };
    assert_eq!(warnings(2), ["the cluster works only while both of its nodes do"]);
    assert_eq!(
        warnings(1),
        [
            "two nodes keep topics in one copy, which is lost with its disk",
            "1 topic with only 1 of 3 copies: orders"
        ]
    );
}

#[test]
fn two_nodes_with_topics_of_one_replica_and_of_two_get_both_warnings() {
    let topics = ["bills", "orders"].map(|name| (name, group(1, Some(1), [true; 3])));
    let mut status = status(ALL, group(0, Some(1), [true; 3]), topics.into());
    status.nodes.truncate(2);
    status.usual_replicas = 1;
    status.metadata.replicas.truncate(1);
    status.topics[0].1.replicas.truncate(1);
    status.topics[1].1.replicas.truncate(2);
    let seen = snapshot(status, Table::default(), Settings::default(), 0);
    let codes: Vec<ProblemCode> = seen.problems.iter().map(|problem| problem.code).collect();
    assert_eq!(codes, [ProblemCode::TwoNodes; 2]);
}

#[test]
fn half_of_four_replicas_in_one_zone_is_advice() {
    let mut status = healthy();
    let mut fourth = status.nodes[2].clone();
    fourth.node = NodeId::new(4);
    for (_, group) in &mut status.topics {
        let mut replica = group.replicas[2];
        replica.node = fourth.node;
        group.replicas.push(replica);
    }
    status.nodes.push(fourth);
    for (node, zone) in status.nodes.iter_mut().zip("xxyz".chars()) {
        node.description.get_or_insert_default().topology_zone = zone.to_string();
    }
    let seen = snapshot(status, Table::default(), Settings::default(), 0);
    assert!(seen.advice.iter().any(|found| found.code == ProblemCode::ZoneMajority));
}

#[test]
fn a_majority_in_one_of_several_zones_is_advice() {
    for (zones, expected) in [("xxx", 0), ("xxy", 1), ("xyz", 0)] {
        let mut status = healthy();
        for (node, zone) in status.nodes.iter_mut().zip(zones.chars()) {
            node.description.get_or_insert_default().topology_zone = zone.to_string();
        }
        let seen = snapshot(status, Table::default(), Settings::default(), 0);
        assert_eq!([seen.advice.len(), seen.problems.len()], [expected, 0], "{zones}");
    }
}

#[test]
fn a_stuck_link_stalls_no_topic_that_does_not_use_it() {
    let mut status = healthy();
    status.topics[0].1.replicas.retain(|replica| replica.node.get() == 2);
    status.nodes[1].health.verdict = Verdict::Out(Sickness::Link);
    status.nodes[1].health.stuck_links = vec![NodeId::new(3)];
    assert_eq!(lines(status).0, State::Degraded);
}

#[test]
fn a_stuck_link_to_a_node_that_has_died_stalls_nothing() {
    let mut status = healthy();
    status.nodes[1].health.verdict = Verdict::Out(Sickness::Link);
    status.nodes[1].health.stuck_links = vec![NodeId::new(3)];
    status.nodes[2].liveness = Liveness::NotReached;
    assert_eq!(lines(status).0, State::Degraded);
}

#[test]
fn a_disk_that_topics_fill_to_four_fifths_is_advice_that_names_the_largest() {
    let advice_at = |free_mib: u64| {
        let mut table = Table::default();
        let figures = TopicFigures {
            term: 4,
            bytes: 800 << 20,
            ..TopicFigures::default()
        };
        let row = table.own_row("orders".into(), 1, figures, at(0));
        table.take_row(NodeId::new(2), row, at(0));
        let vitals = Vitals {
            disk_free_bytes: Some(free_mib << 20),
            disk_reserve_bytes: 100 << 20,
            ..Vitals::default()
        };
        let report = Report {
            vitals,
            ..Report::default()
        };
        table.take_report(NodeId::new(2), report, at(0));
        let found = snapshot(healthy(), table, Settings::default(), 0);
        assert_eq!(found.state(), State::Ok);
        found.advice
    };
    assert_eq!(advice_at(301), []);
    let advice = advice_at(300);
    assert_eq!(advice[0].code, ProblemCode::NearLimit);
    assert!(advice[0].text.contains("the largest user is orders"), "{advice:?}");
}

#[test]
fn publishes_that_keep_timing_out_at_any_node_degrade_the_cluster() {
    let mut table = Table::default();
    for node in [2, 3] {
        let timed_out = ["orders", "unknown"].map(|topic| nsquorum_broker::TimedOutPublishes {
            topic: topic.into(),
            count: node,
        });
        let report = Report {
            timed_out: timed_out.into(),
            ..Report::default()
        };
        table.take_report(NodeId::new(node), report, at(1));
    }
    let snapshot = snapshot(healthy(), table, Settings::default(), 1);
    assert_eq!(snapshot.state(), State::Degraded);
    assert_eq!(codes(&snapshot), [ProblemCode::RefusesPublishes]);
    assert_eq!(
        snapshot.problems[0].text,
        "publishes keep timing out (5 so far): orders"
    );
}
