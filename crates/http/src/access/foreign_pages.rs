//! What browsers send for pages of others.
//!
//! A page anywhere on the web may let a visitor's browser post to this machine, or to one inside a company. Browsers
//! say for whom they ask. A page cannot change that, and programs that are no browsers do not say it.

use std::net::IpAddr;

use hyper::Uri;
use hyper::header::{HOST, HeaderMap, HeaderValue, ORIGIN};
use hyper::http::uri::Authority;
use nsquorum_access::Page;

/// For which page a browser has sent these headers. `own_names` is `--admin-hosts`.
pub(super) fn page_of(headers: &HeaderMap, own_names: &[String]) -> Page {
    if is_from_foreign_page(headers, |_| true) {
        Page::Foreign
    } else if is_from_foreign_page(headers, |name| is_own_name(name, own_names)) {
        Page::UnderOtherName
    } else {
        Page::Own
    }
}

/// Whether a browser sent this for a page that did not come from this port. `is_own` judges the page's host name.
fn is_from_foreign_page(headers: &HeaderMap, is_own: impl Fn(&str) -> bool) -> bool {
    let sites = headers.get_all("sec-fetch-site");
    if sites.iter().any(|site| site != "same-origin" && site != "none") {
        return true;
    }
    // A proxy may have changed `Host`. The browser knows whom it has asked, but says so only over HTTPS.
    let is_same_origin = sites.iter().any(|site| site == "same-origin");
    let is_from_here = |origin: &HeaderValue| {
        let origin = origin.to_str().ok().and_then(|origin| origin.parse::<Uri>().ok());
        origin.as_ref().and_then(Uri::authority).is_some_and(|authority| {
            let mut hosts = headers.get(HOST).into_iter().chain(headers.get("x-forwarded-host"));
            is_own(authority.host())
                && (is_same_origin
                    || hosts.any(|host| host.as_bytes().eq_ignore_ascii_case(authority.as_str().as_bytes())))
        })
    };
    !headers.get_all(ORIGIN).iter().all(is_from_here)
}

/// Whether this may be a GET of a page whose host name was made to mean this machine. Such a request names no origin.
/// No page can send `Sec-Fetch-Site: none`, so programs may.
pub(super) fn is_for_foreign_host(headers: &HeaderMap, own_names: &[String]) -> bool {
    let is_own =
        |host: &HeaderValue| Authority::try_from(host.as_bytes()).is_ok_and(|host| is_own_name(host.host(), own_names));
    headers.get("sec-fetch-site").is_none_or(|site| site != "none") && !headers.get_all(HOST).iter().all(is_own)
}

/// A name proves nothing: its owner can let it mean this machine as soon as the page is loaded, and then the page seems
/// to come from here. So only addresses count, `localhost`, and the names that the operator calls own.
fn is_own_name(name: &str, own_names: &[String]) -> bool {
    let mut names = own_names.iter().map(String::as_str).chain(["localhost"]);
    names.any(|own| name.eq_ignore_ascii_case(own)) || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_foreign(host: &'static str, headers: &[(&'static str, &'static str)]) -> bool {
        let mut map = HeaderMap::new();
        map.insert(HOST, HeaderValue::from_static(host));
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_static(value));
        }
        page_of(&map, &[]) != Page::Own
    }

    #[test]
    fn programs_and_own_pages_pass() {
        let here = "127.0.0.1:4151";
        assert!(!is_foreign("queue.example:4151", &[]));
        for by_proxy in [
            ("sec-fetch-site", "same-origin"),
            ("x-forwarded-host", "localhost:8443"),
        ] {
            assert!(!is_foreign(here, &[("origin", "https://localhost:8443"), by_proxy]));
        }
        assert!(!is_foreign(here, &[("origin", "http://127.0.0.1:4151")]));
        assert!(!is_foreign("[::1]:4151", &[("origin", "http://[::1]:4151")]));
        assert!(!is_foreign(
            "localhost:4151",
            &[("origin", "http://LocalHost:4151"), ("sec-fetch-site", "same-origin")]
        ));
        assert!(
            !is_foreign(here, &[("sec-fetch-site", "none")]),
            "somebody typed the address"
        );
    }

    #[test]
    fn pages_of_others_do_not() {
        let here = "127.0.0.1:4151";
        for headers in [
            &[("origin", "https://evil.example")][..],
            &[("origin", "null")],
            &[("origin", "http://127.0.0.1:3000")],
            &[("origin", "http://127.0.0.1:4151"), ("origin", "https://evil.example")],
            &[("sec-fetch-site", "cross-site")],
            &[("sec-fetch-site", "same-site")],
        ] {
            assert!(is_foreign(here, headers), "{headers:?}");
        }
        // Its owner has pointed the name here after the browser had loaded the page.
        assert!(is_foreign(
            "evil.example:4151",
            &[
                ("origin", "http://evil.example:4151"),
                ("sec-fetch-site", "same-origin")
            ]
        ));
    }
}
