//! The `regency job` commands, which manage batch jobs through `/regency/jobs`.
//!
//! A *run* is one execution of a job. Its *workflow* is the runs of all jobs that were started together with it.

mod api;
mod backfill;
mod file;
mod follow;
mod logs;
pub(super) mod pruning;
mod report;
mod request;
mod schedules;

use std::convert::Infallible;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use regency_api::jobs::{JobSummary, LATEST, Submission, Workflow};
use regency_api::routes::ORPHAN_RUNS;
use serde_json::json;

use self::api::JobClient;
pub(super) use self::file::JobDefinitions;
use self::follow::FollowOutput;
pub(super) use self::report::{applied as describe_applied, format_time};
pub(super) use self::request::JobRequest;
pub(super) use self::schedules::one_or_many;
use super::application::ApplicationFilter;
use super::confirmation::ConfirmationFlags;
use super::execute::{block_on_status, print};
use super::request::path_below;
use super::snapshot::release::send_until_complete;
use super::{ClusterFlags, QueryFlags};
use crate::commands::clusters::with_cluster_flag;

/// Subcommands of `regency job`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum JobCommand {
    /// Create or replace the jobs that a file defines, all or none. It starts no run.
    Apply {
        /// Check the file and show what would change, without storing it.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        file: file::JobFileFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Show the fields that `apply` would change, and whether a run would fit now. Exits with 1 if it would not.
    Plan {
        #[command(flatten)]
        file: file::JobFileFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Start a job and all that depend on it, show progress and output, and exit with the status of the first failure.
    Run {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Do not start the jobs that depend on it.
        #[arg(long)]
        only: bool,
        /// Run only these indexes of its array, such as 3,7-9.
        #[arg(long, value_name = "LIST")]
        indexes: Option<String>,
        /// Set an environment variable in these runs; may be repeated.
        #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_variable)]
        env: Vec<(String, String)>,
        /// Priority of these runs from 0 to 100, instead of that of their jobs.
        #[arg(long, value_name = "N")]
        priority: Option<u8>,
        #[command(flatten)]
        flags: WaitFlags,
    },
    /// Start a job's workflow for past due times, the oldest first and under its concurrencyPolicy. It does not wait for them.
    Backfill(backfill::BackfillFlags),
    /// Let the schedules of a job start nothing, also after a later `apply`. Unfinished runs go on.
    Pause {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Let the schedules of a paused job go on from now; `backfill` runs what was due in between.
    Resume {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List jobs with their latest run and next due time.
    List {
        #[command(flatten)]
        filter: ApplicationFilter,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Show a job with its next due times, its unfinished runs and why they wait; or one run with its attempts.
    Status {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Id of a run, or `latest`.
        run: Option<String>,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List the runs of a job, newest first.
    History {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Maximum number of runs.
        #[arg(short = 'n', long, default_value_t = 20, value_name = "N")]
        limit: usize,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Print the stdout and stderr of a run; of each index, that of its last attempt.
    Logs {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Id of the run.
        #[arg(default_value = LATEST)]
        run: String,
        #[command(flatten)]
        selection: logs::LogSelection,
        /// Follow the run's workflow until it ends, as `regency job run` does.
        #[arg(short, long, conflicts_with_all = ["index", "attempt", "tail"])]
        follow: bool,
        #[command(flatten)]
        masters: ClusterFlags,
    },
    /// Stop one run, or all unfinished runs and backfills of a job. Runs that need their success are skipped.
    ///
    /// If the named run has ended, the runs that follow it in its workflow are stopped, except those with a `done` dependency.
    Stop {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Id of a run, or `latest`; all unfinished runs without it.
        run: Option<String>,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Repeat what failed in a run's workflow and all that follows it, with the newest definitions; then as `run`.
    Retry {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Id of the run.
        #[arg(default_value = LATEST)]
        run: String,
        #[command(flatten)]
        flags: WaitFlags,
    },
    /// Let a run and its workflow go on that are held after a restore, although they may have run since the backup.
    Release {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Id of the run.
        run: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Take back runs that are unknown in a peer cluster, so that they can start elsewhere. They may then run twice.
    #[command(mut_arg("yes", |it| it.help("Do not ask for confirmation. Without a terminal nothing is asked")))]
    GiveUp {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Id of a run, or `latest`; all unknown runs without it.
        run: Option<String>,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Kill the tasks of a run that the restored backup lacks; `regency status` lists such runs.
    StopOrphan {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Id of the run.
        run: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Delete a job with its schedules and history.
    Remove {
        /// Id of the job.
        #[arg(value_parser = parse_job_id)]
        job: String,
        /// Stop its unfinished runs; without this they prevent the removal.
        #[arg(long)]
        stop_runs: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
}

/// Flags of the commands that start runs.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct WaitFlags {
    /// Print the id of the run and return, without waiting for its end.
    #[arg(long)]
    detach: bool,

    /// Maximum time to wait for the run. After it the command fails, but the run continues.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    timeout: Option<Duration>,

    #[command(flatten)]
    common: QueryFlags,
}

/// The id of a job, which may be typed like that of an app: `shop/backup` is `shop.backup`.
pub(super) fn parse_job_id(text: &str) -> Result<String, Infallible> {
    Ok(text.trim_matches('/').replace('/', "."))
}

fn parse_variable(text: &str) -> anyhow::Result<(String, String)> {
    let (name, value) = text.split_once('=').context("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Carries out a command. The three commands that can follow runs until they end are handled here, because their exit
/// status depends on the outcome of the runs.
pub(crate) fn run(command: JobCommand) -> anyhow::Result<ExitCode> {
    block_on_status(async {
        match command {
            JobCommand::Run {
                job,
                only,
                indexes,
                env,
                priority,
                flags,
            } => {
                let api = JobClient::connect(&flags.common.masters).await?;
                let submission = Submission {
                    only,
                    priority,
                    env: env.into_iter().collect(),
                    indexes,
                };
                let workflow = api.submit(&job, &submission).await?;
                follow_unless_detached(&api, &job, workflow, &flags).await
            }
            JobCommand::Retry { job, run, flags } => {
                let api = JobClient::connect(&flags.common.masters).await?;
                // Fetch the run to resolve `latest` to an id. Otherwise a repeated request could name a newer run.
                let run = api.run(&job, &run).await?.id;
                follow_unless_detached(
                    &api,
                    &job,
                    api.post_run_action(&job, &run, "retry").await?,
                    &flags,
                )
                .await
            }
            JobCommand::Logs {
                job,
                run,
                follow: true,
                masters,
                ..
            } => {
                let api = JobClient::connect(&masters).await?;
                follow::until_end(
                    &api,
                    &job,
                    api.workflow(&job, &run).await?,
                    FollowOutput::AllAttempts,
                )
                .await
            }
            other => run_without_waiting(other).await.map(|()| ExitCode::SUCCESS),
        }
    })
}

async fn follow_unless_detached(
    api: &JobClient,
    job: &str,
    workflow: Workflow,
    flags: &WaitFlags,
) -> anyhow::Result<ExitCode> {
    let id = workflow.id.clone();
    if flags.detach {
        print_json_or_text(&flags.common, &json!(workflow), || id)?;
        return Ok(ExitCode::SUCCESS);
    }
    let output = if flags.common.json {
        FollowOutput::Json
    } else {
        FollowOutput::NewAttempts
    };
    let timeout = flags.timeout.unwrap_or(Duration::MAX);
    let result = tokio::time::timeout(timeout, follow::until_end(api, job, workflow, output)).await;
    result.ok().with_context(|| {
        let timeout = humantime::format_duration(timeout);
        format!(
            "run {id} is still in progress after {timeout}; see 'regency job status {job} {id}', \
             or end it with 'regency job stop {job} {id}'"
        )
    })?
}

/// Carries out a command that does not wait for runs.
///
/// `JobClient::run` only fetches a run and starts nothing. Several commands call it first to resolve `latest` to an id.
async fn run_without_waiting(command: JobCommand) -> anyhow::Result<()> {
    let connect = async |common: &QueryFlags| JobClient::connect(&common.masters).await;
    match command {
        JobCommand::Apply {
            file,
            dry_run,
            common,
        } => {
            let request = file::read(&file)?;
            let applied = request.send(&common.masters, dry_run).await?;
            request.print_schedules_and_warnings(&applied)?;
            print_json_or_text(&common, &applied, || report::applied(&applied, dry_run))
        }
        JobCommand::Plan { file, common } => {
            super::plan::show(&common, &file::read(&file)?.plan(&common.masters).await?)
        }
        JobCommand::Backfill(flags) => backfill::run(flags).await,
        JobCommand::Pause { job, common } => switch_schedules(&job, "pause", &common).await,
        JobCommand::Resume { job, common } => switch_schedules(&job, "resume", &common).await,
        JobCommand::List { filter, common } => {
            let list = connect(&common).await?.list(filter.name()).await?;
            print_json_or_text(&common, &list, || match filter.name() {
                Some(name) if list.jobs.is_empty() => {
                    format!("the application '{name}' has no jobs")
                }
                _ => report::list(&list),
            })
        }
        JobCommand::Status { job, run, common } => match run {
            Some(run) => show_run(&job, &run, &common).await,
            None => show_job(&job, &common).await,
        },
        JobCommand::History { job, limit, common } => {
            let history = connect(&common).await?.history(&job, limit).await?;
            print_json_or_text(&common, &history, || report::history(&history))
        }
        JobCommand::Logs {
            job,
            run,
            selection,
            masters,
            ..
        } => {
            let api = JobClient::connect(&masters).await?;
            logs::show(&api, &api.run(&job, &run).await?, selection).await
        }
        JobCommand::Stop { job, run, common } => match run {
            Some(run) => stop_run(&job, &run, &common).await,
            None => stop_all_runs(&job, &common).await,
        },
        JobCommand::GiveUp {
            job,
            run,
            confirmation,
            common,
        } => give_up(&job, run.as_deref(), confirmation, &common).await,
        JobCommand::StopOrphan { job, run, common } => {
            let path = path_below(&path_below(ORPHAN_RUNS, &job)?, &run)?;
            send_until_complete(&common, http::Method::DELETE, &path, None).await
        }
        JobCommand::Release { job, run, common } => {
            let workflow = connect(&common)
                .await?
                .post_run_action(&job, &run, "release")
                .await?;
            print_json_or_text(&common, &workflow, || report::workflow(&workflow))
        }
        JobCommand::Remove {
            job,
            stop_runs,
            common,
        } => {
            let stopped = connect(&common).await?.remove(&job, stop_runs).await?;
            print_json_or_text(&common, &stopped, || match stopped.stopped {
                0 => format!("removed {job}"),
                n => format!("removed {job}; stopping {n} run(s)"),
            })
        }
        JobCommand::Run { .. } | JobCommand::Retry { .. } => unreachable!("these wait for runs"),
    }
}

/// The jobs of a cluster: all, or those of an application.
pub(super) async fn summaries(
    application: Option<&str>,
    masters: &ClusterFlags,
) -> anyhow::Result<Vec<JobSummary>> {
    Ok(JobClient::connect(masters)
        .await?
        .list(application)
        .await?
        .jobs)
}

async fn switch_schedules(job: &str, action: &str, common: &QueryFlags) -> anyhow::Result<()> {
    let result = JobClient::connect(&common.masters)
        .await?
        .switch_schedules(job, action)
        .await?;
    print_json_or_text(common, &result, || report::pause(&result))
}

async fn show_job(job: &str, common: &QueryFlags) -> anyhow::Result<()> {
    let status = JobClient::connect(&common.masters)
        .await?
        .status(job)
        .await?;
    print_json_or_text(common, &status, || report::status(&status))
}

async fn show_run(job: &str, run: &str, common: &QueryFlags) -> anyhow::Result<()> {
    let api = JobClient::connect(&common.masters).await?;
    let run = api.run(job, run).await?;
    let workflow = api.workflow(job, &run.id).await?;
    print_json_or_text(common, &run, || match workflow.runs.len() {
        1 => report::run(&run),
        _ => format!(
            "{}\n\nits workflow:\n{}",
            report::run(&run),
            report::workflow(&workflow)
        ),
    })
}

async fn stop_all_runs(job: &str, common: &QueryFlags) -> anyhow::Result<()> {
    let stopped = JobClient::connect(&common.masters)
        .await?
        .stop_all(job)
        .await?;
    print_json_or_text(common, &stopped, || match stopped.stopped {
        0 => with_cluster_flag(format!(
            "{job} has no run to stop; 'regency job stop {job} latest' stops those that follow its last"
        )),
        n => format!("stopping {n} run(s) of {job}"),
    })
}

async fn stop_run(job: &str, run: &str, common: &QueryFlags) -> anyhow::Result<()> {
    let api = JobClient::connect(&common.masters).await?;
    let id = api.run(job, run).await?.id;
    let workflow = api.post_run_action(job, &id, "stop").await?;
    print_json_or_text(common, &workflow, || report::workflow(&workflow))
}

async fn give_up(
    job: &str,
    run: Option<&str>,
    confirmation: ConfirmationFlags,
    common: &QueryFlags,
) -> anyhow::Result<()> {
    let api = JobClient::connect(&common.masters).await?;
    let run = match run {
        Some(run) => Some(api.run(job, run).await?.id),
        None => None,
    };
    let subject = run
        .as_ref()
        .map_or_else(|| "every unknown run".to_owned(), |id| format!("run {id}"));
    confirmation.confirm(&format!(
        "Give up {subject} of {job}? It may be running or done, and would then run twice."
    ))?;
    let result = api.give_up(job, run.as_deref()).await?;
    print_json_or_text(common, &result, || {
        format!(
            "gave up {} run(s) of {job}; each may run twice",
            result.stopped
        )
    })
}

/// Prints why the unfinished runs of a job wait.
pub(super) async fn explain(job: &str, common: &QueryFlags) -> anyhow::Result<()> {
    let status = JobClient::connect(&common.masters)
        .await?
        .status(job)
        .await?;
    print_json_or_text(common, &status, || report::explanation(&status))
}

fn print_json_or_text(
    common: &QueryFlags,
    body: &impl serde::Serialize,
    text: impl FnOnce() -> String,
) -> anyhow::Result<()> {
    print(if common.json {
        serde_json::to_string(body)?
    } else {
        text()
    })
}
