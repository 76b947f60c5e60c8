//! What the answers of all routes have in common.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::nodes::NodeName;
use crate::error::{Error, ErrorCode};

/// Who says this.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Origin {
    /// The node that answers.
    pub answered_by: NodeName,
    /// Nodes whose figures or clients the answer lacks.
    pub missing_nodes: Vec<NodeName>,
}

/// The body of an answer with status 200.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Answer<T> {
    /// Who says this.
    #[serde(flatten)]
    pub origin: Origin,
    /// What was asked for.
    #[serde(flatten)]
    pub content: T,
}

/// A page of a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct List<T> {
    /// Its rows.
    pub items: Vec<T>,
    /// The rows of all pages.
    pub total: u64,
    /// For `after`; `null` on the last page.
    pub next: Option<String>,
}

/// The body of any other answer.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Serialize, Deserialize, ToSchema)]
#[error("{text} ({code}){}{advice}", if advice.is_empty() { "" } else { ". " })]
pub struct Failure {
    /// For programs.
    pub code: ErrorCode,
    /// The cause. The words may change.
    pub text: String,
    /// What to do; may be empty.
    pub advice: String,
}

impl From<Error> for Failure {
    fn from(Error { code, detail, .. }: Error) -> Self {
        Self {
            code,
            text: detail,
            advice: code.advice().to_owned(),
        }
    }
}
