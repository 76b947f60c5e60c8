//! Recognises requests that nsqadmin repeats at every node. It takes a cluster for several single nodes: for one click
//! it posts `empty` or `delete` to each of them in turn.
//!
//! Of the [`clicks`] on a topic's messages and channels the first request is carried out. The others must not be, or
//! they would drop what was published after the click. Of the [`deletions`] of a topic the last one is.

mod clicks;
mod deletions;

use std::time::Duration;

pub(crate) use clicks::{click_of, is_repeated};
pub(crate) use deletions::DeletionRequests;

/// How long after a request the same one belongs to the same click if it comes through another node. nsqadmin gives a
/// node that does not answer seven seconds before it goes on to the next.
const REPEATED_WITHIN: Duration = Duration::from_secs(10);
