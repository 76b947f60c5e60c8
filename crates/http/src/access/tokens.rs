//! The tokens and client certificates that have a role, and the sessions that begin with a token.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use ring::{digest, hmac};

use crate::stop::{StopSignal, StopSource};
use nsquorum_access::Account;

/// How long a session lasts.
pub const SESSION_SECONDS: u64 = 8 * 3600;

/// Who has shown a token or a certificate of the file.
#[derive(Clone, Debug)]
pub struct Holder {
    /// What its line says.
    pub account: Arc<Account>,
    /// Tells when that line is changed or deleted.
    pub revoked: StopSignal,
}

impl PartialEq for Holder {
    fn eq(&self, other: &Self) -> bool {
        self.account == other.account
    }
}

/// See the module documentation.
#[derive(Debug)]
pub struct Tokens {
    /// By SHA-256, in lower-case hex.
    holders: RwLock<BTreeMap<String, (Arc<Account>, StopSource)>>,
    audit_topic: Option<String>,
    session_key: hmac::Key,
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// The `#` of an ephemeral name begins no comment.
fn without_comment(line: &str) -> &str {
    let is_in_name = |at: usize| {
        line[at..].starts_with("#ephemeral") && line[..at].contains('=') && !line[..at].ends_with(char::is_whitespace)
    };
    line.match_indices('#')
        .find(|(at, _)| !is_in_name(*at))
        .map_or(line, |(at, _)| &line[..at])
        .trim()
}

fn parse_line(line: &str, audit_topic: Option<String>) -> Result<(String, Account), &'static str> {
    let words: Vec<_> = line.split_whitespace().collect();
    let &[name, role, hash, ref rights @ ..] = words.as_slice() else {
        return Err("expected NAME ROLE SHA256, and any rights");
    };
    let role = role
        .parse()
        .map_err(|_| "the role is team, viewer, reader or operator")?;
    let mut grants = rights
        .iter()
        .map(|right| right.parse())
        .collect::<Result<Vec<_>, _>>()?;
    grants.sort();
    // As openssl prints a fingerprint.
    let hash = hash.replace(':', "").to_ascii_lowercase();
    let is_hash = hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    let name = name.to_owned();
    is_hash
        .then_some((
            hash,
            Account {
                name,
                role,
                grants,
                audit_topic,
            },
        ))
        .ok_or("a SHA-256 has 64 hex digits")
}

impl Tokens {
    /// No tokens yet. Nodes with the same `secret` accept each other's sessions.
    pub fn new(secret: &[u8], audit_topic: Option<String>) -> Self {
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"nsquorum console sessions");
        Self {
            holders: RwLock::default(),
            audit_topic,
            session_key: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()),
        }
    }

    /// Replaces all tokens by the good lines of a file, so that a mistake in one line keeps no other token valid.
    /// Returns what is wrong with the others.
    pub fn load(&self, file: &[u8]) -> Vec<String> {
        let (text, mut holders, mut mistakes) = (encoding_rs::UTF_8.decode(file).0, BTreeMap::new(), Vec::new());
        for (line, number) in text
            .trim_start_matches('\u{feff}')
            .lines()
            .flat_map(|line| line.split('\r'))
            .zip(1..)
        {
            let line = without_comment(line);
            match (!line.is_empty()).then(|| parse_line(line, self.audit_topic.clone())) {
                None => {}
                Some(Ok((hash, _))) if holders.contains_key(&hash) => {
                    mistakes.push(format!("line {number}: the SHA-256 is on an earlier line"))
                }
                Some(Ok((hash, holder))) => drop(holders.insert(hash, holder)),
                Some(Err(why)) => mistakes.push(format!("line {number}: {why}")),
            }
        }
        let mut known = self.holders.write();
        known.retain(|hash, (account, _)| holders.get(hash) == Some(account));
        for (hash, account) in holders {
            known
                .entry(hash)
                .or_insert_with(|| (Arc::new(account), StopSource::default()));
        }
        mistakes
    }

    /// The same for files that mean the same.
    pub fn digest(&self) -> String {
        let mut text = String::new();
        for (hash, (account, _)) in self.holders.read().iter() {
            text += &format!("\n{} {} {hash}", account.name, account.role);
            text.extend(account.grants.iter().map(|grant| format!(" {grant}")));
        }
        format!("{:.8}", sha256(text.as_bytes()))
    }

    fn of_hash(&self, hash: &str) -> Option<Holder> {
        self.holders.read().get(hash).map(|(account, line)| Holder {
            account: Arc::clone(account),
            revoked: line.signal(),
        })
    }

    /// A token is printable ASCII. A certificate never is, so nobody can show a public one as a token.
    pub fn of_token(&self, token: &[u8]) -> Option<Holder> {
        self.of_certificate(token)
            .filter(|_| !token.is_empty() && token.iter().all(u8::is_ascii_graphic))
    }

    /// Who has this certificate.
    pub fn of_certificate(&self, der: &[u8]) -> Option<Holder> {
        self.of_hash(&sha256(der))
    }

    /// The value of the cookie for this token. `now` is in seconds since 1970.
    pub fn begin_session(&self, token: &str, now: u64) -> Option<String> {
        self.of_token(token.as_bytes())?;
        let signed = format!("{}.{}", now + SESSION_SECONDS, sha256(token.as_bytes()));
        Some(format!(
            "{signed}.{}",
            hex::encode(hmac::sign(&self.session_key, signed.as_bytes()).as_ref())
        ))
    }

    /// A session ends with its time, or when its token leaves the file.
    pub(super) fn of_session(&self, cookie: &str, now: u64) -> Option<Holder> {
        let (signed, tag) = cookie.rsplit_once('.')?;

        hmac::verify(&self.session_key, signed.as_bytes(), &hex::decode(tag).ok()?).ok()?;
        let (end, hash) = signed.split_once('.')?;
        self.of_hash(hash)
            .filter(|_| end.parse().is_ok_and(|end: u64| now < end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_as_editors_save_it_is_read_and_bad_lines_are_named() {
        let tokens = Tokens::new(b"secret", None);
        let file = format!(
            "\u{feff}# on call\r\nnight reader {} # old\r\nday boss 00\r\n",
            sha256(b"abc").to_uppercase()
        );
        assert_eq!(
            tokens.load(file.as_bytes()),
            ["line 3: the role is team, viewer, reader or operator"]
        );
        assert_eq!(
            tokens.of_token(b"abc").unwrap().account.role,
            nsquorum_api::v1::Role::Reader
        );
        assert!(tokens.of_token(sha256(b"abc").as_bytes()).is_none());
    }

    #[tokio::test]
    async fn only_a_changed_line_revokes_whatever_the_encoding() {
        let tokens = Tokens::new(b"secret", None);
        let [old, new] =
            [b"old", b"new"].map(|token| format!("shop team {} consume=t/c#ephemeral #ephemeral\r\n", sha256(token)));
        tokens.load(format!("{old}{new}").as_bytes());
        let (digest, mut holders) = (
            tokens.digest(),
            [b"old", b"new"].map(|token| tokens.of_token(token).unwrap()),
        );
        assert_eq!(holders[0].account.grants[0].to_string(), "consume=t/c#ephemeral");
        tokens.load(&Vec::from_iter(
            format!("\u{feff}{new}{old}").encode_utf16().flat_map(u16::to_le_bytes),
        ));
        assert_eq!(tokens.digest(), digest);
        tokens.load(new.as_bytes());
        assert_ne!(tokens.digest(), digest);
        for (holder, is_revoked) in holders.iter_mut().zip([true, false]) {
            assert_eq!(
                tokio::time::timeout(std::time::Duration::ZERO, holder.revoked.stopped())
                    .await
                    .is_ok(),
                is_revoked
            );
        }
    }

    #[test]
    fn a_certificate_is_no_token() {
        let tokens = Tokens::new(b"secret", None);
        tokens.load(format!("ci operator {}", sha256(b"\x30\x82")).as_bytes());
        assert!(tokens.of_certificate(b"\x30\x82").is_some() && tokens.of_token(b"\x30\x82").is_none());
    }

    #[test]
    fn a_session_holds_on_all_nodes_until_it_ends_or_its_token_goes() {
        let [here, there, stranger] = [&b"secret"[..], b"secret", b"other"].map(|secret| {
            let tokens = Tokens::new(secret, None);
            tokens.load(format!("night reader {}", sha256(b"abc")).as_bytes());
            tokens
        });
        assert_eq!(here.begin_session("abd", 100), None);
        let cookie = here.begin_session("abc", 100).unwrap();
        assert_eq!(there.of_session(&cookie, 200).unwrap().account.name, "night");
        assert!(stranger.of_session(&cookie, 200).is_none());
        assert!(there.of_session(&cookie, 100 + SESSION_SECONDS).is_none());
        assert!(there.of_session(&format!("9{cookie}"), 200).is_none());
        there.load(b"");
        assert!(there.of_session(&cookie, 200).is_none());
    }
}
