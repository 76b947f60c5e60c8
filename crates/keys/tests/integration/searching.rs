//! What a searched text finds.

use nsquorum_keys::SearchText;

#[test]
fn a_text_is_found_however_the_body_writes_it() {
    let wide = Vec::from_iter("\u{feff}<a>Müller</a>".encode_utf16().flat_map(u16::to_le_bytes));
    let fields = "\u{feff}{\"total\": 1190.00 , \"lines\": [{\"a/b\": \"\\u0078\"}]}".as_bytes();
    for (text, body, is_found) in [
        ("Müller", &wide[..], true),
        (
            "Müller",
            b"<?xml version='1.0' encoding='ISO-8859-15'?><a>M\xfcller</a>",
            true,
        ),
        ("Müller/Co 😀", br#"{"a":"\ud800 M\u00FCller\/Co \ud83d\ude00"}"#, true),
        ("Müller", br#""M\\u00fcller""#, false),
        ("Müller & Co", b"& <a>M&#252;ller &amp; Co</a>", true),
        ("\\u00fc", br"M\u00fcller", true),
        ("/total=1190.00", fields, true),
        ("/total=1190", fields, false),
        ("/lines/0/a~1b=x", fields, true),
        ("/lines/1=", fields, false),
        (&("/0".repeat(50_000) + "=1"), &[b'['; 100_000], false),
    ] {
        assert_eq!(SearchText::new(text).is_in_body(body), is_found, "{text:.30}");
    }
}

#[test]
fn only_whole_parts_of_a_key_count() {
    let is_part = |text| SearchText::new(text).is_part_of(b"vat:DE1\n380\n2026\nRE-17");
    assert_eq!(["vat:DE1", "DE1", "2026", "RE-17"].map(is_part), [true; 4]);
    assert_eq!(["vat", "E1", "RE-1", "17"].map(is_part), [false; 4]);
}

#[test]
fn a_key_is_found_in_each_form_that_is_printed() {
    let key = "a\\b\n\"c\"\t\u{200b}";
    for printed in [
        r#"a\\b\n\"c\"\t\u{200b}"#,
        r#"a\b<U+000A>"c"<U+0009><U+200B>"#,
        &key.replace('\n', " "),
    ] {
        let text = SearchText::new(printed);
        assert!(
            text.is_part_of(key.as_bytes()) && text.is_in_key(key.as_bytes()),
            "{printed}"
        );
        assert!(!text.is_key(key.replace('c', "d").as_bytes()), "{printed}");
    }
}

#[test]
fn utf8_under_another_label_is_shown_as_it_is_and_its_key_is_doubtful() {
    let body = "<?xml version='1.0' encoding='ISO-8859-15'?><a>Müller</a>".as_bytes();
    let [found] = nsquorum_keys::extract([Some(&"xpath:/a".parse().unwrap())], body);
    assert!(found.unwrap().doubt.is_some());
    assert_eq!(nsquorum_keys::as_utf8(body), body);
}

#[test]
fn an_invoices_number_is_told_from_longer_numbers_and_from_its_year() {
    let text = nsquorum_keys::SearchText::new("2026");
    let is_last = |number: &str| text.is_last_number_of(format!("vat:DE1\n380\n2026\n{number}").as_bytes());
    assert_eq!(
        ["2026", "RE-2026", "12026", "RE-2026-7"].map(is_last),
        [true, true, false, false]
    );
}
