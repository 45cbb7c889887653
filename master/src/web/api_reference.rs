//! The page that shows `/openapi.json`: operations by topic, and the schemas that they link to.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use maud::{Markup, html};
use serde_json::Value;

use super::fragments::json_items;
use super::page_context::PageContext;
use super::visitor::Visitor;
use super::{WebState, layout};
use crate::api::openapi::{DOCUMENT, PATH};
use crate::api::respond_on_read_pool;

pub(super) async fn show(State(web_state): State<WebState>, visitor: Visitor) -> Response {
    let context = PageContext::for_visitor(&web_state.cx, &visitor).await;
    respond_on_read_pool(move || {
        layout::static_page(&context, StatusCode::OK, "HTTP API", &reference(&DOCUMENT))
    })
    .await
}

fn json_members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Renders a description. Text in backticks becomes code, and rustdoc links lose their brackets.
fn prose(value: &Value) -> Markup {
    let text = value
        .as_str()
        .unwrap_or_default()
        .replace("[`", "`")
        .replace("`]", "`");
    html! { @for (n, part) in text.split('`').enumerate() { @if n % 2 == 1 { code { (part) } } @else { (part) } } }
}

fn reference(document: &Value) -> Markup {
    html! {
        h1 { "HTTP API" }
        p { (prose(&document["info"]["description"])) " Generate a client from " a href=(PATH) { (PATH) } "." }
        p {
            "In the examples, " code { "$MASTER" } " is the address of any master, such as " code { "http://127.0.0.1:5050" }
            ". With TLS, add " code { "--cacert ca.pem -H \"Authorization: Bearer $TOKEN\"" } ". Lists are cut to one item."
        }
        p { "Errors are plain text or an " a href="#ErrorBody" { "ErrorBody" } "." }
        @for tag in json_items(&document["tags"]) {
            h2 { (prose(&tag["name"])) }
            section.card.reference {
                p { (prose(&tag["description"])) }
                @for (path, methods) in json_members(&document["paths"]) {
                    @for (method, operation) in json_members(methods).filter(|(_, operation)| operation["tags"][0] == tag["name"]) {
                        details {
                            summary { code { b { (method.to_uppercase()) } " " (path) } " " (prose(&operation["summary"])) }
                            (operation_details(operation))
                        }
                    }
                }
            }
        }
        h2 { "Schemas" }
        section.card.reference {
            @for (name, schema) in json_members(&document["components"]["schemas"]) {
                h3 id=(name) { (name) }
                p { (prose(&schema["description"])) }
                (schema_type(schema))
            }
        }
    }
}

/// The media types of a request or response, each with the type of its body.
fn media_types(message: &Value) -> Markup {
    html! {
        @for (media_type, body) in json_members(&message["content"]) {
            " " (media_type) " " (schema_type(&body["schema"]))
        }
    }
}

fn operation_details(operation: &Value) -> Markup {
    html! {
        ul {
            @for parameter in json_items(&operation["parameters"]).iter().filter(|parameter| parameter["in"] == "query") {
                li { code { "?" (prose(&parameter["name"])) } " " (schema_type(&parameter["schema"])) ". " (prose(&parameter["description"])) }
            }
            @if let Some(body) = operation.get("requestBody") { li { "Body:" (media_types(body)) } }
            @for (status, response) in json_members(&operation["responses"]).filter(|(status, _)| status.starts_with('2')) {
                li { "Status " (status) (media_types(response)) }
            }
        }
        @for sample in json_items(&operation["x-codeSamples"]) { b { "Example" } pre { (sample["source"].as_str().unwrap_or_default()) } }
        @for (status, response) in json_members(&operation["responses"]) {
            @if let Some(example) = response["content"]["application/json"].get("example") {
                b { "Its response, with status " (status) }
                pre { (format!("{example:#}")) }
            }
        }
    }
}

/// Renders the items of a JSON array, joined by "or".
fn joined_by_or(alternatives: &Value, render: fn(&Value) -> Markup) -> Markup {
    html! {
        @for (n, alternative) in json_items(alternatives).iter().enumerate() {
            @if n > 0 { " or " }
            (render(alternative))
        }
    }
}

/// Describes the type of a JSON schema in words, with links to the schemas that it refers to.
fn schema_type(schema: &Value) -> Markup {
    html! {
        @if let Some(name) = schema["$ref"].as_str().and_then(|it| it.rsplit('/').next()) {
            a href={ "#" (name) } { (name) }
        } @else if let Some(alternatives) = schema.get("anyOf").or(schema.get("oneOf")) {
            (joined_by_or(alternatives, schema_type))
        } @else if let Some(alternatives) = schema.get("enum") {
            (joined_by_or(alternatives, |it| html! { code { (it) } }))
        } @else if let Some(item) = schema.get("items") {
            "list of " (schema_type(item))
        } @else if schema["additionalProperties"].is_object() {
            "map of " (schema_type(&schema["additionalProperties"]))
        } @else if let Some(fields) = schema.get("properties") {
            ul {
                @for (name, field) in json_members(fields) {
                    li {
                        code { (name) } " " (schema_type(field))
                        @if !json_items(&schema["required"]).iter().any(|required| required == name) { " (optional)" }
                        ". " (prose(&field["description"]))
                    }
                }
            }
        } @else {
            // `type` is one name or a list of names, so only one of these renders anything.
            (prose(&schema["type"])) (joined_by_or(&schema["type"], prose))
        }
    }
}
