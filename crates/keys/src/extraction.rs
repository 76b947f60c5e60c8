//! From rules and a body to keys.

use std::cell::LazyCell;

use sha2::{Digest, Sha256};

use crate::einvoice::Invoice;
use crate::rule::{Kind, Rule};
use crate::text;
use crate::xpath::{Matched, Matcher};
use crate::{Key, KeyError, KeyRule, NoKey, join_parts, json, xml};

/// What a rule finds in a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extracted {
    /// See [`join_parts`] for a rule with several parts.
    pub key: Result<Key, NoKey>,
    /// Why the key may be wrong: `xpath:` would refuse what `xml:` takes, or the declared encoding seems untrue.
    pub doubt: Option<NoKey>,
    /// Lesser doubts, which raise no problem at a node.
    pub cautions: Vec<Caution>,
}

/// A reason to look at a body whose key is probably right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Caution {
    /// The label and the bytes of XML disagree.
    #[error("its bytes seem not to be in the encoding that it declares, so letters beyond ASCII may be misread")]
    Mislabelled,
    /// `einvoice` knows the seller by a number without a scheme.
    #[error("the seller is known by a number without a scheme, which another seller may have too")]
    SellerWithoutScheme,
    /// `einvoice` has chosen among several numbers of the seller.
    #[error("the seller has several numbers of one kind, and the key has the lowest, which may be shared or left out")]
    SeveralSellerIds,
}

/// The name and the value of each part of a key. A missing value is empty.
type Parts<'rule> = Result<Vec<(&'rule str, String)>, NoKey>;

impl KeyRule {
    /// The key that the rule finds in a body.
    pub fn key_of(&self, body: &[u8]) -> Result<Key, KeyError> {
        let [found] = extract([Some(self)], body);
        found.ok_or(KeyError::Missing)?.key.map_err(|why| why.error)
    }
}

/// What each of the rules finds. The body is read once for all of them.
pub fn extract<const N: usize>(rules: [Option<&KeyRule>; N], body: &[u8]) -> [Option<Extracted>; N] {
    let all = || rules.iter().flatten().map(|rule| &*rule.0);
    let digest = LazyCell::new(|| Key::new(format!("{:x}", Sha256::digest(body)).into()).map_err(NoKey::from));
    let as_json = LazyCell::new(|| {
        let text = text::of(body)?;
        json::refuse_deep_nesting(text)?;
        json::find(text, &Vec::from_iter(all().flat_map(|rule| &rule.pointers))).ok_or(KeyError::Malformed)
    });
    let as_xml = LazyCell::new(|| {
        let invoice = Invoice::new(all().any(|rule| matches!(rule.kind, Kind::Einvoice | Kind::EinvoiceBuyer)));
        let mut listeners = (Matcher::new(all().flat_map(|rule| &rule.paths).collect()), invoice);
        let flaw = xml::read(body, &mut listeners);
        Document {
            flaw,
            matched: listeners.0.matched,
            invoice: listeners.1,
        }
    });
    // Of the rules before.
    let (mut pointers, mut paths) = (0, 0);
    rules.map(|rule| {
        let rule = &*rule?.0;
        let found = match rule.kind {
            Kind::Given => Err(KeyError::Missing.into()),
            Kind::Body => digest.clone(),
            Kind::Json => key(parts(rule, |term| {
                Ok(json::scalar(as_json.as_ref().map_err(|why| *why)?[pointers + term])?)
            })),
            Kind::Xml => key(parts(rule, |term| as_xml.first(paths + term))),
            Kind::Xpath | Kind::Einvoice | Kind::EinvoiceBuyer => key(as_xml.strictly(rule, paths)),
        };
        let doubt = match rule.kind {
            _ if found.is_err() => None,
            Kind::Given | Kind::Body | Kind::Json => None,
            _ if text::is_mislabelled(body) => Some(KeyError::NotUtf8.at("its bytes look like UTF-8")),
            Kind::Xml => as_xml.strictly(rule, paths).err(),
            Kind::Xpath | Kind::Einvoice | Kind::EinvoiceBuyer => None,
        };
        let mut cautions = Vec::new();
        if found.is_ok() && !matches!(rule.kind, Kind::Given | Kind::Body | Kind::Json) {
            cautions = as_xml.cautions(rule, body);
        }
        (pointers, paths) = (pointers + rule.pointers.len(), paths + rule.paths.len());
        let key = match found {
            Err(why) if why.error == KeyError::Missing && rule.or_body => digest.clone(),
            found => found,
        };
        Some(Extracted { key, doubt, cautions })
    })
}

/// What a pass over XML has found.
struct Document {
    flaw: Result<Option<&'static str>, NoKey>,
    matched: Vec<Matched>,
    invoice: Invoice,
}

impl Document {
    fn cautions(&self, rule: &Rule, body: &[u8]) -> Vec<Caution> {
        let mut cautions = Vec::new();
        if text::contradicts_label(body) {
            cautions.push(Caution::Mislabelled);
        }
        if rule.kind == Kind::Einvoice && self.invoice.is_seller_without_scheme() {
            cautions.push(Caution::SellerWithoutScheme);
        } else if rule.kind == Kind::Einvoice && self.invoice.has_several_seller_ids() {
            cautions.push(Caution::SeveralSellerIds);
        }
        cautions
    }

    fn first(&self, path: usize) -> Result<String, NoKey> {
        match &self.matched[path] {
            matched if matched.is_first_malformed => Err(KeyError::Malformed.at("an unknown entity")),
            matched => self.flaw.clone().map(|_| matched.first.clone().unwrap_or_default()),
        }
    }

    fn strictly<'rule>(&self, rule: &'rule Rule, first_path: usize) -> Parts<'rule> {
        match (self.flaw.clone()?, rule.kind) {
            (Some(flaw), _) => Err(KeyError::Malformed.at(flaw)),
            (None, Kind::Einvoice) => self.invoice.identity(),
            (None, Kind::EinvoiceBuyer) => self.invoice.buyer(),
            (None, _) => parts(rule, |term| {
                self.matched[first_path + term].value.only(&rule.terms[term])
            }),
        }
    }
}

/// The first alternative with a value wins, and those behind it are not judged.
fn parts(rule: &Rule, value: impl Fn(usize) -> Result<String, NoKey>) -> Parts<'_> {
    let parts = rule.parts.iter().map(|part| {
        let first = part
            .clone()
            .map(&value)
            .find(|found| !found.as_ref().is_ok_and(String::is_empty));
        Ok((rule.terms[part.start].as_str(), first.transpose()?.unwrap_or_default()))
    });
    parts.collect()
}

fn key(parts: Parts<'_>) -> Result<Key, NoKey> {
    let present = |(name, value): (&str, String)| {
        if value.is_empty() {
            Err(KeyError::Missing.at(name))
        } else {
            Ok(value)
        }
    };
    let values = parts?.into_iter().map(present).collect::<Result<Vec<_>, _>>()?;
    Ok(Key::new(join_parts(&values).into())?)
}
