//! Read consistency of the operator API: stale reads, read barriers and minimum indexes.
//!
//! A plain read returns what this master has applied. A follower may lag, but no master goes back in time. Every
//! response carries the index of its last entry, and its maximum age.
//!
//! - `?consistent=true`, or the header `X-Regency-Consistent: true`, waits for a read barrier: the
//!   answer includes every write that was answered anywhere before the request arrived.
//! - `X-Regency-Min-Index: N` waits until entry N is applied here. A client that sends the
//!   highest index it has seen never goes back in time, whichever masters it asks.

use std::time::Duration;

use axum::http::request::Parts;

use super::authorized::Operator;
use super::error::OperatorError;
use super::parameters::Parameters;
use super::{OperatorContext, OwnedView};
use crate::access::view_filter::ViewFilter;
use crate::api::read_pool::spawn_on_read_pool;

/// Response header: the index of the last entry in the response.
pub const INDEX_HEADER: &str = "x-regency-index";
/// Response header: the maximum age of the data, in milliseconds. Absent if unknown.
pub const AGE_HEADER: &str = "x-regency-age-ms";
/// Request header: the entry that the response must include.
pub const MIN_INDEX_HEADER: &str = "x-regency-min-index";
/// Request header: whether the response must include every write acknowledged before.
pub const CONSISTENT_HEADER: &str = "x-regency-consistent";

/// Longest a request waits for its minimum index.
pub const MIN_INDEX_WAIT_MAX: Duration = Duration::from_secs(5);

/// The state that the caller may read, as fresh as the request demands.
pub(super) async fn view_for_caller<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    parameters: &Parameters,
) -> Result<OwnedView, OperatorError> {
    filtered_view(ViewFilter::for_caller(&cx.caller), cx, parts, parameters).await
}

/// Like [`view_for_caller`], with a given filter.
pub(super) async fn filtered_view<C: OperatorContext>(
    filter: ViewFilter,
    cx: &Operator<C>,
    parts: &Parts,
    parameters: &Parameters,
) -> Result<OwnedView, OperatorError> {
    let consistent = wants_consistent(parts, parameters)?;
    let min_index = min_index(parts)?;
    cx.ready()?;
    if consistent {
        cx.barrier().await?;
    }
    if let Some(index) = min_index {
        cx.wait_applied(index, MIN_INDEX_WAIT_MAX).await?;
    }
    let mut view = cx.view();
    if filter.hides_nothing() {
        return Ok(view);
    }
    let filtered = spawn_on_read_pool(move || {
        filter.filter(&mut view.state, &mut view.local, &mut view.identity);
        view
    });
    filtered.await.map_err(|error| {
        tracing::error!(%error, "cannot filter state");
        OperatorError::Failed("cannot filter the state")
    })
}

fn wants_consistent(parts: &Parts, parameters: &Parameters) -> Result<bool, OperatorError> {
    let setting = match parameters.get("consistent") {
        Some(text) => Some(("consistent", text.as_str())),
        None => parts
            .headers
            .get(CONSISTENT_HEADER)
            .map(|value| (CONSISTENT_HEADER, value.to_str().unwrap_or("?"))),
    };
    match setting {
        None | Some((_, "false")) => Ok(false),
        Some((_, "true")) => Ok(true),
        Some((name, other)) => Err(OperatorError::Malformed(format!(
            "'{name}' is 'true' or 'false', not '{other}'"
        ))),
    }
}

fn min_index(parts: &Parts) -> Result<Option<u64>, OperatorError> {
    let Some(value) = parts.headers.get(MIN_INDEX_HEADER) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or("?");
    match text.parse() {
        Ok(index) => Ok(Some(index)),
        Err(_) => Err(OperatorError::Malformed(format!(
            "'{MIN_INDEX_HEADER}' is the index of an entry, not '{text}'"
        ))),
    }
}
