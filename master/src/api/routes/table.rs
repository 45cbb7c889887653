//! The entries of the table of routes, and their builder.
//!
//! The table is used both to dispatch requests and to generate the OpenAPI document.

use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;

use crate::access::route::RouteAccess;
use crate::api::workload::RequestContext;
use crate::context::MasterContext;

pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain";

pub(crate) type SchemaSource = fn(&mut SchemaGenerator) -> Schema;
type Handler = Box<dyn Fn(RequestContext) -> BoxFuture<'static, Response> + Send + Sync>;

#[derive(Default)]
pub(crate) struct RouteTable {
    pub(crate) sections: Vec<Section>,
}

pub(crate) struct Section {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// The default for the section's routes.
    access: RouteAccess,
    pub(crate) routes: Vec<Route>,
}

/// What a route does to the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RouteEffect {
    #[default]
    Read,
    /// It changes documents or settings, through the write loop.
    Change,
    /// Like `Change`, but without an audit record: the created run names the caller.
    Submission,
    /// It acts outside of the replicated state, such as on the membership or in a task.
    Action,
}

/// One method of one path.
#[derive(Default)]
pub(crate) struct Route {
    /// The first method is documented; the others are aliases.
    pub(crate) methods: Vec<Method>,
    /// `{name}` is one segment, and `{*name}` one or more.
    pub(crate) segments: Vec<String>,
    /// The name of the function in generated clients, so it never changes.
    pub(crate) id: String,
    pub(crate) summary: &'static str,
    pub(crate) access: RouteAccess,
    pub(crate) effect: RouteEffect,
    pub(crate) parameters: Vec<QueryParameter>,
    pub(crate) body: Option<SchemaSource>,
    /// An example body, if `examples.jsonl` has none.
    pub(crate) example: Option<Value>,
    pub(crate) responses: Vec<ResponseType>,
    /// Whether the route also matches an id that ends like a more specific route, such as the app `/shop/tasks`.
    pub(super) matches_ambiguous_ids: bool,
    /// `None` if the operator API serves it.
    pub(super) handler: Option<Handler>,
}

pub(crate) struct QueryParameter {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) schema: SchemaSource,
}

/// A possible response of a route. Responses with the same status are alternatives.
#[derive(Default)]
pub(crate) struct ResponseType {
    pub(crate) status: u16,
    pub(crate) media_type: Option<&'static str>,
    pub(crate) schema: Option<SchemaSource>,
    /// If set, the value is wrapped in an object with this one field.
    pub(crate) field: Option<&'static str>,
}

impl ResponseType {
    fn json<T: JsonSchema>(status: u16) -> Self {
        Self {
            status,
            media_type: Some(JSON),
            schema: Some(SchemaGenerator::subschema_for::<T>),
            field: None,
        }
    }
}

impl RouteTable {
    pub(crate) fn routes(&self) -> impl Iterator<Item = &Route> {
        self.sections.iter().flat_map(|section| &section.routes)
    }

    pub(super) fn section(
        &mut self,
        name: &'static str,
        access: RouteAccess,
        description: &'static str,
    ) {
        self.sections.push(Section {
            name,
            description,
            access,
            routes: Vec::new(),
        });
    }

    /// `line` is `METHOD PATH ID`, with `|` between methods that mean the same.
    pub(super) fn add(&mut self, line: &str, summary: &'static str) -> &mut Route {
        let [methods, path, id] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("'{line}' is not METHOD PATH ID");
        };
        let section = self.sections.last_mut().expect("a section comes first");
        section.routes.push(Route {
            methods: methods
                .split('|')
                .map(|method| method.parse().expect("a method"))
                .collect(),
            segments: path.split('/').skip(1).map(str::to_owned).collect(),
            id: id.to_owned(),
            summary,
            access: section.access,
            effect: if methods == "GET" {
                RouteEffect::Read
            } else {
                RouteEffect::Change
            },
            ..Route::default()
        });
        section.routes.last_mut().expect("it was just added")
    }
}

impl Route {
    /// The path in OpenAPI's notation.
    pub(crate) fn path(&self) -> String {
        format!("/{}", self.segments.join("/").replace('*', ""))
    }

    pub(crate) fn has_parameter(&self, name: &str) -> bool {
        self.parameters.iter().any(|it| it.name == name)
    }

    pub(super) fn handler<F>(
        &mut self,
        handler: impl Fn(RequestContext) -> F + Send + Sync + 'static,
    ) -> &mut Self
    where
        F: Future<Output: IntoResponse> + Send + 'static,
    {
        self.handler = Some(Box::new(move |request| {
            handler(request)
                .map(|output| output.into_response())
                .boxed()
        }));
        self
    }

    /// For a handler that takes the extractors of axum.
    pub(super) fn axum_handler<T>(
        &mut self,
        handler: impl axum::handler::Handler<T, MasterContext>,
    ) -> &mut Self {
        self.handler(move |request| {
            handler.clone().call(
                Request::from_parts(request.head, Body::from(request.body)),
                request.cx,
            )
        })
    }

    pub(super) fn access(&mut self, access: RouteAccess) -> &mut Self {
        self.access = access;
        self
    }

    pub(super) fn effect(&mut self, effect: RouteEffect) -> &mut Self {
        self.effect = effect;
        self
    }

    pub(super) fn matches_ambiguous_ids(&mut self) -> &mut Self {
        self.matches_ambiguous_ids = true;
        self
    }

    pub(super) fn query<T: JsonSchema>(
        &mut self,
        name: &'static str,
        description: &'static str,
    ) -> &mut Self {
        let schema = SchemaGenerator::subschema_for::<T>;
        self.parameters.push(QueryParameter {
            name,
            description,
            schema,
        });
        self
    }

    pub(super) fn takes<T: JsonSchema>(&mut self) -> &mut Self {
        self.body = Some(SchemaGenerator::subschema_for::<T>);
        self
    }

    pub(super) fn example(&mut self, body: Value) -> &mut Self {
        self.example = Some(body);
        self
    }

    pub(super) fn returns<T: JsonSchema>(&mut self, status: u16) -> &mut Self {
        self.add_response(ResponseType::json::<T>(status))
    }

    /// A response with the status 200 that has its value in one field.
    pub(super) fn returns_field<T: JsonSchema>(&mut self, name: &'static str) -> &mut Self {
        self.add_response(ResponseType {
            field: Some(name),
            ..ResponseType::json::<T>(200)
        })
    }

    pub(super) fn returns_media(&mut self, status: u16, media_type: &'static str) -> &mut Self {
        self.add_response(ResponseType {
            status,
            media_type: Some(media_type),
            ..ResponseType::default()
        })
    }

    pub(super) fn returns_nothing(&mut self, status: u16) -> &mut Self {
        self.add_response(ResponseType {
            status,
            ..ResponseType::default()
        })
    }

    fn add_response(&mut self, response: ResponseType) -> &mut Self {
        self.responses.push(response);
        self
    }
}
