//! The operations of jobs, in our API and in Metronome's, and of pools.

use regency_api::jobs::{Applied, JobList, JobStatus, Run, RunList, Stopped, Submission, Workflow};
use regency_api::pools::{BudgetList, BudgetSettings, Pool, PoolList, PoolSettings};
use regency_jobs::spec::{JobSpec, Schedule};
use regency_jobs::view::bodies::{MetronomeJob, MetronomeRun, MetronomeSchedule};

use super::builder::OpenApiBuilder;

const DRY_RUN: &str = "Change nothing.";
const STOP_RUNS: &str = "Stop its unfinished runs instead of refusing.";
const EMBED: &str = "activeRuns, schedules, history or historySummary.";
const FORCE: &str = "Override the checks against present use.";

pub(super) fn describe(api: &mut OpenApiBuilder) {
    native(api);
    metronome(api);
    pools(api);
}

fn native(api: &mut OpenApiBuilder) {
    api.tag(
        "jobs",
        "Batch jobs and their runs. A run may be named `latest`.",
    );
    api.add("GET /regency/jobs", "list_jobs", "List jobs")
        .returns::<JobList>(200);
    api.add(
        "PUT /regency/jobs",
        "apply_jobs",
        "Create or change jobs, all or none",
    )
    .query::<bool>("dryRun", DRY_RUN)
    .query::<bool>(
        "plan",
        "With dryRun, also return the changed fields, and whether a run fits.",
    )
    .takes::<Vec<JobSpec>>()
    .returns::<Applied>(200);
    api.add(
        "GET /regency/jobs/{job}",
        "get_job",
        "Get a job with its last runs",
    )
    .returns::<JobStatus>(200);
    api.add(
        "PUT /regency/jobs/{job}",
        "apply_job",
        "Create or change a job",
    )
    .query::<bool>("dryRun", DRY_RUN)
    .takes::<JobSpec>()
    .returns::<Applied>(200);
    api.add("DELETE /regency/jobs/{job}", "remove_job", "Remove a job")
        .query::<bool>("stopCurrentJobRuns", STOP_RUNS)
        .returns::<Stopped>(200);
    api.add("POST /regency/jobs/{job}/stop", "stop_job", "Stop all runs")
        .returns::<Stopped>(200);
    api.add("GET /regency/jobs/{job}/runs", "list_runs", "List runs")
        .query::<u32>("offset", "The runs to skip.")
        .query::<u32>("limit", "Up to 1,000; 20 by default.")
        .returns::<RunList>(200);
    api.add("POST /regency/jobs/{job}/runs", "submit_run", "Start a run")
        .takes::<Submission>()
        .returns::<Workflow>(201);
    api.add("GET /regency/jobs/{job}/runs/{run}", "get_run", "Get a run")
        .returns::<Run>(200);
    api.add(
        "GET /regency/jobs/{job}/runs/{run}/workflow",
        "get_workflow",
        "Get all runs that started with it",
    )
    .returns::<Workflow>(200);
    for (verb, summary) in [
        ("stop", "Stop a run"),
        ("retry", "Repeat what has failed"),
        ("release", "Give up attempts on unreachable agents"),
    ] {
        api.add(
            &format!("POST /regency/jobs/{{job}}/runs/{{run}}/{verb}"),
            &format!("{verb}_run"),
            summary,
        )
        .returns::<Workflow>(200);
    }
}

fn metronome(api: &mut OpenApiBuilder) {
    api.tag("metronome", "The same jobs, with the API of Metronome.");
    api.add("GET /v1/jobs", "v1_list_jobs", "List jobs")
        .query::<Vec<String>>("embed", EMBED)
        .returns::<Vec<MetronomeJob<'_>>>(200);
    api.add("POST /v1/jobs", "v1_create_job", "Create a job")
        .takes::<JobSpec>()
        .returns::<MetronomeJob<'_>>(201);
    api.add("GET /v1/jobs/{job}", "v1_get_job", "Get a job")
        .query::<Vec<String>>("embed", EMBED)
        .returns::<MetronomeJob<'_>>(200);
    api.add("PUT /v1/jobs/{job}", "v1_update_job", "Change a job")
        .takes::<JobSpec>()
        .returns::<MetronomeJob<'_>>(200);
    api.add("DELETE /v1/jobs/{job}", "v1_remove_job", "Remove a job")
        .query::<bool>("stopCurrentJobRuns", STOP_RUNS)
        .returns_field::<String>("id");
    api.add(
        "GET /v1/jobs/{job}/schedules",
        "v1_list_schedules",
        "List schedules",
    )
    .returns::<Vec<MetronomeSchedule>>(200);
    api.add(
        "POST /v1/jobs/{job}/schedules",
        "v1_create_schedule",
        "Add a schedule",
    )
    .takes::<Schedule>()
    .returns::<MetronomeSchedule>(201);
    api.add(
        "GET /v1/jobs/{job}/schedules/{schedule}",
        "v1_get_schedule",
        "Get a schedule",
    )
    .returns::<MetronomeSchedule>(200);
    api.add(
        "PUT /v1/jobs/{job}/schedules/{schedule}",
        "v1_update_schedule",
        "Change a schedule",
    )
    .takes::<Schedule>()
    .returns::<MetronomeSchedule>(200);
    api.add(
        "DELETE /v1/jobs/{job}/schedules/{schedule}",
        "v1_remove_schedule",
        "Remove a schedule",
    )
    .returns_nothing(200);
    api.add(
        "GET /v1/jobs/{job}/runs",
        "v1_list_runs",
        "List unfinished runs",
    )
    .returns::<Vec<MetronomeRun<'_>>>(200);
    api.add("POST /v1/jobs/{job}/runs", "v1_start_run", "Start a run")
        .returns::<MetronomeRun<'_>>(201);
    api.add("GET /v1/jobs/{job}/runs/{run}", "v1_get_run", "Get a run")
        .returns::<MetronomeRun<'_>>(200);
    api.add(
        "POST /v1/jobs/{job}/runs/{run}/actions/stop",
        "v1_stop_run",
        "Stop a run",
    )
    .returns::<MetronomeRun<'_>>(200);
}

fn pools(api: &mut OpenApiBuilder) {
    api.tag("pools", "Shares of the cluster. PATCH is the same as PUT.");
    api.add("GET /regency/pools", "list_pools", "List pools")
        .returns::<PoolList>(200);
    api.add("GET /regency/pools/{name}", "get_pool", "Get a pool")
        .returns::<Pool>(200);
    api.add(
        "PUT /regency/pools/{name}",
        "set_pool",
        "Create or change a pool",
    )
    .query::<bool>("force", FORCE)
    .takes::<PoolSettings>()
    .returns::<Pool>(200);
    api.add(
        "DELETE /regency/pools/{name}",
        "remove_pool",
        "Remove a pool",
    )
    .query::<bool>("force", FORCE)
    .returns::<PoolList>(200);
    api.add("GET /regency/budgets", "list_budgets", "List budgets")
        .returns::<BudgetList>(200);
    api.add(
        "PUT /regency/budgets/{principal}",
        "set_budget",
        "Create or change a budget",
    )
    .takes::<BudgetSettings>()
    .returns::<BudgetList>(200);
    api.add(
        "DELETE /regency/budgets/{principal}",
        "remove_budget",
        "Remove a budget",
    )
    .returns::<BudgetList>(200);
}
