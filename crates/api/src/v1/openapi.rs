//! The description of the routes in OpenAPI's form, made from their types.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use utoipa::openapi::path::ParameterIn;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, ToSchema};

use super::access::{Me, SignIn};
use super::actions::{Action, ActionQuery, Outcome};
use super::messages::{Audit, Found, MessageDetail, Messages};
use super::nodes::{CheckNode, Finding, History, Job, Node, NodeChecked, Overview, Range};
use super::queries::{self, Sort};
use super::restore::{BeginRestore, FinishRestore, RestoreBegun, RestorePart, Restored};
use super::routes::{Failure, List, Origin, Route, with_queries};
use super::topics::{Channel, ChannelDetail, Client, Topic, TopicDetail};
use crate::error::Error;
use crate::problem::Problem;
use crate::receiving::{ChannelQuery, FAILURE, FailureQuery, RECEIVE, ReceiveQuery, Received, SETTLE, Settle, Settled};

#[derive(IntoParams)]
#[expect(dead_code, reason = "only describes the route, which reads its query as nsqd does")]
struct PublishQuery {
    /// The topic; created if absent.
    topic: String,
    /// Deliver the message only after so many milliseconds.
    defer: Option<u32>,
    /// For a topic with `dedup_key=given`.
    dedup_key: Option<String>,
    /// For a topic with `order_key=given`.
    order_key: Option<String>,
}

#[derive(IntoParams)]
#[expect(dead_code, reason = "only describes the route, which reads its query as nsqd does")]
struct PublishManyQuery {
    /// The topic; created if absent.
    topic: String,
    /// If true, the body is a 4-byte count, then each message as a 4-byte length and its bytes, all big-endian.
    /// Otherwise each line is a message.
    binary: Option<bool>,
    /// For a topic with `order_key=given`. It holds for all the messages.
    order_key: Option<String>,
}

#[derive(Default)]
struct Description {
    paths: BTreeMap<&'static str, Value>,
    schemas: Vec<(String, RefOr<Schema>)>,
}

impl Description {
    fn named<T: ToSchema>(&mut self) -> Value {
        T::schemas(&mut self.schemas);
        self.schemas.push((T::name().into_owned(), T::schema()));
        json!({"$ref": format!("#/components/schemas/{}", T::name())})
    }

    fn answer<T: ToSchema>(&mut self) -> Value {
        T::schemas(&mut self.schemas);
        json!({"application/json": {"schema": {"allOf": [self.named::<Origin>(), T::schema()]}}})
    }

    fn get<Query: IntoParams>(&mut self, route: Route, content: &Value) {
        let parameters = Query::into_params(|| Some(ParameterIn::Query));
        self.add(route, json!({"parameters": parameters}), content);
    }

    fn post<Body: ToSchema>(&mut self, route: Route, content: &Value) {
        let body = json!({"required": true, "content": {"application/json": {"schema": self.named::<Body>()}}});
        self.add(route, json!({"requestBody": body}), content);
    }

    fn of_restores(&mut self) {
        let begun = self.answer::<RestoreBegun>();
        self.post::<BeginRestore>(Route::BeginRestore, &begun);
        let part = json!({
            "parameters": RestorePart::into_params(|| Some(ParameterIn::Query)),
            "requestBody": {"required": true, "content": binary()},
        });
        self.add(Route::RestorePart, part, &json!({}));
        let restored = self.answer::<Restored>();
        self.post::<FinishRestore>(Route::FinishRestore, &restored);
    }

    /// These need the right to publish and no role, and refuse in nsqd's form.
    fn of_producers(&mut self) {
        let text = json!({"text/plain": {"schema": {"type": "string"}}});
        let error = json!({"application/json": {"schema": {
            "type": "object",
            "required": ["message"],
            "properties": {"message": {"type": "string"}, "detail": {"type": "string"}},
        }}});
        let place = || Some(ParameterIn::Query);
        for (name, path, parameters) in [
            ("Publish", "/pub", PublishQuery::into_params(place)),
            ("PublishMany", "/mpub", PublishManyQuery::into_params(place)),
        ] {
            let operation = json!({
                "operationId": name,
                "parameters": parameters,
                "requestBody": {"required": true, "content": binary()},
                "responses": responses(&text, &error),
            });
            self.paths.insert(path, json!({"post": operation}));
        }
    }

    /// These need the right to subscribe and no role, and refuse in nsqd's form.
    fn of_consumers(&mut self) {
        let (place, text) = (
            || Some(ParameterIn::Query),
            json!({"text/plain": {"schema": {"type": "string"}}}),
        );
        let [received, settle, settled, error] = [
            self.named::<Received>(),
            self.named::<Settle>(),
            self.named::<Settled>(),
            self.named::<Error>(),
        ]
        .map(|schema| json!({"application/json": {"schema": schema}}));
        for (name, path, further, body, answer) in [
            ("Receive", RECEIVE, ReceiveQuery::into_params(place), None, received),
            ("Settle", SETTLE, Vec::new(), Some(settle), settled),
            (
                "Failure",
                FAILURE,
                FailureQuery::into_params(place),
                Some(text.clone()),
                text,
            ),
        ] {
            let parameters = [ChannelQuery::into_params(place), further].concat();
            let mut operation = json!({"operationId": name, "parameters": parameters});
            operation["responses"] = responses(&answer, &error);
            if let Some(body) = body {
                operation["requestBody"] = json!({"required": true, "content": body});
            }
            self.paths.insert(path, json!({"post": operation}));
        }
    }

    fn add(&mut self, route: Route, mut operation: Value, content: &Value) {
        let failure = json!({"application/json": {"schema": self.named::<Failure>()}});
        operation["operationId"] = json!(format!("{route:?}"));
        operation["x-role"] = json!(route.role());
        operation["responses"] = responses(content, &failure);
        let method = if route.is_post() { "post" } else { "get" };
        self.paths.insert(route.path(), json!({method: operation}));
    }
}

fn binary() -> Value {
    json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}})
}

fn responses(done: &Value, refused: &Value) -> Value {
    json!({
        "200": {"description": "Done.", "content": done},
        "default": {"description": "Refused, or not done in time.", "content": refused},
    })
}

/// The text of `/api/v1/openapi.json`.
pub fn openapi() -> String {
    let mut api = Description::default();
    macro_rules! describe {
        ($($route:ident, $path:literal, $role:ident, $query:ident, $answer:ty;)*) => {$(
            let content = api.answer::<$answer>();
            api.get::<queries::$query>(Route::$route, &content);
        )*};
    }
    with_queries!(describe);
    // Only queries and lists name these.
    drop([
        api.named::<Sort>(),
        api.named::<Range>(),
        api.named::<Finding>(),
        api.named::<Job>(),
    ]);
    api.get::<queries::GetBody>(Route::Body, &json!({"application/octet-stream": {}}));
    api.add(Route::OpenApi, json!({}), &json!({"application/json": {}}));
    let outcome = api.answer::<Outcome>();
    api.post::<Action>(Route::Actions, &outcome);
    let parameters = ActionQuery::into_params(|| Some(ParameterIn::Query));
    api.paths.entry(Route::Actions.path()).or_default()["post"]["parameters"] = json!(parameters);
    api.post::<SignIn>(Route::SignIn, &json!({}));
    api.add(Route::SignOut, json!({}), &json!({}));
    api.of_restores();
    let checked = api.answer::<NodeChecked>();
    api.post::<CheckNode>(Route::CheckNode, &checked);
    api.of_producers();
    api.of_consumers();
    let whole = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "nsquorum",
            "version": "1",
            "description": "Any node answers for the whole cluster. `x-role` is the lowest role that may use a route.",
        },
        "paths": api.paths,
        "security": [{}, {"token": []}],
        "components": {
            "schemas": api.schemas.into_iter().collect::<BTreeMap<_, _>>(),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    });
    format!("{whole:#}\n")
}
