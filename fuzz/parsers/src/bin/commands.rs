//! What a client sends after the magic.
#![no_main]

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use nsquorum_fuzz_parsers::{bounded, pieces, write_seeds};
use nsquorum_protocol::{
    ChannelName, Command, ConnectionState, DecodeContext, Decoder, Limits, MessageId, ProtocolError, TopicName, encode,
    take_magic,
};

/// What came of a connection's bytes.
#[derive(Debug, PartialEq)]
struct Read {
    commands: Vec<(ConnectionState, Command)>,
    refused: Option<ProtocolError>,
    at_eof: Option<ProtocolError>,
    /// What was not taken; after an error nobody asks.
    rest: Option<Bytes>,
}

fuzz_target!(
    init: write_seeds(seeds()),
    |data: &[u8]| {
        let Some((&[choice, cuts], bytes)) = data.split_first_chunk::<2>() else {
            return;
        };
        let limits = limits(choice);
        // Bodies are parts of the buffer; what is kept beside them is counted by the command and each message.
        bounded(256 * bytes.len() + (128 << 10), || {
            let whole = read(std::iter::once(bytes), choice, &limits);
            let cut = read(pieces(bytes, cuts), choice, &limits);
            assert_eq!(whole, cut, "cuts change what is read");
            for (state, command) in &whole.commands {
                says_the_same(*state, command, choice, &limits);
            }
        });
    }
);

/// What a producer and a consumer say, each under both limits.
fn seeds() -> Vec<Vec<u8>> {
    let topic = TopicName::try_from("t").expect("valid");
    let channel = ChannelName::try_from("c").expect("valid");
    let id = MessageId::from_number(7);
    let (mut producer, mut consumer) = (BytesMut::new(), BytesMut::new());
    encode::identify(&mut producer, b"{}");
    encode::auth(&mut producer, b"secret");
    encode::publish(&mut producer, &topic, b"body");
    encode::mpub(&mut producer, &topic, &[&b"one"[..], b"two"]);
    encode::dpub(&mut producer, &topic, 500, b"later");
    encode::nop(&mut producer);
    encode::sub(&mut consumer, &topic, &channel);
    encode::rdy(&mut consumer, 5);
    encode::touch(&mut consumer, id);
    encode::req(&mut consumer, id, 100);
    encode::fin(&mut consumer, id);
    encode::cls(&mut consumer);
    let mut with_magic = b"\x20\x03  V2".to_vec();
    with_magic.extend_from_slice(&producer);
    let with_keys = b"\0\0PUB t?dedup_key=RE%2D17&order_key=a+b\n\0\0\0\x01xDPUB t?order_key=a 5\n\0\0\0\x01x";
    let mut seeds = vec![with_magic, with_keys.to_vec()];
    for choices in [[0, 0], [1, 5]] {
        seeds.extend([&producer, &consumer].map(|commands| [&choices, &commands[..]].concat()));
    }
    seeds
}

fn limits(choice: u8) -> Limits {
    match choice & 1 {
        0 => Limits::default(),
        _ => Limits {
            max_msg_size: 16,
            max_body_size: 64,
            max_rdy_count: 9,
            max_req_timeout_ms: 1000,
            ..Limits::default()
        },
    }
}

fn context(state: ConnectionState, choice: u8, limits: &Limits) -> DecodeContext<'_> {
    DecodeContext {
        heartbeats_enabled: choice & 2 == 0,
        tls_missing: choice & 28 == 28,
        ..DecodeContext::new(state, limits)
    }
}

fn read<'a>(pieces: impl Iterator<Item = &'a [u8]>, choice: u8, limits: &Limits) -> Read {
    let mut state = match choice & 12 {
        4 => ConnectionState::Subscribed,
        8 => ConnectionState::Closing,
        _ => ConnectionState::Init,
    };
    let mut magic_missing = choice & 32 != 0;
    let mut decoder = Decoder::new();
    let (mut buffer, mut commands, mut refused) = (BytesMut::new(), Vec::new(), None);
    for piece in pieces {
        buffer.extend_from_slice(piece);
        if magic_missing && refused.is_none() {
            match take_magic(&mut buffer) {
                Ok(taken) => magic_missing = !taken,
                Err(error) => refused = Some(error),
            }
        }
        while refused.is_none() && !magic_missing {
            match decoder.decode(&mut buffer, &context(state, choice, limits)) {
                Ok(Some(command)) => {
                    let before = state;
                    match command {
                        Command::Sub { .. } => state = ConnectionState::Subscribed,
                        Command::Cls => state = ConnectionState::Closing,
                        _ => {}
                    }
                    commands.push((before, command));
                }
                Ok(None) => {
                    let most = limits.max_msg_size.max(limits.max_body_size);
                    assert!(
                        (1..=most).contains(&decoder.wanted()),
                        "{} are wanted",
                        decoder.wanted()
                    );
                    break;
                }
                Err(error) => {
                    let again = decoder.decode(&mut buffer, &context(state, choice, limits));
                    assert_eq!(again, Err(error.clone()), "an error stays");
                    refused = Some(error);
                }
            }
        }
    }
    let at_eof = decoder.at_eof();
    assert!(refused.is_none() || at_eof.is_none(), "one error is enough");
    let rest = refused.is_none().then(|| buffer.freeze());
    Read {
        commands,
        refused,
        at_eof,
        rest,
    }
}

/// A command as our own client writes it is the same command.
fn says_the_same(state: ConnectionState, command: &Command, choice: u8, limits: &Limits) {
    let mut wire = BytesMut::new();
    match command {
        Command::LongDelay { .. } => unreachable!("the context announces no long delays"),
        Command::Identify(json) => encode::identify(&mut wire, json),
        Command::Auth(secret) => encode::auth(&mut wire, secret),
        Command::Sub { topic, channel } => encode::sub(&mut wire, topic, channel),
        Command::Rdy(count) => encode::rdy(&mut wire, *count),
        // No id that was ever given out ends in a carriage return; at the end of a line it would be taken for that of
        // the line.
        Command::Fin(id) | Command::Touch(id) if id.as_bytes().ends_with(b"\r") => return,
        Command::Fin(id) => encode::fin(&mut wire, *id),
        Command::Req { id, timeout_ms } => encode::req(&mut wire, *id, *timeout_ms),
        Command::Touch(id) => encode::touch(&mut wire, *id),
        Command::Cls => encode::cls(&mut wire),
        Command::Nop => encode::nop(&mut wire),
        // The encoder writes no keys and no headers.
        Command::Pub { keys, .. } | Command::Mpub { keys, .. } | Command::Dpub { keys, .. }
            if keys.has_parameter() || !keys.headers.is_empty() =>
        {
            return;
        }
        Command::Pub { topic, body, .. } => encode::publish(&mut wire, topic, body),
        Command::Mpub { topic, bodies, .. } => encode::mpub(&mut wire, topic, &bodies.messages().collect::<Vec<_>>()),
        Command::Dpub {
            topic, defer_ms, body, ..
        } => encode::dpub(&mut wire, topic, *defer_ms, body),
    }
    let again = Decoder::new().decode(&mut wire, &context(state, choice, limits));
    assert_eq!(
        again.as_ref(),
        Ok(&Some(command.clone())),
        "another encoding, another command"
    );
    assert!(wire.is_empty());
}
