//! POST /topic/publish: /pub for an operator, to an existing topic and with an audit record. POST /topic/keys is its
//! preview.

use nsquorum_admin::{nsqd_refusal, query, refusal, topic_argument};
use nsquorum_http::{HttpError, Reply, Request};
use nsquorum_protocol::GivenKeys;
use nsquorum_topic::MessageKeys;

use super::publish::{invalid_keys, key_code};
use super::{HttpFrontend, HttpResult};

impl HttpFrontend {
    pub(super) async fn publish_as_operator(&self, request: &mut Request) -> HttpResult {
        if let Err(error) = self
            .broker
            .leaders()
            .settings(&topic_argument(&query(request)?, "INVALID_TOPIC")?)
            .await
        {
            return nsqd_refusal(&error);
        }
        self.publish_one(request)
            .await
            .or_else(|error| self.explain_size(error))
    }

    /// nsqd's code does not name the limit.
    fn explain_size(&self, error: HttpError) -> HttpResult {
        if error.code != "MSG_TOO_BIG" {
            return Err(error);
        }
        let limit = self.config.limits.max_msg_size;
        let detail = format!("the body has more than the {limit} bytes of --max-msg-size");
        let body = serde_json::json!({"message": error.code, "detail": detail});
        Ok(Reply::Refusal(error.status, body.to_string().into_bytes()))
    }

    pub(super) async fn preview_keys(&self, request: &mut Request) -> HttpResult {
        let arguments = query(request)?;
        let given = match GivenKeys::in_query(&arguments) {
            Ok(given) => given,
            Err(why) => return Ok(invalid_keys(why)),
        };
        let settings = match self
            .broker
            .leaders()
            .typed_settings(&topic_argument(&arguments, "INVALID_TOPIC")?)
            .await
        {
            Ok(settings) => settings,
            Err(error) => return nsqd_refusal(&error),
        };
        let body = match self.one_body(request).await {
            Ok(body) => body,
            Err(error) => return self.explain_size(error),
        };
        let extract = move || settings.keys_of(&body.bytes, &given);
        match self.broker.environment().run_blocking(extract).await {
            Ok(MessageKeys {
                keys,
                doubt,
                cautions,
                fault,
            }) => Reply::serialized(&serde_json::json!({
                "dedup_key": keys.dedup.map(|key| key.to_string()),
                "order_key": keys.order.map(|key| key.to_string()),
                "warning": fault.or(doubt).map(|why| why.to_string()).or(cautions.first().map(ToString::to_string)),
            })),
            Err(why) => Ok(refusal(&key_code(why.error).because(why))),
        }
    }
}
