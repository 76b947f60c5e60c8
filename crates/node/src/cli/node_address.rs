//! HTTP addresses of nodes. Their normal form is `HOST:PORT` or `https://HOST:PORT`.

use std::fmt::Write as _;

use hyper::http::uri::Authority;

const HTTP: &str = "http://";
const HTTPS: &str = "https://";
/// nsqd's port for HTTP.
const PORT_DEFAULT: u16 = 4151;

/// The normal form of a URL or of `HOST[:PORT]`.
pub fn parse(text: &str) -> Result<String, String> {
    let text = text.trim();
    let (scheme, rest, port) = match text.split_once("://") {
        None => ("", text, PORT_DEFAULT),
        Some(("http", rest)) => ("", rest, 80),
        Some(("https", rest)) => (HTTPS, rest, 443),
        Some(_) => return Err("a URL begins with http:// or https://".to_owned()),
    };
    let wrong = || "expected HOST, HOST:PORT or a URL without a path".to_owned();
    let rest = rest.trim_end_matches('/');
    let authority: Authority = rest.parse().map_err(|_| wrong())?;
    let host = authority.host();
    match rest.strip_prefix(host) {
        Some("") => Ok(format!("{scheme}{host}:{port}")),
        Some(_) if authority.port_u16().is_some() => Ok(format!("{scheme}{rest}")),
        _ => Err(wrong()),
    }
}

/// As [`parse`], but a written `http://` stays: it allows a token in clear text.
pub fn parse_written(text: &str) -> Result<String, String> {
    let scheme = if text.trim().starts_with(HTTP) { HTTP } else { "" };
    Ok(format!("{scheme}{}", parse(text)?))
}

/// The normal form of an address that is written with `http://`.
pub fn without_http(written: &str) -> Option<&str> {
    written.strip_prefix(HTTP)
}

/// Whether the address begins with `https://`.
pub fn is_tls(address: &str) -> bool {
    address.starts_with(HTTPS)
}

/// `HOST:PORT`.
pub fn authority(address: &str) -> &str {
    address.strip_prefix(HTTPS).unwrap_or(address)
}

/// An IPv6 address keeps its brackets.
pub fn host(address: &str) -> &str {
    let authority = authority(address);
    authority.rsplit_once(':').map_or(authority, |(host, _)| host)
}

/// The port of an address that [`parse`] has returned.
pub fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

/// The same host at its HTTPS port.
pub fn with_tls(address: &str, port: u16) -> String {
    format!("{HTTPS}{}:{port}", host(address))
}

/// A value as it stands in a query.
pub fn in_query(value: &str) -> String {
    let mut text = String::new();
    for byte in value.bytes() {
        match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
            true => text.push(char::from(byte)),
            // Writing to a String does not fail.
            false => _ = write!(text, "%{byte:02X}"),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_hosts_have_one_form() {
        for (given, normal) in [
            ("queue1", "queue1:4151"),
            (" queue1:81", "queue1:81"),
            ("http://queue1:81/", "queue1:81"),
            ("https://queue1", "https://queue1:443"),
            ("https://[::1]:4152", "https://[::1]:4152"),
            ("[::1]", "[::1]:4151"),
        ] {
            assert_eq!(parse(given).as_deref(), Ok(normal));
        }
        for wrong in ["", "ftp://a", "a:port", "a:70000", "http://a/console", "me@a:1"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
