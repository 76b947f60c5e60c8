//! Where all data of the pages come from.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use nsquorum_api::ErrorCode;
use nsquorum_api::v1::{Action, Answer, Failure, Get};
use serde::de::DeserializeOwned;

/// `/api/v1` with the rights of the caller.
pub trait Source: Sync {
    /// The body of the answer to GET of a path and query.
    fn get(&self, path: String) -> BoxFuture<'_, Result<Bytes, Failure>>;
    /// The body of the answer to a dry run of this action.
    fn preview(&self, action: Action) -> BoxFuture<'_, Result<Bytes, Failure>>;
}

pub(crate) async fn fetch<Q: Get>(source: &dyn Source, query: Q) -> Result<Answer<Q::Answer>, Failure> {
    decode(&source.get(query.path()).await?)
}

pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<Answer<T>, Failure> {
    serde_json::from_slice(body).map_err(|why| ErrorCode::Other.because(format!("unreadable answer: {why}")).into())
}
