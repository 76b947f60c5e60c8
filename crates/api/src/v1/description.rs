//! Describes one route in OpenAPI's form, from the types of its query, its body and its answer.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde_json::{Value, json};
use utoipa::openapi::path::ParameterIn;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, ToSchema};

use super::access::Role;
use super::answers::{Failure, Origin};

/// The routes that are described so far, and the schemas that they name.
#[derive(Default)]
pub(super) struct Description {
    pub(super) paths: BTreeMap<&'static str, Value>,
    pub(super) schemas: Vec<(String, RefOr<Schema>)>,
}

/// What is said of a route beside its types.
pub(super) struct Operation {
    pub(super) id: String,
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) role: Role,
}

impl Description {
    /// A reference to the schema of `T`, which is added.
    pub(super) fn named<T: ToSchema>(&mut self) -> Value {
        T::schemas(&mut self.schemas);
        self.schemas.push((T::name().into_owned(), T::schema()));
        json!({"$ref": format!("#/components/schemas/{}", T::name())})
    }

    pub(super) fn add<Q: Query, B: Body, A: Answer>(&mut self, operation: Operation) {
        let failure = json!({"application/json": {"schema": self.named::<Failure>()}});
        let mut described = json!({
            "operationId": operation.id,
            "x-role": operation.role,
            "responses": responses(&A::content(self), &failure),
        });
        if let Some(parameters) = Q::parameters() {
            described["parameters"] = parameters;
        }
        if let Some(content) = B::content(self) {
            described["requestBody"] = json!({"required": true, "content": content});
        }
        self.paths.insert(operation.path, json!({operation.method: described}));
    }
}

pub(super) fn binary() -> Value {
    json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}})
}

pub(super) fn responses(done: &Value, refused: &Value) -> Value {
    json!({
        "200": {"description": "Done.", "content": done},
        "default": {"description": "Refused, or not done in time.", "content": refused},
    })
}

/// The query of a route.
pub(super) trait Query {
    fn parameters() -> Option<Value>;
}

/// The body of a request.
pub(super) trait Body {
    fn content(api: &mut Description) -> Option<Value>;
}

/// The body of an answer with status 200.
pub(super) trait Answer {
    fn content(api: &mut Description) -> Value;
}

/// The route reads no query.
pub(super) struct NoQuery;
/// No body, or one that says nothing.
pub(super) struct Nothing;
/// Any bytes.
pub(super) struct Binary;
/// JSON without a schema.
pub(super) struct AnyJson;
/// A `T` in JSON. An answer also has the fields of [`Origin`].
pub(super) struct Json<T>(PhantomData<T>);

impl Query for NoQuery {
    fn parameters() -> Option<Value> {
        None
    }
}

impl<T: IntoParams> Query for T {
    fn parameters() -> Option<Value> {
        Some(json!(T::into_params(|| Some(ParameterIn::Query))))
    }
}

impl Body for Nothing {
    fn content(_: &mut Description) -> Option<Value> {
        None
    }
}

impl Body for Binary {
    fn content(_: &mut Description) -> Option<Value> {
        Some(binary())
    }
}

impl<T: ToSchema> Body for Json<T> {
    fn content(api: &mut Description) -> Option<Value> {
        Some(json!({"application/json": {"schema": api.named::<T>()}}))
    }
}

impl Answer for Nothing {
    fn content(_: &mut Description) -> Value {
        json!({})
    }
}

impl Answer for Binary {
    fn content(_: &mut Description) -> Value {
        json!({"application/octet-stream": {}})
    }
}

impl Answer for AnyJson {
    fn content(_: &mut Description) -> Value {
        json!({"application/json": {}})
    }
}

impl<T: ToSchema> Answer for Json<T> {
    fn content(api: &mut Description) -> Value {
        T::schemas(&mut api.schemas);
        json!({"application/json": {"schema": {"allOf": [api.named::<Origin>(), T::schema()]}}})
    }
}
