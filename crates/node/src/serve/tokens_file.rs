//! Reads `--admin-tokens-file`, follows it, and records its changes in the audit trail.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use nsquorum_access::{Account, TokensFile};
use nsquorum_api::Effect;
use nsquorum_environment::Environment;
use nsquorum_http::{Access, AuditEntry, Occasion, Reload, StatusCode, Tokens};
use tokio::sync::watch;

const RELOAD_EVERY: Duration = Duration::from_secs(2);
/// A change counts once the file has stayed the same for so long. Half of it would close connections.
const SETTLING: Duration = Duration::from_millis(100);
const FILE_BYTES_MAX: u64 = 16 << 20;
const MISTAKES_SHOWN_MAX: usize = 10;
/// A record names so many added and so many revoked lines, and counts the rest.
const LINES_RECORDED_MAX: usize = 100;
const LINE_CHARS_MAX: usize = 1000;

fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(FILE_BYTES_MAX)
        .read_to_end(&mut bytes)?;
    // A line that is cut off may grant more.
    if bytes.len() as u64 == FILE_BYTES_MAX {
        return Err(std::io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

/// The file's bytes, unless it has a mistake: a node does not start with one.
pub(super) fn read_valid(path: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut mistakes = TokensFile::parse(&bytes, None).mistakes;
    mistakes.truncate(MISTAKES_SHOWN_MAX);
    anyhow::ensure!(mistakes.is_empty(), "{}: {}", path.display(), mistakes.join("; "));
    Ok(bytes)
}

/// Loads the file again whenever it differs from `loaded`. Never returns.
pub(super) async fn follow(
    path: PathBuf,
    loaded: Vec<u8>,
    tokens: Arc<Tokens>,
    access: watch::Receiver<Access>,
    environment: Environment,
) {
    let look = async || {
        let path = path.clone();
        let reading = move || read(&path).map_err(|error| error.to_string());
        environment.run_blocking(reading).await
    };
    let mut known = Ok(loaded);
    loop {
        tokio::time::sleep(RELOAD_EVERY).await;
        let file = look().await;
        if file == known {
            continue;
        }
        tokio::time::sleep(SETTLING).await;
        if look().await != file {
            continue;
        }
        tokens.set_missing(file.is_err());
        let mut reload = tokens.load(file.as_deref().unwrap_or_default());
        reload.mistakes.extend(file.as_ref().err().cloned());
        match reload.mistakes.first() {
            None => tracing::info!(path = %path.display(), "read the tokens again"),
            Some(first) => {
                let count = reload.mistakes.len();
                tracing::warn!(path = %path.display(), first, count, "only the good lines of the tokens count");
            }
        }
        if let Some(entry) = audit_entry(&path, &reload) {
            // A trail that is down must not delay the next revocation. Each such task ends within seconds.
            let access = access.borrow().clone();
            let noting = async move { access.note(entry, Occasion::Changed(StatusCode::OK)).await };
            environment.spawn.spawn(Box::pin(noting));
        }
        known = file;
    }
}

/// `None` if the accounts are as before.
fn audit_entry(path: &Path, reload: &Reload) -> Option<AuditEntry> {
    let mut effect = Effect::default();
    let mut parts = Vec::new();
    for (verb, accounts) in [("added", &reload.added), ("revoked", &reload.revoked)] {
        if !accounts.is_empty() {
            effect.values.insert(verb.to_owned(), Some(listed(accounts, described)));
            parts.push(format!("{verb} {}", listed(accounts, |account| account.name.clone())));
        }
    }
    if parts.is_empty() {
        return None;
    }
    Some(AuditEntry {
        method: "FILE".to_owned(),
        path: path.display().to_string(),
        what: Some(format!("tokens file: {}", parts.join("; "))),
        effect: Some(effect),
        ..AuditEntry::default()
    })
}

/// An account's line without its hash.
fn described(account: &Account) -> String {
    let mut words = vec![account.name.clone(), account.role.to_string()];
    words.extend(account.grants.iter().map(ToString::to_string));
    words.join(" ")
}

fn listed(accounts: &[Arc<Account>], show: impl Fn(&Account) -> String) -> String {
    let first = accounts.iter().take(LINES_RECORDED_MAX);
    let mut shown: Vec<String> = first
        .map(|account| format!("{:.LINE_CHARS_MAX$}", show(account)))
        .collect();
    if accounts.len() > LINES_RECORDED_MAX {
        shown.push(format!("{} more", accounts.len() - LINES_RECORDED_MAX));
    }
    shown.join(", ")
}
