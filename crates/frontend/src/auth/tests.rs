use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use nsquorum_access::ServerGrants;
use nsquorum_environment::SeededRandom;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::*;
use crate::tls::MinVersion;

fn grants(authorizations: &str) -> ServerGrants {
    ServerGrants::parse(format!(r#"{{"ttl":1,"authorizations":{authorizations}}}"#).as_bytes()).expect(authorizations)
}

#[test]
fn patterns_match_anywhere_and_publishing_needs_one_for_the_empty_name() {
    let all = r#"[{"topic":".*","channels":[".*"],"permissions":["subscribe","publish"]}]"#;
    assert!(grants(all).allow("t", None) && grants(all).allow("t", Some("c")));

    let some = grants(r#"[{"topic":"voice","channels":["archive","^x$"],"permissions":["subscribe","publish"]}]"#);
    assert!(some.allow("invoices", Some("my-archive-2")));
    assert!(some.allow("invoices", Some("x")));
    assert!(!some.allow("invoices", Some("xx")));
    assert!(!some.allow("orders", Some("archive")));
    assert!(!some.allow("invoices", None), "no pattern matches the empty name");

    let one = grants(r#"[{"topic":"^t$","channels":[".*"],"permissions":["publish"]}]"#);
    assert!(one.allow("t", None) && !one.allow("t", Some("c")));
    let two = r#"[{"topic":"^a$","channels":[".*"],"permissions":["publish"]},
                  {"topic":"^b$","channels":[".*"],"permissions":["subscribe"]}]"#;
    let two = grants(two);
    assert_eq!(two.count(), 2);
    assert!(two.allow("a", None) && !two.allow("b", None));
    assert!(two.allow("b", Some("c")) && !two.allow("a", Some("c")));
}

#[test]
fn damaged_answers_are_read_or_refused() {
    for seed in hostile::answer_seeds() {
        hostile::answer(seed.as_bytes());
        for at in 0..seed.len() {
            hostile::answer(&seed.as_bytes()[..at]);
            let mut damaged = seed.as_bytes().to_vec();
            damaged[at] ^= 0xff;
            hostile::answer(&damaged);
        }
    }
}

#[test]
fn an_answer_with_a_fault_is_worth_nothing() {
    for json in [
        "",
        "[]",
        "{}",
        r#"{"ttl":0,"authorizations":[]}"#,
        r#"{"ttl":-1}"#,
        r#"{"ttl":"60"}"#,
        r#"{"ttl":60,"authorizations":[{"topic":"t","channels":[],"permissions":["admin"]}]}"#,
        r#"{"ttl":60,"authorizations":[{"topic":"(","channels":[],"permissions":[]}]}"#,
        r#"{"ttl":60,"authorizations":[{"topic":"t","channels":["["],"permissions":[]}]}"#,
        r#"{"ttl":60,"authorizations":{}}"#,
    ] {
        assert!(ServerGrants::parse(json.as_bytes()).is_err(), "{json}");
    }
    let bare = ServerGrants::parse(br#"{"ttl":60,"identity":null,"authorizations":null,"more":1}"#).expect("lenient");
    assert_eq!((bare.count(), &*bare.identity), (0, ""));
}

/// Answers every request with the same bytes and remembers it.
async fn server(answer: &str) -> (String, Arc<Mutex<Vec<String>>>) {
    let answer = answer.to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !complete(&request) {
                assert_ne!(stream.read_buf(&mut request).await.expect("a request"), 0);
            }
            seen.lock()
                .expect("no panic")
                .push(String::from_utf8(request).expect("text"));
            drop(stream.write_all(answer.as_bytes()).await);
        }
    });
    (address, requests)
}

fn complete(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request);
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    body.len()
        >= headers(head)
            .get("content-length")
            .map_or(0, |length| length.parse().expect("a number"))
}

fn headers(head: &str) -> HashMap<String, String> {
    let lines = head.lines().filter_map(|line| line.split_once(": "));
    lines
        .map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
        .collect()
}

fn settings(addresses: Vec<String>, method: AuthMethod) -> AuthSettings {
    AuthSettings {
        addresses,
        method,
        connect_timeout: Duration::from_secs(10),
        request_timeout: Duration::from_secs(10),
        tls: ClientTls::load(None, MinVersion::Tls12).expect("no file to miss"),
    }
}

fn credentials() -> Credentials {
    Credentials {
        common_name: "client & co".to_owned(),
        remote_ip: "::1".to_owned(),
        secret: Bytes::from_static(b"a/b+\xff"),
        tls: true,
    }
}

const GOOD: &str = "HTTP/1.1 200 OK\r\nContent-Length: 77\r\n\r\n{\"ttl\":60,\"authorizations\":[{\"topic\":\"t\",\"channels\":[\".\"],\"permissions\":[]}]}";

#[tokio::test]
async fn the_question_in_both_methods() {
    let (address, requests) = server(GOOD).await;
    let url = format!("http://{address}/custom?x=1");
    for (address, method) in [
        (address.clone(), AuthMethod::Get),
        (url, AuthMethod::Get),
        (address.clone(), AuthMethod::Post),
    ] {
        let grants = ask(&settings(vec![address], method), &credentials(), &SeededRandom::new(1)).await;
        assert_eq!(grants.expect("granted").count(), 1);
    }
    let requests = requests.lock().expect("no panic");
    let query = "common_name=client%20%26%20co&remote_ip=%3A%3A1&secret=a%2Fb%2B%FF&tls=true";
    assert!(
        requests[0].starts_with(&format!("GET /auth?{query} HTTP/1.1\r\n")),
        "{}",
        requests[0]
    );
    assert!(
        requests[1].starts_with(&format!("GET /custom?x=1&{query} HTTP/1.1\r\n")),
        "{}",
        requests[1]
    );
    let (head, body) = requests[2].split_once("\r\n\r\n").expect("a head");
    assert!(head.starts_with("POST /auth HTTP/1.1\r\n"), "{head}");
    let headers = headers(head);
    assert_eq!(headers["content-type"], "application/json");
    assert_eq!(headers["accept"], "application/vnd.nsq; version=1.0");
    assert_eq!(headers["host"], address);
    let expected = r#"{"common_name":["client & co"],"remote_ip":["::1"],"secret":["a/b+�"],"tls":["true"]}"#;
    assert_eq!(body, expected);
}

#[tokio::test]
async fn the_next_server_is_asked_when_one_fails() {
    let (bad, _) = server("HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n").await;
    let (garbled, _) = server("no HTTP at all\r\n\r\n").await;
    let (good, _) = server(GOOD).await;
    // Bound and not listening: no other test can get the port meanwhile.
    let closed = TcpSocket::new_v4().expect("a socket");
    closed.bind("127.0.0.1:0".parse().expect("an address")).expect("a port");
    let nowhere = closed.local_addr().expect("bound").to_string();
    for seed in 0..8 {
        let addresses = vec![
            bad.clone(),
            garbled.clone(),
            nowhere.clone(),
            "ftp://x".to_owned(),
            good.clone(),
        ];
        let settings = settings(addresses, AuthMethod::Get);
        assert!(ask(&settings, &credentials(), &SeededRandom::new(seed)).await.is_ok());
    }
    let settings = settings(vec![bad, nowhere], AuthMethod::Get);
    assert!(ask(&settings, &credentials(), &SeededRandom::new(1)).await.is_err());
}

#[tokio::test]
async fn a_server_without_an_answer_is_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let settings = AuthSettings {
        request_timeout: Duration::from_millis(50),
        ..settings(vec![address], AuthMethod::Get)
    };
    let error = ask(&settings, &credentials(), &SeededRandom::new(1))
        .await
        .expect_err("silence");
    assert!(matches!(error, AuthError::TimedOut), "{error}");
}

#[tokio::test]
async fn a_connection_that_nobody_takes_is_given_up() {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a port");
    let listener = socket.listen(1).expect("a queue of one");
    let address = listener.local_addr().expect("bound");
    // The kernel leaves whoever comes to a full queue without an answer.
    let mut queue = Vec::new();
    while let Ok(stream) = timeout(Duration::from_millis(300), TcpStream::connect(address)).await {
        queue.push(stream);
        assert!(queue.len() < 100, "the queue is never full");
    }
    let settings = AuthSettings {
        connect_timeout: Duration::from_millis(50),
        request_timeout: Duration::from_secs(600),
        ..settings(vec![address.to_string()], AuthMethod::Get)
    };
    let asked = timeout(
        Duration::from_secs(60),
        ask(&settings, &credentials(), &SeededRandom::new(1)),
    )
    .await;
    let error = asked.expect("it is given up").expect_err("nobody answers");
    assert!(matches!(error, AuthError::TimedOut), "{error}");
}

#[test]
fn keys_may_have_capitals_and_values_keep_theirs() {
    let json = br#"{"TTL":9,"Authorizations":[{"Topic":"^T$","Channels":[".*"],"PERMISSIONS":["publish"]}]}"#;
    let grants = ServerGrants::parse(json).expect("valid");
    assert_eq!(grants.time_to_live.as_secs(), 9);
    assert!(grants.allow("T", None) && !grants.allow("t", None));
}

async fn post_to(address: String) -> Result<ServerGrants, AuthError> {
    ask(
        &settings(vec![address], AuthMethod::Post),
        &credentials(),
        &SeededRandom::new(1),
    )
    .await
}

fn redirect(status: u16, location: &str) -> String {
    format!("HTTP/1.1 {status} Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n")
}

#[tokio::test]
async fn redirects_are_followed_and_the_password_stays_with_its_server() {
    for (status, method) in [(301, "GET"), (302, "GET"), (303, "GET"), (307, "POST"), (308, "POST")] {
        let (target, arrived) = server(GOOD).await;
        let (first, asked) = server(&redirect(status, &format!("http://{target}/new?x=1"))).await;
        assert_eq!(post_to(format!("me:w%40rd@{first}")).await.expect("granted").count(), 1);
        let asked = headers(&asked.lock().expect("no panic")[0]);
        assert_eq!(
            (&*asked["authorization"], &asked["host"]),
            ("Basic bWU6d0ByZA==", &first)
        );
        let arrived = &arrived.lock().expect("no panic")[0];
        assert!(arrived.starts_with(&format!("{method} /new?x=1 ")), "{arrived}");
        assert_eq!(arrived.contains("secret"), method == "POST");
        assert!(!headers(arrived).contains_key("authorization"));
    }
}

#[tokio::test]
async fn redirects_end_and_never_leave_tls() {
    let (address, requests) = server(&redirect(307, "again")).await;
    assert!(matches!(
        post_to(format!("me:word@{address}")).await,
        Err(AuthError::Redirect(_))
    ));
    let requests = requests.lock().expect("no panic");
    assert_eq!(requests.len(), 10);
    assert!(requests[9].starts_with("POST /again ") && headers(&requests[9]).contains_key("authorization"));
    let from = "https://a.test/".parse().expect("a URL");
    for (location, is_followed) in [
        ("https://b.test/", true),
        ("http://a.test/", false),
        ("ftp://a.test/", false),
    ] {
        assert_eq!(
            query::redirected(&from, location.parse().ok().as_ref()).is_ok(),
            is_followed
        );
    }
}

#[tokio::test]
async fn a_password_is_never_shown() {
    for (address, shown) in [
        ("a:1", "a:1"),
        ("https://me:word@a/auth", "https://me:xxxxx@a/auth"),
        ("me:w@r://d#@a:1", "me:xxxxx@a:1"),
        ("http://token@a", "http://xxxxx@a"),
    ] {
        assert_eq!(without_password(address), shown);
    }
    let error = post_to("ftp://me:word@a".to_owned()).await.expect_err("no HTTP");
    assert_eq!(error.to_string(), "ftp://me:xxxxx@a is no address of an auth server");
    assert_eq!(address::redacted("http://a/auth?key=private"), "http://a/auth?…");
}

#[test]
fn the_error_of_an_answer_does_not_quote_an_echoed_secret() {
    let in_pattern = r#"{"ttl":1,"authorizations":[{"topic":"(private"}]}"#;
    for answer in [r#""unknown: private""#, in_pattern] {
        let error = ServerGrants::parse(answer.as_bytes()).expect_err(answer);
        assert!(!error.to_string().contains("private"), "{error}");
    }
}
