//! The node of this machine's configuration file. A command asks it where the default addresses would fail.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nsquorum_node::addresses::host_name;
use nsquorum_node::cli::{ServeArgs, TlsRequirement};
use nsquorum_node::config::{self, FILE_VARIABLE};

/// Where the packages' service has it.
const USUAL_FILE: &str = "/etc/nsquorum/nsquorum.toml";
/// All addresses that are tried are this machine's.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConfiguredNode {
    /// To be tried in this order.
    pub(super) addresses: Vec<String>,
    pub(super) authorities: Option<PathBuf>,
}

fn named_file() -> Option<PathBuf> {
    let name = std::env::var_os(FILE_VARIABLE)?;
    (!name.is_empty()).then(|| name.into())
}

pub(super) fn is_named_by_variable() -> bool {
    named_file().is_some()
}

impl ConfiguredNode {
    /// `None` if the defaults serve, or if there is no file that this user can read. The first default is a node's
    /// usual address.
    pub(super) fn in_place_of(defaults: &[String]) -> Option<Self> {
        let file = named_file().unwrap_or_else(|| USUAL_FILE.into());
        Self::of_file(&file, defaults, accepts)
    }

    fn of_file(file: &Path, defaults: &[String], accepts: impl Fn(&str) -> bool) -> Option<Self> {
        let settings = config::settings_in(file).ok()?;
        let usual = defaults.first()?;
        let plain = from_here(&settings.http_address);
        let is_at_usual = plain.as_ref() == Some(usual);
        if is_at_usual && settings.tls.requirement() != TlsRequirement::Everybody {
            return None;
        }
        let secure = from_here(&settings.https_address).filter(|_| settings.tls.tls_cert.is_some());
        let runs_at_usual = is_at_usual && secure.as_deref().is_some_and(&accepts);
        if !runs_at_usual && defaults.iter().any(|address| accepts(address)) {
            // Another node has those ports, such as one of `nsquorum up`.
            return None;
        }
        let first = match secure {
            Some(secure) => by_certified_name(&settings, &secure)?,
            None => plain?,
        };
        let mut addresses = vec![first];
        if is_at_usual {
            // Its certificate may name only 127.0.0.1.
            addresses.push(usual.clone());
        }
        Some(Self {
            addresses,
            authorities: settings.tls.tls_root_ca_file,
        })
    }
}

/// How this machine reaches a port that listens at this address. `None` for no port, and for a Unix socket.
fn from_here(listening: &str) -> Option<String> {
    let (host, port) = listening.rsplit_once(':')?;
    if matches!(host, "" | "0.0.0.0" | "[::]" | "localhost") {
        return Some(format!("{}:{port}", Ipv4Addr::LOCALHOST));
    }
    Some(listening.to_owned())
}

/// The URL of the HTTPS port, with the name that a node's certificate must have.
fn by_certified_name(settings: &ServeArgs, secure: &str) -> Option<String> {
    let port = nsquorum_node::node_address::port(secure)?;
    let host = settings.broadcast_address.clone().unwrap_or_else(host_name);
    if host.parse::<Ipv6Addr>().is_ok() {
        return Some(format!("https://[{host}]:{port}"));
    }
    Some(format!("https://{host}:{port}"))
}

fn accepts(address: &str) -> bool {
    let connects = |socket: SocketAddr| TcpStream::connect_timeout(&socket, CONNECT_TIME_MAX).is_ok();
    address.to_socket_addrs().is_ok_and(|mut sockets| sockets.any(connects))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITH_TLS: &str = "broadcast_address = 'queue1.example'\ntls_cert = 'c'\ntls_key = 'k'\n";

    /// The addresses that take the place of the defaults while these ports of 127.0.0.1 are open.
    fn found(file: &str, open_ports: &[u16]) -> Option<String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("nsquorum.toml");
        std::fs::write(&path, file).unwrap();
        let defaults = ["127.0.0.1:4151".to_owned(), "127.0.0.1:4251".to_owned()];
        let accepts = |address: &str| open_ports.iter().any(|port| address == format!("127.0.0.1:{port}"));
        Some(ConfiguredNode::of_file(&path, &defaults, accepts)?.addresses.join(" "))
    }

    #[test]
    fn a_node_that_requires_tls_is_asked_by_the_name_in_its_certificate() {
        let file = format!("{WITH_TLS}tls_required = true");
        for open_ports in [&[4151, 4152][..], &[]] {
            assert_eq!(
                found(&file, open_ports).unwrap(),
                "https://queue1.example:4152 127.0.0.1:4151"
            );
        }
    }

    #[test]
    fn a_node_at_other_ports_is_asked_there() {
        assert_eq!(
            found("http_address = '0.0.0.0:5151'", &[5151]).unwrap(),
            "127.0.0.1:5151"
        );
        assert_eq!(found("http_address = '10.0.0.7:4151'", &[]).unwrap(), "10.0.0.7:4151");
        let only_https = format!("{WITH_TLS}http_address = ''\nhttps_address = '0.0.0.0:443'");
        assert_eq!(found(&only_https, &[443]).unwrap(), "https://queue1.example:443");
    }

    #[test]
    fn the_defaults_stay_wherever_they_can_work() {
        assert_eq!(found("", &[4151]), None);
        assert_eq!(found(WITH_TLS, &[4151, 4152]), None);
        assert_eq!(found("no TOML", &[]), None);
        assert_eq!(found("http_address = '0.0.0.0:5151'", &[4251, 5151]), None);
        assert_eq!(found(&format!("{WITH_TLS}tls_required = true"), &[4151]), None);
    }
}
