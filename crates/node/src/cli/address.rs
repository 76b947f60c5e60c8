//! Addresses as people write them. One without a port gets the usual port.

use std::net::{IpAddr, SocketAddr};

/// Where nodes listen for each other.
pub(crate) const PEER_PORT: u16 = 4170;

fn with_port(text: &str, usual: u16) -> Result<String, String> {
    let text = text.trim();
    if let Ok(ip) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, usual).to_string());
    }
    let is_host = |host: &str| host.chars().all(|c| c.is_alphanumeric() || "-_.:[]%".contains(c));
    match text.rsplit_once(':') {
        Some((host, port)) if is_host(host) && port.parse::<u16>().is_ok() => Ok(text.to_owned()),
        None if is_host(text) && !text.bytes().all(|byte| byte.is_ascii_digit()) => Ok(format!("{text}:{usual}")),
        _ => Err(format!("{text:?} is not an address such as queue1.example:{usual}")),
    }
}

/// The address of a node's peer port.
pub fn of_peer(text: &str) -> Result<String, String> {
    with_port(text, PEER_PORT)
}

/// An address to listen at; empty for none.
pub(super) fn to_listen<const PORT: u16>(text: &str) -> Result<String, String> {
    if text.is_empty() {
        Ok(String::new())
    } else {
        with_port(text, PORT)
    }
}

/// The address of a service without which the node works. As in nsqd, a wrong one is logged when it is used.
pub(super) fn of_other_service<const PORT: u16>(text: &str) -> Result<String, String> {
    with_port(text, PORT).or_else(|_| Ok(text.to_owned()))
}

/// An address to listen at, or the path of a Unix socket.
pub(super) fn or_path<const PORT: u16>(text: &str) -> Result<String, String> {
    if text == "localhost" || text.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || text.parse::<u16>().is_ok() {
        return Err(format!(
            "{text:?} is neither HOST:PORT, such as 0.0.0.0:{PORT}, nor a path such as ./{text}"
        ));
    }
    if text.contains(':') {
        with_port(text, PORT)
    } else {
        Ok(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_port_is_the_usual_one() {
        for (text, address) in [
            ("queue1", "queue1:4170"),
            ("queue1:1", "queue1:1"),
            ("10.0.0.1", "10.0.0.1:4170"),
            ("fd00::1", "[fd00::1]:4170"),
            ("[::1]", "[::1]:4170"),
            ("[::1]:1", "[::1]:1"),
        ] {
            assert_eq!(of_peer(text).as_deref(), Ok(address));
        }
        for text in ["", "4170", "a:", "a:70000", "http://a:4170", "a:1;b:1"] {
            assert!(of_peer(text).is_err(), "{text}");
        }
    }

    #[test]
    fn half_an_address_does_not_become_a_socket_file() {
        assert!(
            ["127.0.0.1", "localhost", "4150"]
                .iter()
                .all(|text| or_path::<1>(text).is_err())
        );
        assert!(
            ["", "nsqd.sock", ":4150"]
                .iter()
                .all(|text| or_path::<1>(text).as_deref() == Ok(text))
        );
    }
}
