//! The views, and the parts that they share.

pub(crate) mod access;
mod audit;
mod channel;
mod channels;
mod clients;
mod dead;
mod history;
mod hosts;
mod message;
mod messages;
mod nodes;
mod overview;
pub(crate) mod parts;
mod search;
mod sentences;
pub(crate) mod settings;
mod topic;
mod topics;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ok};
use nsquorum_api::v1::Failure;

use crate::context::Context;
use crate::widgets::block::View;
use crate::widgets::inline::Line;

/// The view that the URL names.
pub(crate) fn by_name<'a>(context: &'a Context<'_>) -> Option<BoxFuture<'a, Result<View, Failure>>> {
    Some(match context.query.view.as_str() {
        "" => overview::view(context).boxed(),
        "problems" => overview::all_problems(context).boxed(),
        "topics" => topics::view(context).boxed(),
        "topic" => topic::view(context).boxed(),
        "channels" => channels::view(context).boxed(),
        "channel" => channel::view(context).boxed(),
        "message" => message::view(context).boxed(),
        "dead" if context.query.text("channel").is_empty() => dead::channel_list(context).boxed(),
        "dead" => dead::view(context).boxed(),
        "nodes" => nodes::view(context).boxed(),
        "clients" => clients::view(context).boxed(),
        "audit" => audit::view(context).boxed(),
        "search" => search::view(context).boxed(),
        "sign-in" => ok(access::sign_in(context)).boxed(),
        // What the browser polls while the open view is not live.
        "frame" => ok(View::new("Console", Line::default(), Vec::new())).boxed(),
        _ => return None,
    })
}
