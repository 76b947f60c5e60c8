//! Roles, foreign pages and the audit trail of a real node.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use nsquorum_api::v1::{Role, Route};
use nsquorum_node_tests::{Node, NodeFlags};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

const ROLES: [Role; 4] = [Role::Viewer, Role::Reader, Role::Backup, Role::Operator];
const BODY: &str = "invoice-88213";

struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

/// `headers` are lines. The node's own address is the host unless they name one.
fn ask(node: &Node, method: &str, path: &str, headers: &str, body: &str) -> Answer {
    let mut stream = TcpStream::connect(node.http()).unwrap();
    let host = if headers.contains("Host:") {
        String::new()
    } else {
        format!("Host: {}\r\n", node.http())
    };
    let head = format!("{host}{headers}Content-Length: {}\r\nConnection: close\r\n", body.len());
    write!(stream, "{method} {path} HTTP/1.1\r\n{head}\r\n{body}").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    Answer {
        status: head[9..12].parse().unwrap(),
        head: head.to_owned(),
        body: body.to_owned(),
    }
}

/// The token of a role is its name.
fn token(role: Role) -> String {
    format!("Authorization: Bearer {role}\r\n")
}

async fn start_empty(flags: &[&str]) -> (Node, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let hex = |role: Role| {
        Sha256::digest(role.to_string())
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<Vec<_>>()
    };
    let lines = ROLES.map(|role| format!("the-{role} {role} {}\n", hex(role).concat()));
    std::fs::write(dir.path().join("tokens"), lines.concat()).unwrap();
    let file = format!("--admin-tokens-file={}", dir.path().join("tokens").display());
    let flags = [flags, &[&file, "--audit-topic=audit"]].concat();
    let node = Node::start(&dir.path().join("data"), &NodeFlags::new(&flags))
        .await
        .unwrap();
    (node, dir)
}

async fn start(flags: &[&str]) -> (Node, TempDir) {
    let (node, dir) = start_empty(flags).await;
    assert_eq!(ask(&node, "POST", "/pub?topic=orders", "", BODY).status, 200);
    assert_eq!(
        ask(
            &node,
            "POST",
            "/channel/create?topic=orders&channel=billing",
            &token(Role::Operator),
            ""
        )
        .status,
        200
    );
    (node, dir)
}

/// What [`use_route`] answers to whoever may use the route.
const fn status_if_allowed(route: Route) -> u16 {
    match route {
        // There is no upload.
        Route::RestorePart | Route::FinishRestore => 404,
        _ => 200,
    }
}

/// A request that the route takes.
fn use_route(node: &Node, route: Route, headers: &str) -> Answer {
    let me = || {
        ask(node, "GET", "/api/v1/me", "", "").json()["answered_by"]["id"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let (query, body) = match route {
        Route::Topic | Route::Messages => ("topic=orders".to_owned(), json!(null)),
        Route::Channel | Route::Groups => ("topic=orders&channel=billing".to_owned(), json!(null)),
        Route::Node => (format!("node={}", me()), json!(null)),
        Route::Message | Route::Body => ("topic=orders&id=0000000000000001".to_owned(), json!(null)),
        Route::Find => ("q=88213".to_owned(), json!(null)),
        Route::Actions => (String::new(), json!({"kind": "pause_topic", "topic": "orders"})),
        Route::BeginRestore => (String::new(), json!({"topic": "copy", "dry_run": true})),
        Route::RestorePart => ("upload=99&offset=0".to_owned(), json!(null)),
        Route::FinishRestore => (String::new(), json!({"topic": "copy", "upload": 99})),
        Route::CheckNode => (String::new(), json!({"node": me()})),
        Route::SignIn => (String::new(), json!({"token": "viewer"})),
        _ => (String::new(), json!(null)),
    };
    let (method, body) = if route.is_post() {
        ("POST", body.to_string())
    } else {
        ("GET", String::new())
    };
    ask(node, method, &format!("{}?{query}", route.path()), headers, &body)
}

fn is_paused(node: &Node) -> bool {
    use_route(node, Route::Topic, "").json()["topic"]["paused"]
        .as_bool()
        .unwrap()
}

#[tokio::test]
async fn each_route_refuses_the_roles_below_its_own() {
    let (node, _dir) = start(&["--admin-networks=192.0.2.1"]).await;
    for role in ROLES {
        assert!(!is_paused(&node));
        for route in Route::ALL {
            let answer = use_route(&node, *route, &token(role));
            let expected = if role >= route.role() {
                status_if_allowed(*route)
            } else {
                401
            };
            assert_eq!(answer.status, expected, "{role} at {route:?}: {}", answer.body);
            let stranger = use_route(&node, *route, "");
            let unknown = use_route(&node, *route, "Authorization: Bearer unknown\r\n");
            let is_open = route.need() == nsquorum_api::v1::RouteNeed::OwnPage;
            assert!(is_open || unknown.status == 401, "an unknown token at {route:?}");
            assert_eq!(
                stranger.status == status_if_allowed(*route),
                route.role() == Role::Viewer,
                "a stranger at {route:?}"
            );
        }
        let old_routes = [
            ("GET", "/messages?topic=orders", Role::Reader),
            ("POST", "/topic/create?topic=bills", Role::Operator),
            ("POST", "/cluster/backup", Role::Backup),
        ];
        for (method, path, needed) in old_routes {
            assert_eq!(
                ask(&node, method, path, &token(role), "").status == 200,
                role >= needed,
                "{role} at {path}"
            );
        }
        let page = ask(&node, "GET", "/console/search?q=88213", &token(role), "");
        assert!(role > Role::Viewer || !page.body.contains(BODY));
    }
    assert!(is_paused(&node));
}

#[tokio::test]
async fn a_foreign_page_changes_and_reads_nothing() {
    let (node, _dir) = start(&["--admin-hosts=queue.example"]).await;
    let signed = ask(&node, "POST", Route::SignIn.path(), "", r#"{"token": "operator"}"#);
    let cookie = signed
        .head
        .lines()
        .find_map(|line| line.strip_prefix("Set-Cookie: "))
        .unwrap();
    assert!(cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
    let cookie = format!("Cookie: other=\"a b\"; {}\r\n", cookie.split(';').next().unwrap());
    for route in Route::ALL {
        for foreign in [
            "Origin: http://evil.example\r\n",
            "Sec-Fetch-Site: cross-site\r\n",
            "Sec-Fetch-Site: same-site\r\n",
        ] {
            let answer = use_route(&node, *route, &format!("{foreign}{cookie}"));
            assert_eq!(
                (answer.status, &answer.json()["code"]),
                (403, &json!("FOREIGN_PAGE")),
                "{route:?}"
            );
        }
        // Its name was made to mean this machine. Browsers name the origin only when they post.
        let origin = if route.is_post() {
            "Origin: http://evil.example\r\n"
        } else {
            ""
        };
        let rebound = use_route(&node, *route, &format!("Host: evil.example\r\n{origin}"));
        let is_allowed = rebound.status == status_if_allowed(*route);
        assert_eq!(is_allowed, route.role() == Role::Viewer, "{route:?}");
    }
    assert_eq!(
        ask(&node, "GET", "/messages?topic=orders", "Host: evil.example\r\n", "").status,
        401
    );
    assert!(!is_paused(&node));

    assert_eq!(use_route(&node, Route::Body, "Host: queue.example\r\n").body, BODY);
    let balancer = format!("Host: lb.example\r\nOrigin: http://lb.example\r\n{cookie}");
    assert_eq!(use_route(&node, Route::Actions, &balancer).status, 200);
    assert!(is_paused(&node));
}

#[tokio::test]
async fn changes_refusals_and_reads_are_audited_in_a_topic_that_clients_cannot_touch() {
    let (node, _dir) = start(&[]).await;
    assert_eq!(use_route(&node, Route::Actions, &token(Role::Viewer)).status, 401);
    for _ in 0..3 {
        assert_eq!(use_route(&node, Route::Body, &token(Role::Reader)).body, BODY);
    }
    let redrive = json!({"kind": "empty_channel", "topic": "orders", "channel": "billing", "reason": "INC-1"});
    let emptied = ask(
        &node,
        "POST",
        Route::Actions.path(),
        &token(Role::Operator),
        &redrive.to_string(),
    );
    assert_eq!(emptied.json()["count"], 1);

    let trail = use_route(&node, Route::Audit, "");
    let rows = trail.json()["records"].as_array().unwrap().clone();
    let rows: Vec<Value> = rows
        .iter()
        .map(|row| json!([row["identity"], row["path"], row["status"], row["reason"]]))
        .collect();
    let expected = [
        json!(["the-operator", "/api/v1/actions", 200, "INC-1"]),
        json!(["the-reader", "/api/v1/message/body", null, null]),
        json!(["the-viewer", "/api/v1/actions", 401, null]),
        json!(["the-operator", "/channel/create", 200, null]),
    ];
    assert_eq!(rows, expected);
    assert!(!trail.body.contains(BODY));
    assert_eq!(
        ask(&node, "POST", "/pub?topic=audit", "", "forged").json()["message"],
        "AUDIT_TOPIC"
    );
    assert_eq!(
        ask(&node, "POST", "/topic/delete?topic=audit", "", "").json()["message"],
        "PROTECTED"
    );
}

#[tokio::test]
async fn without_a_record_nothing_changes_unless_the_caller_insists() {
    let (node, _dir) = start_empty(&[
        "--disk-refuse-publishes-below=1000000GiB",
        "--disk-refuse-all-below=1000000GiB",
    ])
    .await;
    let refused = ask(&node, "POST", "/topic/create?topic=orders", "", "");
    assert_eq!(
        (refused.status, &refused.json()["message"]),
        (503, &json!("AUDIT_UNAVAILABLE"))
    );
    assert_eq!(use_route(&node, Route::Topic, "").status, 404);
    assert_eq!(
        ask(&node, "POST", "/topic/create?topic=orders&unaudited=true", "", "").status,
        200
    );
    let read = |role| ask(&node, "GET", "/messages?topic=orders&unaudited=true", &token(role), "").status;
    assert_eq!([Role::Reader, Role::Operator].map(read), [503, 200]);
    assert!(
        ask(&node, "GET", "/metrics", "", "")
            .body
            .contains("\nnsquorum_unaudited_requests_total 2\n")
    );
}
