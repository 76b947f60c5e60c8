//! A certificate is renewed under a running node.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use nsquorum_node_tests::{ExitReason, Named, get, until};
use rustix::process::Signal;

const DEADLINE: Duration = Duration::from_secs(60);
const PORTS: [&str; 3] = [
    "--tcp-address=127.0.0.1:0",
    "--http-address=127.0.0.1:0",
    "--https-address=127.0.0.1:0",
];

/// Puts a certificate that ends in `year` in place as Kubernetes does, by replacing a link.
fn issue(directory: &Path, year: i32) {
    let (folder, key) = (directory.join(year.to_string()), rcgen::KeyPair::generate().unwrap());
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.not_before = rcgen::date_time_ymd(1970, 1, 2);
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("cert"), params.self_signed(&key).unwrap().pem()).unwrap();
    std::fs::write(folder.join("key"), key.serialize_pem()).unwrap();
    std::os::unix::fs::symlink(folder, directory.join("next")).unwrap();
    std::fs::rename(directory.join("next"), directory.join("tls")).unwrap();
}

async fn until_logged(node: &Named, text: &str) {
    until(text, DEADLINE, async || Ok(node.log().contains(text)))
        .await
        .unwrap();
}

/// Sends SIGHUP without waiting for an end.
async fn hang_up(node: &mut Named) {
    assert!(
        tokio::time::timeout(Duration::ZERO, node.end_by(Signal::HUP))
            .await
            .is_err()
    );
}

#[tokio::test]
async fn clients_and_the_metric_follow_a_renewal() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    issue(path, 2100);
    let flags = [&PORTS[..], &["--tls-cert=tls/cert", "--tls-key=tls/key"]].concat();
    let mut node = Named::start("nsqd", path, &flags).unwrap();
    let http = node.listening("HTTP").await.unwrap();
    let server = format!("--server=https://{}", node.listening("HTTPS").await.unwrap());
    let is_trusted = async |root| {
        let asked = Named::run("nsquorum", path, &["topic", "list", &server, "--tls-ca", root]).await;
        asked.unwrap().exit == ExitReason::Code(0)
    };
    let until_expiry = async |seconds: u64| {
        let line = format!("nsquorum_certificate_expiry_timestamp_seconds {seconds}");
        until(&line, DEADLINE, async || {
            Ok(get(&http, "/metrics").await?.text.contains(&line))
        })
        .await
        .unwrap();
    };
    until_expiry(4_102_444_800).await;
    assert!(
        get(&http, "/metrics")
            .await
            .unwrap()
            .text
            .contains("nsquorum_certificate_lifetime_seconds 4102358400")
    );
    hang_up(&mut node).await;
    until_logged(&node, "the certificates are unchanged").await;

    std::fs::write(path.join("tls/key"), "").unwrap();
    until_logged(&node, "stay in use").await;
    assert!(is_trusted("2100/cert").await);

    issue(path, 2101);
    until_expiry(4_133_980_800).await;
    assert!(is_trusted("2101/cert").await && !is_trusted("2100/cert").await);
    until_logged(&node, "INFO: a TLS handshake failed").await;
}

#[tokio::test]
async fn sighup_does_not_end_a_node_without_tls() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Named::start("nsqd", directory.path(), &PORTS).unwrap();
    until_logged(&node, "serving").await;
    hang_up(&mut node).await;
    assert_eq!(node.end_by(Signal::TERM).await.unwrap(), ExitReason::Code(0));
}

#[tokio::test]
async fn a_machine_without_roots_says_so() {
    let directory = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let server = format!("--server=https://{}", listener.local_addr().unwrap());
    let nowhere = [("SSL_CERT_FILE", "none"), ("SSL_CERT_DIR", "none")];
    let mut command = Named::start_with("nsquorum", directory.path(), &["topic", "list", &server], &nowhere).unwrap();
    assert_ne!(command.until_ended().await.unwrap(), ExitReason::Code(0));
    assert!(command.log().contains("has no root certificates"), "{}", command.log());
}
