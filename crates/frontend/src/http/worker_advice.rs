//! The command that lets a refused worker read its channel.

use nsquorum_api::{Error, ErrorCode};

/// Adds that command to the refusal's detail, if a command can help.
pub(super) fn with_advice(mut error: Error, topic: &str, channel: &str) -> Error {
    let set = format!("nsquorum channel set {topic} {channel}");
    let advice = match error.code {
        ErrorCode::HttpReceiveOff => format!("If workers should read this channel, run: {set} http_receive=on"),
        ErrorCode::ChannelNotFound | ErrorCode::TopicNotFound => {
            format!(
                "Check the spelling with `nsquorum channel list`. If the channel is new, run: {set} max_attempts=30"
            )
        }
        ErrorCode::MissingRight
        | ErrorCode::RoleTooLow
        | ErrorCode::AuthRequired
        | ErrorCode::NotInClientNetworks
        | ErrorCode::UnknownToken => format!("Use a token from: nsquorum token new NAME --consume {topic}/{channel}"),
        _ => return error,
    };
    error.detail = format!("{}. {advice}", error.detail);
    error
}
