//! The dead letters that a filter shows. The list and the dialog of its actions find them in the same way.

use std::borrow::Cow;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use nsquorum_api::v1::{Failure, GetMessages, Messages};
use nsquorum_api::{Death, IDS_MAX, Message, StateFilter};
use nsquorum_display::kind_of_reason;

use crate::context::Query;
use crate::source::{Source, fetch};

/// The parameters of the filter.
pub(crate) const FILTER: [&str; 3] = ["match", "why", "from"];

pub(crate) fn cause(death: &Death) -> &str {
    match death.cause.as_str() {
        "requeue" => "Failed",
        "timeout" => "Timed out",
        "given_up" => "Given up",
        "disconnect" => "Disconnected",
        "buried" => "Buried",
        other => other,
    }
}

/// What it is grouped by: the kind of its consumer's reason, or else how its last attempt ended.
pub(crate) fn why(letter: &Message) -> Cow<'_, str> {
    match &letter.failure {
        Some(failure) => kind_of_reason(&failure.reason),
        None => letter.death.as_ref().map_or("Not known", cause).into(),
    }
}

/// Stands for a reason in URLs, which proxies log and forms change the line ends of.
pub(crate) fn digest(why: &str) -> String {
    format!("{:x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(why))
}

pub(crate) fn is_chosen(query: &Query, letter: &Message) -> bool {
    query.text("why").is_empty() || query.text("why") == digest(&why(letter))
}

/// As many as one action takes, whatever their reasons.
pub(crate) async fn find(query: &Query, source: &dyn Source) -> Result<Messages, Failure> {
    let wanted = GetMessages {
        topic: query.text("topic").to_owned(),
        channel: Some(query.text("channel").to_owned()),
        state: Some(StateFilter::Dead),
        from: query.get("from"),
        matching: query.get("match"),
        order_key: None,
        limit: Some(IDS_MAX as u64),
    };
    Ok(fetch(source, wanted).await?.content)
}
