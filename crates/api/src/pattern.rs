//! Patterns of names.

/// Whether the whole text has this pattern, in which `*` stands for anything.
pub fn is_like(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    let found = inner.and_then(|inner| {
        middle
            .split('*')
            .try_fold(inner, |rest, part| Some(rest.split_once(part)?.1))
    });
    found.is_some()
}
