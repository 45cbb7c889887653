//! The legacy read endpoints: `/state`, `/slaves`, `/frameworks`, `/tasks`, `/roles`, `/metrics/snapshot` and others.
//!
//! Any method reads, as in Mesos: some clients POST to them.

use std::io;

use axum::Router;
use axum::body::Body;
use axum::http::Response;
use axum::http::request::Parts;
use axum::routing::any;
use regency_auth::Action;
use regency_telemetry::SystemStats;

use super::authorized::Operator;
use super::consistency::view_for_caller;
use super::error::OperatorError;
use super::jsonp::JsonpCallback;
use super::parameters::{Parameters, parse_query};
use super::reply::{ok_with_body, with_index_and_age};
use super::{OperatorContext, OwnedView, route_with_aliases};
use crate::api::read_pool::encoding_failed;
use crate::api::streamed_body::{BodyWriter, streamed_body};
use crate::flags::duration::duration;
use crate::query::legacy::{self, TaskOrder, TasksQuery};
use crate::query::{View, metrics};

#[derive(Debug, Clone, Copy)]
enum Endpoint {
    Listing(Listing),
    Version,
    Flags,
    MetricsSnapshot,
}

/// An endpoint whose answer grows with the cluster.
#[derive(Debug, Clone, Copy)]
enum Listing {
    State,
    StateSummary,
    Slaves,
    Frameworks,
    Tasks,
    Roles,
    Registry,
    OfferConstraintsDebug,
}

const ENDPOINTS: [(&str, Endpoint); 12] = [
    ("/state", Endpoint::Listing(Listing::State)),
    ("/state-summary", Endpoint::Listing(Listing::StateSummary)),
    ("/slaves", Endpoint::Listing(Listing::Slaves)),
    ("/frameworks", Endpoint::Listing(Listing::Frameworks)),
    ("/tasks", Endpoint::Listing(Listing::Tasks)),
    ("/roles", Endpoint::Listing(Listing::Roles)),
    (
        "/registrar(1)/registry",
        Endpoint::Listing(Listing::Registry),
    ),
    // The same path, percent-encoded.
    (
        "/registrar%281%29/registry",
        Endpoint::Listing(Listing::Registry),
    ),
    (
        "/allocator/offer_constraints_debug",
        Endpoint::Listing(Listing::OfferConstraintsDebug),
    ),
    ("/version", Endpoint::Version),
    ("/flags", Endpoint::Flags),
    ("/metrics/snapshot", Endpoint::MetricsSnapshot),
];

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    ENDPOINTS.iter().fold(router, |router, (path, endpoint)| {
        let endpoint = *endpoint;
        route_with_aliases(router, path, || {
            any(move |cx: Operator<C>, parts: Parts| async move {
                read(&cx, endpoint, &parts).await
            })
        })
    })
}

async fn read<C: OperatorContext>(
    cx: &Operator<C>,
    endpoint: Endpoint,
    parts: &Parts,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(parts)?;
    let callback = JsonpCallback::from_parameters(&parameters)?;
    // All but the listings describe the process and do not wait for the state: monitoring must see a master that is not
    // ready.
    match endpoint {
        Endpoint::Version => {
            let owned = cx.view();
            let response = callback.respond_with(&legacy::version(&owned.view()));
            Ok(with_index_and_age(response, &owned))
        }
        Endpoint::Flags => {
            cx.caller.authorize(Action::ViewFlags, None)?;
            let owned = cx.view();
            let response = callback.respond_with(&legacy::flags(&owned.view()));
            Ok(with_index_and_age(response, &owned))
        }
        Endpoint::MetricsSnapshot => {
            cx.caller
                .authorize(Action::GetEndpoints, Some("/metrics/snapshot"))?;
            if let Some(text) = parameters.get("timeout") {
                // The timeout is only validated, since no metric needs a wait.
                duration(text).map_err(|error| {
                    OperatorError::Malformed(format!("'timeout' is a time, not '{text}': {error}"))
                })?;
            }
            let owned = view_with_metrics(cx);
            let response = callback.respond_with(&metrics::snapshot(&owned.view()));
            Ok(with_index_and_age(response, &owned))
        }
        Endpoint::Listing(listing) => {
            stream_listing(cx, listing, parts, parameters, callback).await
        }
    }
}

async fn stream_listing<C: OperatorContext>(
    cx: &Operator<C>,
    listing: Listing,
    parts: &Parts,
    parameters: Parameters,
    callback: JsonpCallback,
) -> Result<Response<Body>, OperatorError> {
    let view = view_for_caller(cx, parts, &parameters).await?;
    let head = with_index_and_age(ok_with_body(callback.media_type(), Body::empty()), &view);
    let body_stream = streamed_body(&parts.extensions, move |out| {
        write_listing(listing, &view.view(), &parameters, &callback, out)
    });
    Ok(match body_stream.await {
        Some(body_stream) => head.map(|_| body_stream),
        None => encoding_failed(),
    })
}

fn write_listing(
    listing: Listing,
    view: &View<'_>,
    parameters: &Parameters,
    callback: &JsonpCallback,
    out: &mut BodyWriter,
) -> io::Result<()> {
    let parameter = |name| parameters.get(name).map(String::as_str);
    match listing {
        Listing::State => callback.write(out, &legacy::state(view)),
        Listing::StateSummary => callback.write(out, &legacy::summary(view)),
        Listing::Slaves => callback.write(out, &legacy::slaves(view, parameter("slave_id"))),
        Listing::Frameworks => {
            callback.write(out, &legacy::frameworks(view, parameter("framework_id")))
        }
        Listing::Tasks => callback.write(out, &legacy::tasks(view, &tasks_query(parameters))),
        Listing::Roles => callback.write(out, &legacy::roles(view)),
        Listing::Registry => callback.write(out, &legacy::registry(view)),
        Listing::OfferConstraintsDebug => {
            callback.write(out, &legacy::offer_constraints_debug(view))
        }
    }
}

/// The current view, with this process' counters and system metrics.
pub(super) fn view_with_metrics<C: OperatorContext>(cx: &Operator<C>) -> OwnedView {
    let mut view = cx.view();
    view.local.process_metrics = cx.mesos_counters();
    // What cannot be measured is left out.
    if let Ok(system_stats) = SystemStats::measure() {
        view.local
            .process_metrics
            .extend(system_stats.mesos_metrics());
    }
    let n_subscribers = cx.events().n_streams() as f64;
    let key = "master/operator_event_stream_subscribers";
    view.local
        .process_metrics
        .insert(key.to_owned(), n_subscribers);
    view
}

/// The parameters of `/tasks`. Invalid values are ignored, as in Mesos.
fn tasks_query(parameters: &Parameters) -> TasksQuery {
    let number = |name: &str, default: usize| {
        let value = parameters.get(name).and_then(|text| text.parse().ok());
        // A negative value means unlimited: the Mesos CLI requests all tasks with -1.
        value.map_or(default, |n: i32| usize::try_from(n).unwrap_or(usize::MAX))
    };
    let default = TasksQuery::default();
    TasksQuery {
        limit: number("limit", default.limit),
        offset: number("offset", default.offset),
        order: match parameters.get("order").map(String::as_str) {
            Some("asc") => TaskOrder::Ascending,
            _ => TaskOrder::Descending,
        },
        framework_id: parameters.get("framework_id").cloned(),
        task_id: parameters.get("task_id").cloned(),
    }
}
