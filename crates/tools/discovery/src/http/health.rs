//! `GET /health`: the age of the list, and all current problems.
//!
//! The *list* is this process's copy of the endpoints that the masters publish.

use std::time::Instant;

use axum::Json;
use axum::http::StatusCode;
use serde::Serialize;

use super::context::SharedContext;
use crate::table::Table;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum ListStatus {
    Current,
    /// No master has confirmed the list for `--stale-after`, or it was loaded from disk and none has confirmed it yet.
    Stale,
    NoList,
}

#[derive(Debug, Serialize)]
pub(super) struct HealthReport {
    status: ListStatus,
    cluster: Option<String>,
    index: Option<u64>,
    endpoints: Option<usize>,
    master: Option<String>,
    silence_ms: u128,
    problems: Vec<String>,
}

pub(super) async fn report(context: SharedContext) -> (StatusCode, Json<HealthReport>) {
    let now = Instant::now();
    let table = context.state.table();
    let table = table.as_deref();
    let mut problems = context.state.forwarder.problems();
    problems.extend(table.into_iter().flat_map(framework_name_problems));
    let health = context.state.health();
    problems.extend(health.failures());
    problems.extend(health.store_problem.clone());
    let (code, status) = match table {
        Some(_) if health.confirmed_by.is_some() && health.stale_reason(now).is_none() => {
            (StatusCode::OK, ListStatus::Current)
        }
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, ListStatus::Stale),
        None => (StatusCode::SERVICE_UNAVAILABLE, ListStatus::NoList),
    };
    let report = HealthReport {
        status,
        cluster: table.map(|table| table.cluster.clone()),
        index: table.map(|table| table.index),
        endpoints: table.map(|table| table.tasks.n_endpoints),
        master: health.confirmed_by.clone(),
        silence_ms: health.time_since_confirmation(now).as_millis(),
        problems,
    };
    (code, Json(report))
}

/// One problem for each framework whose name cannot be used in DNS.
fn framework_name_problems(table: &Table) -> impl Iterator<Item = String> {
    let unnamed = table
        .hosts
        .frameworks()
        .filter(|framework| table.hosts.domain(framework).is_none());
    unnamed.map(|framework| format!("framework {} has no DNS names: its name {:?} is reserved, too long or without letters and digits", framework.id, framework.name))
}
