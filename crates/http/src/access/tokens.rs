//! The accounts that count at this moment, and how their holders learn of a revocation.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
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

/// A session that has just begun.
#[derive(Debug)]
pub struct Session {
    /// The value of its cookie.
    pub cookie: String,
    /// Whose it is.
    pub account: Arc<Account>,
}

/// What loading a file has done.
#[derive(Debug, Default)]
pub struct Reload {
    /// What is wrong with the lines that do not count.
    pub mistakes: Vec<String>,
    /// The accounts of the lines that are new or changed.
    pub added: Vec<Arc<Account>>,
    /// The accounts of the lines that are gone or changed.
    pub revoked: Vec<Arc<Account>>,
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
    account_digests: BTreeMap<String, String>,
    is_missing: bool,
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
    pub fn load(&self, bytes: &[u8]) -> Reload {
        let file = TokensFile::parse(bytes, self.audit_topic.as_deref());
        let digest = file.digest();
        let account_digests = file.account_digests();
        let mut loaded = self.loaded.write();
        loaded.digest = digest;
        loaded.account_digests = account_digests;
        let mut reload = Reload {
            mistakes: file.mistakes,
            ..Reload::default()
        };
        let gone = loaded
            .lines
            .extract_if(.., |hash, line| file.accounts.get(hash) != Some(&line.account));
        reload.revoked = gone.map(|(_, line)| line.account).collect();
        for (hash, account) in file.accounts {
            if let Entry::Vacant(entry) = loaded.lines.entry(hash) {
                let account = Arc::new(account);
                reload.added.push(Arc::clone(&account));
                let revocation = StopSource::default();
                entry.insert(Line { account, revocation });
            }
        }
        reload
    }

    /// Notes whether the file cannot be read. Call it before [`Self::load`], whose revocations close connections.
    pub fn set_missing(&self, is_missing: bool) {
        self.loaded.write().is_missing = is_missing;
    }

    pub(super) fn is_missing(&self) -> bool {
        self.loaded.read().is_missing
    }

    /// Whether no line counts.
    pub(super) fn is_empty(&self) -> bool {
        self.loaded.read().lines.is_empty()
    }

    /// See [`Account::has_rights_of_client`].
    pub fn has_rights_of_clients(&self) -> bool {
        let loaded = self.loaded.read();
        loaded.lines.values().any(|line| line.account.has_rights_of_client())
    }

    /// Equal on nodes that have the same accounts.
    pub fn digest(&self) -> String {
        self.loaded.read().digest.clone()
    }

    /// A digest of each account's lines, by its name. `None` with more than `accounts_max`.
    pub fn account_digests(&self, accounts_max: usize) -> Option<BTreeMap<String, String>> {
        let digests = &self.loaded.read().account_digests;
        (digests.len() <= accounts_max).then(|| digests.clone())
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

    /// The account with this name. `None` if there is none, or if its lines differ in role or rights.
    pub(super) fn of_name(&self, name: &str) -> Option<Holder> {
        let loaded = self.loaded.read();
        let mut lines = loaded.lines.values().filter(|line| line.account.name == name);
        let first = lines.next()?;
        lines.all(|line| line.account == first.account).then(|| first.holder())
    }

    /// A session for this token, if the file has it. `now` is in seconds since 1970.
    pub fn begin_session(&self, token: &str, now: u64) -> Option<Session> {
        let hash = CredentialHash::of_token(token.as_bytes())?;
        Some(Session {
            account: self.of_hash(&hash)?.account,
            cookie: self.session_key.begin(&hash, now),
        })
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

    #[test]
    fn a_name_is_an_account_only_if_all_its_lines_agree() {
        let tokens = Tokens::new(b"secret", None);
        tokens.load((line("old") + &line("new")).as_bytes());
        assert!(tokens.of_name("shop").is_some() && tokens.of_name("Shop").is_none());
        tokens.load((line("old") + &line("new").replace("team", "operator")).as_bytes());
        assert!(tokens.of_name("shop").is_none());
    }

    #[tokio::test]
    async fn only_a_changed_line_revokes_its_token_and_its_sessions() {
        let tokens = Tokens::new(b"secret", None);
        tokens.load((line("old") + &line("new")).as_bytes());
        let mut old = tokens.of_token(b"old").unwrap();
        let mut new = tokens.of_token(b"new").unwrap();
        let cookie = tokens.begin_session("old", 100).unwrap().cookie;
        assert!(tokens.of_session(&cookie, 200).is_some());

        let reload = tokens.load(line("new").as_bytes());
        assert_eq!([reload.added.len(), reload.revoked.len()], [0, 1]);
        assert!(is_revoked(&mut old).await && !is_revoked(&mut new).await);
        assert!(tokens.of_session(&cookie, 200).is_none());
        assert!(tokens.begin_session("old", 100).is_none());
    }
}
