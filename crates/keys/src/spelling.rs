//! Keys that a person may have meant, who types with another case, spaces, dashes or width.

/// From a full-width sign to its ASCII form.
const FULL_WIDTH_OFFSET: u32 = 0xfee0;

/// A text, whatever its case, spaces, dashes and width.
#[derive(Clone, Debug)]
pub struct AnySpelling(String);

impl AnySpelling {
    /// As it was typed.
    pub fn new(text: &str) -> Self {
        Self(folded(text).collect())
    }

    /// Whether it is this key, a whole part of it, or what follows a colon there, as in `vat:DE123456789`.
    pub fn is_part_of(&self, key: &[u8]) -> bool {
        let key = String::from_utf8_lossy(key);
        let is_it = |text: &str| folded(text).eq(self.0.chars());
        let is_in_part = |part: &str| is_it(part) || part.match_indices(':').any(|(at, _)| is_it(&part[at + 1..]));
        !self.0.is_empty() && (is_it(&key) || key.split('\n').any(is_in_part))
    }
}

fn folded(text: &str) -> impl Iterator<Item = char> + '_ {
    let narrow = |sign: char| match sign {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(sign) - FULL_WIDTH_OFFSET).unwrap_or(sign),
        _ => sign,
    };
    let is_dash = |sign: char| matches!(sign, '-' | '\u{ad}' | '\u{2010}'..='\u{2015}' | '\u{2212}');
    let signs = text.chars().map(narrow);
    signs
        .filter(move |sign| !sign.is_whitespace() && !is_dash(*sign))
        .flat_map(char::to_lowercase)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = b"vat:DE123456789\n380\n2026\nRE-4711";

    #[test]
    fn case_spaces_dashes_and_width_do_not_count() {
        for typed in [
            "re-4711",
            "RE 4711",
            "RE\u{2013}4711",
            "ＲＥ－４７１１",
            "de 123 456 789",
        ] {
            assert!(AnySpelling::new(typed).is_part_of(KEY), "{typed}");
        }
    }

    #[test]
    fn other_signs_and_pieces_of_a_part_do() {
        for typed in ["RE-4712", "RE/4711", "4711", "123456789", " - "] {
            assert!(!AnySpelling::new(typed).is_part_of(KEY), "{typed}");
        }
    }
}
