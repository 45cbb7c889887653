//! The wait of a `regency service` command for its deployment: it polls the masters until that ends or fails.
//!
//! A deployment can stop at a *gate*: a dependency of an app, its `beforeDeploy` job, or its canary. If only the
//! operator can move it on from there, it is at a *standstill*, and the polling ends too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{bail, ensure};
use regency_api::short_id;
use regency_services::view::bodies::{DeploymentAction, DeploymentResult, DeploymentStatus};
use regency_services::{Action, Version};

use super::api::MarathonClient;
use super::app::App;
use super::deployment_request::DeploymentRequest;
use super::progress_printer::ProgressPrinter;
use super::standstill::{AppStates, Standstill};
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::print_to_stderr;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a command waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    /// The deployments of its apps have ended.
    Ended,
    /// In addition, each app that it has applied serves.
    Serving,
}

/// A command's request and the deployment that it has started.
///
/// `promote` starts none: its `change` is a GET that only names the app, and its `own_deployment` the paused one.
pub(super) struct DeploymentWatcher<'a> {
    pub(super) api: &'a MarathonClient,
    pub(super) change: &'a DeploymentRequest,
    pub(super) own_deployment: &'a DeploymentResult<'static>,
}

fn replaced_message(app: &str) -> String {
    format!(
        "{app} is not deployed: a later change has replaced this version; see 'regency service versions {app} --diff'"
    )
}

impl DeploymentWatcher<'_> {
    /// Waits for `own_deployment`, and then for earlier deployments of the apps that `change` names. Returns the gates
    /// at which any of these deployments has stopped.
    ///
    /// For example, if a user applies a file again while its `/web` is still being upgraded, `/web` does not change,
    /// but the command waits for that upgrade too.
    pub(super) async fn wait_for_completion(&self, until: Until) -> anyhow::Result<Standstill> {
        let mut standstill = Standstill::default();
        let is_release = self.change.method == http::Method::PUT || self.change.is_undo();
        let applied = match until == Until::Serving && is_release {
            true => self.named_apps("").await?,
            false => Vec::new(),
        };
        // Remember the earlier deployments on which the unchanged apps rely. Otherwise one that fails while another
        // is being followed would go unnoticed, because the masters list only running deployments.
        let ids_running_at_start = self.deployments_of_unchanged_apps().await?;
        // The masters store no deployment for a request that concerns no app or group.
        if self
            .api
            .has_deployment(&self.own_deployment.deployment_id)
            .await?
        {
            standstill = self.follow(&self.own_deployment.deployment_id).await?;
        }
        // Follow the earlier deployments that are still running, one after the other.
        let mut followed = vec![self.own_deployment.deployment_id.to_string()];
        while let Some(earlier) = self.next_earlier_deployment(&followed).await? {
            let further = self.follow(&earlier.id).await?;
            standstill.paused.extend(further.paused);
            standstill.failures.extend(further.failures);
            followed.push(earlier.id.into_owned());
        }
        // Check the results of the remembered deployments that ended before they could be followed.
        for ended_id in ids_running_at_start
            .iter()
            .filter(|id| !followed.contains(id))
        {
            self.ensure_not_abandoned(ended_id).await?;
        }
        self.wait_until_serving(&applied, &standstill).await?;
        Ok(standstill)
    }

    /// The apps of `change`. `embed` is empty, or a further query parameter.
    async fn named_apps(&self, embed: &str) -> anyhow::Result<Vec<App>> {
        let id = self.change.path.strip_prefix("/v2/apps/").unwrap_or("/");
        let mut apps: Vec<App> = self
            .api
            .get(&format!("/v2/apps?id={id}{embed}"), "/apps")
            .await?;
        apps.retain(|app| self.change.covers_app(&app.id));
        Ok(apps)
    }

    /// Waits until each app serves in the configuration that it has in `applied`. An unchanged app has no deployment that
    /// would show its outage. Those whose deployment is at a standstill need not serve.
    async fn wait_until_serving(
        &self,
        applied: &[App],
        standstill: &Standstill,
    ) -> anyhow::Result<()> {
        let mut awaited: BTreeMap<&str, Version> = applied
            .iter()
            .map(|it| (it.id.as_str(), it.config()))
            .collect();
        let mut is_first_reading = true;
        while !awaited.is_empty() {
            let mut apps = self.named_apps("&embed=apps.condition").await?;
            let current: BTreeMap<&str, Version> = apps
                .iter()
                .map(|it| (it.id.as_str(), it.config()))
                .collect();
            for (id, config) in &awaited {
                let is_own =
                    current.get(id) == Some(config) && *config <= self.own_deployment.version;
                ensure!(is_own, replaced_message(id));
            }
            apps.retain(|app| {
                let is_paused = !standstill.is_empty()
                    && (app.condition.gate.is_some() || !app.deployments.is_empty());
                awaited.contains_key(app.id.as_str()) && !is_paused && app.is_down()
            });
            let down: BTreeSet<&str> = apps.iter().map(|it| it.id.as_str()).collect();
            awaited.retain(|id, _| down.contains(id));
            for app in &apps {
                app.check_gate()?;
                let text = with_cluster_flag(format!(
                    "no instance of this version of {0} serves; see 'regency service status {0}'",
                    app.id
                ));
                ensure!(
                    !app.is_failing() && app.condition.unsupported.is_none(),
                    text
                );
                if is_first_reading {
                    print_to_stderr(format!("waiting, since {text}"))?;
                }
            }
            is_first_reading = false;
            if !awaited.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Polls the deployment `id`, which is `own_deployment` or an earlier one, until it ends or is at a standstill.
    async fn follow(&self, id: &str) -> anyhow::Result<Standstill> {
        let mut was_at_standstill = false;
        let mut printer = ProgressPrinter::default();
        loop {
            let deployment = self.api.deployment(id).await?;
            match deployment.result.as_deref() {
                Some("succeeded") => return Ok(Standstill::default()),
                Some(reason) => bail!(
                    "deployment {} did not finish: {reason}",
                    short_id::deployment(id)
                ),
                None => {}
            }
            // The poll that confirms a standstill also reads the tasks, since only they show instances being killed.
            let with_tasks = was_at_standstill;
            let states = read_states(self.api, &deployment.current_actions, with_tasks).await?;

            let is_scaled = |app: &App| self.change.scales_app(&app.id);
            self.check_requested_gates(id, &deployment, &states)?;
            // A standstill must hold in two polls, since an app that has just finished may have unblocked another.
            match states.standstill(&deployment.current_actions, is_scaled) {
                Some(standstill) if was_at_standstill => return Ok(standstill),
                standstill => was_at_standstill = standstill.is_some(),
            }
            printer.check_and_print_step(deployment, &states, self.own_deployment)?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if a failed gate holds up an app that the user asked to change. If `change` started `deployment`, all apps
    /// of the deployment count; otherwise only those that `change` names.
    fn check_requested_gates(
        &self,
        id: &str,
        deployment: &DeploymentStatus<'_>,
        states: &AppStates,
    ) -> anyhow::Result<()> {
        let is_promotion = self.change.method == http::Method::GET;
        let is_started_by_change = id == self.own_deployment.deployment_id && !is_promotion;
        for action in &deployment.current_actions {
            let Some(app) = states.apps.get(&*action.app) else {
                continue;
            };
            // A gate holds back only the new version. Stopping all instances, or scaling the old version, still works.
            let scales_to_zero = app.instances == 0 && action.action == Action::Scale.to_string();
            let scales_serving_version =
                self.change.scales_app(&app.id) && app.condition.serving > 0;
            let skips_gate = scales_to_zero || scales_serving_version;
            let is_requested = is_started_by_change || self.change.covers_app(&app.id);
            if is_requested && !skips_gate {
                states.blocking_app(app).check_gate()?;
            }
        }
        Ok(())
    }

    /// A running deployment from before `own_deployment` that has an app of `change`, and was not followed yet.
    async fn next_earlier_deployment(
        &self,
        followed: &[String],
    ) -> anyhow::Result<Option<DeploymentStatus<'static>>> {
        let running = self.api.deployments().await?;
        Ok(running.into_iter().find(|deployment| {
            deployment.version < self.own_deployment.version
                && !followed.contains(&deployment.id.to_string())
                && deployment
                    .affected_apps
                    .iter()
                    .any(|app| self.change.covers_app(app))
        }))
    }

    /// The ids of the earlier deployments with an app that a change names, but leaves as it is.
    async fn deployments_of_unchanged_apps(&self) -> anyhow::Result<Vec<String>> {
        let running = self.api.deployments().await?;
        let Some(own) = running
            .iter()
            .find(|it| it.id == self.own_deployment.deployment_id)
        else {
            return Ok(Vec::new());
        };
        let changed_apps: BTreeSet<&str> = own.affected_apps.iter().map(|app| &**app).collect();
        let is_unchanged = |app: &str| self.change.covers_app(app) && !changed_apps.contains(app);
        Ok(running
            .iter()
            .filter(|it| it.version < own.version)
            .filter(|it| it.affected_apps.iter().any(|app| is_unchanged(app)))
            .map(|it| it.id.to_string())
            .collect())
    }

    /// Fails if an earlier deployment was abandoned while `own_deployment` ran, unless `own_deployment` replaced it.
    async fn ensure_not_abandoned(&self, id: &str) -> anyhow::Result<()> {
        let name = short_id::deployment(id);
        if !self.api.has_deployment(id).await? {
            print_to_stderr(with_cluster_flag(format!(
                "deployment {name} of unchanged apps has ended, and its result is no longer kept; see 'regency service list'"
            )))?;
            return Ok(());
        }
        let own_name = short_id::deployment(&self.own_deployment.deployment_id);
        // The result of a replaced deployment ends with the name of the one that replaced it.
        let is_replaced_by_own = |result: &str| result.ends_with(own_name);
        match self.api.deployment(id).await?.result.as_deref() {
            Some(reason) if reason != "succeeded" && !is_replaced_by_own(reason) => {
                bail!("deployment {name} did not finish: {reason}")
            }
            _ => Ok(()),
        }
    }
}

/// Reads the apps of a deployment's current step. For a step with one app, only that app and the dependency that it
/// waits for are requested; for any other step, all apps.
async fn read_states(
    api: &MarathonClient,
    actions: &[DeploymentAction<'_>],
    with_tasks: bool,
) -> anyhow::Result<AppStates> {
    let tasks = if with_tasks { "&embed=apps.tasks" } else { "" };
    let path =
        |id: &str| format!("/v2/apps?embed=apps.taskStats&embed=apps.condition{tasks}&id={id}");
    let mut apps: Vec<App>;
    if let [action] = actions {
        apps = api.get(&path(&action.app), "/apps").await?;
        let app = apps.iter().find(|app| app.id == action.app);
        let awaited = app.and_then(|app| app.condition.awaited_app.clone());
        if let Some(awaited) = awaited {
            apps.extend(api.get::<Vec<App>>(&path(&awaited), "/apps").await?);
        }
    } else {
        apps = api.get(&path("/"), "/apps").await?;
    }
    Ok(AppStates {
        apps: apps.into_iter().map(|app| (app.id.clone(), app)).collect(),
        wait_reasons: api.wait_reasons().await?,
    })
}
