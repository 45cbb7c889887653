//! The `regency apply` and `regency plan` commands, for apps and jobs together.
//!
//! An *application* is all the apps and jobs that the given files define. If the files give it a name, its members
//! store that, and those that the files no longer define are its *leftovers*.

mod deployment;
mod files;
mod folder;
mod leftovers;
mod schedule_home;
mod sequence;
mod variables;

use std::process::ExitCode;
use std::rc::Rc;

use regency_api::plan::ChangePlan;
use regency_workload::application::{InvalidName, check_name};
use serde_json::{Value, json};

use self::files::FileFlags;
use self::leftovers::Leftovers;
use super::confirmation::ConfirmationFlags;
use super::execute::{block_on_status, print};
use super::exit_status::ExitStatusFlags;
use super::job::JobRequest;
use super::service::deploy::{self, DeployFlags};
use super::service::{DeploymentRequest, VersionFlags};
use super::{ClusterFlags, QueryFlags, service};

/// Flags of `regency apply`.
#[derive(Debug, Clone, clap::Args)]
#[command(mut_arg("prune", |it| it.conflicts_with("detach")))]
pub(crate) struct ApplyFlags {
    #[command(flatten)]
    files: FileFlags,
    /// Change nothing, and do what `plan` does.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    expected: VersionFlags,
    #[command(flatten)]
    confirmation: ConfirmationFlags,
    #[command(flatten)]
    deploy: DeployFlags,
}

/// Flags of `regency plan`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct PlanFlags {
    #[command(flatten)]
    files: FileFlags,
    #[command(flatten)]
    exit: ExitStatusFlags,
    #[command(flatten)]
    common: QueryFlags,
}

/// The flag of the commands that list apps or jobs.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ApplicationFilter {
    /// Only what belongs to this application.
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    application: Option<String>,
}

impl ApplicationFilter {
    pub(super) fn name(&self) -> Option<&str> {
        self.application.as_deref()
    }
}

fn parse_name(text: &str) -> Result<String, InvalidName> {
    check_name(text).map(|()| text.to_owned())
}

/// The requests that create or replace the apps and jobs of some files.
#[derive(Clone)]
pub(crate) struct Application {
    name: Option<String>,
    services: Rc<[DeploymentRequest]>,
    jobs: Option<JobRequest>,
    /// Whether its leftovers are removed.
    prunes: bool,
}

impl From<Vec<DeploymentRequest>> for Application {
    fn from(services: Vec<DeploymentRequest>) -> Self {
        Self {
            name: None,
            services: services.into(),
            jobs: None,
            prunes: false,
        }
    }
}

pub(crate) fn apply(flags: &ApplyFlags) -> anyhow::Result<ExitCode> {
    let DeployFlags {
        common,
        exit,
        force,
        ..
    } = &flags.deploy;
    let application = flags.files.read(*force, |services| {
        flags.expected.add_to(services, &common.masters)
    })?;
    if flags.dry_run {
        return show_plan(&application, *exit, common);
    }
    block_on_status(async {
        if common.masters.names_several_clusters() {
            let completion =
                application.apply_cluster_by_cluster(&flags.deploy, flags.confirmation);
            return Ok(exit.status(completion.await?));
        }
        let application = application.for_cluster(None, &common.masters).await?;
        let checked = application.check(&flags.deploy, flags.confirmation).await?;
        let paused = checked.deploy(&flags.deploy, print).await?;
        Ok(exit.status(deploy::completion(&paused)))
    })
}

pub(crate) fn plan(flags: &PlanFlags) -> anyhow::Result<ExitCode> {
    let takes_over = false;
    let application = flags.files.read(takes_over, |_| Ok(()))?;
    show_plan(&application, flags.exit, &flags.common)
}

fn show_plan(
    application: &Application,
    exit: ExitStatusFlags,
    common: &QueryFlags,
) -> anyhow::Result<ExitCode> {
    block_on_status(async {
        if common.masters.names_several_clusters() {
            return Ok(exit.status(application.plan_in_each_cluster(common).await?));
        }
        let application = application.for_cluster(None, &common.masters).await?;
        let plan = application.plan(&common.masters).await?;
        print(if common.json {
            plan.to_json().to_string()
        } else {
            plan.text()
        })?;
        super::plan::check_fit(&plan.changes)?;
        Ok(exit.status(super::plan::completion(&plan.changes)))
    })
}

/// What applying an application would do in one cluster.
struct ApplicationPlan {
    changes: Vec<ChangePlan>,
    /// The number of `changes` that concern its apps. They come first.
    n_app_changes: usize,
    /// The leftovers that would stay.
    kept: Option<Leftovers>,
}

impl ApplicationPlan {
    fn text(&self) -> String {
        let note = self.kept.as_ref().and_then(Leftovers::note);
        let parts = [super::plan::text(&self.changes)].into_iter().chain(note);
        parts.collect::<Vec<_>>().join("\n\n")
    }

    fn to_json(&self) -> Value {
        let mut body = json!({"plan": self.changes});
        if let Some(kept) = &self.kept {
            body["leftovers"] = kept.to_json();
        }
        body
    }
}

impl Application {
    async fn plan(&self, masters: &ClusterFlags) -> anyhow::Result<ApplicationPlan> {
        let mut changes = service::plans(&self.services, masters).await?;
        let n_app_changes = changes.len();
        if let Some(request) = &self.jobs {
            changes.extend(request.plan(masters).await?);
        }
        let mut kept = self.leftovers(masters).await?;
        if let Some(leftovers) = &mut kept {
            leftovers.forget_removed_by(&changes[..n_app_changes]);
        }
        if let Some(pruned) = kept.take_if(|_| self.prunes) {
            changes.extend(pruned.plans(masters).await?);
        }
        Ok(ApplicationPlan {
            changes,
            n_app_changes,
            kept,
        })
    }
}
