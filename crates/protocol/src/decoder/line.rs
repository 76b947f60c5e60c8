//! What one command line says, judged in nsqd's order.

use super::decode_context::DecodeContext;
use crate::command::{Command, ConnectionState, Verb};
use crate::error::{ErrorCode, ProtocolError};
use crate::given_keys::GivenKeys;
use crate::limits::Limits;
use crate::message_id::MessageId;
use crate::name::{ChannelName, TopicName};

/// What the topic argument of a publish says.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) topic: TopicName,
    pub(crate) keys: GivenKeys,
}

/// A command that lacks its body.
#[derive(Clone, Debug)]
pub(crate) enum Head {
    Identify,
    Auth,
    Pub { target: Target },
    Dpub { target: Target, defer_ms: u64 },
}

/// What a command line turned out to be.
#[derive(Clone, Debug)]
pub(crate) enum Line {
    Complete(Command),
    Body(Head),
    Mpub(Target),
}

/// Judges a line without its newline. Parameters are separated by exactly one space; two make an empty parameter
/// between them. Those that a command has no use for are ignored.
pub(crate) fn parse_line(
    line: &[u8],
    context: &DecodeContext<'_>,
    last_topic: &mut Option<TopicName>,
) -> Result<Line, ProtocolError> {
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let mut words = line.split(|byte| *byte == b' ');
    let word = words.next().unwrap_or_default();
    let first = words.next();
    let second = words.next();

    let parsed = Verb::parse(word);
    if context.tls_missing && parsed != Some(Verb::Identify) {
        let text = [b"cannot ".as_slice(), word, b" in current state (TLS required)"].concat();
        let verb = parsed.as_ref().map_or("…", Verb::into_str);
        return Err(invalid(text).redacted_as(&format!("cannot {verb} in current state (TLS required)")));
    }
    let Some(verb) = parsed else {
        return Err(ProtocolError::echoing(ErrorCode::Invalid, "invalid command ", word));
    };
    if !verb.allowed_in(context.state) {
        return Err(invalid(format!("cannot {} in current state", verb.into_str())));
    }

    let limits = context.limits;
    let command = match verb {
        Verb::Identify => return Ok(Line::Body(Head::Identify)),
        Verb::Auth => {
            if first.is_some() {
                return Err(invalid("AUTH invalid number of parameters"));
            }
            return Ok(Line::Body(Head::Auth));
        }
        Verb::Pub => {
            let name = first.ok_or_else(|| insufficient(verb))?;
            return Ok(Line::Body(Head::Pub {
                target: target(verb, name, second, last_topic)?,
            }));
        }
        Verb::Mpub => {
            let name = first.ok_or_else(|| insufficient(verb))?;
            return Ok(Line::Mpub(target(verb, name, second, last_topic)?));
        }
        Verb::Dpub => {
            let (name, delay) = first.zip(second).ok_or_else(|| insufficient(verb))?;
            let target = target(verb, name, words.next(), last_topic)?;
            let defer_ms = dpub_delay(delay, context)?;
            return Ok(Line::Body(Head::Dpub { target, defer_ms }));
        }
        Verb::Sub => {
            if !context.heartbeats_enabled {
                return Err(invalid("cannot SUB with heartbeats disabled"));
            }
            let (topic, channel) = first.zip(second).ok_or_else(|| insufficient(verb))?;
            let topic = TopicName::try_from(topic).map_err(|_| bad_topic(verb, topic))?;
            let channel = ChannelName::try_from(channel).map_err(|_| {
                ProtocolError::bad_name(ErrorCode::BadChannel, channel, |name| {
                    format!("SUB channel name {name} is not valid")
                })
            })?;
            Command::Sub { topic, channel }
        }
        Verb::Rdy if context.state == ConnectionState::Closing => Command::Nop,
        Verb::Rdy => Command::Rdy(first.map_or(Ok(1), |count| ready_count(count, limits))?),
        Verb::Fin => Command::Fin(message_id(first.ok_or_else(|| insufficient(verb))?)?),
        Verb::Touch => Command::Touch(message_id(first.ok_or_else(|| insufficient(verb))?)?),
        Verb::Req => {
            let (id, timeout) = first.zip(second).ok_or_else(|| insufficient(verb))?;
            Command::Req {
                id: message_id(id)?,
                timeout_ms: req_timeout(timeout, limits)?,
            }
        }
        Verb::Cls => Command::Cls,
        Verb::Nop => Command::Nop,
    };
    Ok(Line::Complete(command))
}

fn invalid(description: impl AsRef<[u8]>) -> ProtocolError {
    ProtocolError::new(ErrorCode::Invalid, description)
}

/// nsqd's two spellings of one thing.
fn insufficient(verb: Verb) -> ProtocolError {
    let noun = match verb {
        Verb::Fin | Verb::Req | Verb::Touch => "params",
        _ => "parameters",
    };
    invalid(format!("{} insufficient number of {noun}", verb.into_str()))
}

/// What an error may quote of a topic argument. Clients log errors, and headers are as private as bodies, also if
/// their parameter is mistyped.
fn before_headers(argument: &[u8]) -> &[u8] {
    let is_header = |bytes: &[u8]| b"?&;".contains(&bytes[0]) && bytes[1..].eq_ignore_ascii_case(b"header");
    let first = argument.windows(b"?header".len()).position(is_header);
    &argument[..first.unwrap_or(argument.len())]
}

/// `surplus` is the word behind the command's last parameter. After keys it is refused: a space would cut a key short.
fn target(
    verb: Verb,
    argument: &[u8],
    surplus: Option<&[u8]>,
    last_topic: &mut Option<TopicName>,
) -> Result<Target, ProtocolError> {
    let Some(mark) = argument.iter().position(|byte| *byte == b'?') else {
        let (topic, keys) = (topic_name(verb, argument, last_topic)?, GivenKeys::default());
        return Ok(Target { topic, keys });
    };
    let topic = topic_name(verb, &argument[..mark], last_topic).map_err(|_| bad_topic(verb, argument))?;
    let keys = GivenKeys::in_topic_argument(&argument[mark + 1..]);
    let keys = keys.and_then(|keys| if verb == Verb::Mpub { keys.for_many() } else { Ok(keys) });
    let keys = keys.map_err(|why| {
        ProtocolError::bad_name(ErrorCode::BadTopic, before_headers(argument), |name| {
            format!("{} topic name {name} is not valid: {why}", verb.into_str())
        })
    })?;
    match surplus {
        None => Ok(Target { topic, keys }),
        Some(_) => Err(invalid(format!(
            "{} invalid number of parameters: write a space in a key as %20",
            verb.into_str()
        ))),
    }
}

fn topic_name(verb: Verb, name: &[u8], last_topic: &mut Option<TopicName>) -> Result<TopicName, ProtocolError> {
    match last_topic {
        Some(topic) if topic.as_str().as_bytes() == name => Ok(topic.clone()),
        _ => {
            let topic = TopicName::try_from(name).map_err(|_| bad_topic(verb, name))?;
            *last_topic = Some(topic.clone());
            Ok(topic)
        }
    }
}

fn bad_topic(verb: Verb, name: &[u8]) -> ProtocolError {
    // nsqd says its code twice for MPUB.
    let prefix = if verb == Verb::Mpub { "E_BAD_TOPIC " } else { "" };
    ProtocolError::bad_name(ErrorCode::BadTopic, before_headers(name), |name| {
        format!("{prefix}{} topic name {name} is not valid", verb.into_str())
    })
}

fn message_id(word: &[u8]) -> Result<MessageId, ProtocolError> {
    let bytes = word.try_into().map_err(|_| invalid("invalid message ID"))?;
    Ok(MessageId::from_bytes(bytes))
}

/// A number as nsqd reads it: ASCII digits only, none at all is 0.
enum Number {
    Value(u64),
    /// Digits, but more than 64 bits. nsqd wraps around, to a number that nobody meant.
    Overflow,
    NotDigits,
}

impl Number {
    fn parse(word: &[u8]) -> Self {
        if !word.iter().all(u8::is_ascii_digit) {
            return Self::NotDigits;
        }
        let digit = |byte: &u8| u64::from(byte - b'0');
        let value = word
            .iter()
            .try_fold(0u64, |sum, byte| sum.checked_mul(10)?.checked_add(digit(byte)));
        value.map_or(Self::Overflow, Self::Value)
    }
}

fn ready_count(word: &[u8], limits: &Limits) -> Result<u32, ProtocolError> {
    let Number::Value(count) = Number::parse(word) else {
        return Err(ProtocolError::echoing(
            ErrorCode::Invalid,
            "RDY could not parse count ",
            word,
        ));
    };
    let max = limits.max_rdy_count;
    match u32::try_from(count) {
        Ok(count) if count <= max => Ok(count),
        // nsqd has the count in an i64, and shows what became of it.
        _ => Err(invalid(format!(
            "RDY count {} out of range 0-{max}",
            count.cast_signed()
        ))),
    }
}

/// Cuts the delay to the limit; one so long that nsqd's nanoseconds overflow is none.
fn req_timeout(word: &[u8], limits: &Limits) -> Result<u64, ProtocolError> {
    const MAX_MS: u64 = i64::MAX as u64 / 1_000_000;
    match Number::parse(word) {
        Number::Value(timeout_ms) if timeout_ms <= MAX_MS => Ok(timeout_ms.min(limits.max_req_timeout_ms)),
        Number::Value(_) | Number::Overflow => Ok(0),
        Number::NotDigits => Err(ProtocolError::echoing(
            ErrorCode::Invalid,
            "REQ could not parse timeout ",
            word,
        )),
    }
}

fn dpub_delay(word: &[u8], context: &DecodeContext<'_>) -> Result<u64, ProtocolError> {
    let Number::Value(delay_ms) = Number::parse(word) else {
        return Err(ProtocolError::echoing(
            ErrorCode::Invalid,
            "DPUB could not parse timeout ",
            word,
        ));
    };
    let max = context.limits.max_req_timeout_ms;
    if delay_ms > max && !context.announces_long_delays {
        return Err(ProtocolError::delay_out_of_range(delay_ms, max));
    }
    Ok(delay_ms)
}
