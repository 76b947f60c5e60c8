//! Who may do what over HTTP.

use nsquorum_access::Network;
use nsquorum_environment::Environment;
use nsquorum_frontend::HttpAuthority;
use nsquorum_http::{Access, AccessSettings};

use std::sync::Arc;

use crate::auth::{AuthServer, TOPIC_T};
use crate::http::{HttpAnswer, raw, request};
use crate::node::{Settings, TestNode};

pub(crate) fn only_from(network: &str) -> AccessSettings {
    AccessSettings {
        admin_networks: vec![network.parse().expect("a network")],
        ..AccessSettings::of_nsqd()
    }
}

pub(crate) async fn node_with(access: AccessSettings) -> TestNode {
    TestNode::with(Settings {
        access: Access::new(access),
        ..Settings::default()
    })
    .await
}

/// A request with more headers.
pub(crate) async fn with_headers(node: &TestNode, request: &str, headers: &str, body: &str) -> HttpAnswer {
    let length = body.len();
    let host = node.http;
    let head = format!("{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {length}\r\n");
    raw(node, format!("{head}{headers}\r\n{body}").as_bytes()).await
}

fn refusal(answer: &HttpAnswer) -> (u16, &str) {
    (answer.status, answer.body.as_str())
}

#[tokio::test]
async fn a_request_that_a_proxy_has_passed_on_is_not_local() {
    let node = node_with(AccessSettings {
        client_networks: vec![Network::Local],
        ..only_from("local")
    })
    .await;
    for header in ["Forwarded", "X-Forwarded-For", "X-Forwarded-Proto", "X-Real-IP", "Via"] {
        let header = format!("{header}: 192.0.2.7\r\n");
        let published = with_headers(&node, "POST /pub?topic=t", &header, "x").await;
        assert!(published.body.contains("--client-networks"), "{header}");
        assert_eq!(
            with_headers(&node, "POST /topic/create?topic=t", &header, "")
                .await
                .status,
            401
        );
    }
    assert_eq!(with_headers(&node, "POST /pub?topic=t", "", "x").await.body, "OK");
}

#[tokio::test]
async fn only_named_networks_administer_and_everybody_publishes_and_looks() {
    let node = node_with(only_from("192.0.2.0/24")).await;
    let refused = (401, r#"{"message":"NOT_IN_ADMIN_NETWORKS"}"#);
    for (method, path) in [
        ("POST", "/topic/create?topic=t"),
        ("POST", "/topic/delete?topic=t"),
        ("POST", "/topic/empty?topic=t"),
        ("POST", "/topic/pause?topic=t"),
        ("POST", "/channel/create?topic=t&channel=c"),
        ("POST", "/channel/delete?topic=t&channel=c"),
        ("POST", "/%74opic/delete?topic=t"),
        ("PUT", "/config/nsqlookupd_tcp_addresses"),
    ] {
        let answer = request(&node, method, path, b"[]").await;
        assert_eq!(refusal(&answer), refused, "{path}");
    }
    assert_eq!(request(&node, "POST", "/pub?topic=t", b"x").await.body, "OK");
    assert_eq!(request(&node, "GET", "/stats", b"").await.status, 200);
    assert_eq!(
        request(&node, "GET", "/config/nsqlookupd_tcp_addresses", b"")
            .await
            .status,
        200
    );

    for network in [Network::Local, "127.0.0.0/8".parse().expect("a network")] {
        let node = node_with(AccessSettings {
            admin_networks: vec![network],
            ..only_from("all")
        })
        .await;
        assert_eq!(request(&node, "POST", "/topic/create?topic=t", b"").await.status, 200);
    }
}

#[tokio::test]
async fn a_page_on_the_web_changes_nothing_through_a_visitors_browser() {
    let node = TestNode::start().await;
    node.warm_up().await;
    for headers in [
        "Origin: https://evil.example\r\n",
        "Sec-Fetch-Site: cross-site\r\n",
        "origin: null\r\n",
    ] {
        for path in ["/topic/delete?topic=t", "/pub?topic=t", "/mpub?topic=t"] {
            let answer = with_headers(&node, &format!("POST {path}"), headers, "x").await;
            assert_eq!(
                refusal(&answer),
                (403, r#"{"message":"FOREIGN_PAGE"}"#),
                "{path} {headers}"
            );
        }
    }
    let stats = request(&node, "GET", "/stats?format=json", b"").await.body;
    assert!(
        stats.contains(r#""topic_name":"t""#) && stats.contains(r#""message_count":1"#),
        "{stats}"
    );
    let own = format!("Origin: http://{}\r\n", node.http);
    assert_eq!(with_headers(&node, "POST /pub?topic=t", &own, "x").await.status, 200);
}

/// What needs AUTH over TCP needs it over HTTP.
#[tokio::test]
async fn with_an_auth_server_http_asks_for_the_secret_too() {
    let server = AuthServer::start().await;
    server.grant(60, TOPIC_T);
    let auth = server.settings().expect("an auth server");
    let authority = HttpAuthority::new(auth, Environment::system());
    let node = node_with(AccessSettings {
        auth_server: Some(Arc::new(authority)),
        ..only_from("local")
    })
    .await;
    for path in ["/pub?topic=t", "/topic/create?topic=t", "/topic/delete?topic=t"] {
        let answer = request(&node, "POST", path, b"x").await;
        assert_eq!(refusal(&answer), (401, r#"{"message":"AUTH_REQUIRED"}"#), "{path}");
        assert!(
            answer.head.to_lowercase().contains("www-authenticate: bearer"),
            "{}",
            answer.head
        );
    }
    assert!(server.seen().is_empty());

    let secret = "Authorization: Bearer one secret\r\n";
    for path in [
        "/topic/create?topic=t",
        "/channel/create?topic=t&channel=c",
        "/pub?topic=t",
    ] {
        assert_eq!(
            with_headers(&node, &format!("POST {path}"), secret, "x").await.status,
            200,
            "{path}"
        );
    }
    for path in ["/pub?topic=other", "/topic/delete?topic=other", "/topic/delete"] {
        let answer = with_headers(&node, &format!("POST {path}"), secret, "x").await;
        assert_eq!(refusal(&answer), (401, r#"{"message":"UNAUTHORIZED"}"#), "{path}");
    }
    let query = "common_name=&remote_ip=127.0.0.1&secret=one%20secret&tls=false";
    assert_eq!(
        server.seen(),
        [format!("GET /auth?{query} HTTP/1.1")],
        "asked once while it holds"
    );
    assert_eq!(request(&node, "GET", "/stats", b"").await.status, 200);
}

#[tokio::test]
async fn where_clients_need_a_certificate_plain_http_only_shows() {
    let node = node_with(AccessSettings {
        certificate_at: Some(4152),
        ..only_from("local")
    })
    .await;
    for path in ["/pub?topic=t", "/topic/delete?topic=t"] {
        let answer = request(&node, "POST", path, b"x").await;
        let to_https = r#"{"message": "TLS_REQUIRED", "https_port": 4152}"#;
        assert_eq!(refusal(&answer), (403, to_https), "{path}");
    }
    assert_eq!(request(&node, "GET", "/stats", b"").await.status, 200);
}

#[tokio::test]
async fn a_denial_names_the_cluster_and_advises_no_command_with_an_invalid_name() {
    let node = node_with(AccessSettings {
        client_networks: vec![Network::Local],
        ..only_from("local")
    })
    .await;
    for (route, is_advised) in [
        ("/publish?topic=t", false),
        ("/receive?topic=t&channel=c", true),
        ("/receive?topic=t&channel=c%3Bls", false),
    ] {
        let denied = with_headers(&node, &format!("POST {route}"), "Via: 192.0.2.7\r\n", "").await;
        assert_eq!((denied.status, denied.body.contains("token new")), (401, is_advised));
        assert!(denied.head.to_lowercase().contains("x-nsq-cluster: "), "{route}");
    }
}
