//! The document for Traefik, rendered in batches: as one JSON value it is several times the size of the table.
//!
//! A *route* is one object of Traefik's configuration that an app defines: a router, a service or a middleware. A
//! *batch* holds the routes that must be rendered together. Each batch is turned into text before the next begins.

use std::collections::BTreeMap;

use regency_api::endpoints::{Endpoint, PublishedApp, RouteObject};
use regency_routing::traefik_document;
use serde_json::value::RawValue;

use crate::table::{App, Route, Table};

/// The text of each object, by protocol, kind and name.
type Document = BTreeMap<String, BTreeMap<String, BTreeMap<String, Box<RawValue>>>>;

/// Routes that affect each other in [`traefik_document`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum BatchKey {
    /// A router can rename or replace any other.
    Routers,
    /// Services and middlewares are only merged with those of the same name.
    Name(String),
}

impl From<RouteObject> for BatchKey {
    fn from(route: RouteObject) -> Self {
        if route.section.to_ascii_lowercase().ends_with(".routers") {
            Self::Routers
        } else {
            Self::Name(route.name.to_ascii_lowercase())
        }
    }
}

/// The text of [`traefik_document`] for all apps.
pub(crate) fn render(table: &Table) -> Vec<u8> {
    let mut batches = BTreeMap::<BatchKey, Vec<(&App, &Route)>>::new();
    for app in table.apps.iter() {
        for route in &app.routes {
            let batch = BatchKey::from(route.object());
            batches.entry(batch).or_default().push((app, route));
        }
    }
    let mut document = Document::new();
    for routes in batches.into_values() {
        merge(&mut document, render_batch(table, &routes));
    }
    serde_json::to_vec(&document).expect("all its keys are strings")
}

/// Renders some routes. Each is passed on as an app that has only this route.
fn render_batch(table: &Table, routes: &[(&App, &Route)]) -> Document {
    let mut apps = Vec::with_capacity(routes.len());
    let mut endpoints = BTreeMap::<&str, Vec<Endpoint>>::new();
    for (app, route) in routes {
        let route = route.object();
        if route.backend.is_some() {
            let tasks = table.tasks.by_app.get(&app.id).iter();
            endpoints.insert(
                &app.id,
                tasks.flat_map(|task| task.published_endpoints()).collect(),
            );
        }
        apps.push(PublishedApp {
            id: app.id.clone(),
            dns_names: Vec::new(),
            routes: vec![route],
        });
    }
    let part = traefik_document(apps.iter(), |app| endpoints.get(app).into_iter().flatten());
    serde_json::from_value(part).expect("it has objects by protocol, kind and name")
}

fn merge(document: &mut Document, part: Document) {
    for (protocol, sections) in part {
        let merged = document.entry(protocol).or_default();
        for (kind, objects) in sections {
            merged.entry(kind).or_default().extend(objects);
        }
    }
}
