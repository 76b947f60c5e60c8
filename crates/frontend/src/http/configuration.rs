//! GET and PUT /config/….

use nsquorum_api::SettingValues;
use nsquorum_display::shortened;
use nsquorum_http::{BodyError, HttpError, Reply, Request};

use super::{HttpFrontend, HttpResult};
use crate::settings::{SettingError, Shown};

const INVALID_OPTION: HttpError = HttpError::bad_request("INVALID_OPTION");

impl HttpFrontend {
    /// For the audit trail.
    pub(super) fn setting_value(&self, name: &str) -> SettingValues {
        let text = self.settings.get(name).map(|setting| match setting.shown() {
            _ if name == "log_level" => format!("{:?}", self.settings.log_level()).to_lowercase(),
            Shown::Text(text) => text,
            Shown::Json(value) => value.to_string(),
        });
        [(name.to_owned(), text.map(|text| shortened(&text, 2000).into_owned()))].into()
    }

    pub(super) fn show_setting(&self, name: &str) -> HttpResult {
        let setting = self.settings.get(name).ok_or(INVALID_OPTION)?;
        Ok(match setting.shown() {
            Shown::Text(text) => Reply::Text(text),
            Shown::Json(value) => Reply::Json(value),
        })
    }

    /// The value is the body, which is looked at before the name, as in nsqd.
    pub(super) async fn change_setting(&self, name: &str, request: &mut Request) -> HttpResult {
        let too_long = HttpError::too_large("INVALID_VALUE");
        let value = match self.body(request, self.config.limits.max_msg_size).await {
            Ok(value) if value.bytes.is_empty() => return Err(too_long),
            Ok(value) => value.bytes,
            Err(BodyError::TooLong) => return Err(too_long),
            Err(BodyError::Broken) => return Err(HttpError::internal("INTERNAL_ERROR")),
        };
        self.settings.set(name, &value).map_err(|error| match error {
            SettingError::InvalidOption => INVALID_OPTION,
            SettingError::InvalidValue => HttpError::bad_request("INVALID_VALUE"),
        })?;
        tracing::info!(setting = name, "changed over HTTP");
        self.show_setting(name)
    }
}
