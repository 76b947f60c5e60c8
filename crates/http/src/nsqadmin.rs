//! Recognises nsqadmin, and tells its Tombstone from its Delete.
//!
//! Both buttons post `/topic/delete`. Only Tombstone first asks for `/info` and then for the statistics of all topics,
//! on the same connection.

use parking_lot::Mutex;

use crate::Request;
use crate::requests::{GO_USER_AGENT, NSQ_MEDIA_TYPE};

/// nsqadmin asks for NSQ's media type, and leaves Go's user agent as it is.
pub fn is_from_nsqadmin(request: &Request) -> bool {
    let has = |name: &str, wanted: &str| request.headers().get(name).is_some_and(|value| value == wanted);
    has("accept", NSQ_MEDIA_TYPE) && has("user-agent", GO_USER_AGENT)
}

/// Whether nsqadmin has sent this request for its button Tombstone.
pub fn is_tombstone(request: &Request) -> bool {
    request.extensions().get::<Tombstone>().is_some()
}

#[derive(Clone, Copy)]
struct Tombstone;

#[derive(Clone, Copy, Default)]
enum LastRequest {
    #[default]
    Other,
    Info,
    AllStatsAfterInfo,
}

/// Follows the requests of one connection.
#[derive(Default)]
pub(crate) struct TombstoneWatch(Mutex<LastRequest>);

impl TombstoneWatch {
    pub(crate) fn follow(&self, request: &mut Request) {
        if !is_from_nsqadmin(request) {
            return;
        }
        let names_topic = request.uri().query().is_some_and(|query| query.contains("topic="));
        let mut last = self.0.lock();
        *last = match (*last, request.uri().path()) {
            (_, "/info") => LastRequest::Info,
            (LastRequest::Info, "/stats") if !names_topic => LastRequest::AllStatsAfterInfo,
            (LastRequest::AllStatsAfterInfo, "/topic/delete") => {
                request.extensions_mut().insert(Tombstone);
                LastRequest::Other
            }
            _ => LastRequest::Other,
        };
    }
}
