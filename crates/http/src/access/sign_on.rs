//! Sign-on at a proxy: a header names the account of whoever has signed on there.

use hyper::header::{HOST, HeaderMap, HeaderName};
use hyper::http::uri::Authority;
use nsquorum_access::{Page, ProxyAddresses};

use super::foreign_pages::page_of;
use crate::RemoteClient;

/// `--sign-on-proxies` and `--sign-on-header`.
#[derive(Clone, Debug)]
pub struct SignOn {
    /// From where the header counts.
    pub proxies: Vec<ProxyAddresses>,
    /// Its name.
    pub header: HeaderName,
}

impl SignOn {
    pub(super) fn is_proxy(&self, client: &RemoteClient) -> bool {
        client
            .ip
            .is_some_and(|ip| self.proxies.iter().any(|proxies| proxies.contains(ip)))
    }

    /// The name in a proxy's request, if it counts. `own_names` is `--admin-hosts`.
    ///
    /// A browser signs on for whichever page asks, also for one whose owner has pointed its name at the proxy. So
    /// unlike a cookie, the header counts only under the node's own names.
    pub(super) fn name_in<'a>(&self, headers: &'a HeaderMap, own_names: &[String]) -> Option<&'a str> {
        let host = Authority::try_from(only_value(headers, &HOST)?).ok()?;
        let is_own_host = own_names.iter().any(|own| own.eq_ignore_ascii_case(host.host()));
        if !is_own_host || page_of(headers, own_names) == Page::UnderOtherName {
            return None;
        }
        only_value(headers, &self.header)
    }
}

/// A second value may be one that the caller has sent, and the proxy has passed on.
fn only_value<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (Some(value), None) => std::str::from_utf8(value.as_bytes()).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name_in(headers: &[(&'static str, &'static str)]) -> Option<String> {
        let sign_on = SignOn {
            proxies: Vec::new(),
            header: HeaderName::from_static("user"),
        };
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, value.parse().unwrap());
        }
        sign_on.name_in(&map, &["queue.example".to_owned()]).map(str::to_owned)
    }

    #[test]
    fn the_header_counts_once_and_only_under_an_own_name() {
        let own = ("host", "Queue.example:8443");
        let user = ("user", "ops");
        assert_eq!(name_in(&[own, user]).as_deref(), Some("ops"));
        // The page of the sign-on itself leads here from another site.
        assert!(name_in(&[own, user, ("sec-fetch-site", "cross-site")]).is_some());
        for headers in [
            &[own, user, user][..],
            &[user],
            &[("host", "other.example"), user],
            &[("host", "127.0.0.1:4151"), user],
            &[
                own,
                user,
                ("origin", "https://other.example"),
                ("sec-fetch-site", "same-origin"),
            ],
        ] {
            assert_eq!(name_in(headers), None, "{headers:?}");
        }
    }
}
