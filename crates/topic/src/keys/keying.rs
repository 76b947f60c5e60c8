//! The keys that a topic's settings give a message.

use nsquorum_keys::{Caution, Extracted, Key, KeyError, KeyRule, NoKey, extract};
use nsquorum_protocol::GivenKeys;

use super::stored_keys::Keys;
use crate::settings::Settings;
use crate::settings::key_policies::{DedupConflict, MissingKey};

/// What the rules make of one message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageKeys {
    /// The keys that it is stored with.
    pub keys: Keys,
    /// See [`Extracted::doubt`].
    pub doubt: Option<NoKey>,
    /// Of both rules, each once.
    pub cautions: Vec<Caution>,
    /// Under `missing_key=store`: why `refuse` would have refused it.
    pub fault: Option<NoKey>,
}

impl Settings {
    /// The keys of a message, by the rules and by what its producer gave.
    pub fn keys_of(&self, body: &[u8], given: &GivenKeys) -> Result<MessageKeys, NoKey> {
        let [dedup, order] = extract([self.dedup_key(), self.order_key()], body);
        let mut found = MessageKeys {
            doubt: dedup.iter().chain(&order).find_map(|found| found.doubt.clone()),
            ..MessageKeys::default()
        };
        for extracted in dedup.iter().chain(&order) {
            found.cautions.extend(&extracted.cautions);
        }
        found.cautions.sort_unstable();
        found.cautions.dedup();
        let mut given_dedup = given.dedup.as_deref();
        if self.dedup_key().is_some_and(KeyRule::is_given) {
            given_dedup = given_dedup.or(given.idempotency_key.as_deref());
        }
        let dedup = self.given_or_extracted(self.dedup_key(), dedup, given_dedup, &mut found.fault)?;
        found.keys.dedup = self.none_if_tolerated(dedup, &mut found.fault)?;
        let mut order = self.given_or_extracted(self.order_key(), order, given.order.as_deref(), &mut found.fault)?;
        if let Some(Err(why)) = &mut order
            && why.error == KeyError::Missing
        {
            why.error = KeyError::OrderMissing;
        }
        found.keys.order = self.none_if_tolerated(order, &mut found.fault)?;
        Ok(found)
    }

    /// The given key if the rule takes one, and else what the rule has found. `None` without a rule.
    fn given_or_extracted(
        &self,
        rule: Option<&KeyRule>,
        extracted: Option<Extracted>,
        given: Option<&[u8]>,
        fault: &mut Option<NoKey>,
    ) -> Result<Option<Result<Key, NoKey>>, NoKey> {
        if let Some(given) = given {
            if rule.is_some_and(KeyRule::is_given) {
                return Ok(Some(Key::copied(given).map_err(NoKey::from)));
            }
            self.tolerate(KeyError::NotExpected.into(), fault)?;
        }
        Ok(extracted.map(|extracted| extracted.key))
    }

    fn none_if_tolerated(
        &self,
        key: Option<Result<Key, NoKey>>,
        fault: &mut Option<NoKey>,
    ) -> Result<Option<Key>, NoKey> {
        match key.transpose() {
            Err(why) => self.tolerate(why, fault).map(|()| None),
            key => key,
        }
    }

    /// Returns the error unless `missing_key` lets the message pass. Notes the first fault that `store` lets pass.
    fn tolerate(&self, why: NoKey, fault: &mut Option<NoKey>) -> Result<(), NoKey> {
        match self.missing_key() {
            MissingKey::Store => {
                fault.get_or_insert(why);
                Ok(())
            }
            MissingKey::Accept if why.error.is_absence() => Ok(()),
            MissingKey::Accept | MissingKey::Refuse => Err(why),
        }
    }

    /// Whether a message lacks a key that a rule asks for.
    pub const fn misses_a_key(&self, keys: &Keys) -> bool {
        self.dedup_key().is_some() && keys.dedup.is_none() || self.order_key().is_some() && keys.order.is_none()
    }

    /// Whether it stores some messages that the default settings refuse, and counts them as key faults.
    pub fn stores_key_faults(&self) -> bool {
        self.missing_key() == MissingKey::Store || self.dedup_conflict() == DedupConflict::Store
    }
}
