//! Everything that dials gets through to a name that resolves slowly, and whose first address is the wrong one.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use nsquorum_node_tests::{ExitReason, Named, get, until};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, UdpSocket};

const DEADLINE: Duration = Duration::from_secs(90);
/// Preloaded, because changing the system's resolver needs root. Six seconds outlast every limit for a connection.
const RESOLVER: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>
int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (strcmp(name, "slow.test")) return EAI_NONAME;
    sleep(6);
    return real(FIRST, port, hints, found) ?: real(SECOND, port, hints, &(*found)->ai_next);
}
"#;

/// An address of this machine that no other test process uses. Each test has numbers of its own.
fn host(number: u8) -> String {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{}.{high}.{low}", 240 + number)
}

struct Machine(TempDir);

impl Machine {
    /// Here `slow.test` has these two addresses.
    fn new(first: &str, second: &str) -> Self {
        let directory = TempDir::new().unwrap();
        std::fs::write(directory.path().join("resolver.c"), RESOLVER).unwrap();
        let built = std::process::Command::new("cc")
            .args(["-shared", "-fPIC", "-o", "resolver.so", "resolver.c", "-ldl"])
            .args([format!("-DFIRST={first:?}"), format!("-DSECOND={second:?}")])
            .current_dir(&directory)
            .status();
        assert!(built.unwrap().success());
        Self(directory)
    }

    fn start(&self, name: &str, line: &str) -> Named {
        let words: Vec<_> = line.split(' ').collect();
        Named::start_with(name, self.0.path(), &words, &[("LD_PRELOAD", "./resolver.so")]).unwrap()
    }
}

async fn until_shown(address: &str, path: &str, text: &str) {
    let is_shown = async || Ok(get(address, path).await.is_ok_and(|answer| answer.text.contains(text)));
    until(&format!("{path} shows {text}"), DEADLINE, is_shown)
        .await
        .unwrap();
}

async fn grant_all(listener: TcpListener) {
    let grant = r#"{"ttl":600,"authorizations":[{"topic":"","channels":[""],"permissions":["publish"]}]}"#;
    loop {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        let answer = format!("HTTP/1.0 200 OK\r\n\r\n{grant}");
        lines.get_mut().write_all(answer.as_bytes()).await.unwrap();
    }
}

#[tokio::test]
async fn lookupds_statsd_auth_servers_and_nodes_are_reached() {
    let at = host(1);
    let machine = Machine::new(&host(0), &at);
    let statsd = UdpSocket::bind((&*at, 9125)).await.unwrap();
    tokio::spawn(grant_all(TcpListener::bind((&*at, 9181)).await.unwrap()));
    let line = format!("--tcp-address={at}:9160 --http-address={at}:9161 --broadcast-address=slow.test");
    let mut lookupd = machine.start("nsqlookupd", &line);
    let lookup = lookupd.listening("HTTP").await.unwrap();
    nsquorum_node_tests::post(&lookup, "/channel/create?topic=t&channel=known", b"")
        .await
        .unwrap();
    let line = format!(
        "--tcp-address={at}:9150 --http-address={at}:9151 --lookupd-tcp-address=slow.test:9160 \
         --statsd-address=slow.test:9125 --statsd-interval=2s --auth-http-address=slow.test:9181"
    );
    let _node = machine.start("nsqd", &line);
    until_shown(&lookup, "/nodes", "9150").await;

    std::fs::write(machine.0.path().join("secret"), "x").unwrap();
    let commands = [
        "pub t hello --nsqd-tcp-address=slow.test:9150 --token-file=secret",
        "topic list --server=slow.test:9151",
    ];
    for mut command in commands.map(|line| machine.start("nsquorum", line)) {
        assert_eq!(
            command.until_ended().await.unwrap(),
            ExitReason::Code(0),
            "{}",
            command.log()
        );
    }
    until_shown(&format!("{at}:9151"), "/stats", "known").await;
    let mut packet = [0; 4];
    tokio::time::timeout(DEADLINE, statsd.recv(&mut packet))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(&packet, b"nsq.");
}

#[tokio::test]
async fn a_node_joins_by_a_name_whose_first_address_is_its_own() {
    let (joiner, founder) = (host(2), host(3));
    let machine = Machine::new(&joiner, &founder);
    let serve = |at: &str, more: &str| {
        let line = format!(
            "serve --data-path={at} --tcp-address={at}:0 --http-address={at}:9151 --peer-address={at}:9170 \
             --lookup-tcp-address= --lookup-http-address= --broadcast-address={at} --worker-threads=1{more}"
        );
        machine.start("nsquorum", &line)
    };
    let _nodes = [serve(&founder, ""), serve(&joiner, " --join=slow.test:9170")];
    until_shown(&format!("{founder}:9151"), "/cluster/status", &joiner).await;
}
