//! What a node tells its peers of the flags that let callers in, so that differences show.

use std::net::{IpAddr, SocketAddr};

use nsquorum_access::ProxyAddresses;
use nsquorum_frontend::FrontendConfig;
use nsquorum_http::{Access, RemoteClient};
use nsquorum_monitor::SignOnFlags;
use reqwest::header::HeaderName;

use crate::cli::ServeArgs;
use crate::network::addresses::is_own_address;
use crate::shared_settings::sorted;

/// `None` without `--sign-on-proxies`.
pub(crate) fn sign_on(args: &ServeArgs) -> Option<SignOnFlags> {
    let sign_on = args.access.sign_on()?;
    Some(SignOnFlags {
        proxies: sorted(&sign_on.proxies),
        header: sign_on.header.to_string(),
    })
}

/// The names of `--admin-hosts` that stand for this node alone: its broadcast address, or its host in any domain.
pub(crate) fn own_hosts(args: &ServeArgs, config: &FrontendConfig) -> Vec<String> {
    let first_label = |name: &str| name.split('.').next().unwrap_or(name).to_lowercase();
    let mut names = args.access.admin_host_names();
    names.retain(|name| {
        name.eq_ignore_ascii_case(&config.broadcast_address) || first_label(name) == first_label(&config.hostname)
    });
    names
}

/// An address of the proxy of another node's sign-on, if its visitors would all be operators at this node. `machine` is
/// that node's address.
pub(crate) fn trusted_proxy(access: &Access, sign_on: &SignOnFlags, machine: Option<IpAddr>) -> Option<IpAddr> {
    let header = HeaderName::try_from(&sign_on.header).ok()?;
    let is_here = |ip: IpAddr| is_own_address(SocketAddr::new(ip, 0));
    let ranges = sign_on.proxies.iter().filter_map(|range| range.parse().ok());
    let addresses = ranges.flat_map(|range: ProxyAddresses| range.samples(access.admin_networks()));
    // A proxy at another machine's loopback address arrives here with that machine's address.
    let elsewhere = machine.filter(|machine| !is_here(*machine));
    let mut addresses = addresses.map(|ip| if ip.is_loopback() { elsewhere.unwrap_or(ip) } else { ip });
    addresses.find(|ip| {
        let proxy = RemoteClient {
            ip: Some(*ip),
            is_here: is_here(*ip),
            ..RemoteClient::default()
        };
        access.admits_visitors_of(&proxy, &header)
    })
}

#[cfg(test)]
mod tests {
    use nsquorum_http::AccessSettings;

    use super::*;

    #[test]
    fn a_proxy_is_trusted_if_the_networks_cover_one_of_its_addresses() {
        for (network, proxies, machine, trusted) in [
            ("local", "127.0.0.1", "127.0.0.1", Some("127.0.0.1")),
            ("local", "127.0.0.1", "192.0.2.8", None),
            ("192.0.2.0/24", "127.0.0.1", "192.0.2.8", Some("192.0.2.8")),
            ("none", "127.0.0.1", "127.0.0.1", None),
            ("local", "192.0.2.7", "127.0.0.1", None),
            ("192.0.2.0/24", "192.0.2.7", "192.0.2.8", Some("192.0.2.7")),
            ("198.18.200.9", "198.18.0.0/16", "192.0.2.8", Some("198.18.200.9")),
        ] {
            let access = Access::new(AccessSettings {
                admin_networks: vec![network.parse().unwrap()],
                ..AccessSettings::of_nsqd()
            });
            let sign_on = SignOnFlags {
                proxies: vec![proxies.to_owned()],
                header: "remote-user".to_owned(),
            };
            let found = trusted_proxy(&access, &sign_on, machine.parse().ok()).map(|ip| ip.to_string());
            assert_eq!(found.as_deref(), trusted, "{network} {proxies}");
        }
    }
}
