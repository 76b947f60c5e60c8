//! Signing in to the console, and out.

use bytes::Bytes;
use nsquorum_access::{Need, Refusal, SESSION_SECONDS};
use nsquorum_api::Error;
use nsquorum_api::v1::{Route, SignIn};
use nsquorum_http::{AuditEntry, Occasion, Request, Response, Session, StatusCode, client_of};

use super::{BODY_BYTES_MAX, JSON, body, guarded, refused};
use crate::admin::Admin;

impl Admin {
    pub(super) async fn sign_in(&self, request: &mut Request) -> Result<Response, Error> {
        let SignIn { token } = body(request, BODY_BYTES_MAX).await?;
        let now = self.broker.environment().clock.wall().as_secs();
        // The query is left out, since it may hold the token by mistake.
        let mut entry = AuditEntry::on_behalf_of(request, Route::SignIn.path(), "", Need::OwnPage);
        let tokens = self.access.tokens();
        let Some(Session { cookie: value, account }) =
            tokens.and_then(|tokens| tokens.begin_session(token.trim(), now))
        else {
            self.access.note_refusal(entry, &Refusal::UnknownToken).await;
            return Err(refused(Refusal::UnknownToken));
        };
        entry.identity = Some(account.name.clone());
        self.access.note(entry, Occasion::SignedIn).await;
        let cookie = cookie(request, self.access.cookie_name(), &value, SESSION_SECONDS);
        Ok(guarded(
            StatusCode::OK,
            &[JSON, ("set-cookie", &cookie)],
            Bytes::from_static(b"{}"),
        ))
    }

    pub(super) fn sign_out(&self, request: &Request) -> Response {
        let cookie = cookie(request, self.access.cookie_name(), "", 0);
        guarded(
            StatusCode::OK,
            &[JSON, ("set-cookie", &cookie)],
            Bytes::from_static(b"{}"),
        )
    }
}

fn cookie(request: &Request, name: &str, value: &str, seconds: u64) -> String {
    // Behind a proxy only the browser knows.
    let origin = request.headers().get("origin");
    let is_https = origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https://"));
    let secure = if is_https || client_of(request).is_encrypted {
        "; Secure"
    } else {
        ""
    };
    format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}")
}
