//! Key rules: where the key of a message comes from.

use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use crate::json::Pointer;
use crate::xpath::Path;

const PARTS_MAX: usize = 8;
/// Each element of a body may be compared with each of them.
const XPATH_STEPS_MAX: usize = 64;
const RULE_BYTES_MAX: usize = 1024;

/// A rule, as in `json:/seller,json:/number`. A clone is cheap.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}", _0.terms.join(","))]
pub struct KeyRule(pub(crate) Arc<Rule>);

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) kind: Kind,
    /// What stands between its commas. They begin with one for each of the pointers or paths.
    pub(crate) terms: Vec<String>,
    /// The terms that are the alternatives of each part.
    pub(crate) parts: Vec<Range<usize>>,
    pub(crate) pointers: Vec<Pointer>,
    pub(crate) paths: Vec<Path>,
    pub(crate) or_body: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Given,
    Body,
    Json,
    Xml,
    Xpath,
    Einvoice,
    EinvoiceBuyer,
}

/// Why a text is no rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRule {
    /// Of no known kind, or of several kinds.
    #[error(
        "a rule is `given`, `body`, `einvoice`, `einvoice:buyer`, or paths of one kind with commas between: \
         `json:/a/b`, `xpath://ID` or `xml:/*/ID`"
    )]
    Kind,
    /// A JSON pointer with a `~` that escapes nothing.
    #[error("in a JSON pointer `~` is written `~0` and `/` is written `~1`")]
    Escape,
    /// XPath, or a prefix.
    #[error("`xml:` has local names of elements or `*`, and no prefixes; `xpath:` has attributes, conditions and `//`")]
    XmlStep,
    /// More of XPath than there is.
    #[error(
        "a step of `xpath:` is `/` or `//`, a name without its prefix or `*`, and at most one `[@name='value']` with \
         its quotes and without commas; the path may end with `/@name`"
    )]
    XpathStep,
    /// An `or:` out of its place.
    #[error("`or:/PATH` follows a path of `json:` or `xpath:`, and `or:body` ends a rule")]
    Alternative,
    /// Too long.
    #[error("a rule has at most {PARTS_MAX} parts, {XPATH_STEPS_MAX} steps of `xpath:` and {RULE_BYTES_MAX} bytes")]
    TooLong,
}

impl KeyRule {
    /// Whether producers give the key.
    pub fn is_given(&self) -> bool {
        self.0.kind == Kind::Given
    }

    /// Whether a path has the beginning of another rule in it, as `json:/a;json:/b` has. A field may have such a name,
    /// so that is no mistake.
    pub fn looks_like_two(&self) -> bool {
        let begins_rule = |rest: &str| {
            ["json:/", "xml:/", "xpath:/", "or:/"]
                .iter()
                .any(|word| rest.starts_with(word))
        };
        self.0.terms.iter().any(|term| {
            let mut separators = term.match_indices(|sign: char| !sign.is_alphanumeric());
            separators.any(|(at, separator)| begins_rule(&term[at + separator.len()..]))
        })
    }

    /// Whether a batch below feature level 11 may hold it.
    pub fn is_of_first_rules(&self) -> bool {
        matches!(self.0.kind, Kind::Given | Kind::Body | Kind::Json | Kind::Xml)
            && !self.0.terms.iter().any(|term| term.starts_with("or:"))
    }
}

impl FromStr for KeyRule {
    type Err = InvalidRule;

    fn from_str(text: &str) -> Result<Self, InvalidRule> {
        if text.len() > RULE_BYTES_MAX {
            return Err(InvalidRule::TooLong);
        }
        let all: Vec<&str> = text.split(',').map(str::trim).collect();
        let terms = all.strip_suffix(&["or:body"]).unwrap_or(&all);
        let (kind, prefix) = match terms {
            [] => return Err(InvalidRule::Kind),
            ["given"] => (Kind::Given, None),
            ["body"] => (Kind::Body, None),
            ["einvoice"] => (Kind::Einvoice, None),
            ["einvoice:buyer"] => (Kind::EinvoiceBuyer, None),
            [first, ..] if first.starts_with("xml:") => (Kind::Xml, Some("xml")),
            [first, ..] if first.starts_with("xpath:") => (Kind::Xpath, Some("xpath")),
            _ => (Kind::Json, Some("json")),
        };
        let mut rule = Rule {
            kind,
            terms: all.iter().map(|term| (*term).to_owned()).collect(),
            parts: Vec::new(),
            pointers: Vec::new(),
            paths: Vec::new(),
            or_body: terms.len() < all.len(),
        };
        for (place, term) in terms.iter().enumerate().filter(|_| prefix.is_some()) {
            let (word, path) = term.split_once(':').ok_or(InvalidRule::Kind)?;
            match (word, rule.parts.last_mut()) {
                ("or", Some(part)) if kind != Kind::Xml && path.starts_with('/') => part.end += 1,
                ("or", _) => return Err(InvalidRule::Alternative),
                _ if Some(word) == prefix && path.starts_with('/') => rule.parts.push(place..place + 1),
                _ => return Err(InvalidRule::Kind),
            }
            match kind {
                Kind::Xml => rule
                    .paths
                    .push(Path::parse(path).filter(Path::is_plain).ok_or(InvalidRule::XmlStep)?),
                Kind::Xpath => rule.paths.push(
                    Path::parse(path)
                        .filter(|path| !path.has_dots())
                        .ok_or(InvalidRule::XpathStep)?,
                ),
                _ if path.split('~').skip(1).all(|rest| rest.starts_with(['0', '1'])) => {
                    rule.pointers.push(Pointer::new(path))
                }
                _ => return Err(InvalidRule::Escape),
            }
        }
        let steps: usize = rule.paths.iter().map(|path| path.steps.len()).sum();
        if rule.parts.len() > PARTS_MAX || kind == Kind::Xpath && steps > XPATH_STEPS_MAX {
            return Err(InvalidRule::TooLong);
        }
        Ok(Self(Arc::new(rule)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_with_another_sign_in_place_of_a_comma_looks_like_two() {
        for (rule, expected) in [
            ("json:/customer;json:/number", true),
            ("json:/customer json:/number", true),
            ("json:/customer\u{ff0c}json:/number", true),
            ("json:/a,json:/b|or:/c", true),
            ("json:/customer, json:/number,or:/id", false),
            ("json:/vendor:/id", false),
        ] {
            assert_eq!(rule.parse::<KeyRule>().unwrap().looks_like_two(), expected, "{rule}");
        }
    }
}
