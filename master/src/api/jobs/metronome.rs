//! The handlers of Metronome's routes (its file `api/src/main/resources/routes`), with the status codes of its controllers.
//!
//! Metronome is the job scheduler of DC/OS. An `Embed` selects the optional parts of a job in a response.
//!
//! With `Embed::first_release`, the response suits clients of Metronome's first release: it omits the dependencies
//! between jobs, and spells the constraint operator `IS` as `EQ`. The handlers infer from each request whether it may
//! come from such a client.

use axum::http::StatusCode;
use axum::response::Response;
use regency_api::jobs::Submission;
use regency_jobs::JobId;
use regency_jobs::request::{Request, ResponseSubject};
use regency_jobs::view::metronome::Embed;
use regency_workload::Error;
use serde_json::{Value, json};

use crate::api::workload::{RequestContext, WorkloadError, reply};

type Reply = Result<Response, WorkloadError>;

pub(in crate::api) async fn create(request: RequestContext) -> Reply {
    store_job(&request, Request::Create, StatusCode::CREATED).await
}

/// Changes a job. The route chooses `change`: `Request::Update`, or `Request::UpdateScheduled` for a job together with
/// its schedules.
pub(in crate::api) async fn update(
    request: RequestContext,
    change: fn(JobId, Value) -> Request,
) -> Reply {
    let job = request.job_id()?;
    store_job(&request, |body| change(job, body), StatusCode::OK).await
}

/// Responds with the stored job, and with its schedules if the request had any.
async fn store_job(
    request: &RequestContext,
    change: impl FnOnce(Value) -> Request,
    status: StatusCode,
) -> Reply {
    let body = request.json()?;
    let embed = Embed {
        schedules: body.get("schedules").is_some(),
        // A client that sends `dependencies` knows a later release. Any other client may not.
        first_release: body.get("dependencies").is_none(),
        ..Embed::default()
    };
    let ResponseSubject::Jobs(applied) = request.write_jobs(change(body)).await? else {
        unreachable!("a request that stores jobs names them");
    };
    let job = super::parse_id("Job", &applied.jobs[0].id)?;
    let resource = request.view_jobs(|view| view.metronome_job(&job, embed))?;
    Ok(reply::json(status, resource))
}

pub(in crate::api) async fn remove(request: RequestContext) -> Reply {
    let embed = request.embed()?;
    let job = request.job_id()?;
    // A retried request finds the job gone, and returns only its id. Any other error also fails the removal below.
    let removed_job = request
        .view_jobs(|view| view.metronome_job(&job, embed))
        .unwrap_or_else(|_| json!({"id": job}));
    request.write_jobs(request.job_removal()?).await?;
    Ok(reply::json(StatusCode::OK, removed_job))
}

pub(in crate::api) async fn create_schedule(request: RequestContext) -> Reply {
    let job = request.job_id()?;
    let body = request.json()?;
    let name = body["id"].as_str().ok_or_else(|| {
        Error::invalid("/", "must be one schedule: an object with 'id' and 'cron'")
    })?;
    let schedule = JobId::new(name).map_err(|reason| Error::invalid("/id", reason))?;
    request
        .write_jobs(Request::CreateSchedule(job.clone(), body))
        .await?;
    let resource = request.view_jobs(|view| view.metronome_schedules(&job, Some(&schedule)))?;
    Ok(reply::json(StatusCode::CREATED, resource))
}

pub(in crate::api) async fn update_schedule(request: RequestContext) -> Reply {
    let job = request.job_id()?;
    let schedule = request.schedule_id()?;
    let change = Request::UpdateSchedule(job.clone(), schedule.clone(), request.json()?);
    request.write_jobs(change).await?;
    let resource = request.view_jobs(|view| view.metronome_schedules(&job, Some(&schedule)))?;
    Ok(reply::json(StatusCode::OK, resource))
}

pub(in crate::api) async fn remove_schedule(request: RequestContext) -> Result<(), WorkloadError> {
    let change = Request::RemoveSchedule(request.job_id()?, request.schedule_id()?);
    request.write_jobs(change).await.map(drop)
}

pub(in crate::api) async fn start_run(request: RequestContext) -> Reply {
    let change = Request::Submit(request.job_id()?, Submission::default());
    change_run(&request, change, StatusCode::CREATED).await
}

pub(in crate::api) async fn stop_run(request: RequestContext) -> Reply {
    let change = Request::Stop(request.job_id()?, request.run_id());
    change_run(&request, change, StatusCode::OK).await
}

async fn change_run(request: &RequestContext, change: Request, status: StatusCode) -> Reply {
    let ResponseSubject::Run(key) = request.write_jobs(change).await? else {
        unreachable!("a request for a run names it");
    };
    let run = request.view_jobs(|view| view.metronome_runs(&key.job, Some(&key.id)))?;
    Ok(reply::json(status, run))
}

impl RequestContext {
    pub(in crate::api) fn embed(&self) -> Result<Embed, Error> {
        let parameters = &self.parameters;
        let mut embed = Embed {
            // The client dcos-metronome from PyPI needs the old form. It is recognized by this parameter, which
            // Metronome itself ignores.
            first_release: parameters.text("historySummary").is_some(),
            ..Embed::default()
        };
        for word in parameters
            .all("embed")
            .flat_map(|it| it.split_terminator(','))
        {
            let flag = match word {
                "activeRuns" => &mut embed.active_runs,
                "schedules" => &mut embed.schedules,
                "history" => &mut embed.history,
                "historySummary" => &mut embed.history_summary,
                _ => {
                    return Err(Error::Parameter(format!(
                        "'embed' is '{word}'; expected activeRuns, schedules, history or historySummary"
                    )));
                }
            };
            *flag = true;
        }
        Ok(embed)
    }
}
