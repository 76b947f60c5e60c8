//! The tokens and client certificates that have a role, and the sessions that begin with a token.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use nsquorum_api::v1::Role;
use parking_lot::RwLock;
use ring::{digest, hmac};

/// How long a session lasts.
pub const SESSION_SECONDS: u64 = 8 * 3600;

/// Who has shown a token or a certificate of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Holder {
    /// The name on its line.
    pub(super) name: String,
    /// What it may do.
    pub(super) role: Role,
}

/// See the module documentation.
#[derive(Debug)]
pub struct Tokens {
    /// By SHA-256, in lower-case hex.
    holders: RwLock<BTreeMap<String, Holder>>,
    session_key: hmac::Key,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a String does not fail.
        _ = write!(text, "{byte:02x}");
        text
    })
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn parse_line(line: &str) -> Result<(String, Holder), &'static str> {
    let &[name, role, hash] = line.split_whitespace().collect::<Vec<_>>().as_slice() else {
        return Err("expected NAME ROLE SHA256");
    };
    let role = role.parse().map_err(|_| "the role is viewer, reader or operator")?;
    // As openssl prints a fingerprint.
    let hash = hash.replace(':', "").to_ascii_lowercase();
    let is_hash = hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    let name = name.to_owned();
    is_hash
        .then_some((hash, Holder { name, role }))
        .ok_or("a SHA-256 has 64 hex digits")
}

impl Tokens {
    /// No tokens yet. Nodes with the same `secret` accept each other's sessions.
    pub fn new(secret: &[u8]) -> Self {
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"nsquorum console sessions");
        Self {
            holders: RwLock::default(),
            session_key: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()),
        }
    }

    /// Replaces all tokens by the good lines of a file, so that a mistake in one line keeps no other token valid.
    /// Returns what is wrong with the others.
    pub fn load(&self, file: &[u8]) -> Vec<String> {
        let (text, mut holders, mut mistakes) = (String::from_utf8_lossy(file), BTreeMap::new(), Vec::new());
        for (line, number) in text
            .trim_start_matches('\u{feff}')
            .lines()
            .flat_map(|line| line.split('\r'))
            .zip(1..)
        {
            let line = line.split('#').next().unwrap_or_default().trim();
            match (!line.is_empty()).then(|| parse_line(line)) {
                None => {}
                Some(Ok((hash, _))) if holders.contains_key(&hash) => {
                    mistakes.push(format!("line {number}: the SHA-256 is on an earlier line"))
                }
                Some(Ok((hash, holder))) => drop(holders.insert(hash, holder)),
                Some(Err(why)) => mistakes.push(format!("line {number}: {why}")),
            }
        }
        *self.holders.write() = holders;
        mistakes
    }

    /// A token is printable ASCII. A certificate never is, so nobody can show a public one as a token.
    pub(super) fn of_token(&self, token: &[u8]) -> Option<Holder> {
        self.of_certificate(token)
            .filter(|_| !token.is_empty() && token.iter().all(u8::is_ascii_graphic))
    }

    pub(super) fn of_certificate(&self, der: &[u8]) -> Option<Holder> {
        self.holders.read().get(&sha256(der)).cloned()
    }

    /// The value of the cookie for this token. `now` is in seconds since 1970.
    pub fn begin_session(&self, token: &str, now: u64) -> Option<String> {
        self.of_token(token.as_bytes())?;
        let signed = format!("{}.{}", now + SESSION_SECONDS, sha256(token.as_bytes()));
        Some(format!(
            "{signed}.{}",
            hex(hmac::sign(&self.session_key, signed.as_bytes()).as_ref())
        ))
    }

    /// A session ends with its time, or when its token leaves the file.
    pub(super) fn of_session(&self, cookie: &str, now: u64) -> Option<Holder> {
        let (signed, tag) = cookie.rsplit_once('.')?;
        let tag: Option<Vec<u8>> = (0..32)
            .map(|place| u8::from_str_radix(tag.get(2 * place..2 * place + 2)?, 16).ok())
            .collect();
        hmac::verify(&self.session_key, signed.as_bytes(), &tag?).ok()?;
        let (end, hash) = signed.split_once('.')?;
        self.holders
            .read()
            .get(hash)
            .cloned()
            .filter(|_| end.parse().is_ok_and(|end: u64| now < end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_as_editors_save_it_is_read_and_bad_lines_are_named() {
        let tokens = Tokens::new(b"secret");
        let file = format!(
            "\u{feff}# on call\r\nnight reader {} # old\r\nday boss 00\r\n",
            sha256(b"abc").to_uppercase()
        );
        assert_eq!(
            tokens.load(file.as_bytes()),
            ["line 3: the role is viewer, reader or operator"]
        );
        assert_eq!(tokens.of_token(b"abc").unwrap().role, Role::Reader);
        assert_eq!(tokens.of_token(sha256(b"abc").as_bytes()), None);
    }

    #[test]
    fn a_certificate_is_no_token() {
        let tokens = Tokens::new(b"secret");
        tokens.load(format!("ci operator {}", sha256(b"\x30\x82")).as_bytes());
        assert!(tokens.of_certificate(b"\x30\x82").is_some() && tokens.of_token(b"\x30\x82").is_none());
    }

    #[test]
    fn a_session_holds_on_all_nodes_until_it_ends_or_its_token_goes() {
        let [here, there, stranger] = [&b"secret"[..], b"secret", b"other"].map(|secret| {
            let tokens = Tokens::new(secret);
            tokens.load(format!("night reader {}", sha256(b"abc")).as_bytes());
            tokens
        });
        assert_eq!(here.begin_session("abd", 100), None);
        let cookie = here.begin_session("abc", 100).unwrap();
        assert_eq!(there.of_session(&cookie, 200).unwrap().name, "night");
        assert_eq!(stranger.of_session(&cookie, 200), None);
        assert_eq!(there.of_session(&cookie, 100 + SESSION_SECONDS), None);
        assert_eq!(there.of_session(&format!("9{cookie}"), 200), None);
        there.load(b"");
        assert_eq!(there.of_session(&cookie, 200), None);
    }
}
