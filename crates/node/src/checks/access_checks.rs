//! What `doctor` says of access. It asks [`decide`] what a caller without a token may do, so it cannot be wrong.

use nsquorum_access::{Caller, Decision, Need, Network, Policy, ProxyAddresses, Trust, decide};
use nsquorum_api::v1::{Finding, Level};
use nsquorum_frontend::tls::ClientAuth;
use nsquorum_http::Access;
use nsquorum_monitor::{advice, finding};

use crate::cli::ServeArgs;

/// Somebody who has been given nothing.
struct Anybody {
    policy: Policy,
    /// A certificate that the node does not verify can be made by anybody.
    has_certificate: bool,
    /// Whether `--client-networks` covers every machine.
    is_client: bool,
}

impl Anybody {
    fn may(&self, trust: Trust, need: Need<'_>) -> bool {
        let caller = Caller {
            trust,
            client_trust: if self.is_client { Trust::Nearby } else { Trust::Stranger },
            has_certificate: self.has_certificate,
            ..Caller::default()
        };
        decide(&self.policy, &caller, need) == Decision::Allow
    }

    fn open_access(&self, networks: &[Network], proxies: &[ProxyAddresses]) -> Finding {
        let everywhere = networks.iter().filter(|network| network.is_everywhere());
        let trust = everywhere.map(Network::trust).max().unwrap_or_default();
        if self.may(trust, Need::Publish(Some("any"))) {
            let value = "anybody may publish and consume".to_owned();
            let fix = "Set --require-accounts, or name only your networks in --client-networks.";
            return advice("open_access", false, value, "no", fix);
        }
        if let Some(range) = proxies.iter().find_map(ProxyAddresses::range) {
            let value = format!("anybody in {range} may choose any account");
            let fix = "Name only the single addresses of your proxies in --sign-on-proxies.";
            return advice("open_access", false, value, "no", fix);
        }
        let reading = networks
            .iter()
            .filter(|network| self.may(network.trust(), Need::AllBodies));
        let ranges: Vec<String> = reading
            .filter_map(Network::range)
            .map(|range| range.to_string())
            .collect();
        let mut value = "no".to_owned();
        if !ranges.is_empty() {
            value = format!("anybody in {} may read and change everything", ranges.join(", "));
        }
        let fix = "Name only the single addresses of your tools in --admin-networks.";
        advice("open_access", ranges.is_empty(), value, "no", fix)
    }

    fn admin_networks(&self, networks: &[Network]) -> Finding {
        let mut everywhere = networks.iter().filter(|network| network.is_everywhere());
        let is_open = (self.policy.opens_routes_of_nsq && self.is_client)
            || everywhere.any(|network| self.may(network.trust(), Need::Cluster));
        finding(
            "admin_networks",
            (Some(!is_open), Level::Warning),
            if is_open { "all" } else { "restricted" }.to_owned(),
            "not all",
            "Name networks in --admin-networks, and give operators tokens.",
        )
    }
}

pub(crate) fn findings(args: &ServeArgs, access: &Access) -> [Finding; 3] {
    let anybody = Anybody {
        policy: access.policy(),
        has_certificate: args.tls.tls_client_auth_policy != ClientAuth::Verified,
        is_client: access.client_networks().iter().any(Network::is_everywhere),
    };
    let is_plain = access.tokens().is_some() && args.tls.tls_cert.is_none();
    [
        anybody.open_access(access.admin_networks(), &args.access.sign_on_proxies),
        anybody.admin_networks(access.admin_networks()),
        finding(
            "tokens_without_tls",
            (Some(!is_plain), Level::Warning),
            if is_plain { "yes" } else { "no" }.to_owned(),
            "no",
            "Set --tls-cert and --tls-key, and use the HTTPS port.",
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_that_bypass_required_accounts_are_reported() {
        let anybody = Anybody {
            policy: Policy {
                requires_accounts: true,
                ..Policy::default()
            },
            has_certificate: true,
            is_client: true,
        };
        for (network, expected) in [
            ("all", [Level::Ok, Level::Ok]),
            ("10.1.2.3", [Level::Ok, Level::Ok]),
            ("10.0.0.0/8", [Level::Warning, Level::Ok]),
            ("0.0.0.0/0", [Level::Warning, Level::Warning]),
        ] {
            let networks = [network.parse().unwrap()];
            let findings = [anybody.open_access(&networks, &[]), anybody.admin_networks(&networks)];
            assert_eq!(findings.map(|finding| finding.level), expected, "{network}");
        }
        let with_proxies = |proxies: &str| anybody.open_access(&[], &[proxies.parse().unwrap()]).level;
        assert_eq!(with_proxies("10.1.2.3"), Level::Ok);
        assert_eq!(with_proxies("10.0.0.0/8"), Level::Warning);
    }
}
