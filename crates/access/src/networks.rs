//! Networks that an operator names.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::IpNet;

/// From where somebody may administer, or be a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum Network {
    /// This machine: `local`.
    Local,
    /// Only 127.0.0.1 and ::1: `localhost`. A sidecar proxy passes callers on from other addresses of this machine.
    Localhost,
    /// The other nodes of the cluster: `cluster`.
    Cluster,
    /// Nowhere: `none`.
    None,
    /// Everywhere: `all`.
    All,
    /// These addresses. Who asks from there needs no further proof.
    #[display("{}", _0.trunc())]
    Addresses(IpNet),
}

impl Network {
    /// What it makes of the addresses that it covers.
    pub const fn trust(&self) -> Trust {
        match self {
            Self::None => Trust::Stranger,
            Self::Local | Self::Localhost | Self::Cluster | Self::All => Trust::Nearby,
            Self::Addresses(_) => Trust::Named,
        }
    }

    /// Whether it covers every machine that reaches the node over one version of IP.
    pub fn is_everywhere(&self) -> bool {
        match self {
            Self::All => true,
            Self::Addresses(addresses) => addresses.prefix_len() == 0,
            Self::Local | Self::Localhost | Self::Cluster | Self::None => false,
        }
    }

    /// Its CIDR range, if that has more than one address.
    pub fn range(&self) -> Option<IpNet> {
        match self {
            Self::Addresses(addresses) if addresses.prefix_len() < addresses.max_prefix_len() => Some(*addresses),
            _ => None,
        }
    }
}

/// What an address is worth to a caller without an account.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// It is in none of the networks.
    #[default]
    Stranger,
    /// It is covered by a word such as `local`, and may administer if it proves what all clients must.
    Nearby,
    /// It is covered by an IP address or a CIDR range, and administers without proof. So `0.0.0.0/0` grants more than
    /// `all`.
    Named,
}

/// Where a caller is.
#[derive(Clone, Copy, Debug, Default)]
pub struct Whereabouts {
    /// `None` on a Unix socket.
    pub ip: Option<IpAddr>,
    /// Whether the connection comes from this machine.
    pub is_here: bool,
    /// Whether a proxy has passed the request on. Its visitor may be anywhere.
    pub is_proxied: bool,
}

impl Trust {
    /// The highest trust that `networks` give a caller. `is_member` knows the cluster's machines.
    pub fn of(networks: &[Network], caller: Whereabouts, is_member: impl Fn(IpAddr) -> bool) -> Self {
        let ip = caller.ip;
        let covering = networks.iter().filter(|network| match network {
            Network::Addresses(addresses) => ip.is_some_and(|ip| addresses.contains(&ip)),
            Network::All => true,
            _ if caller.is_proxied => false,
            Network::Local => caller.is_here,
            Network::Localhost => ip.is_some_and(|ip| ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST),
            // A container's port forwarder connects from the container's own address.
            Network::Cluster => ip.is_some_and(|ip| is_member(ip) && (ip.is_loopback() || !caller.is_here)),
            Network::None => false,
        });
        covering.map(Network::trust).max().unwrap_or_default()
    }
}

/// The addresses of proxies at which people sign on: one address, or a network such as `10.0.0.0/24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}", _0.trunc())]
pub struct ProxyAddresses(IpNet);

impl ProxyAddresses {
    /// Whether a proxy has this address.
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.0.contains(&ip)
    }

    /// Their CIDR range, if that has more than one address.
    pub fn range(&self) -> Option<IpNet> {
        Network::Addresses(self.0).range()
    }

    /// Addresses to try if one wants to know whether `networks` cover a proxy: the first ones of the range, and one of
    /// each of these networks that lies in it.
    pub fn samples(&self, networks: &[Network]) -> Vec<IpAddr> {
        const FIRST_MAX: usize = 256;
        let mut samples: Vec<IpAddr> = self.0.hosts().take(FIRST_MAX).collect();
        for network in networks {
            if let Network::Addresses(addresses) = network
                && self.0.contains(addresses)
            {
                samples.push(addresses.addr());
            }
        }
        samples
    }
}

impl FromStr for ProxyAddresses {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.trim().parse() {
            Ok(network @ Network::Addresses(_)) if network.is_everywhere() => {
                Err("that would let anybody choose any account")
            }
            Ok(Network::Addresses(addresses)) => Ok(Self(addresses)),
            _ => Err("it is an address, or a network such as 10.0.0.0/24"),
        }
    }
}

/// A text that names no network.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not local, localhost, cluster, all, none, an address, or a network such as 10.0.0.0/8")]
pub struct InvalidNetwork(String);

impl FromStr for Network {
    type Err = InvalidNetwork;

    fn from_str(text: &str) -> Result<Self, InvalidNetwork> {
        Ok(match text {
            "local" => Self::Local,
            "localhost" => Self::Localhost,
            "cluster" => Self::Cluster,
            "all" => Self::All,
            "none" => Self::None,
            addresses => Self::Addresses(canonical(match addresses.parse::<IpAddr>() {
                Ok(address) => IpNet::from(address),
                Err(_) => addresses.parse().map_err(|_| InvalidNetwork(text.to_owned()))?,
            })),
        })
    }
}

/// IPv4-mapped addresses count as IPv4, as those of callers do.
fn canonical(addresses: IpNet) -> IpNet {
    const MAPPED_PREFIX_BITS: u8 = 96;
    let address = addresses.addr().to_canonical();
    match addresses.prefix_len().checked_sub(MAPPED_PREFIX_BITS) {
        Some(bits) if address.is_ipv4() => IpNet::new(address, bits).unwrap_or(addresses),
        _ => addresses,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn here(ip: &str) -> Whereabouts {
        Whereabouts {
            ip: ip.parse().ok(),
            is_here: true,
            is_proxied: false,
        }
    }

    #[test]
    fn only_all_and_a_written_address_cover_the_visitors_of_a_proxy() {
        let visitor = Whereabouts {
            is_proxied: true,
            ..here("127.0.0.1")
        };
        let trust = |network: &str| Trust::of(&[network.parse().unwrap()], visitor, |_| true);
        assert_eq!(["local", "localhost", "cluster"].map(trust), [Trust::Stranger; 3]);
        assert_eq!(["all", "127.0.0.1"].map(trust), [Trust::Nearby, Trust::Named]);
    }

    #[test]
    fn localhost_leaves_out_a_sidecar_and_spares_no_proof() {
        let networks = ["localhost".parse().unwrap()];
        let trust = |ip: &str| Trust::of(&networks, here(ip), |_| true);
        assert_eq!(["127.0.0.1", "::1"].map(trust), [Trust::Nearby; 2]);
        assert_eq!(["127.0.0.6", "::6", "10.0.0.5"].map(trust), [Trust::Stranger; 3]);
    }

    #[test]
    fn cluster_leaves_out_a_forwarder_at_the_nodes_own_address() {
        let trust = |caller| Trust::of(&[Network::Cluster], caller, |_| true);
        let elsewhere = Whereabouts {
            is_here: false,
            ..here("10.0.0.6")
        };
        assert_eq!(
            [here("10.0.0.5"), elsewhere].map(trust),
            [Trust::Stranger, Trust::Nearby]
        );
    }

    #[test]
    fn networks_have_the_usual_spellings() {
        let contains = |network: &str, ip: &str| match network.parse().unwrap() {
            Network::Addresses(addresses) => addresses.contains(&ip.parse::<IpAddr>().unwrap()),
            other => panic!("{other:?}"),
        };
        assert!(contains("10.0.0.0/8", "10.200.3.4") && !contains("10.0.0.0/8", "11.0.0.1"));
        assert!(
            contains("10.1.2.3/8", "10.200.3.4"),
            "the rest of the address does not matter"
        );
        assert!(contains("192.0.2.7", "192.0.2.7") && !contains("192.0.2.7", "192.0.2.8"));
        assert!(contains("fd00::/8", "fd12::1") && !contains("fd00::/8", "10.0.0.1"));
        assert!(contains("::ffff:10.0.0.0/104", "10.2.3.4") && contains("::ffff:192.0.2.7", "192.0.2.7"));
        assert_eq!("cluster".parse(), Ok(Network::Cluster));
        for wrong in ["", "everybody", "10.0.0.0/33", "10.0.0", "queue.example"] {
            assert!(wrong.parse::<Network>().is_err(), "{wrong}");
        }
    }
}
