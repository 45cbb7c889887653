//! The routes of jobs, in our API and in Metronome's, and of pools.
//!
//! Each route begins with `METHOD PATH ID`, where the id names its function in generated clients.

use regency_api::jobs::{
    Applied, AppliedJob, Backfill, Backfilled, JobList, JobStatus, PrunedJob, Run, RunList,
    StartedRuns, Stopped, Submission, Workflow,
};
use regency_api::pools::{BudgetList, BudgetSettings, Pool, PoolList, PoolSettings};
use regency_jobs::request::Request;
use regency_jobs::spec::{JobSpec, Schedule};
use regency_jobs::view::View;
use regency_jobs::view::bodies::{MetronomeJob, MetronomeRun, MetronomeSchedule};
use regency_workload::Error;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::table::{Route, RouteEffect, RouteTable};
use crate::access::route::RouteAccess::{Operator, Workload};
use crate::api::jobs::{metronome, native, pools};
use crate::api::workload::RequestContext;

const DRY_RUN: &str = "Change nothing.";
const PLAN: &str = "With dryRun, also return the changed fields, and whether a run fits.";
const STOP_RUNS: &str = "Stop its unfinished runs instead of refusing.";
const EMBED: &str = "activeRuns, schedules, history or historySummary.";
const FORCE: &str = "Override the checks against present use.";

impl Route {
    /// Sets a handler that commits the change which `parse` takes from the request.
    fn writes_jobs(&mut self, parse: fn(&RequestContext) -> Result<Request, Error>) -> &mut Self {
        self.handler(move |request| native::write(request, parse))
    }

    /// Sets a handler that responds with the result of `read`, as JSON.
    fn reads_jobs<T: Serialize + Send + 'static>(
        &mut self,
        read: fn(&RequestContext, &View<'_>) -> Result<T, Error>,
    ) -> &mut Self {
        self.handler(move |request| async move { request.read_jobs(read).await.map(axum::Json) })
    }
}

pub(super) fn add_routes(api: &mut RouteTable) {
    add_native_routes(api);
    add_metronome_routes(api);
    add_pool_routes(api);
}

fn add_native_routes(api: &mut RouteTable) {
    api.section(
        "jobs",
        Workload,
        "Batch jobs and their runs. A run may be named `latest`.",
    );
    api.add("GET /regency/jobs list_jobs", "List jobs")
        .reads_jobs(native::jobs)
        .query::<String>("application", "Only those of this application.")
        .returns::<JobList>(200);
    api.add(
        "PUT|POST /regency/jobs apply_jobs",
        "Create or change jobs, all or none",
    )
    .writes_jobs(
        |request| match request.parameters.bool_or("force", false)? {
            true => Ok(Request::TakeOver(request.json()?)),
            false => Ok(Request::Apply(request.json()?)),
        },
    )
    .query::<bool>("force", "Also replace jobs of another application.")
    .accepts_if_last_apply()
    .query::<bool>("dryRun", DRY_RUN)
    .query::<bool>("plan", PLAN)
    .takes::<Vec<JobSpec>>()
    .returns::<Applied>(200);
    api.add(
        "GET /regency/jobs/{job} get_job",
        "Get a job with its last runs",
    )
    .handler(native::job)
    .returns::<JobStatus>(200);
    api.add(
        "PUT /regency/jobs/{job} apply_job",
        "Create or change a job",
    )
    .writes_jobs(|request| Ok(Request::Apply(request.job_definition()?)))
    .query::<bool>("plan", PLAN)
    .query::<bool>("dryRun", DRY_RUN)
    .takes::<JobSpec>()
    .returns::<Applied>(200);
    api.add("DELETE /regency/jobs/{job} remove_job", "Remove a job")
        .writes_jobs(RequestContext::job_removal)
        .query::<bool>("stopCurrentJobRuns", STOP_RUNS)
        .returns::<Stopped>(200);
    api.add(
        "POST /regency/jobs/{job}/prune prune_job",
        "Remove a job of an application; while runs are unfinished, only its schedules",
    )
    .writes_jobs(|request| {
        let PrunedJob { application } = request.typed_body()?;
        Ok(Request::Prune(request.job_id()?, application))
    })
    .example(json!({"application": "site"}))
    .takes::<PrunedJob>()
    .accepts_if_last_apply()
    .returns::<Stopped>(200);
    api.add("POST /regency/jobs/{job}/stop stop_job", "Stop all runs")
        .writes_jobs(|request| Ok(Request::StopAll(request.job_id()?)))
        .returns::<Stopped>(200);
    api.add(
        "POST /regency/jobs/{job}/give-up give_up_runs",
        "Take back its runs that are unknown in a peer; they may run twice",
    )
    .query::<String>("run", "Only this run.")
    .writes_jobs(|request| {
        Ok(Request::GiveUp(
            request.job_id()?,
            request.parameters.text("run").as_deref().map(Into::into),
        ))
    })
    .returns::<Stopped>(200);
    api.add(
        "POST /regency/jobs/{job}/pause pause_job",
        "Let its schedules start nothing",
    )
    .writes_jobs(|request| Ok(Request::Pause(request.job_id()?)))
    .returns::<AppliedJob>(200);
    api.add(
        "POST /regency/jobs/{job}/resume resume_job",
        "Let its schedules go on from now",
    )
    .writes_jobs(|request| Ok(Request::Resume(request.job_id()?)))
    .returns::<AppliedJob>(200);
    api.add(
        "POST /regency/jobs/{job}/backfill backfill_job",
        "Start runs for past due times",
    )
    .writes_jobs(native::parse_backfill)
    .query::<bool>("dryRun", DRY_RUN)
    .example(json!({"from": "2024-02-28", "to": "2024-03-01"}))
    .takes::<Backfill>()
    .returns::<Backfilled>(200);
    api.add("GET /regency/jobs/{job}/runs list_runs", "List runs")
        .reads_jobs(native::runs)
        .query::<u32>("offset", "The runs to skip.")
        .query::<u32>("limit", "Up to 1,000; 20 by default.")
        .returns::<RunList>(200);
    api.add("POST /regency/jobs/{job}/runs submit_run", "Start a run")
        .writes_jobs(native::parse_submission)
        .effect(RouteEffect::Submission)
        .takes::<Submission>()
        .returns::<Workflow>(201);
    api.add("GET /regency/jobs/{job}/runs/{run} get_run", "Get a run")
        .handler(native::run)
        .returns::<Run>(200);
    api.add(
        "GET /regency/jobs/{job}/runs/{run}/workflow get_workflow",
        "Get all runs that started with it",
    )
    .handler(native::workflow)
    .returns::<Workflow>(200);
    api.add(
        "POST /regency/jobs/{job}/runs/{run}/stop stop_run",
        "Stop a run",
    )
    .writes_jobs(|request| Ok(Request::Stop(request.job_id()?, request.run_id())))
    .returns::<Workflow>(200);
    api.add(
        "POST /regency/jobs/{job}/runs/{run}/retry retry_run",
        "Repeat what has failed",
    )
    .writes_jobs(|request| Ok(Request::Retry(request.job_id()?, request.run_id())))
    .returns::<Workflow>(200);
    api.add(
        "POST /regency/jobs/{job}/runs/{run}/release release_run",
        "Let held runs go on after a restore",
    )
    .writes_jobs(|request| Ok(Request::Release(request.job_id()?, request.run_id())))
    .returns::<Workflow>(200);
    api.add(
        "POST /regency/runs start_jobs",
        "Store jobs and start a run of each, all or none",
    )
    .writes_jobs(|request| Ok(Request::ApplyAndStart(request.json()?)))
    .example(json!([{"id": "report", "run": {"cmd": "true", "removeAfterSeconds": 3600}}]))
    .takes::<Vec<JobSpec>>()
    .returns::<StartedRuns>(201);
}

fn add_metronome_routes(api: &mut RouteTable) {
    api.section(
        "metronome",
        Workload,
        "The same jobs, with the API of Metronome.",
    );
    api.add("GET /v1/jobs v1_list_jobs", "List jobs")
        .reads_jobs(|request, view| Ok(view.metronome_jobs(request.embed()?)))
        .query::<Vec<String>>("embed", EMBED)
        .returns::<Vec<MetronomeJob<'_>>>(200);
    api.add("POST /v1/jobs v1_create_job", "Create a job")
        .handler(metronome::create)
        .takes::<JobSpec>()
        .returns::<MetronomeJob<'_>>(201);
    api.add("GET /v1/jobs/{job} v1_get_job", "Get a job")
        .reads_jobs(|request, view| view.metronome_job(&request.job_id()?, request.embed()?))
        .query::<Vec<String>>("embed", EMBED)
        .returns::<MetronomeJob<'_>>(200);
    api.add("PUT /v1/jobs/{job} v1_update_job", "Change a job")
        .handler(|request| metronome::update(request, Request::Update))
        .takes::<JobSpec>()
        .returns::<MetronomeJob<'_>>(200);
    api.add("DELETE /v1/jobs/{job} v1_remove_job", "Remove a job")
        .handler(metronome::remove)
        .query::<bool>("stopCurrentJobRuns", STOP_RUNS)
        .returns_field::<String>("id");
    api.add(
        "GET /v1/jobs/{job}/schedules v1_list_schedules",
        "List schedules",
    )
    .reads_jobs(|request, view| view.metronome_schedules(&request.job_id()?, None))
    .returns::<Vec<MetronomeSchedule>>(200);
    api.add(
        "POST /v1/jobs/{job}/schedules v1_create_schedule",
        "Add a schedule",
    )
    .handler(metronome::create_schedule)
    .takes::<Schedule>()
    .returns::<MetronomeSchedule>(201);
    api.add(
        "GET /v1/jobs/{job}/schedules/{schedule} v1_get_schedule",
        "Get a schedule",
    )
    .reads_jobs(|request, view| {
        view.metronome_schedules(&request.job_id()?, Some(&request.schedule_id()?))
    })
    .returns::<MetronomeSchedule>(200);
    api.add(
        "PUT /v1/jobs/{job}/schedules/{schedule} v1_update_schedule",
        "Change a schedule",
    )
    .handler(metronome::update_schedule)
    .takes::<Schedule>()
    .returns::<MetronomeSchedule>(200);
    api.add(
        "DELETE /v1/jobs/{job}/schedules/{schedule} v1_remove_schedule",
        "Remove a schedule",
    )
    .handler(metronome::remove_schedule)
    .returns_nothing(200);
    api.add(
        "GET /v1/jobs/{job}/runs v1_list_runs",
        "List unfinished runs",
    )
    .reads_jobs(|request, view| view.metronome_runs(&request.job_id()?, None))
    .returns::<Vec<MetronomeRun<'_>>>(200);
    api.add("POST /v1/jobs/{job}/runs v1_start_run", "Start a run")
        .handler(metronome::start_run)
        .effect(RouteEffect::Submission)
        .returns::<MetronomeRun<'_>>(201);
    api.add("GET /v1/jobs/{job}/runs/{run} v1_get_run", "Get a run")
        .reads_jobs(|request, view| {
            view.metronome_runs(&request.job_id()?, Some(&request.run_id()))
        })
        .returns::<MetronomeRun<'_>>(200);
    api.add(
        "POST /v1/jobs/{job}/runs/{run}/actions/stop v1_stop_run",
        "Stop a run",
    )
    .handler(metronome::stop_run)
    .returns::<MetronomeRun<'_>>(200);
    api.add("GET /v1/queue v1_get_queue", "List the runs that wait")
        .reads_jobs(|_, view| Ok(view.metronome_queue()))
        .returns::<Vec<Map<String, Value>>>(200);
    api.add(
        "POST /v0/scheduled-jobs v0_create_job",
        "Create a job with its schedules",
    )
    .handler(metronome::create)
    .example(json!({"id": "report", "run": {"cmd": "true"}}))
    .takes::<JobSpec>()
    .returns::<MetronomeJob<'_>>(201);
    api.add(
        "PUT /v0/scheduled-jobs/{job} v0_update_job",
        "Change a job with its schedules",
    )
    .handler(|request| metronome::update(request, Request::UpdateScheduled))
    .example(json!({"id": "report", "run": {"cmd": "true"}}))
    .takes::<JobSpec>()
    .returns::<MetronomeJob<'_>>(200);
}

fn add_pool_routes(api: &mut RouteTable) {
    api.section(
        "pools",
        Operator,
        "Shares of the cluster. PATCH is the same as PUT.",
    );
    api.add("GET /regency/pools list_pools", "List pools")
        .handler(pools::list)
        .returns::<PoolList>(200);
    api.add("GET /regency/pools/{*name} get_pool", "Get a pool")
        .handler(pools::get)
        .returns::<Pool>(200);
    api.add(
        "PUT|PATCH /regency/pools/{*name} set_pool",
        "Create or change a pool",
    )
    .handler(pools::set)
    .query::<bool>("force", FORCE)
    .takes::<PoolSettings>()
    .returns::<Pool>(200);
    api.add("DELETE /regency/pools/{*name} remove_pool", "Remove a pool")
        .handler(pools::remove)
        .query::<bool>("force", FORCE)
        .returns::<PoolList>(200);
    api.add("GET /regency/budgets list_budgets", "List budgets")
        .handler(pools::list_budgets)
        .returns::<BudgetList>(200);
    api.add(
        "PUT|PATCH /regency/budgets/{*principal} set_budget",
        "Create or change a budget",
    )
    .handler(pools::set_budget)
    .takes::<BudgetSettings>()
    .returns::<BudgetList>(200);
    api.add(
        "DELETE /regency/budgets/{*principal} remove_budget",
        "Remove a budget",
    )
    .handler(pools::remove_budget)
    .returns::<BudgetList>(200);
}
