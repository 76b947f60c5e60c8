//! The strict rule, alternatives and encodings.

use nsquorum_keys::KeyError::{Ambiguous, Malformed, Missing, NotUtf8};
use nsquorum_keys::extract;

use crate::key;

#[test]
fn a_path_finds_one_value_or_refuses() {
    for (path, content, expected) in [
        ("//T/@U", "<c><p:T U=' A&amp;1 '/></c>", Ok("A&1")),
        ("//T/@U", "<T xmlns:U='urn:no'/>", Err(Missing)),
        ("//T/@xmlns", "<T xmlns='urn:no'/>", Err(Missing)),
        ("//T/@U", "<T U='1' p:U='2'/>", Err(Ambiguous)),
        (
            "//S//I[@s='V/A']",
            "<I s='V/A'>0</I><S><x><I s='F'>1</I><I s='V/A'>2</I></x></S>",
            Ok("2"),
        ),
        ("//a/b", "<a><a><c><b>1</b></c><b>2</b></a></a>", Ok("2")),
        ("//a//a/b", "<a><b>1</b><a><a><b>2</b></a></a></a>", Ok("2")),
        ("//a", "<a/><a>1</a><b><a> 1\n</a></b><a> </a>", Ok("1")),
        ("//a", "<a>1</a><a>2</a>", Err(Ambiguous)),
        ("//a", "<a><a>1</a></a>", Err(Ambiguous)),
        ("//a,or://b", "<b>1</b><a/>", Ok("1")),
        ("//a,or://b", "<b>1</b><b>2</b><a>3</a>", Ok("3")),
        ("//b,or://a,or:body", "<b>1</b><b>2</b><a>3</a>", Err(Ambiguous)),
        ("//c,xpath://b", "<b>1</b><b>2</b>", Err(Ambiguous)),
    ] {
        assert_eq!(
            key(&format!("xpath:{path}"), format!("<r>{content}</r>")),
            expected.map(String::from),
            "{path} in {content}"
        );
    }
    let deep = format!("{}<b>1</b>{}", "<a>".repeat(120), "</a>".repeat(120));
    assert_eq!(key(&format!("xpath:{}/b", "//a".repeat(60)), deep).as_deref(), Ok("1"));
}

#[test]
fn what_the_strict_rule_refuses_is_doubtful_under_the_lenient_one() {
    let rules = ["xml:/r/a", "xpath:/r/a"].map(|rule| rule.parse().unwrap());
    for (body, why) in [
        ("<?xml version='1.0'?>\n<r x='&lt;=' y=''><a>1</a>&#9;</r>\n", None),
        ("<r><a>1</a><a>2</a></r>", Some(Ambiguous)),
        ("<r><a>1</a>&nbsp;</r>", Some(Malformed)),
        ("<r><a>1</a>&#1;</r>", Some(Malformed)),
        ("<r><a>1</a>\x1a</r>", Some(Malformed)),
        ("<r x=1><a>1</a></r>", Some(Malformed)),
        ("<r x='' x=''><a>1</a></r>", Some(Malformed)),
        ("<r x='a&b'><a>1</a></r>", Some(Malformed)),
        ("<r x='<'><a>1</a></r>", Some(Malformed)),
        ("\n<?xml version='1.0'?><r><a>1</a></r>", Some(Malformed)),
        ("<r><a>1</a></r>text", Some(Malformed)),
    ] {
        let [lenient, strict] = extract(rules.each_ref().map(Some), body.as_bytes()).map(Option::unwrap);
        assert_eq!(lenient.key.unwrap().to_string(), "1");
        assert_eq!(
            [lenient.doubt, strict.key.err()].map(|no| Some(no?.error)),
            [why; 2],
            "{body}"
        );
    }
}

#[test]
fn only_a_sound_body_without_the_key_gets_its_digest() {
    assert_eq!(
        key("json:/a,or:/b,json:/c,or:body", r#"{"a":null,"b":1,"c":2}"#).as_deref(),
        Ok("1\n2")
    );
    for (rule, body) in [
        ("json:/a,json:/b", r#"{"a":1}"#),
        ("xml:/a/b", "<a/>"),
        ("einvoice:buyer", "<Order/>"),
    ] {
        let rule = format!("{rule},or:body");
        assert_eq!(
            (key(&rule, body), key(&rule, &body[..3])),
            (key("body", body), Err(Malformed))
        );
    }
    assert_eq!(key("given,or:body", "x"), key("body", "x"));
}

#[test]
fn xml_is_read_in_the_encoding_that_it_declares_and_keeps_to() {
    let narrow = |label: &str, text: &[u8]| {
        [
            format!("<?xml version='1.0' encoding='{label}'?><a>").as_bytes(),
            text,
            b"</a>",
        ]
        .concat()
    };
    let wide = |mark: &str, label, unit: fn(u16) -> [u8; 2]| {
        let text = mark.to_owned() + str::from_utf8(&narrow(label, "€".as_bytes())).unwrap();
        Vec::from_iter(text.encode_utf16().flat_map(unit))
    };
    for body in [
        narrow("ISO-8859-15", b"\xa4"),
        narrow("windows-1251", b"\x88"),
        narrow("GB18030", b"\xa2\xe3"),
        wide("\u{feff}", "UTF-16", u16::to_be_bytes),
        wide("", "utf-16le", u16::to_le_bytes),
    ] {
        assert_eq!(key("xpath:/a", &body).as_deref(), Ok("€"));
    }
    assert_eq!(key("xpath:/a", narrow("US-ASCII", "€".as_bytes())).as_deref(), Ok("€"));
    for body in [
        narrow("us-ascii", b"\x80"),
        narrow("GBK", b"\xff"),
        narrow("Shift_JIS", b"\x82\xa0"),
        narrow("UTF-16", b"1"),
        ["\u{feff}".as_bytes(), &narrow("ISO-8859-1", b"1")].concat(),
        wide("\u{feff}", "UTF-8", u16::to_le_bytes),
        wide("\u{feff}", "UTF-16BE", u16::to_le_bytes),
    ] {
        assert_eq!(key("xml:/a", &body), Err(NotUtf8), "{}", body.escape_ascii());
    }
}

fn labelled(label: &str, content: &[u8]) -> Vec<u8> {
    [
        format!("<?xml version='1.0' encoding='{label}'?><a>").as_bytes(),
        content,
        b"</a>",
    ]
    .concat()
}

#[test]
fn ascii_bytes_are_read_under_any_label_that_agrees_with_ascii() {
    for label in ["ASCII", "latin-1", "ISO8859_1", "ANSI_X3.4-1968", "Shift_JIS"] {
        let body = labelled(label, b"M&#252;ller");
        assert_eq!(key("xpath:/a", &body).as_deref(), Ok("Müller"), "{label}");
    }
    for label in ["UTF-7", "ISO-2022-JP", "IBM037", "nonsense"] {
        assert_eq!(key("xpath:/a", labelled(label, b"1")), Err(NotUtf8), "{label}");
    }
}

#[test]
fn a_label_that_disagrees_with_the_bytes_is_noticed_in_every_encoding() {
    let is_noticed = |label, content: &[u8]| {
        let [found] = extract([Some(&"xpath:/a".parse().unwrap())], &labelled(label, content));
        let found = found.unwrap();
        assert!(found.key.is_ok(), "{label}");
        found.doubt.is_some() || found.cautions == [nsquorum_keys::Caution::Mislabelled]
    };
    for label in ["GBK", "GB18030", "us-ascii", "ISO-8859-1"] {
        assert!(is_noticed(label, "发票".as_bytes()), "{label}");
        assert!(!is_noticed(label, b"17"), "{label}");
    }
    assert!(is_noticed("ISO-8859-1", b"\x80"));
    assert!(!is_noticed("windows-1252", b"\x80"));
    assert!(!is_noticed("GBK", b"\xb7\xa2\xc6\xb1"));
    assert!(!is_noticed("UTF-8", "发票".as_bytes()));
}
