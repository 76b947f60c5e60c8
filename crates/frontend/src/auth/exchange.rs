//! One request to an auth server.

use std::io;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use nsquorum_http::{SMALL_ANSWER_BYTES_MAX, ServerAnswer};
use rustls::pki_types::ServerName;
use tokio::time::timeout;
use url::Url;

use super::{AuthError, AuthSettings};

pub(super) async fn exchange(
    settings: &AuthSettings,
    url: &Url,
    request: Request<Full<Bytes>>,
) -> Result<ServerAnswer, AuthError> {
    let host = url.host_str().unwrap_or_default();
    let address = format!("{host}:{}", url.port_or_known_default().unwrap_or_default());
    let stream = nsquorum_dial::connect(&address, settings.connect_timeout).await;
    let stream = stream.map_err(|error| match error.kind() {
        io::ErrorKind::TimedOut => AuthError::TimedOut,
        _ => AuthError::Connect(error),
    })?;
    let answering = async {
        let answer = if url.scheme() == "https" {
            let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
                .map_err(|error| AuthError::Connect(io::Error::new(io::ErrorKind::InvalidInput, error)))?;
            let tls = settings.tls.clone();
            let connector = tokio::task::spawn_blocking(move || tls.connector()).await;
            let connector = connector.map_err(|error| AuthError::Connect(error.into()))??;
            let stream = connector.connect(name, stream).await;
            nsquorum_http::exchange(stream.map_err(AuthError::Connect)?, request, SMALL_ANSWER_BYTES_MAX).await
        } else {
            nsquorum_http::exchange(stream, request, SMALL_ANSWER_BYTES_MAX).await
        };
        Ok(answer?)
    };
    timeout(settings.request_timeout, answering)
        .await
        .map_err(|_| AuthError::TimedOut)?
}
