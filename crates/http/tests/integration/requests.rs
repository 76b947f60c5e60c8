//! Requests that Go's server takes, over real sockets.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use nsquorum_http::{Gate, Query, Reply, Request, Response, Service, StopSource, bind, read_body, serve};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Answers with the parameter `x` and the body.
struct Echo;

impl Service for Echo {
    async fn handle(&self, request: &mut Request) -> Response {
        let query = Query::parse(request.uri().query()).unwrap();
        let body = read_body(request, 1 << 20).await.unwrap();
        let echo = [query.get("x").unwrap_or_default(), b"|", &body].concat();
        Reply::Text(echo.iter().copied().map(char::from).collect()).into_response()
    }
}

async fn connect<S: Service>(service: Arc<S>) -> TcpStream {
    let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = StopSource::new();
    tokio::spawn(async move {
        serve(listener, service, stopped).await;
        drop(stop);
    });
    TcpStream::connect(address).await.unwrap()
}

/// The status line and the body of the next answer.
async fn answer(stream: &mut TcpStream) -> (String, String) {
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") {
        answer.push(stream.read_u8().await.unwrap());
    }
    let head = String::from_utf8(answer).unwrap();
    let length = head.split("Content-Length: ").nth(1).unwrap().lines().next().unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    stream.read_exact(&mut body).await.unwrap();
    let status = head.lines().next().unwrap().to_owned();
    (status, String::from_utf8(body).unwrap())
}

#[tokio::test]
async fn what_go_takes_is_taken_again_and_again_on_one_connection() {
    let mut stream = connect(Arc::new(Echo)).await;
    let ok = |body: &str| ("HTTP/1.1 200 OK".to_owned(), body.to_owned());
    let many: String = (0..300).map(|number| format!("X-H{number}: 1\r\n")).collect();
    let cookies = format!("Cookie: a={}\r\n", "c".repeat(60_000)).repeat(10);
    let body = "{\"GET /\": \"<>#\u{f6}\"}\n";
    for (query, headers) in [
        ("x=1", many),
        ("x=2", cookies),
        ("x={\"a\":<1>}", String::new()),
        ("x=t#ephemeral", String::new()),
    ] {
        let value = query.strip_prefix("x=").unwrap();
        let head = format!("POST /?{query} HTTP/1.1\r\nHost: x\r\n{headers}");
        let whole = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
        let size = body.len();
        let chunked = format!("{head}Transfer-Encoding: chunked\r\n\r\n{size:x}\r\n{body}\r\n0\r\n\r\n");
        for request in [whole, chunked] {
            stream.write_all(request.as_bytes()).await.unwrap();
            let echo: String = body.bytes().map(char::from).collect();
            assert_eq!(answer(&mut stream).await, ok(&format!("{value}|{echo}")));
        }
    }
    stream
        .write_all(b"GET /?x=\xf6 HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .unwrap();
    assert_eq!(answer(&mut stream).await, ok("\u{f6}|"), "a byte is a byte");
}

#[tokio::test]
async fn a_head_beyond_gos_bound_is_refused() {
    let mut stream = connect(Arc::new(Echo)).await;
    let cookies = format!("Cookie: a={}\r\n", "c".repeat(60_000)).repeat(18);
    let request = format!("GET / HTTP/1.1\r\nHost: x\r\n{cookies}\r\n");
    let (mut reader, mut writer) = stream.split();
    // The answer may come before all of it has been read.
    let sending = async { drop(writer.write_all(request.as_bytes()).await) };
    let receiving = async {
        let mut status = [0; 12];
        reader.read_exact(&mut status).await.unwrap();
        status
    };
    let ((), status) = tokio::join!(sending, receiving);
    assert_eq!(&status, b"HTTP/1.1 431");
}

/// The clock runs by itself as soon as nothing else happens.
#[tokio::test(start_paused = true)]
async fn requests_wait_for_a_service_that_starts_and_probes_do_not() {
    let gate = Arc::new(Gate::new());
    let mut stream = connect(Arc::clone(&gate)).await;
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n");
    for (path, status, text) in [
        (
            "/ping?wait=false",
            "500 Internal Server Error",
            "NOK - the node is recovering",
        ),
        (
            "/stats?wait=0",
            "503 Service Unavailable",
            r#"{"message":"RECOVERING","detail":"the node is starting"}"#,
        ),
    ] {
        stream.write_all(get(path).as_bytes()).await.unwrap();
        assert_eq!(
            answer(&mut stream).await,
            (format!("HTTP/1.1 {status}"), text.to_owned())
        );
    }
    stream.write_all(get("/ping").as_bytes()).await.unwrap();
    let mut answering = std::pin::pin!(answer(&mut stream));
    let early = tokio::time::timeout(Duration::from_secs(1), &mut answering).await;
    assert!(early.is_err(), "{early:?}");
    gate.open(Echo);
    assert_eq!(answering.await, ("HTTP/1.1 200 OK".to_owned(), "|".to_owned()));
}

#[tokio::test]
async fn a_starting_node_says_that_its_cluster_is_unknown_to_those_who_ask() {
    for (question, is_told) in [("X-NSQ-Cluster: unknown\r\n", true), ("", false)] {
        let mut stream = connect(Arc::new(Gate::<Echo>::new())).await;
        let ping = format!("GET /ping?wait=false HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{question}\r\n");
        stream.write_all(ping.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer.to_lowercase().contains("x-nsq-cluster: unknown"), is_told);
    }
}

#[tokio::test(start_paused = true)]
async fn a_starting_node_refuses_a_library_without_waiting() {
    for (path, header) in [
        ("/publish", ""),
        ("/receive?wait=2s", "X-NSQ-Poll: 0123456789abcdef\r\n"),
    ] {
        let mut stream = connect(Arc::new(Gate::<Echo>::new())).await;
        let request = format!("POST {path} HTTP/1.1\r\nHost: x\r\n{header}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        // No clock moves while a blocking task runs, so a waiting request would never be answered.
        let (_answered, is_answered) = std::sync::mpsc::channel::<()>();
        let stopping_clock = tokio::task::spawn_blocking(move || is_answered.recv_timeout(Duration::from_secs(30)));
        assert_eq!(answer(&mut stream).await.0, "HTTP/1.1 503 Service Unavailable");
        assert!(!stopping_clock.is_finished(), "{path}");
    }
}
