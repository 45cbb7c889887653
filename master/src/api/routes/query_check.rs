//! Middleware that checks the query of every write. It refuses `dryRun` on routes that would ignore it and make the
//! change, and warns of unknown parameters.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, WARNING};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use regency_workload::Error;
use serde_json::{Value, json};

use super::table::{JSON, Route};
use crate::access::audit;
use crate::api::workload::{Parameters, WorkloadError};

const DRY_RUN: &str = "dryRun";
/// Adds the details of the planned changes to the response of a dry run.
const PLAN: &str = "plan";
/// The code "Miscellaneous Persistent Warning" of the `Warning` header (RFC 7234, 5.5.7).
const WARNING_CODE: u16 = 299;
/// A parameter's name is cut to this length in messages.
const QUOTED_CHARS_MAX: usize = 100;
/// The characters of a name that do not go into a header as they are.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');

pub(crate) async fn check_query(request: Request, next: Next) -> Response {
    match check_parameters(&request) {
        Ok(unknown_names) if unknown_names.is_empty() => next.run(request).await,
        Ok(unknown_names) => with_warning(next.run(request).await, &unknown_names)
            .await
            .into_response(),
        Err(error) => WorkloadError::from(error).into_response(),
    }
}

/// Checks `dryRun`, and returns the unknown parameters of a write below `/regency`. The APIs of Marathon, Metronome
/// and Mesos ignore unknown parameters, and their clients send some.
fn check_parameters(request: &Request) -> Result<Vec<String>, Error> {
    let uri = request.uri();
    if request.method().is_safe() {
        return Ok(Vec::new());
    }
    let Some(query) = uri.query() else {
        return Ok(Vec::new());
    };
    let parameters = Parameters::from_uri(uri)?;
    let route = super::find(request.method(), uri.path())
        .ok()
        .map(|route_match| route_match.route);
    check_dry_run(query, &parameters, route)?;
    let Some(regency_route) = route.filter(|route| route.segments[0] == "regency") else {
        return Ok(Vec::new());
    };
    let unknown = parameters
        .names()
        .filter(|name| ![DRY_RUN, PLAN].contains(name) && !regency_route.has_parameter(name));
    Ok(unknown
        .map(|name| {
            format!(
                "'{:.QUOTED_CHARS_MAX$}'",
                utf8_percent_encode(name, ESCAPED).to_string()
            )
        })
        .collect())
}

/// Names the unknown parameters in a header, and in the body if that is a JSON object. They are not refused, so that
/// scripts that send them keep working.
async fn with_warning(response: Response, names: &[String]) -> Result<Response, WorkloadError> {
    let warning = format!(
        "unknown parameters were ignored: {}",
        audit::abbreviated_list(names)
    );
    let (mut head, mut body) = response.into_parts();
    let header = format!("{WARNING_CODE} - \"{warning}\"");
    head.headers
        .insert(WARNING, header.parse().expect("the names are escaped"));
    if head.headers.get(CONTENT_TYPE).is_some_and(|it| it == JSON) {
        let mut bytes = to_bytes(body, usize::MAX)
            .await
            .map_err(WorkloadError::unavailable)?;
        if let Ok(mut object @ Value::Object(_)) = serde_json::from_slice(&bytes) {
            match &mut object["warnings"] {
                Value::Array(earlier) => earlier.push(warning.into()),
                none => *none = json!([warning]),
            }
            bytes = object.to_string().into();
            head.headers.remove(CONTENT_LENGTH);
        }
        body = Body::from(bytes);
    }
    Ok(Response::from_parts(head, body))
}

/// Refuses a request that seems to ask for a dry run, but would make its change.
fn check_dry_run(query: &str, parameters: &Parameters, route: Option<&Route>) -> Result<(), Error> {
    let refusal = |fault: &str| {
        Err(Error::Parameter(format!(
            "{fault}; nothing was changed; for a preview, write {DRY_RUN}=true"
        )))
    };
    if let Some(name) = parameters.names().find(|name| is_misspelled_dry_run(name)) {
        return refusal(&format!("unknown parameter '{name:.QUOTED_CHARS_MAX$}'"));
    }
    if query.split('&').any(|pair| pair == DRY_RUN) {
        return refusal(&format!("'{DRY_RUN}' has no value"));
    }
    let is_dry_run = parameters.bool_or(DRY_RUN, false)?;
    // The first value of a repeated parameter counts, so a later `true` would be ignored.
    let is_true = |value: &str| value.eq_ignore_ascii_case("true");
    if !is_dry_run && parameters.all(DRY_RUN).any(is_true) {
        return refusal(&format!("'{DRY_RUN}' is both false and true"));
    }
    if is_dry_run && !route.is_some_and(|route| route.has_parameter(DRY_RUN)) {
        return Err(Error::Parameter(format!(
            "'{DRY_RUN}' is only for PUT /regency/jobs, for backfills and for changes of apps and groups; nothing was changed"
        )));
    }
    Ok(())
}

/// Whether a name differs from `dryRun` only in case and punctuation.
fn is_misspelled_dry_run(name: &str) -> bool {
    let letters: String = name.chars().filter(|it| it.is_alphanumeric()).collect();
    name != DRY_RUN && letters.eq_ignore_ascii_case(DRY_RUN)
}
