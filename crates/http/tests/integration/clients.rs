//! Clients that keep connections, or stop in the middle.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use nsquorum_http::{Port, PortRoom, Reply, Request, Response, Service, StopSource, bind, read_body, serve};
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// Answers with the length of the body, or with so many bytes as the path says.
struct Lengths;

impl Service for Lengths {
    async fn handle(&self, request: &mut Request) -> Response {
        let answer = request.uri().path()[1..].parse().unwrap_or(0);
        let length = match read_body(request, 1 << 20).await {
            Ok(body) => body.len(),
            Err(error) => return Reply::Text(error.to_string()).into_response(),
        };
        let text = if answer > 0 {
            "x".repeat(answer)
        } else {
            length.to_string()
        };
        Reply::Text(text).into_response()
    }
}

/// A port that nobody stops.
struct Served {
    address: std::net::SocketAddr,
    _stop: StopSource,
}

impl Served {
    fn with_room_for(connections_max: usize) -> Self {
        let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let port = Port {
            room: PortRoom::of_its_own(connections_max),
            ..listener.into()
        };
        let (stop, stopped) = StopSource::new();
        tokio::spawn(serve(port, Arc::new(Lengths), stopped));
        Self { address, _stop: stop }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }
}

async fn send(stream: &mut TcpStream, text: &str) {
    stream.write_all(text.as_bytes()).await.unwrap();
}

/// Sends a request and waits for its answer, on a connection that stays.
async fn ask(stream: &mut TcpStream) {
    send(stream, "GET / HTTP/1.1\r\nHost: x\r\n\r\n").await;
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n0") {
        answer.push(stream.read_u8().await.unwrap());
    }
    assert!(answer.starts_with(b"HTTP/1.1 200"));
}

/// What comes until the connection ends, in whatever way.
async fn rest(mut stream: TcpStream) -> usize {
    let mut rest = Vec::new();
    drop(stream.read_to_end(&mut rest).await);
    rest.len()
}

#[tokio::test]
async fn a_port_full_of_idle_connections_serves_newcomers() {
    let served = Served::with_room_for(3);
    let mut kept = Vec::new();
    for _ in 0..3 {
        let mut stream = served.connect().await;
        ask(&mut stream).await;
        kept.push(stream);
    }
    ask(&mut kept[0]).await;
    let mut newcomer = served.connect().await;
    ask(&mut newcomer).await;
    assert_eq!(rest(kept.remove(1)).await, 0, "it was idle for longest");
    for stream in &mut kept {
        ask(stream).await;
    }
}

/// The clock runs by itself as soon as nothing else happens.
#[tokio::test(start_paused = true)]
async fn half_a_request_ends_and_an_idle_connection_does_not() {
    let served = Served::with_room_for(10);
    for half in [
        "GET / HT",
        "GET / HTTP/1.1\r\nHost: x\r\n",
        "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbod",
    ] {
        let mut stream = served.connect().await;
        ask(&mut stream).await;
        sleep(Duration::from_secs(3600)).await;
        ask(&mut stream).await;
        let begun = Instant::now();
        send(&mut stream, half).await;
        rest(stream).await;
        let took = begun.elapsed().as_secs();
        assert!((30..32).contains(&took), "{half}: {took} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_has_time_for_its_bytes() {
    let served = Served::with_room_for(10);
    let mut stream = served.connect().await;
    let pieces = 60;
    let bytes = 16 << 10;
    let head = format!(
        "POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        pieces * bytes
    );
    send(&mut stream, &head).await;
    for _ in 0..pieces {
        // Twice as fast as it must be.
        sleep(Duration::from_secs(1)).await;
        send(&mut stream, &"b".repeat(bytes)).await;
    }
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with(&format!("\r\n\r\n{}", pieces * bytes)), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn who_does_not_read_its_answer_is_disconnected() {
    let served = Served::with_room_for(10);
    let mut stream = served.connect().await;
    let bytes = 64 << 20;
    send(&mut stream, &format!("GET /{bytes} HTTP/1.1\r\nHost: x\r\n\r\n")).await;
    sleep(Duration::from_secs(60)).await;
    assert!(rest(stream).await < bytes, "only what the sockets hold");
}

#[tokio::test]
async fn the_kernel_asks_whether_a_silent_client_still_lives() {
    let listener = nsquorum_http::Listener::from(bind("127.0.0.1:0".parse().unwrap()).unwrap());
    let nsquorum_http::ListenAddress::Tcp(address) = listener.address().unwrap() else {
        panic!("it listens on TCP")
    };
    let (told, mut keepalive) = tokio::sync::mpsc::unbounded_channel();
    let (_stop, stopped) = StopSource::new();
    let connection = move |socket, _, _| {
        let nsquorum_http::Socket::Tcp(stream) = socket else {
            panic!("it listens on TCP")
        };
        told.send(SockRef::from(&stream).keepalive().unwrap()).unwrap();
        async {}
    };
    let accepting = nsquorum_http::accept(listener.into(), Duration::ZERO, stopped, connection);
    let _client = TcpStream::connect(address).await.unwrap();
    tokio::select! {
        _ = accepting => panic!("nobody stops it"),
        asks = keepalive.recv() => assert_eq!(asks, Some(true)),
    }
}
