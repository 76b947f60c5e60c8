//! The commands that give, find and release keys.

use std::io::{Read as _, Write as _};

use crate::shell::Shell;

const FIRST: &str = "--id 0000000000000001";

#[tokio::test]
async fn a_dead_letter_is_discarded_only_if_its_key_can_be_released() {
    let mut shell = Shell::new();
    let _node = shell.start("").await;
    for words in [
        "topic set t dedup_key=given",
        "channel set t/a max_attempts=1",
        "channel set t/b max_attempts=1",
        "pub t wrong --key K",
        "tail t/a -n 1 --requeue",
    ] {
        shell.must(words);
    }
    shell.until_shown("dead list t/a", "wrong").await;
    shell.refused(&format!("dead discard t/a {FIRST} --release-key"), "can still deliver");
    shell.must(&format!("channel finish t/b {FIRST}"));
    shell.refused(
        &format!("dead discard t/b {FIRST} {FIRST} --release-key"),
        "no dead letter of b",
    );
    assert_eq!(shell.lines("dead list t/a").len(), 1);
    assert_eq!(shell.lines("pub t wrong --key K")[0]["duplicate"], true);
    shell.refused("pub t mended --key K", "key release");
    shell.must(&format!("dead discard t/a {FIRST} --release-key"));
    assert_eq!(shell.lines("pub t mended --key K")[0]["duplicate"], false);
}

#[tokio::test]
async fn a_number_is_not_found_by_a_short_id_alone() {
    let mut shell = Shell::new();
    let _node = shell.start("").await;
    assert_eq!(shell.run_with("pub t --lines", "\u{feff}x\r\n2\r\n").code, 0);
    assert_eq!(
        ["find 1", "find 0x1", "find 2"].map(|words| shell.run(words).code),
        [1, 0, 0]
    );
    assert!(shell.run("find 1").err.contains("0000000000000001"));
}

#[test]
fn the_page_of_a_proxy_is_no_ok() {
    let (mut shell, proxy) = (Shell::new(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    shell.server = proxy.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut client in proxy.incoming().flatten() {
            client.read_exact(&mut [0]).unwrap();
            client
                .write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 7\r\n\r\nSign in")
                .unwrap();
            _ = client.read_to_end(&mut Vec::new());
        }
    });
    shell.refused("pub t x --key K", "not a node's OK");
}
