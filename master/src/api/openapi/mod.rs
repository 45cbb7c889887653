//! The OpenAPI description of the masters. Its schemas are derived from the types of requests and responses; `cluster`,
//! `services` and `jobs` list the operations, and `chaos-tests/clients/openapi` checks them against a cluster.

mod builder;
mod cluster;
mod examples;
mod jobs;
mod services;

use std::sync::LazyLock;

use axum::Json;
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;

use self::builder::OpenApiBuilder;
use super::respond_on_read_pool;

pub(crate) const PATH: &str = "/openapi.json";

pub(crate) static DOCUMENT: LazyLock<Value> = LazyLock::new(|| {
    let mut api = OpenApiBuilder::new();
    services::describe(&mut api);
    jobs::describe(&mut api);
    cluster::describe(&mut api);
    let mut document = api.finish();
    examples::add_to(&mut document);
    document
});

pub(super) async fn get() -> Response {
    respond_on_read_pool(|| Json(&*DOCUMENT).into_response()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_of_our_own_is_described() {
        let paths = DOCUMENT["paths"].as_object().unwrap();
        let source = include_str!("../../../../crates/formats/api/src/routes.rs");
        let routes: Vec<_> = source
            .split('"')
            .filter(|it| it.starts_with("/regency/"))
            .collect();
        assert!(routes.len() > 20, "{routes:?}");
        for route in routes {
            assert!(paths.keys().any(|it| it.starts_with(route)), "{route}");
        }
    }
}
