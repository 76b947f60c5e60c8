//! Recognises nsqadmin.

use crate::Request;
use crate::requests::{GO_USER_AGENT, NSQ_MEDIA_TYPE};

/// nsqadmin asks for NSQ's media type, and leaves Go's user agent as it is.
pub fn is_from_nsqadmin(request: &Request) -> bool {
    let has = |name: &str, wanted: &str| request.headers().get(name).is_some_and(|value| value == wanted);
    has("accept", NSQ_MEDIA_TYPE) && has("user-agent", GO_USER_AGENT)
}

/// In the extensions of a request that may come from nsqadmin's button Tombstone.
#[derive(Clone, Copy, Debug)]
pub struct PossibleTombstone;
