//! Plans and deployments of one application in several clusters, one after the other.
//!
//! An *application* is all the apps and jobs that the given files define. Its *plan* says what applying them would
//! change, and whether the result *fits* into the cluster's resources.

use anyhow::{Context as _, bail, ensure};
use regency_api::plan::ChangePlan;
use regency_telemetry::printable;
use serde_json::json;

use super::Application;
use crate::commands::confirmation::ConfirmationFlags;
use crate::commands::execute::print;
use crate::commands::service::deploy::{self, DeployFlags};
use crate::commands::{QueryFlags, clusters, plan, service};

/// The outcome of planning in one cluster. Plans that do not fit come with an error, and are still printed.
struct ClusterPlan {
    plans: Option<Vec<ChangePlan>>,
    error: Option<String>,
}

impl Application {
    /// Prints the plan of each cluster, also after one has failed.
    pub(crate) async fn plan_in_each_cluster(&self, common: &QueryFlags) -> anyhow::Result<()> {
        let mut failed = Vec::new();
        for name in &common.masters.cluster_names {
            begin_step(common, "plan for", name)?;
            let ClusterPlan { plans, error } = self.plan_in_cluster(common, name).await;
            if common.json {
                print(json!({"cluster": name, "plan": plans, "error": error}))?;
            } else if let Some(plans) = &plans {
                print(plan::text(plans))?;
            } else {
                print(printable(error.as_deref().unwrap_or_default()))?;
            }
            if error.is_some() {
                failed.push(name.as_str());
            }
        }
        ensure!(
            failed.is_empty(),
            "the plan fails for {}",
            failed.join(", ")
        );
        Ok(())
    }

    async fn plan_in_cluster(&self, common: &QueryFlags, name: &str) -> ClusterPlan {
        let describe = |error: anyhow::Error| clusters::with_cluster_flag(format!("{error:#}"));
        match self.plans(&common.masters.for_cluster(name)).await {
            Ok(plans) => ClusterPlan {
                error: plan::check_fit(&plans).err().map(describe),
                plans: Some(plans),
            },
            Err(error) => ClusterPlan {
                error: Some(describe(error)),
                plans: None,
            },
        }
    }

    /// Changes nothing unless every cluster accepts the application. Stops at the first cluster that does not finish.
    pub(crate) async fn apply_cluster_by_cluster(
        &self,
        flags: &DeployFlags,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<()> {
        ensure!(
            !flags.detach,
            "--detach takes one cluster, since each of several waits for the one before"
        );
        let names = &flags.common.masters.cluster_names;
        for name in names {
            begin_step(&flags.common, "plan for", name)?;
            let result = self
                .plan_and_validate(&flags.for_cluster(name), confirmation)
                .await;
            result.with_context(|| {
                format!("no cluster was changed, since the plan fails for {name}")
            })?;
        }
        for (position, name) in names.iter().enumerate() {
            begin_step(&flags.common, "deploying in", name)?;
            let result = self.deploy_to_end(name, &flags.for_cluster(name)).await;
            result.with_context(|| {
                format!(
                    "done: {}; not begun: {}; stopped at --cluster {name}",
                    names_or_none(&names[..position]),
                    names_or_none(&names[position + 1..])
                )
            })?;
        }
        Ok(())
    }

    /// Prints the plan for one cluster, and checks that the cluster would accept the application. Only apps have to
    /// fit, since storing a job starts nothing.
    async fn plan_and_validate(
        &self,
        flags: &DeployFlags,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<()> {
        let plans = service::plans(&self.services, &flags.common.masters).await?;
        if !flags.common.json && !self.services.is_empty() {
            print(plan::text(&plans))?;
        }
        if let Err(error) = plan::check_fit(&plans) {
            bail!("{error}; to accept that, apply to one cluster at a time");
        }
        deploy::check_all(&self.services, flags).await?;
        self.validate_and_confirm(flags, confirmation).await
    }

    /// Deploys in one cluster. Fails if an upgrade pauses for a promotion, or an app does not serve.
    async fn deploy_to_end(&self, name: &str, flags: &DeployFlags) -> anyhow::Result<()> {
        let (mut result, paused) = self.deploy(flags).await?;
        if flags.common.json {
            result["cluster"] = json!(name);
            print(result)?;
        }
        if let Some(app) = paused.first() {
            bail!("{app} is paused at its canary; promote it there, and repeat this command");
        }
        Ok(())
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
