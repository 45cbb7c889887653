//! The OpenAPI description of the table of routes. `chaos-tests/clients/openapi` checks it against a cluster.

mod examples;
mod schemas;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::Json;
use axum::response::IntoResponse as _;
use serde_json::{Value, json};
use utoipa::openapi::path::{Operation, Parameter, ParameterIn};
use utoipa::openapi::request_body::RequestBody;
use utoipa::openapi::schema::{AnyOf, SchemaType};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Components, Content, Info, Object, OpenApi, Paths, Ref, RefOr, Required, Response, Schema, Tag,
    Type,
};

use self::schemas::Schemas;
use super::respond_on_read_pool;
use super::routes::TABLE;
use super::routes::table::{JSON, ResponseType, Route, TEXT};

pub(crate) const PATH: &str = "/openapi.json";

const DESCRIPTION: &str =
    "Every master takes every request. The APIs of Mesos are described by its protobuf files.";
const ERROR: &str = "The request was refused (4XX), an agent failed (502), or there is no leader or no capacity (503).";

pub(crate) static DOCUMENT: LazyLock<Value> = LazyLock::new(|| {
    let mut schemas = Schemas::new();
    let mut document = json!(describe_api(&mut schemas));
    schemas.add_to(&mut document);
    examples::add_to(&mut document);
    document
});

pub(super) async fn get() -> axum::response::Response {
    respond_on_read_pool(|| Json(&*DOCUMENT).into_response()).await
}

fn describe_api(schemas: &mut Schemas) -> OpenApi {
    let mut paths = Paths::new();
    for section in &TABLE.sections {
        for route in &section.routes {
            // Only the first method is documented; the others are aliases.
            let method = serde_json::from_value(route.methods[0].as_str().to_lowercase().into());
            paths.add_path_operation(
                route.path(),
                vec![method.expect("OpenAPI has it")],
                describe_route(route, section.name, schemas),
            );
        }
    }
    let error = to_openapi_schema(
        schemas
            .outputs
            .subschema_for::<regency_workload::ErrorBody>(),
    );
    let error = Response::builder()
        .description(ERROR)
        .content(JSON, Content::new(Some(error)))
        .content(TEXT, Content::default());
    let mut components = Components::builder().response("Error", error);
    // The empty requirement makes authentication optional.
    let mut security = vec![SecurityRequirement::default()];
    for (name, scheme) in [
        ("token", HttpAuthScheme::Bearer),
        ("password", HttpAuthScheme::Basic),
    ] {
        components = components.security_scheme(name, SecurityScheme::Http(Http::new(scheme)));
        let no_scopes: [&str; 0] = [];
        security.push(SecurityRequirement::new(name, no_scopes));
    }
    let tags = TABLE.sections.iter().map(|section| {
        Tag::builder()
            .name(section.name)
            .description(Some(section.description))
            .build()
    });
    let mut info = Info::new("Regency", env!("CARGO_PKG_VERSION"));
    info.description = Some(DESCRIPTION.to_owned());
    OpenApi::builder()
        .info(info)
        .tags(Some(tags))
        .paths(paths)
        .security(Some(security))
        .components(Some(components.build()))
        .build()
}

fn describe_route(route: &Route, tag: &str, schemas: &mut Schemas) -> Operation {
    let mut operation = Operation::builder()
        .operation_id(Some(&route.id))
        .summary(Some(route.summary))
        .tag(tag)
        .parameters(Some(describe_parameters(route, schemas)));
    for status in ["4XX", "502", "503"] {
        operation = operation.response(status, Ref::from_response_name("Error"));
    }
    for status in route.responses.iter().map(|response| response.status) {
        let types = route
            .responses
            .iter()
            .filter(|response| response.status == status);
        operation = operation.response(status.to_string(), describe_responses(types, schemas));
    }
    let body = route.body.map(|schema| {
        let mut content = Content::new(Some(to_openapi_schema(schema(&mut schemas.inputs))));
        content.example.clone_from(&route.example);
        RequestBody::builder()
            .required(Some(Required::True))
            .content(JSON, content)
            .build()
    });
    operation.request_body(body).build()
}

/// The parameters in the path of a route, and then those in its query.
fn describe_parameters(route: &Route, schemas: &mut Schemas) -> Vec<Parameter> {
    let names = route
        .segments
        .iter()
        .filter(|segment| segment.starts_with('{'));
    let in_path = names.map(|name| {
        let text = Object::builder()
            .schema_type(Type::String)
            .min_length(Some(1));
        Parameter::builder()
            .name(name.trim_matches(['{', '*', '}']))
            .parameter_in(ParameterIn::Path)
            .required(Required::True)
            .schema(Some(text))
    });
    let in_query = route.parameters.iter().map(|parameter| {
        let schema = to_openapi_schema((parameter.schema)(&mut schemas.inputs));
        Parameter::builder()
            .name(parameter.name)
            .parameter_in(ParameterIn::Query)
            .description(Some(parameter.description))
            .schema(Some(schema))
    });
    let builders = in_path.chain(in_query);
    builders.map(|builder| builder.build()).collect()
}

/// Describes the responses that have one status. Several schemas of one media type become an `anyOf`.
fn describe_responses<'a>(
    types: impl Iterator<Item = &'a ResponseType>,
    schemas: &mut Schemas,
) -> Response {
    let mut alternatives = BTreeMap::<_, Vec<_>>::new();
    for response_type in types {
        let Some(media_type) = response_type.media_type else {
            continue;
        };
        let value_schema = response_type
            .schema
            .map(|source| to_openapi_schema(source(&mut schemas.outputs)));
        let body_schema = value_schema.map(|schema| wrap_in_field(schema, response_type.field));
        alternatives
            .entry(media_type)
            .or_default()
            .extend(body_schema);
    }
    let mut response = Response::builder().description("Success");
    for (media_type, mut items) in alternatives {
        let schema = match items.len() {
            0 => Some(Schema::Object(Object::with_type(SchemaType::AnyValue)).into()),
            1 => items.pop(),
            _ => Some(
                Schema::AnyOf(AnyOf {
                    items,
                    ..AnyOf::default()
                })
                .into(),
            ),
        };
        response = response.content(media_type, Content::new(schema));
    }
    response.build()
}

/// The schema of an object that has the value in `field`; without a field, that of the value itself.
fn wrap_in_field(schema: RefOr<Schema>, field: Option<&str>) -> RefOr<Schema> {
    match field {
        Some(name) => Object::builder()
            .property(name, schema)
            .required(name)
            .into(),
        None => schema,
    }
}

/// Converts a schema of `schemars` to the type of the OpenAPI builder.
fn to_openapi_schema(schema: schemars::Schema) -> RefOr<Schema> {
    serde_json::from_value(schema.into())
        .expect("routes have references, lists and primitive types")
}
