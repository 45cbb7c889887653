//! Plans and deployments of one application in several clusters, one after the other.
//!
//! An *application* is all the apps and jobs that the given files define. Its *plan* says what applying them would
//! change, and whether the result *fits* into the cluster's resources.

use anyhow::{Context as _, anyhow, bail, ensure};
use serde_json::json;

use super::deployment::CheckedApplication;
use super::{Application, ApplicationPlan};
use crate::commands::confirmation::ConfirmationFlags;
use crate::commands::execute::{print, print_to_stderr};
use crate::commands::exit_status::Completion;
use crate::commands::service::deploy::{self, DeployFlags};
use crate::commands::{QueryFlags, clusters, plan};

impl Application {
    /// Prints the plan of each cluster, also after one has failed.
    pub(crate) async fn plan_in_each_cluster(
        &self,
        common: &QueryFlags,
    ) -> anyhow::Result<Completion> {
        let describe = |error: &anyhow::Error| clusters::with_cluster_flag(format!("{error:#}"));
        let mut failed = Vec::new();
        let mut completion = Completion::Done;
        for name in &common.masters.cluster_names {
            begin_step(common, "plan for", name)?;
            let result = self.plan_in_cluster(common, name).await;
            // A plan that does not fit has an error, and is still printed.
            let error = match &result {
                Ok(plan) => plan::check_fit(&plan.changes).err().as_ref().map(describe),
                Err(error) => Some(describe(error)),
            };
            if common.json {
                let mut body = result
                    .as_ref()
                    .map_or(json!({"plan": null}), ApplicationPlan::to_json);
                body["cluster"] = json!(name);
                body["error"] = json!(error);
                print(body)?;
            } else if let Ok(plan) = &result {
                print(plan.text())?;
            } else {
                print(
                    error
                        .as_deref()
                        .unwrap_or_default()
                        .replace("\n  ", "\n")
                        .replace('\n', "\n  "),
                )?;
            }
            if error.is_some() {
                failed.push(name.as_str());
            }
            if result.is_ok_and(|plan| !plan.changes.is_empty()) {
                completion = Completion::HasChanges;
            }
        }
        ensure!(
            failed.is_empty(),
            "the plan fails for {}",
            failed.join(", ")
        );
        Ok(completion)
    }

    async fn plan_in_cluster(
        &self,
        common: &QueryFlags,
        name: &str,
    ) -> anyhow::Result<ApplicationPlan> {
        let application = self.for_cluster(Some(name), &common.masters).await?;
        application.plan(&common.masters.for_cluster(name)).await
    }

    /// Changes nothing unless every cluster accepts the application. Stops at the first cluster that does not finish.
    pub(crate) async fn apply_cluster_by_cluster(
        &self,
        flags: &DeployFlags,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<Completion> {
        ensure!(
            !flags.detach,
            "--detach takes one cluster, since each of several waits for the one before"
        );
        let names = &flags.common.masters.cluster_names;
        let mut checked = Vec::new();
        for name in names {
            begin_step(&flags.common, "plan for", name)?;
            let result = self.plan_and_check(name, flags, confirmation).await;
            checked.push(result.with_context(|| {
                format!("no cluster was changed, since the plan fails for {name}")
            })?);
        }
        for (position, (name, application)) in names.iter().zip(checked).enumerate() {
            begin_step(&flags.common, "deploying in", name)?;
            let progress = || {
                format!(
                    "done: {}; not begun: {}; stopped at --cluster {name}",
                    names_or_none(&names[..position]),
                    names_or_none(&names[position + 1..])
                )
            };
            let report = |mut result: serde_json::Value| {
                result["cluster"] = json!(name);
                print(result)
            };
            let paused = application.deploy(&flags.for_cluster(name), report).await;
            if let Some(app) = paused.with_context(progress)?.first() {
                let pause = anyhow!(
                    "{app} is paused at its canary; promote it there, and repeat this command"
                )
                .context(progress());
                if !flags.exit.detailed_exit_status {
                    return Err(pause);
                }
                print_to_stderr(format!("{pause:#}"))?;
                return Ok(Completion::Paused);
            }
        }
        Ok(Completion::Done)
    }

    /// Prints the plan for one cluster, and checks that the cluster would accept the application. Only apps have to
    /// fit, since storing a job starts nothing.
    async fn plan_and_check(
        &self,
        name: &str,
        flags: &DeployFlags,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<CheckedApplication> {
        let application = self.for_cluster(Some(name), &flags.common.masters).await?;
        let flags = flags.for_cluster(name);
        let plan = application.plan(&flags.common.masters).await?;
        if !flags.common.json {
            print(plan.text())?;
        }
        if let Err(error) = plan::check_fit(&plan.changes[..plan.n_app_changes]) {
            bail!("{error}; to accept that, apply to one cluster at a time");
        }
        deploy::check_all(&application.services, &flags).await?;
        application.check(&flags, confirmation).await
    }
}

/// Prints the heading of a step in one cluster, and makes later hints to the user name that `--cluster`.
fn begin_step(common: &QueryFlags, step: &str, name: &str) -> anyhow::Result<()> {
    clusters::set_suggested_cluster(name);
    if common.json {
        Ok(())
    } else {
        print(format!("--- {step} {name}"))
    }
}

fn names_or_none(names: &[String]) -> String {
    match names {
        [] => "none".to_owned(),
        _ => names.join(", "),
    }
}
