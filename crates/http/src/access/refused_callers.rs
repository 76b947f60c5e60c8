//! Who was refused lately: known accounts that lack a right to publish, and machines that are no clients. Such a
//! program may retry for ever.

use std::collections::BTreeMap;
use std::net::IpAddr;

use nsquorum_api::RefusedAccount;

/// As long as other refused publishes are shown.
const SHOWN_FOR_SECONDS: u64 = 300;
const ACCOUNTS_MAX: usize = 50;
/// An auth server's identity and a refused topic's name may be any text.
const TEXT_CHARS_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct RefusedCallers {
    by_account: BTreeMap<String, LastRefusal>,
    /// With the time, in seconds since 1970.
    last_outsider: Option<(IpAddr, u64)>,
}

#[derive(Debug)]
struct LastRefusal {
    topic: String,
    /// In seconds since 1970.
    at: u64,
}

impl RefusedCallers {
    pub(super) fn note(&mut self, account: &str, topic: &str, now: u64) {
        self.forget_old(now);
        let account = format!("{account:.TEXT_CHARS_MAX$}");
        if self.by_account.len() < ACCOUNTS_MAX || self.by_account.contains_key(&account) {
            let topic = format!("{topic:.TEXT_CHARS_MAX$}");
            self.by_account.insert(account, LastRefusal { topic, at: now });
        }
    }

    pub(super) const fn note_outsider(&mut self, address: IpAddr, now: u64) {
        self.last_outsider = Some((address, now));
    }

    pub(super) fn recent_outsider(&self, now: u64) -> Option<IpAddr> {
        let (address, at) = self.last_outsider?;
        (now.abs_diff(at) < SHOWN_FOR_SECONDS).then_some(address)
    }

    pub(super) fn recent_accounts(&mut self, now: u64) -> Vec<RefusedAccount> {
        self.forget_old(now);
        let refused = self.by_account.iter().map(|(account, last)| RefusedAccount {
            account: account.clone(),
            topic: last.topic.clone(),
        });
        refused.collect()
    }

    /// A clock that was set back must not keep an entry either.
    fn forget_old(&mut self, now: u64) {
        self.by_account
            .retain(|_, last| now.abs_diff(last.at) < SHOWN_FOR_SECONDS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_are_bounded_and_forgotten_five_minutes_after_their_last_refusal() {
        let mut refused = RefusedCallers::default();
        for number in 0..=ACCOUNTS_MAX {
            refused.note(&format!("shop{number}"), "orders", 0);
        }
        assert_eq!(refused.recent_accounts(0).len(), ACCOUNTS_MAX);
        refused.note("shop0", "invoices", 10);
        let expected = RefusedAccount {
            account: "shop0".to_owned(),
            topic: "invoices".to_owned(),
        };
        assert_eq!(refused.recent_accounts(SHOWN_FOR_SECONDS), [expected]);
    }
}
