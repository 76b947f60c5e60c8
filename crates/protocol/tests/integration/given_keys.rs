//! Keys in the topic argument of a publish.

#![allow(clippy::unwrap_used)]

use bytes::BytesMut;
use nsquorum_protocol::{Command, ConnectionState, DecodeContext, Decoder, Fatality, GivenKeys, Limits, ProtocolError};

const BODY: &[u8] = b"\0\0\0\x01x";
const TWO_BODIES: &[u8] = b"\0\0\0\x0e\0\0\0\x02\0\0\0\x01x\0\0\0\x01y";

/// Decodes the commands of one connection, a byte at a time. Each line gets a body.
fn decode(lines: &[&[u8]]) -> Result<Vec<Command>, ProtocolError> {
    let (limits, mut decoder) = (Limits::default(), Decoder::new());
    let context = DecodeContext::new(ConnectionState::Init, &limits);
    let (mut buffer, mut commands) = (BytesMut::new(), Vec::new());
    for line in lines {
        let body = if line.starts_with(b"MPUB") { TWO_BODIES } else { BODY };
        for byte in [line, &b"\n"[..], body].concat() {
            buffer.extend_from_slice(&[byte]);
            commands.extend(decoder.decode(&mut buffer, &context)?);
        }
    }
    Ok(commands)
}

fn keys_of(command: &Command) -> GivenKeys {
    let (Command::Pub { topic, keys, .. } | Command::Mpub { topic, keys, .. } | Command::Dpub { topic, keys, .. }) =
        command
    else {
        panic!("no publish: {command:?}");
    };
    assert_eq!(topic.as_str(), "invoices");
    keys.clone()
}

fn keys(line: &str) -> GivenKeys {
    keys_of(&decode(&[line.as_bytes()]).unwrap()[0])
}

/// An empty key is none.
fn given(dedup: &[u8], order: &[u8]) -> GivenKeys {
    let key = |key: &[u8]| (!key.is_empty()).then(|| key.into());
    GivenKeys {
        dedup: key(dedup),
        order: key(order),
        ..GivenKeys::default()
    }
}

fn assert_refused(line: impl AsRef<[u8]>, code: &str, cause: &str) {
    let shown = line.as_ref().escape_ascii().to_string();
    let error = decode(&[line.as_ref()]).expect_err(&shown);
    let text = error.payload().unwrap().escape_ascii().to_string();
    assert!(text.starts_with(code) && text.contains(cause), "{shown}: {text}");
    assert_eq!(error.fatality(), Fatality::Close, "{shown}");
}

#[test]
fn each_kind_of_publish_takes_keys() {
    assert_eq!(
        keys("PUB invoices?dedup_key=RE-17&order_key=4711"),
        given(b"RE-17", b"4711")
    );
    assert_eq!(
        keys("PUB invoices?order_key=4711&dedup_key=RE-17\r"),
        given(b"RE-17", b"4711")
    );
    assert_eq!(keys("MPUB invoices?order_key=4711"), given(b"", b"4711"));
    let deferred = decode(&[b"DPUB invoices?dedup_key=RE-17 250"]).unwrap();
    assert!(matches!(deferred[..], [Command::Dpub { defer_ms: 250, .. }]));
    assert_eq!(keys_of(&deferred[0]), given(b"RE-17", b""));
}

#[test]
fn a_key_is_decoded_as_in_an_http_query() {
    for (written, key) in [
        ("A%26B+17%20%2b", &b"A&B 17 +"[..]),
        ("%00%FF%0A", b"\0\xff\n"),
        ("a=b?c#d/e", b"a=b?c#d/e"),
        ("M\u{fc}ller", "M\u{fc}ller".as_bytes()),
    ] {
        assert_eq!(
            keys(&format!("PUB invoices?dedup_key={written}")),
            given(key, b""),
            "{written}"
        );
    }
}

/// The leader refuses it. Cut to a valid length, it could be taken for another message's key.
#[test]
fn a_key_that_is_too_long_stays_too_long() {
    let length = |bytes| {
        keys(&format!("PUB invoices?dedup_key={}", "k".repeat(bytes)))
            .dedup
            .unwrap()
            .len()
    };
    assert_eq!([255, 256, 1000].map(length), [255, 256, 256]);
}

#[test]
fn keys_do_not_stick_to_the_next_publish() {
    let commands = decode(&[
        b"PUB invoices?dedup_key=a",
        b"PUB invoices",
        b"MPUB invoices?order_key=b",
    ])
    .unwrap();
    let found: Vec<GivenKeys> = commands.iter().map(keys_of).collect();
    assert_eq!(found, [given(b"a", b""), given(b"", b""), given(b"", b"b")]);
}

#[test]
fn an_unknown_repeated_or_empty_parameter_is_a_bad_topic() {
    let unknown = "only dedup_key and order_key";
    for (query, cause) in [
        ("", unknown),
        ("order_key=A&B-17", unknown),
        ("order_key=A&", unknown),
        ("&order_key=A", unknown),
        ("ORDER_KEY=A", unknown),
        ("order_key=A;B", unknown),
        ("order_key=100%", unknown),
        ("order_key=A&order_key=A", "twice"),
        ("order_key=", "empty"),
        ("order_key", "empty"),
    ] {
        for (verb, rest) in [("PUB", ""), ("MPUB", ""), ("DPUB", " 5")] {
            assert_refused(format!("{verb} invoices?{query}{rest}"), "E_BAD_TOPIC", cause);
        }
    }
}

#[test]
fn keys_do_not_make_a_bad_name_good() {
    for name in ["", "in/voices", &"n".repeat(65)] {
        assert_refused(format!("PUB {name}?order_key=A"), "E_BAD_TOPIC", "is not valid");
    }
}

/// A space would cut a key short. Without keys the word is ignored, as by nsqd.
#[test]
fn a_surplus_word_after_keys_is_invalid() {
    for line in [
        "PUB invoices?dedup_key=RE 17",
        "PUB invoices?dedup_key=RE ",
        "MPUB invoices?order_key=Acme Ltd",
        "DPUB invoices?dedup_key=RE 17 250",
    ] {
        assert_refused(line, "E_INVALID", "%20");
    }
    assert_eq!(keys("PUB invoices surplus"), GivenKeys::default());
}

#[test]
fn an_mpub_takes_no_dedup_key() {
    assert_refused(
        "MPUB invoices?order_key=a&dedup_key=b",
        "E_BAD_TOPIC",
        "take no dedup_key",
    );
}

#[test]
fn a_subscription_takes_no_keys() {
    assert_refused("SUB invoices?order_key=a billing", "E_BAD_TOPIC", "is not valid");
    assert_refused("SUB invoices billing?order_key=a", "E_BAD_CHANNEL", "is not valid");
}

#[test]
fn a_refusal_quotes_no_header() {
    for start in ["?header.a=1&header.a", "?Header.a", "?headers.a", "&header.a"] {
        assert_refused(
            format!("PUB invoices{start}=secret"),
            "E_BAD_TOPIC",
            r#"\"invoices\" is not valid"#,
        );
    }
}
