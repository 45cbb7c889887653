//! Middleware that keeps a request for a dry run from every route that would carry it out.

use axum::extract::Request;
use axum::http::Uri;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use regency_api::routes;
use regency_workload::Error;

use super::{Parameters, WorkloadError};

const PARAMETER: &str = "dryRun";

/// All writes below these paths go through the write loop, which honours or refuses a dry run.
const PREVIEW_PREFIXES: [&str; 5] = [
    "/v2/apps",
    "/v2/groups",
    "/v2/tasks",
    "/v2/deployments",
    routes::JOBS,
];

pub(crate) async fn guard_dry_run(request: Request, next: Next) -> Response {
    if !request.method().is_safe()
        && let Err(error) = check_query(request.uri())
    {
        return WorkloadError::from(error).into_response();
    }
    next.run(request).await
}

pub(super) fn unsupported() -> Error {
    Error::Parameter(format!(
        "'{PARAMETER}' is only for PUT /regency/jobs and for changes of apps and groups; nothing was changed"
    ))
}

fn check_query(uri: &Uri) -> Result<(), Error> {
    let Some(query) = uri.query() else {
        return Ok(());
    };
    let refusal = |fault: &str| {
        Err(Error::Parameter(format!(
            "{fault}; nothing was changed; for a preview, write {PARAMETER}=true"
        )))
    };
    let parameters = Parameters::from_uri(uri)?;
    if let Some(name) = parameters.names().find(|name| is_misspelling(name)) {
        return refusal(&format!("unknown parameter '{name:.100}'"));
    }
    if query.split('&').any(|pair| pair == PARAMETER) {
        return refusal(&format!("'{PARAMETER}' has no value"));
    }
    let is_dry_run = parameters.flag(PARAMETER, false)?;
    if !is_dry_run
        && parameters
            .all(PARAMETER)
            .any(|value| value.eq_ignore_ascii_case("true"))
    {
        return refusal(&format!("'{PARAMETER}' is both false and true"));
    }
    if is_dry_run
        && !PREVIEW_PREFIXES
            .iter()
            .any(|prefix| uri.path().starts_with(prefix))
    {
        return Err(unsupported());
    }
    Ok(())
}

/// Whether a name differs from the parameter's only in case and punctuation.
fn is_misspelling(name: &str) -> bool {
    let letters: String = name.chars().filter(|it| it.is_alphanumeric()).collect();
    name != PARAMETER && letters.eq_ignore_ascii_case(PARAMETER)
}
