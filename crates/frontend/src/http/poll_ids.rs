//! The headers in which a worker names its polls.

use nsquorum_api::receiving::{POLL_HEADER, UNANSWERED_HEADER, UNANSWERED_MAX};
use nsquorum_api::{Error, ErrorCode};
use nsquorum_http::Request;
use nsquorum_topic::PollId;

const DIGITS: usize = 16;

pub(super) fn poll_id(request: &Request) -> Result<Option<PollId>, Error> {
    Ok(ids_in(request, POLL_HEADER, 1)?.pop())
}

pub(super) fn unanswered_polls(request: &Request) -> Result<Vec<PollId>, Error> {
    ids_in(request, UNANSWERED_HEADER, UNANSWERED_MAX)
}

fn ids_in(request: &Request, header: &str, count_max: usize) -> Result<Vec<PollId>, Error> {
    let invalid = |why: String| ErrorCode::InvalidRequest.because(format!("{header}: {why}"));
    let mut ids = Vec::new();
    for value in request.headers().get_all(header) {
        let text = String::from_utf8_lossy(value.as_bytes());
        for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            if ids.len() == count_max {
                return Err(invalid(format!("too many ids, the limit is {count_max}")));
            }
            ids.push(parse(word).ok_or_else(|| invalid(format!("an id is {DIGITS} random hex digits")))?);
        }
    }
    Ok(ids)
}

fn parse(word: &str) -> Option<PollId> {
    if word.len() != DIGITS || !word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    PollId::new(u64::from_str_radix(word, 16).ok()?)
}
