//! Characters that would act on a terminal, reorder a line or not be seen at all.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;

/// Controls, format characters (direction marks among them), line separators and what fonts draw as nothing.
static HIDDEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]").expect("the pattern is valid")
});

/// A part of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// Characters that show as what they are.
    Text(&'a str),
    /// Stands for one hidden character, such as `U+200B`.
    Mark(String),
}

/// The text, with a mark for each hidden character. Line ends are hidden characters too.
pub fn pieces(text: &str) -> Vec<Piece<'_>> {
    let (mut pieces, mut from) = (Vec::new(), 0);
    for hidden in HIDDEN.find_iter(text) {
        pieces.extend((from < hidden.start()).then(|| Piece::Text(&text[from..hidden.start()])));
        let marks = hidden
            .as_str()
            .chars()
            .map(|found| format!("U+{:04X}", u32::from(found)));
        pieces.extend(marks.map(Piece::Mark));
        from = hidden.end();
    }
    pieces.extend((from < text.len()).then(|| Piece::Text(&text[from..])));
    pieces
}

/// The text on one line, with `<U+200B>` for each hidden character.
pub fn visible(text: &str) -> Cow<'_, str> {
    if text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        return Cow::Borrowed(text);
    }
    let shown = pieces(text).into_iter().map(|piece| match piece {
        Piece::Text(text) => Cow::Borrowed(text),
        Piece::Mark(mark) => Cow::Owned(format!("<{mark}>")),
    });
    Cow::Owned(shown.collect())
}

/// JSON without white space between its tokens, with an escape for each hidden character. Its values stay the same.
pub fn visible_json(json: &str) -> Cow<'_, str> {
    HIDDEN.replace_all(json, |hidden: &regex::Captures<'_>| -> String {
        hidden[0].encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect()
    })
}

/// At most so many characters of the text, and a sign that there were more.
pub fn shortened(text: &str, chars_max: usize) -> Cow<'_, str> {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

/// The [`visible`] text as one word of a shell command.
pub fn shell_word(text: &str) -> String {
    let text = visible(text);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.=/:,".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.into_owned();
    }
    shlex::try_quote(&text).expect("visible text has no NUL").into_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn escapes_direction_marks_and_line_ends_become_marks() {
        assert_eq!(
            visible("a\u{1b}[2J\u{202e}ü\u{200b}\n\u{9b}"),
            "a<U+001B>[2J<U+202E>ü<U+200B><U+000A><U+009B>"
        );
        assert_eq!(shortened("äöü", 2), "äö…");
    }

    #[test]
    fn json_gets_escapes_that_stand_for_the_same_text() {
        assert_eq!(
            visible_json("{\"a\":\"\u{9b}2J\u{202e}ü\u{e0041}\"}"),
            r#"{"a":"\u009b2J\u202eü\udb40\udc41"}"#
        );
    }

    proptest! {
        #[test]
        fn a_shell_reads_one_word_that_is_the_visible_text(text in any::<String>()) {
            prop_assert_eq!(shlex::split(&shell_word(&text)), Some(vec![visible(&text).into_owned()]));
            prop_assert!(!visible(&text).chars().any(char::is_control));
        }
    }
}
