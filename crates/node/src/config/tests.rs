use std::time::Duration;

use clap::{Args as _, Command};

use super::*;
use crate::cli::heading;

const GIB: u64 = 1 << 30;

fn sources(file: impl AsRef<[u8]>, variables: &[(&str, &str)], flags: &[&str]) -> Sources {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("x.toml");
    std::fs::write(&path, file).unwrap();
    let line = [&["serve", "--config", path.to_str().unwrap()], flags].concat();
    let matches = ServeFlags::augment_args(Command::new("serve")).try_get_matches_from(line);
    let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
    ServeFlags::from_arg_matches(&matches.unwrap()).unwrap().with(variables)
}

fn on(bytes: u64, sources: Sources) -> Result<Configuration, Mistakes> {
    Configuration::of(sources, |_| Capacity {
        memory: Some(bytes),
        volume: Some(bytes),
    })
}

fn read(file: impl AsRef<[u8]>) -> ServeArgs {
    on(64 * GIB, sources(file, &[], &[])).unwrap().args
}

fn mistakes(sources: Sources) -> Vec<String> {
    let text = on(64 * GIB, sources).unwrap_err().to_string();
    text.lines()
        .map(|line| line.rsplit("x.toml:").next().unwrap().to_owned())
        .collect()
}

#[test]
fn a_flag_beats_a_variable_which_beats_the_file() {
    let file = "msg_timeout = '1s'\nmax-topics = 1\nmax_rdy_count = 1\njoin = ['a', 'b']\nsnappy = false";
    let variables = [
        ("NSQUORUM_MAX_TOPICS", "2\r"),
        ("NSQUORUM_MAX_RDY_COUNT", "2"),
        ("NSQUORUM_JOIN", "c"),
    ];
    let args = on(GIB, sources(file, &variables, &["--max-rdy-count=3", "--snappy"]))
        .unwrap()
        .args;
    assert_eq!(
        (args.msg_timeout, args.max_topics, args.max_rdy_count),
        (Duration::from_secs(1), 2, 3)
    );
    assert_eq!((args.join, args.session.snappy), (vec!["c:4170".to_owned()], true));
}

#[test]
fn unknown_variables_stop_nothing_and_a_mistyped_one_is_named() {
    let variables = [
        ("NSQUORUM_PORT", "tcp://10.0.0.1:4150"),
        ("NSQUORUM_SERVICE_PORT_HTTP", "4151"),
        ("NSQUORUM_TLS_CA", "ca.pem"),
        ("NSQUORUM_CLUSTER_SEEDS_SERVICE_HOST", "10.0.0.1"),
        ("NSQUORUM_TOKEN_FILE", "token"),
        ("NSQUORUM_SERVER", "queue1"),
        ("NSQUORUM_TIMEOUT", "1s"),
        ("NSQUORUM_BIN", "nsquorum"),
        ("NSQUORUM_LOG", "info"),
        ("NSQUORUM_MSG_TIMOUT", "1s"),
    ];
    let warnings = on(64 * GIB, sources("msg_timeout = '2s'", &variables, &[]))
        .unwrap()
        .warnings;
    assert_eq!(
        warnings,
        ["NSQUORUM_MSG_TIMOUT is no setting; did you mean NSQUORUM_MSG_TIMEOUT?"]
    );
}

#[test]
fn a_misspelt_variable_that_leaves_its_setting_without_a_value_is_a_mistake() {
    for (slip, meant) in [
        ("NSQUORUM_REQUIRE_ACCOUNT", "NSQUORUM_REQUIRE_ACCOUNTS"),
        ("NSQUORUM_ENCRYPTION_KEY", "NSQUORUM_ENCRYPTION_KEY_FILE"),
        ("NSQUORUM_CLUSTER_SEED", "NSQUORUM_CLUSTER_SEEDS"),
        ("NSQUORUM_TLS_CERT_FILE", "NSQUORUM_TLS_CERT"),
    ] {
        let found = mistakes(sources("", &[(slip, "secret")], &[]));
        assert_eq!(found, [format!("{slip} is no setting; did you mean {meant}?")]);
    }
}

#[test]
fn an_unknown_variable_stops_the_node_if_it_has_the_word_of_a_guard() {
    for name in ["NSQUORUM_REQUIRE_TLS", "NSQUORUM_ACCOUNTS_REQUIRED"] {
        let found = mistakes(sources("", &[(name, "true")], &[]));
        assert!(found[0].starts_with(&format!("{name} is no setting")), "{found:?}");
    }
    let others = [("NSQUORUM_TOPIC", "invoices"), ("NSQUORUM_TLS_CA", "ca.pem")];
    let configuration = on(64 * GIB, sources("", &others, &[])).unwrap();
    assert_eq!(configuration.unknown_variables, ["NSQUORUM_TOPIC"]);
}

#[test]
fn a_variable_with_a_line_break_is_a_mistake() {
    let variables = [("NSQUORUM_NODE_NAME", "a\nNSQUORUM_REQUIRE_ACCOUNTS=true")];
    assert_eq!(
        mistakes(sources("", &variables, &[])),
        ["NSQUORUM_NODE_NAME has a line break"]
    );
}

#[test]
fn under_podman_only_localhost_and_the_cluster_administer_unasked() {
    let networks = |file: &str| {
        let configuration = on(64 * GIB, sources(file, &[("container", "podman")], &[])).unwrap();
        crate::shared_settings::sorted(&configuration.args.access.admin_networks).join(",")
    };
    assert_eq!(
        ["", "admin_networks = 'local'"].map(networks),
        ["cluster,localhost", "local"]
    );
}

#[test]
fn a_misspelt_variable_for_the_file_is_a_mistake() {
    for slip in ["NSQUORUM_CONFG", "NSQUORUM_CONFIG_FILE"] {
        let mut sources = Sources::default();
        sources.read_variables([(slip.into(), "node.toml".into())]);
        assert_eq!(
            mistakes(sources),
            [format!("{slip} is no setting; did you mean NSQUORUM_CONFIG?")]
        );
    }
}

#[test]
fn only_accounts_and_forwarding_admit_all_clients_unasked() {
    let networks = |file: &str| {
        let args = on(64 * GIB, sources(file, &[], &[])).unwrap().args;
        crate::shared_settings::sorted(&args.access.client_networks).join(",")
    };
    let accounts = "admin_tokens_file = 't'\nrequire_accounts = true";
    assert_eq!(["", "admin_tokens_file = 't'"].map(networks), ["cluster,local"; 2]);
    assert_eq!(
        [accounts, "auth_http_address = 'a:1'", "forward_to = 'a'"].map(networks),
        ["all"; 3]
    );
    assert_eq!(networks(&format!("{accounts}\nclient_networks = 'local'")), "local");
}

#[test]
fn all_mistakes_are_named_with_their_lines() {
    let lines = [
        ("msg_timout = '1s'", "did you mean msg_timeout?"),
        ("memory_budget = 'much'", "is not an amount of bytes"),
        ("node_name = queue1", "quote"),
        ("log_level = 'loud'", "one of debug, info"),
        ("max_msg_size = 0", "must not be 0"),
        ("tls_cert = 'c'", "go together"),
        ("data_path = ['a']", "it takes DIR"),
        ("admin_networks = []", "needs a value"),
        ("seeds = 'a'", "did you mean cluster_seeds?"),
        ("[cluster]", "no sections"),
    ];
    let found = mistakes(sources(lines.map(|(line, _)| line).join("\r\n"), &[], &[]));
    assert_eq!(found.len(), lines.len(), "{found:#?}");
    for (line, (found, (_, part))) in (1..).zip(found.iter().zip(lines)) {
        assert!(
            found.starts_with(&format!("{line}: ")) && found.contains(part),
            "{found}"
        );
    }
    assert!(mistakes(sources("max_topics = 1\nmax-topics = 2", &[], &[]))[0].contains("the same setting"));
    assert_eq!(
        mistakes(sources("cluster_seeds = 'a:x'\ncluster_expect = 1", &[], &[])).len(),
        1
    );
}

#[test]
fn an_empty_value_means_none_and_is_a_warning() {
    let variables = [
        "NSQUORUM_JOIN",
        "NSQUORUM_CLUSTER_SEEDS",
        "NSQUORUM_TLS_CERT",
        "NSQUORUM_MSG_TIMEOUT",
    ]
    .map(|name| (name, ""));
    for given in [
        sources("", &variables, &[]),
        sources("cluster_seeds = []\njoin = ''\ntls_key = ''\nnode_name = ''", &[], &[]),
        sources(
            "join = 'a'",
            &[],
            &["--join", "", "--cluster-seeds=,", "--cluster-expect=", "--ports-file="],
        ),
    ] {
        let Configuration { args, warnings, .. } = on(64 * GIB, given).unwrap();
        assert_has_defaults(args);
        assert_eq!(warnings.len(), 4, "{warnings:?}");
    }
    assert!(mistakes(sources("cluster_expect = 3", &[], &["--cluster-seeds="]))[0].contains("--cluster-expect"));
}

#[test]
fn an_empty_variable_takes_no_guard_away() {
    let variables = [("NSQUORUM_CLUSTER_SEEDS", "")];
    let file = "cluster_seeds = 'a,b'";
    let args = on(64 * GIB, sources(file, &variables, &[])).unwrap().args;
    assert_eq!(format!("{args:?}"), format!("{:?}", read(file)));
    for flag in [
        "admin-networks",
        "admin-tokens-file",
        "cluster-secret-file",
        "data-path",
        "tls-required",
    ] {
        let variable = Setting::named(flag).unwrap().variable();
        assert_eq!(mistakes(sources("", &[(&variable, "")], &[])).len(), 1);
    }
    assert_eq!(mistakes(sources("", &[], &["--admin-tokens-file="])).len(), 1);
    let serve = ServeFlags::augment_args(Command::new("serve"));
    assert!(serve.try_get_matches_from(["serve", "--config", ""]).is_err());
}

#[test]
fn a_variable_that_a_flag_overrides_is_not_checked() {
    let variables = [("NSQUORUM_HTTP_ADDRESS", "http://a:4151")];
    assert_eq!(mistakes(sources("", &variables, &[])).len(), 1);
    assert!(on(GIB, sources("", &variables, &["--http-address=b:1"])).is_ok());
}

#[test]
fn what_was_probably_not_meant_is_a_warning() {
    let file = "broadcast_address = 'a:4150'\ndata_path = '~/q'\nmemory_budget = 512\ndisk_refuse_all_below = '5GB'";
    let warnings = on(
        64 * GIB,
        sources(file, &[("NSQUORUM_SEEDS", "a")], &["--cluster-seeds=a"]),
    )
    .unwrap()
    .warnings;
    assert_eq!(warnings.len(), 5, "{warnings:?}");
}

#[test]
fn files_and_lists_are_read_as_meant() {
    let clean = read("memory_budget = 1610612736\ncluster_seeds = ['a:4170', 'b:1']\nadmin_networks = ['local']");
    let saved = "\u{feff}memory-budget = '1.5GiB'\r\ncluster_seeds = ' a, b:1,'\r\nadmin_networks = 'local,'\r\n";
    let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let flags = [
        "--memory-budget=1.5 Gi",
        "--cluster-seeds=a b:1,",
        "--admin-networks=local, ",
    ];
    for args in [
        read(saved),
        read(utf16),
        on(64 * GIB, sources("", &[], &flags)).unwrap().args,
    ] {
        assert_eq!(format!("{args:?}"), format!("{clean:?}"));
    }
    let auth = read("auth_http_addresses = 'http://a/?x=1,2,http://b, c:1'")
        .session
        .auth_http_address;
    assert_eq!(auth, ["http://a/?x=1,2", "http://b", "c:1"]);
}

#[test]
fn mistakes_do_not_repeat_their_input() {
    let long = "x".repeat(500_000);
    let files = [
        format!("{long} = 1"),
        format!("msg_timeout = '{long}'"),
        long.repeat(3),
        long,
        "?\n".repeat(9999),
    ];
    for file in files {
        assert!(mistakes(sources(file, &[], &[])).concat().len() < 10_000);
    }
    assert!(!mistakes(sources(r#""\u001b[2J" = 1"#, &[], &[]))[0].contains('\u{1b}'));
}

#[test]
fn only_defaults_are_lowered_for_a_small_machine() {
    let sizes = |bytes, file| {
        let args = on(bytes, sources(file, &[], &[])).unwrap().args;
        [
            args.memory_budget,
            args.disk_refuse_publishes_below,
            args.disk_refuse_all_below,
        ]
        .map(|bytes| bytes >> 20)
    };
    assert_eq!(sizes(64 * GIB, ""), [256, 1024, 256]);
    assert_eq!(sizes(GIB / 2, ""), [128, 128, 32]);
    assert_eq!(sizes(GIB / 2, "memory_budget = '256MiB'"), [256, 128, 32]);
}

#[test]
fn the_example_has_every_setting_with_its_default() {
    let mut file = example();
    for setting in Setting::all() {
        let key = format!("{} = ", setting.key());
        assert!(file.contains(&format!("\n#{key}")), "{key}");
        if setting.default().is_some() {
            file = file.replace(&format!("\n#{key}"), &format!("\n{key}"));
        }
    }
    assert_has_defaults(read(file));
}

fn assert_has_defaults(mut args: ServeArgs) {
    args.given.clear();
    assert_eq!(format!("{args:?}"), format!("{:?}", ServeArgs::default()));
}

#[test]
fn the_reference_page_follows_from_the_declarations() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
        .join("docs/reference/settings.md");
    let mut page = std::fs::read_to_string(&path).unwrap();
    for heading in heading::ALL {
        let row = |setting: &Setting| {
            let default = setting.default().filter(|text| !text.is_empty());
            let default = default.map_or(String::new(), |text| format!("`{text}` "));
            format!(
                "\n| `--{} {}` | {default}| {} |",
                setting.flag(),
                setting.placeholder(),
                setting.help()
            )
        };
        let (section, rule) = (page.find(&format!("\n### {heading}\n")).unwrap(), "|---|---|---|");
        let begin = section + page[section..].find(rule).unwrap() + rule.len();
        let end = begin + page[begin..].find("\n\n").unwrap();
        page.replace_range(begin..end, &example::under(heading).map(row).collect::<String>());
    }
    let header = "| setting | of | values | default | meaning |\n|---|---|---|---|---|";
    let begin = page.find(header).unwrap() + header.len();
    let end = begin + page[begin..].find("\n\n").unwrap();
    page.replace_range(begin..end, &nsquorum_topic::SETTINGS.map(topic_setting_row).concat());
    if std::env::var_os("NSQUORUM_WRITE_REFERENCE").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    assert!(
        page == std::fs::read_to_string(&path).unwrap(),
        "run this test with NSQUORUM_WRITE_REFERENCE=1"
    );
}

fn topic_setting_row(spec: &nsquorum_topic::SettingSpec) -> String {
    let of = if spec.is_of_channel() {
        "channel, topic"
    } else {
        "topic"
    };
    let name = match spec.guide {
        Some(guide) => format!("[`{}`](../{guide})", spec.name),
        None => format!("`{}`", spec.name),
    };
    format!(
        "\n| {name} | {of} | {} | {} | {} |",
        spec.values, spec.default, spec.meaning
    )
}

fn serve_args(line: &[&str]) -> Option<ServeArgs> {
    let matches = ServeFlags::augment_args(Command::new("serve"))
        .try_get_matches_from(line)
        .ok()?;
    let flags = ServeFlags::from_arg_matches(&matches).ok()?;
    Some(Configuration::of(flags.with([]), Capacity::at).ok()?.args)
}

#[test]
fn serve_needs_no_flags_and_has_nsqds_ports() {
    let args = serve_args(&["serve"]).unwrap();
    assert_eq!(args.tcp_address, "0.0.0.0:4150");
    assert_eq!(args.http_address, "0.0.0.0:4151");
    assert_eq!(args.lookup.lookup_http_address, "0.0.0.0:4161");
    assert_eq!(args.limits(), nsquorum_protocol::Limits::default());
}

#[test]
fn flags_have_nsqds_names_and_forms() {
    let flags = [
        "serve",
        "--tcp-address=127.0.0.1:0",
        "--max-msg-size",
        "2048",
        "--msg-timeout=2s",
        "--max-req-timeout=168h",
        "--max-heartbeat-interval=1m30s",
        "--publish-timeout=250ms",
        "--memory-budget=64MiB",
    ];
    let args = serve_args(&flags).unwrap();
    let limits = args.limits();
    assert_eq!(limits.max_msg_size, 2048);
    assert_eq!(limits.msg_timeout_ms, 2000);
    assert_eq!(limits.max_req_timeout_ms, 168 * 3_600_000);
    assert_eq!(limits.max_heartbeat_interval_ms, 90_000);
    assert_eq!(args.publish_timeout.as_millis(), 250);
    assert_eq!(args.memory_budget, 64 << 20);
}

fn is_refused(flags: [&str; 2]) -> bool {
    serve_args(&[&["serve"][..], &flags].concat()).is_none()
}

#[test]
fn impossible_settings_are_refused() {
    for flags in [
        ["--msg-timeout", "30"],
        ["--msg-timeout", "0"],
        ["--max-req-timeout", "1200h"],
        ["--max-msg-size", "0"],
        ["--max-msg-size", "1073741825"],
        ["--max-body-size", "1073741825"],
    ] {
        assert!(is_refused(flags), "{flags:?}");
    }
}

#[test]
fn what_nsqd_allows_is_allowed() {
    for flags in [
        ["--msg-timeout", "20m"],
        ["--max-req-timeout", "168h"],
        ["--max-msg-size", "10485760"],
        ["--max-body-size", "1024"],
        ["--max-heartbeat-interval", "500ms"],
        ["--max-output-buffer-size", "0"],
        ["--min-output-buffer-timeout", "1m"],
    ] {
        assert!(!is_refused(flags), "{flags:?}");
    }
}
