//! A refusal as an HTTP answer.

use hyper::StatusCode;
use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use nsquorum_access::Refusal;
use nsquorum_api::ErrorCode;

use crate::{Prospect, Reply, Response};

pub(super) fn status_of(refusal: &Refusal) -> StatusCode {
    StatusCode::from_u16(refusal.code().status()).unwrap_or(StatusCode::UNAUTHORIZED)
}

/// The complete response, in nsqd's manner.
pub fn refusal_response(refusal: &Refusal) -> Response {
    let code = refusal.code();
    let body = match refusal {
        Refusal::NoCertificate { https_port } if *https_port > 0 => {
            return Reply::TlsRequired(*https_port).into_response();
        }
        Refusal::Right(_)
        | Refusal::NoRightOnTopic(_)
        | Refusal::NoAccount
        | Refusal::UnknownToken
        | Refusal::Outsider => serde_json::to_string(&code.because(refusal)).unwrap_or_default(),
        _ => format!("{{\"message\":\"{code}\"}}"),
    };
    let mut response = Reply::Refusal(status_of(refusal), body.into()).into_response();
    Prospect::Elsewhere.add_to(&mut response);
    if code == ErrorCode::AuthRequired {
        let scheme = HeaderValue::from_static("Bearer");
        response.headers_mut().insert(WWW_AUTHENTICATE, scheme);
    }
    response
}
