//! The text of `--admin-tokens-file`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::Write as _;

use ring::digest;

use crate::Account;

/// The SHA-256 of a token or a certificate, in lower-case hex.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub struct CredentialHash(String);

impl CredentialHash {
    /// `None` unless the token is printable ASCII. A certificate never is, so nobody can show a public one as a token.
    pub fn of_token(token: &[u8]) -> Option<Self> {
        let is_token = !token.is_empty() && token.iter().all(u8::is_ascii_graphic);
        is_token.then(|| Self(sha256(token)))
    }

    /// Of a certificate in DER.
    pub fn of_certificate(der: &[u8]) -> Self {
        Self(sha256(der))
    }

    /// Also takes a fingerprint as openssl prints it, in capitals and with colons.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let digits = text.replace(':', "").to_ascii_lowercase();
        let is_hash = digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hash.then_some(Self(digits))
    }
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes))
}

/// What a tokens file says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokensFile {
    /// Its good lines.
    pub accounts: BTreeMap<CredentialHash, Account>,
    /// What is wrong with each other line. These texts quote nothing of the file.
    pub mistakes: Vec<String>,
}

impl TokensFile {
    /// Reads UTF-8, or UTF-16 with a byte order mark, with any line ends.
    pub fn parse(bytes: &[u8], audit_topic: Option<&str>) -> Self {
        let (text, ..) = encoding_rs::UTF_8.decode(bytes);
        let lines = text.trim_start_matches('\u{feff}').lines();
        let mut file = Self::default();
        for (line, number) in lines.flat_map(|line| line.split('\r')).zip(1..) {
            if let Err(why) = file.add(without_comment(line), audit_topic) {
                file.mistakes.push(format!("line {number}: {why}"));
            }
        }
        file
    }

    fn add(&mut self, line: &str, audit_topic: Option<&str>) -> Result<(), &'static str> {
        if line.is_empty() {
            return Ok(());
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        let &[name, role, hash, ref rights @ ..] = words.as_slice() else {
            return Err("expected NAME ROLE SHA256, and any rights");
        };
        let role = role
            .parse()
            .map_err(|_| "the role is team, viewer, reader, backup or operator")?;
        let mut grants = rights
            .iter()
            .map(|right| right.parse())
            .collect::<Result<Vec<_>, _>>()?;
        grants.sort();
        let hash = CredentialHash::parse(hash).ok_or("a SHA-256 has 64 hex digits")?;
        let Entry::Vacant(entry) = self.accounts.entry(hash) else {
            return Err("the SHA-256 is on an earlier line");
        };
        entry.insert(Account {
            name: name.to_owned(),
            role,
            grants,
            audit_topic: audit_topic.map(str::to_owned),
        });
        Ok(())
    }

    /// Eight hex digits that are equal for files with the same accounts.
    pub fn digest(&self) -> String {
        digest_of(&self.accounts)
    }

    /// A digest of each account's lines, by the account's name.
    pub fn account_digests(&self) -> BTreeMap<String, String> {
        let mut by_name: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for line @ (_, account) in &self.accounts {
            by_name.entry(&account.name).or_default().push(line);
        }
        let digests = by_name.into_iter();
        digests
            .map(|(name, lines)| (name.to_owned(), digest_of(lines)))
            .collect()
    }
}

fn digest_of<'a>(lines: impl IntoIterator<Item = (&'a CredentialHash, &'a Account)>) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    for (hash, account) in lines {
        _ = write!(text, "\n{} {} {hash}", account.name, account.role);
        for grant in &account.grants {
            _ = write!(text, " {grant}");
        }
    }
    format!("{:.8}", sha256(text.as_bytes()))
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

#[cfg(test)]
mod tests {
    use nsquorum_api::v1::Role;

    use super::*;

    #[test]
    fn a_file_as_editors_save_it_is_read_and_bad_lines_are_named() {
        let hash = sha256(b"abc");
        let text = format!(
            "\u{feff}# on call\r\nnight reader {} # old\r\nday boss 00\r\nagain viewer {hash}",
            hash.to_uppercase()
        );
        let file = TokensFile::parse(text.as_bytes(), None);
        let expected = [
            "line 3: the role is team, viewer, reader, backup or operator",
            "line 4: the SHA-256 is on an earlier line",
        ];
        assert_eq!(file.mistakes, expected);
        assert_eq!(
            file.accounts[&CredentialHash::of_token(b"abc").unwrap()].role,
            Role::Reader
        );
    }

    #[test]
    fn order_and_encoding_do_not_change_the_digest() {
        let line = |token: &[u8]| format!("shop team {} consume=t/c#ephemeral #ephemeral\r\n", sha256(token));
        let both = TokensFile::parse((line(b"old") + &line(b"new")).as_bytes(), None);
        let account = both.accounts.values().next().unwrap();
        assert_eq!(account.grants[0].to_string(), "consume=t/c#ephemeral");
        let reversed = format!("\u{feff}{}{}", line(b"new"), line(b"old"));
        let utf16: Vec<u8> = reversed.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(TokensFile::parse(&utf16, None).digest(), both.digest());
        assert_ne!(TokensFile::parse(line(b"new").as_bytes(), None).digest(), both.digest());
    }

    #[test]
    fn a_certificate_is_no_token() {
        assert_eq!(CredentialHash::of_token(b"\x30\x82"), None);
    }
}
