//! Signing in, and what is shown in place of a view.

use nsquorum_api::ErrorCode;
use nsquorum_api::v1::Failure;

use super::parts::{failure_text, is_refusal};
use crate::context::Context;
use crate::widgets::block::{Block, View};
use crate::widgets::inline::text;

pub(super) fn sign_in(context: &Context<'_>) -> View {
    let form = match context.me.may_sign_in {
        true => Block::SignIn,
        false => Block::untitled(vec![Block::empty(
            "This node has no --admin-tokens-file. Make an entry for one:",
            "nsquorum token new --help",
        )]),
    };
    let lead = "A viewer sees names and numbers, a reader also bodies and the audit trail. An operator may act.";
    View::new("Sign in", text(lead), vec![form])
}

pub(crate) fn refused(failure: &Failure, may_sign_in: bool) -> View {
    let is_refusal = is_refusal(failure);
    let name = match failure.code {
        ErrorCode::Recovering => "This node takes no publishes and delivers nothing",
        ErrorCode::AuditOff => "There is no audit trail",
        code if code.status() == 404 => "Not found",
        ErrorCode::AuthRequired | ErrorCode::NotInClientNetworks if may_sign_in => "Sign in",
        _ if is_refusal => "Your role may not see this",
        _ => "This cannot be shown",
    };
    let lead = if failure.code == ErrorCode::AuthRequired && may_sign_in {
        text("That needs an account.")
    } else {
        failure_text(failure)
    };
    let form = (is_refusal && may_sign_in).then_some(Block::SignIn);
    View {
        is_refusal,
        // A refused request is audited, and a wrong one stays wrong.
        is_live: failure.code.status() >= 500,
        ..View::new(name, lead, form.into_iter().collect())
    }
}

pub(crate) fn not_found() -> View {
    View {
        is_live: false,
        ..View::new("Not found", text("The console has no such page."), Vec::new())
    }
}
