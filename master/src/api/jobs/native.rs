//! The handlers of `/regency/jobs`. The types of their bodies are in [`regency_api::jobs`].
//!
//! A *run* is one execution of a job. A *workflow* is the runs that started together because their jobs depend on each
//! other. A *backfill* starts runs for past due times of a schedule.
//!
//! If a read of a job, run or workflow has the parameter `progress`, `add_progress` adds to each running attempt the last
//! line of the file `progress` in its sandbox.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use regency_api::jobs::{JobList, JobStatus, Run, RunList, StartedRuns, Submission, Workflow};
use regency_jobs::request::{Request, ResponseSubject};
use regency_jobs::view::View;
use regency_workload::Error;
use regency_workload::json::deserialize_with_path;

use crate::api::workload::{RequestContext, WorkloadError};

/// The runs on a page if the request names no `limit`, and the most that it may name.
const PAGE_DEFAULT: usize = 20;
const PAGE_MAX: usize = 1_000;

type Reply<T> = Result<Json<T>, WorkloadError>;

pub(in crate::api) fn jobs(request: &RequestContext, view: &View<'_>) -> Result<JobList, Error> {
    let mut list = view.jobs();
    if let application @ Some(_) = request.parameters.text("application") {
        list.jobs.retain(|job| job.application == application);
    }
    Ok(list)
}

pub(in crate::api) async fn job(request: RequestContext) -> Reply<JobStatus> {
    let mut status = request
        .read_jobs(|request, view| view.job(&request.job_id()?))
        .await?;
    request.add_progress(&mut status.runs).await?;
    Ok(Json(status))
}

pub(in crate::api) async fn run(request: RequestContext) -> Reply<Run> {
    let mut run = request
        .read_jobs(|request, view| view.run(&request.job_id()?, &request.run_id()))
        .await?;
    request.add_progress(std::slice::from_mut(&mut run)).await?;
    Ok(Json(run))
}

pub(in crate::api) async fn workflow(request: RequestContext) -> Reply<Workflow> {
    let mut workflow = request
        .read_jobs(|request, view| view.workflow(&request.job_id()?, &request.run_id()))
        .await?;
    request.add_progress(&mut workflow.runs).await?;
    Ok(Json(workflow))
}

pub(in crate::api) fn runs(request: &RequestContext, view: &View<'_>) -> Result<RunList, Error> {
    let number_parameter = |name, default, max| {
        let Some(text) = request.parameters.text(name) else {
            return Ok(default);
        };
        let number = text.parse().ok().filter(|number| *number <= max);
        number.ok_or_else(|| {
            Error::Parameter(format!(
                "'{name}' is '{text}'; expected a whole number up to {max}"
            ))
        })
    };
    view.runs(
        &request.job_id()?,
        number_parameter("offset", 0, usize::MAX)?,
        number_parameter("limit", PAGE_DEFAULT, PAGE_MAX)?,
    )
}

pub(in crate::api) fn parse_submission(request: &RequestContext) -> Result<Request, Error> {
    let job = request.job_id()?;
    Ok(if request.body.is_empty() {
        Request::Submit(job, Submission::default())
    } else {
        Request::Submit(job, deserialize_with_path(&request.json()?)?)
    })
}

pub(in crate::api) fn parse_backfill(request: &RequestContext) -> Result<Request, Error> {
    Ok(Request::Backfill(
        request.job_id()?,
        deserialize_with_path(&request.json()?)?,
    ))
}

/// Commits the change that `parse` reads from the request, and responds with what it changed.
pub(in crate::api) async fn write(
    request: RequestContext,
    parse: fn(&RequestContext) -> Result<Request, Error>,
) -> Result<Response, WorkloadError> {
    let change = parse(&request)?;
    let status = match change {
        Request::Submit(..) | Request::ApplyAndStart(_) => StatusCode::CREATED,
        _ => StatusCode::OK,
    };
    let body = match request.write_jobs(change).await? {
        ResponseSubject::Jobs(applied) => Json(applied).into_response(),
        ResponseSubject::Job(job) => Json(job).into_response(),
        ResponseSubject::Backfilled(backfilled) => Json(backfilled).into_response(),
        ResponseSubject::Stopped(stopped) => Json(stopped).into_response(),
        // Starting, stopping or retrying a run can affect the other runs of its workflow, so all are returned.
        ResponseSubject::Run(key) => {
            Json(request.view_jobs(|view| view.workflow(&key.job, &key.id))?).into_response()
        }
        ResponseSubject::Started(keys) => {
            let runs = keys
                .iter()
                .map(|key| (key.job.to_string(), key.id.to_string()))
                .collect();
            Json(StartedRuns { runs }).into_response()
        }
        ResponseSubject::Budget(_) => unreachable!("budgets have routes of their own"),
    };
    Ok((status, body).into_response())
}
