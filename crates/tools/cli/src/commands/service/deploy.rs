//! Deployments of `regency service`: starting them, and waiting for their end.
//!
//! A *change* is a request that starts a deployment. A deployment can wait at a *gate*: a dependency of an app, its
//! `beforeDeploy` job, or its *canary*, the first instances of a new version.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Method;
use regency_services::Version;
use regency_services::view::bodies::DeploymentResult;
use regency_telemetry::printable;
use serde_json::{Value, json};

use super::api::{MarathonClient, app_path};
use super::deployment_request::DeploymentRequest;
use super::gate::GateFailure;
use super::order;
use super::progress::{DeploymentWatcher, Until};
use super::progress_printer::FailingVersion;
use super::standstill::Standstill;
use crate::commands::QueryFlags;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::print;
use crate::commands::exit_status::{Completion, ExitStatusFlags};
use crate::commands::tasks::logs;
use crate::commands::terminal::deployment_name;

/// The success word of the commands that roll out a definition. It gets a remark if nothing was rolled out.
const DEPLOYED: &str = "deployed";

/// Flags of the commands that start a deployment.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct DeployFlags {
    /// Cancel a deployment of the same app that is in progress, accept a change that cuts off traffic, and take apps
    /// and jobs over from another application.
    #[arg(long)]
    pub(crate) force: bool,

    /// Return once the deployment has started, without waiting for it to finish.
    #[arg(long)]
    pub(crate) detach: bool,

    /// Maximum time to wait for the deployment. After it the command fails, but the deployment continues.
    /// With --detach nothing is awaited.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "10m", value_name = "TIME")]
    timeout: Duration,

    #[command(flatten)]
    pub(crate) exit: ExitStatusFlags,

    #[command(flatten)]
    pub(crate) common: QueryFlags,
}

impl DeployFlags {
    /// These flags with another `--cluster`.
    pub(crate) fn for_cluster(&self, name: &str) -> Self {
        let mut flags = self.clone();
        flags.common.masters = self.common.masters.for_cluster(name);
        flags
    }
}

/// Starts the changes, and waits for them. `success_word`, such as "deployed", is printed for each that succeeds.
pub(super) async fn deploy(
    changes: &[DeploymentRequest],
    flags: &DeployFlags,
    success_word: &str,
) -> anyhow::Result<ExitCode> {
    let started = start_all(changes, flags).await?;
    let paused = await_all(&started, flags, success_word, print).await?;
    Ok(flags.exit.status(completion(&paused)))
}

pub(crate) fn completion(paused: &BTreeSet<String>) -> Completion {
    if paused.is_empty() {
        Completion::Done
    } else {
        Completion::Paused
    }
}

/// Ends the canary of an app, and waits for the rest of its deployment.
pub(super) async fn promote(
    id: &str,
    if_version: Option<&str>,
    flags: &DeployFlags,
) -> anyhow::Result<ExitCode> {
    let api = MarathonClient::connect(&flags.common.masters).await?;
    let app = api.app(id).await?;
    if let Some(tested) = if_version {
        let history = api.history(&app).await?;
        let listed = history
            .iter()
            .find(|it| format!("v{}", it.number) == tested);
        let time = listed.map_or(tested, |it| &it.version).parse::<Version>();
        let advice = format!("see 'regency service versions {} --diff'", app.id);
        let time = time.with_context(|| format!("{} has no version {tested}; {advice}", app.id))?;
        ensure!(
            app.config() <= time,
            "{} is not promoted: a later change has replaced {tested}; {advice}",
            app.id
        );
    }
    ensure!(
        app.condition.gate.is_some(),
        "{} is not promoted: no upgrade of it is at a canary",
        app.id
    );
    for warning in api.promote(&app, flags.force).await? {
        print_warning(&warning)?;
    }
    let Some(deployment) = app.deployments.first() else {
        print(if flags.common.json {
            json!({"version": app.version}).to_string()
        } else {
            with_cluster_flag(format!(
                "promoted; its deployment was canceled, so see 'regency service status {}'",
                app.id
            ))
        })?;
        return Ok(ExitCode::SUCCESS);
    };
    let result = DeploymentResult {
        deployment_id: deployment.id.clone(),
        version: app.version,
        warnings: None,
    };
    // `await_all` needs a request to select the deployments to wait for. This one names the app, and is never sent.
    let scope = DeploymentRequest::new(Method::GET, app_path(id), Value::Null);
    let started = StartedDeployments {
        api,
        started: vec![(&scope, result)],
        began: tokio::time::Instant::now(),
    };
    let paused = await_all(&started, flags, DEPLOYED, print).await?;
    Ok(flags.exit.status(completion(&paused)))
}

/// Deployments with the requests that started them.
pub(crate) struct StartedDeployments<'a> {
    api: MarathonClient,
    started: Vec<(&'a DeploymentRequest, DeploymentResult<'static>)>,
    /// The start of `--timeout`, which all of them share.
    began: tokio::time::Instant,
}

impl StartedDeployments<'_> {
    pub(crate) fn last_version(&self) -> Option<Version> {
        self.started.iter().map(|(_, result)| result.version).max()
    }
}

/// Fails as [`start_all`] would, also if another deployment locks an app, and changes nothing.
pub(crate) async fn check_all(
    changes: &[DeploymentRequest],
    flags: &DeployFlags,
) -> anyhow::Result<()> {
    let api = MarathonClient::connect(&flags.common.masters).await?;
    for change in changes {
        // Only the success of the dry run matters here, not the list of apps that the change would delete.
        api.dry_run_for_deletions(change, flags.force).await?;
    }
    Ok(())
}

pub(crate) async fn start_all<'a>(
    changes: &'a [DeploymentRequest],
    flags: &DeployFlags,
) -> anyhow::Result<StartedDeployments<'a>> {
    let api = MarathonClient::connect(&flags.common.masters).await?;
    let mut started: Vec<(&DeploymentRequest, DeploymentResult<'static>)> = Vec::new();
    let began = tokio::time::Instant::now();
    for turn in order::turns(changes) {
        let change = turn.change;
        let start = async {
            let mut is_early =
                turn.is_ahead_of_dependency || (flags.detach && !turn.awaited.is_empty());
            for (earlier, deployment) in turn
                .awaited
                .iter()
                .filter(|_| !flags.detach)
                .map(|it| &started[*it])
            {
                let time_left = flags.timeout.saturating_sub(began.elapsed());
                is_early |= !await_one(&api, earlier, deployment, flags, time_left, Until::Ended)
                    .await?
                    .is_empty();
            }
            if is_early {
                print_warning(&format!(
                    "{} does not wait for its dependencies in other groups; for that, put them into one group or one list of apps",
                    change.path.trim_start_matches("/v2/")
                ))?;
            }
            api.start_deployment(change, flags.force).await
        };
        let mut result = start.await.map_err(|error| match started.len() {
            0 => error,
            n_started => error.context(format!(
                "only {n_started} of {} deployments have started",
                changes.len()
            )),
        })?;
        // `--json` prints no empty list of warnings.
        result.warnings = result.warnings.filter(|warnings| !warnings.is_empty());
        for warning in result.warnings.iter().flatten() {
            print_warning(warning)?;
        }
        started.push((change, result));
    }
    Ok(StartedDeployments {
        api,
        started,
        began,
    })
}

/// Waits for each deployment, unless `--detach` is given, and prints its outcome; with `--json`, it calls `report`
/// instead. Returns the apps that are paused at a canary.
pub(crate) async fn await_all(
    StartedDeployments {
        api,
        started,
        began,
    }: &StartedDeployments<'_>,
    flags: &DeployFlags,
    success_word: &str,
    mut report: impl FnMut(Value) -> anyhow::Result<()>,
) -> anyhow::Result<BTreeSet<String>> {
    let mut all_paused = BTreeSet::new();
    for (change, deployment) in started {
        let outcome = if flags.detach {
            Outcome::Started
        } else {
            let time_left = flags.timeout.saturating_sub(began.elapsed());
            let standstill =
                await_one(api, change, deployment, flags, time_left, Until::Serving).await?;
            // These failures are of upgrades that this command did not ask for, so they do not fail it.
            for failure in &standstill.failures {
                print_warning(failure)?;
            }
            Outcome::after_wait(change, standstill, success_word)
        };
        print_outcome(api, deployment, flags, &outcome, &mut report).await?;
        if let Outcome::Paused(apps) = outcome {
            all_paused.extend(apps);
        }
    }
    Ok(all_paused)
}

enum Outcome<'a> {
    /// The deployment was not awaited.
    Started,
    /// These apps wait at their canaries.
    Paused(BTreeSet<String>),
    /// With the word that reports it.
    Succeeded(&'a str),
}

impl<'a> Outcome<'a> {
    fn after_wait(
        change: &DeploymentRequest,
        standstill: Standstill,
        success_word: &'a str,
    ) -> Self {
        if !standstill.paused.is_empty() {
            Self::Paused(standstill.paused)
        } else if change.is_scaling() && !standstill.failures.is_empty() {
            // The app has its new count, but "deployed" would suggest that its upgrade succeeded too.
            Self::Succeeded("scaled")
        } else {
            Self::Succeeded(success_word)
        }
    }
}

async fn print_outcome(
    api: &MarathonClient,
    deployment: &DeploymentResult<'_>,
    flags: &DeployFlags,
    outcome: &Outcome<'_>,
    report: &mut impl FnMut(Value) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    // "deployed" alone would be misleading if there was nothing to roll out.
    if matches!(outcome, Outcome::Succeeded(DEPLOYED))
        && let Some(remark) = api
            .remark_if_nothing_deployed(&deployment.deployment_id)
            .await
    {
        writeln!(std::io::stderr(), "{remark}")?;
    }
    if flags.common.json {
        let mut result = json!(deployment);
        if let Outcome::Paused(apps) = outcome {
            result["paused"] = json!(apps);
        }
        return report(result);
    }
    let id = deployment_name(&deployment.deployment_id);
    let version = api.short_version(deployment).await;
    let version_suffix = version
        .map(|it| format!(", version {it}"))
        .unwrap_or_default();
    match outcome {
        Outcome::Started => print(format!("deployment {id} started{version_suffix}")),
        Outcome::Paused(apps) => apps.iter().try_for_each(|app| print_pause(app)),
        Outcome::Succeeded(word) => print(format!("{word}{version_suffix}")),
    }
}

/// Waits until one deployment ends or stops at a gate. If a task made it fail, the end of its stderr is shown.
async fn await_one(
    api: &MarathonClient,
    change: &DeploymentRequest,
    deployment: &DeploymentResult<'static>,
    flags: &DeployFlags,
    time_left: Duration,
    until: Until,
) -> anyhow::Result<Standstill> {
    let watcher = DeploymentWatcher {
        api,
        change,
        own_deployment: deployment,
    };
    let completion = tokio::time::timeout(time_left, watcher.wait_for_completion(until)).await;
    let completion = completion.ok().with_context(|| {
        let waited = humantime::format_duration(flags.timeout);
        format!("the deployment is still in progress after {waited}; 'regency service status APP' says why, and 'regency service rollback APP' undoes it")
    })?;
    if let Err(error) = &completion {
        if let Some(FailingVersion { task, member, .. }) = error.downcast_ref::<FailingVersion>() {
            logs::show_end_of_stderr(&flags.common.masters, task, member.as_deref()).await?;
        }
        if let Some(failure) = error.downcast_ref::<GateFailure>() {
            failure.show_stderr(api, &flags.common.masters).await?;
        }
    }
    completion
}

pub(crate) fn print_warning(text: &str) -> std::io::Result<()> {
    writeln!(
        std::io::stderr(),
        "warning: {}",
        printable(&with_cluster_flag(text))
    )
}

fn print_pause(app: &str) -> anyhow::Result<()> {
    print(with_cluster_flag(format!(
        "paused at the canary of {app}, not deployed; run 'regency service promote {app}' or 'regency service rollback {app}'"
    )))
}
