//! The accounts that count at this moment, and how their holders learn of a revocation.

use std::collections::BTreeMap;
use std::sync::Arc;

use nsquorum_access::{Account, CredentialHash, SessionKey, TokensFile};
use parking_lot::RwLock;

use crate::stop::{StopSignal, StopSource};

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

#[derive(Debug)]
struct Line {
    account: Arc<Account>,
    /// Dropping it revokes the line.
    revocation: StopSource,
}

impl Line {
    fn holder(&self) -> Holder {
        Holder {
            account: Arc::clone(&self.account),
            revoked: self.revocation.signal(),
        }
    }
}

#[derive(Debug, Default)]
struct Loaded {
    lines: BTreeMap<CredentialHash, Line>,
    digest: String,
}

/// See the module documentation.
#[derive(Debug)]
pub struct Tokens {
    loaded: RwLock<Loaded>,
    audit_topic: Option<String>,
    session_key: SessionKey,
}

impl Tokens {
    /// No tokens yet. Nodes with the same `secret` accept each other's sessions.
    pub fn new(secret: &[u8], audit_topic: Option<String>) -> Self {
        Self {
            loaded: RwLock::default(),
            audit_topic,
            session_key: SessionKey::new(secret),
        }
    }

    /// Replaces all tokens by the good lines of a file, so that a mistake in one line keeps no other token valid.
    /// Returns what is wrong with the others.
    pub fn load(&self, bytes: &[u8]) -> Vec<String> {
        let file = TokensFile::parse(bytes, self.audit_topic.as_deref());
        let digest = file.digest();
        let mut loaded = self.loaded.write();
        loaded.digest = digest;
        loaded
            .lines
            .retain(|hash, line| file.accounts.get(hash) == Some(&line.account));
        for (hash, account) in file.accounts {
            loaded.lines.entry(hash).or_insert_with(|| Line {
                account: Arc::new(account),
                revocation: StopSource::default(),
            });
        }
        file.mistakes
    }

    /// Equal on nodes that have the same accounts.
    pub fn digest(&self) -> String {
        self.loaded.read().digest.clone()
    }

    fn of_hash(&self, hash: &CredentialHash) -> Option<Holder> {
        self.loaded.read().lines.get(hash).map(Line::holder)
    }

    /// Who has this token.
    pub fn of_token(&self, token: &[u8]) -> Option<Holder> {
        self.of_hash(&CredentialHash::of_token(token)?)
    }

    /// Who has this certificate.
    pub fn of_certificate(&self, der: &[u8]) -> Option<Holder> {
        self.of_hash(&CredentialHash::of_certificate(der))
    }

    /// The value of the cookie for this token, if the file has it. `now` is in seconds since 1970.
    pub fn begin_session(&self, token: &str, now: u64) -> Option<String> {
        let hash = CredentialHash::of_token(token.as_bytes())?;
        self.of_hash(&hash)?;
        Some(self.session_key.begin(&hash, now))
    }

    /// A session ends with its time, or when its token leaves the file.
    pub(super) fn of_session(&self, cookie: &str, now: u64) -> Option<Holder> {
        self.of_hash(&self.session_key.token_of(cookie, now)?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn line(token: &str) -> String {
        format!("shop team {}\n", CredentialHash::of_token(token.as_bytes()).unwrap())
    }

    async fn is_revoked(holder: &mut Holder) -> bool {
        tokio::time::timeout(Duration::ZERO, holder.revoked.stopped())
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn only_a_changed_line_revokes_its_token_and_its_sessions() {
        let tokens = Tokens::new(b"secret", None);
        tokens.load((line("old") + &line("new")).as_bytes());
        let mut old = tokens.of_token(b"old").unwrap();
        let mut new = tokens.of_token(b"new").unwrap();
        let cookie = tokens.begin_session("old", 100).unwrap();
        assert!(tokens.of_session(&cookie, 200).is_some());

        tokens.load(line("new").as_bytes());
        assert!(is_revoked(&mut old).await && !is_revoked(&mut new).await);
        assert!(tokens.of_session(&cookie, 200).is_none());
        assert_eq!(tokens.begin_session("old", 100), None);
    }
}
