//! The patterns of auth servers, compiled once for all clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use regex::bytes::{Regex, RegexBuilder};

/// Patterns that are kept. When there are that many, those that no client uses are evicted.
const CACHED_MAX: usize = 256;

static CACHE: Mutex<BTreeMap<String, Pattern>> = Mutex::new(BTreeMap::new());

/// A clone of a `Regex` itself would have scratch memory of its own.
pub(super) type Pattern = Arc<Regex>;

pub(super) fn compile(text: &str) -> Result<Pattern, regex::Error> {
    if let Some(pattern) = CACHE.lock().get(text) {
        return Ok(Arc::clone(pattern));
    }
    // `\w` is ASCII as in Go; with Unicode each repetition takes tens of kilobytes. Only spellings such as `\pL` need
    // Unicode. Names are ASCII, so both ways match the same names.
    let pattern = Arc::new(
        RegexBuilder::new(text)
            .unicode(false)
            .build()
            .or_else(|_| Regex::new(text))?,
    );
    let mut cache = CACHE.lock();
    if cache.len() >= CACHED_MAX {
        cache.retain(|_, pattern| Arc::strong_count(pattern) > 1);
    }
    if cache.len() >= CACHED_MAX {
        return Ok(pattern);
    }
    Ok(Arc::clone(cache.entry(text.to_owned()).or_insert(pattern)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_repetitions_and_unicode_classes_are_accepted() {
        for text in [
            r"^\w{1,255}$",
            r"^[\w.-]{1,1000}$",
            r"^\pL+$",
            "^[a-zä]+$",
            "^[^#]+$",
            "(?i)^ORDERS$",
        ] {
            let pattern = compile(text).unwrap();
            assert!(
                pattern.is_match(b"orders") && !pattern.is_match(b"orders#ephemeral"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_pattern_in_use_is_shared_however_many_others_come() {
        let used = compile("^shared$").unwrap();
        for number in 0..2 * CACHED_MAX {
            compile(&number.to_string()).unwrap();
        }
        assert!(Arc::ptr_eq(&used, &compile("^shared$").unwrap()));
        assert!(CACHE.lock().len() <= CACHED_MAX);
    }
}
