//! Operations as text, in which tests spell them.

use nsquorum_api::{Bound, ChangeOptions, Error, Id, Parameters, Request, TopicChange};
use nsquorum_protocol::Query;

use super::operation::Operation;

/// Reads a path with its query: that of an HTTP route, or one of three more for changes that have no such route.
pub(crate) fn parse(text: &str) -> Result<Operation, Error> {
    let (path, query) = text.split_once('?').expect("it has a query");
    let query = Query::parse(Some(query)).expect("a valid query");
    let (mut given, mut options) = (Parameters::of(&query), ChangeOptions::default());
    let change = match path {
        "/topic/release" => TopicChange::Release,
        "/topic/drop_held" => {
            options.as_of = Some(Bound {
                end: given.required::<Id>("end")?.0,
                ..Bound::default()
            });
            TopicChange::EmptyTopic
        }
        "/channel/sweep" => {
            options.as_of = given
                .optional::<String>("bound")?
                .map(|bound| format!("0.{bound}").parse())
                .transpose()?;
            options.dry_run = options.as_of.is_none();
            match given.required::<String>("kind")?.as_str() {
                "drop" => TopicChange::DropWaiting(given.channel()?),
                "redrive" => TopicChange::Redrive(given.channel()?, given.selection()?),
                "discard" => TopicChange::Discard(given.channel()?, given.selection()?),
                other => panic!("no sweep is called {other}"),
            }
        }
        _ => match text.parse::<Request>()?.operation {
            nsquorum_api::Operation::Read(read) => return Ok(Operation::Read(read)),
            nsquorum_api::Operation::Change(change) => change,
        },
    };
    Ok(Operation::Change(change, options))
}
