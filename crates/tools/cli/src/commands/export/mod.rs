//! The `regency export` command, which prints the stored definitions of groups, apps and jobs.

use std::io::Write as _;
use std::process::ExitCode;

use anyhow::ensure;
use http::Method;
use regency_api::jobs::{JobList, JobStatus};
use regency_api::routes;
use regency_definitions::short_form::{self, UNRESERVED_ROLE};
use regency_definitions::{variables, yaml};
use regency_jobs::federation::is_guest_job;
use regency_operator::OperatorClient;
use regency_workload::before_deploy;
use serde::Deserialize;
use serde_json::{Value, json};

use super::application::ApplicationFilter;
use super::execute::{block_on, print};
use super::service::is_within;
use super::{QueryFlags, request};

/// Embedding `condition` also makes the masters send those fields of an app's definition that only Regency has.
const ALL_GROUPS: &str = "/v2/groups?embed=group.apps.condition";

/// Flags of `regency export`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ExportFlags {
    /// Ids of apps, groups or jobs; `shop` also selects `/shop/web` and `shop.report`. Without any, all that you may see.
    #[arg(value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    ids: Vec<String>,
    #[command(flatten)]
    filter: ApplicationFilter,
    #[command(flatten)]
    common: QueryFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Group {
    id: String,
    dependencies: Vec<String>,
    #[serde(default)]
    enforce_role: bool,
    apps: Vec<Value>,
    groups: Vec<Group>,
}

pub(crate) fn run(flags: &ExportFlags) -> anyhow::Result<ExitCode> {
    block_on(async {
        let client = flags.common.masters.client()?.with_all_members().await?;
        let mut definitions = flags.fetch(&client).await?;
        for selector in &flags.ids {
            ensure!(
                definitions
                    .iter()
                    .any(|it| is_selected_by(id(it), selector)),
                "no app or job is at or below '{selector}'; see 'regency service list' and 'regency job list'"
            );
        }
        if let Some(name) = flags.filter.name() {
            ensure!(
                definitions.iter().any(|it| it["application"] == name),
                "no app or job belongs to the application '{name}'"
            );
            declare_application(name, &mut definitions);
        }
        if flags.common.json || definitions.is_empty() {
            return print(serde_json::to_string_pretty(&definitions)?);
        }
        let documents: anyhow::Result<Vec<_>> = definitions.iter().map(yaml::document).collect();
        Ok(std::io::stdout().write_all(documents?.join("---\n").as_bytes())?)
    })
}

/// Moves the name of their application from the definitions into a declaration before them.
fn declare_application(name: &str, definitions: &mut Vec<Value>) {
    for definition in definitions.iter_mut() {
        definition
            .as_object_mut()
            .and_then(|fields| fields.remove("application"));
        variables::escape(definition);
    }
    definitions.insert(0, json!({"application": name}));
}

impl ExportFlags {
    fn selects_application(&self, application: Option<&str>) -> bool {
        self.filter
            .name()
            .is_none_or(|name| application == Some(name))
    }

    fn selects(&self, id: &str) -> bool {
        self.ids.is_empty() || self.ids.iter().any(|selector| is_selected_by(id, selector))
    }

    async fn fetch(&self, client: &OperatorClient) -> anyhow::Result<Vec<Value>> {
        let root = request::send(client, Method::GET, ALL_GROUPS, None).await?;
        // The role `*` is left out of a definition only if it is the masters' default. For a caller who may not read
        // their flags, each role is written out.
        let master = client.get("/flags").await.unwrap_or_default();
        let is_unreserved = |flag: &str| master["flags"][flag] == UNRESERVED_ROLE;
        let mut definitions = Vec::new();
        self.add_group(root, is_unreserved("service_role"), &mut definitions)?;

        let list: JobList = request::send(client, Method::GET, routes::JOBS, None).await?;
        for job in &list.jobs {
            if !self.selects_application(job.application.as_deref()) {
                continue;
            }
            // The masters create the jobs of `beforeDeploy`, and those that run here for a peer cluster.
            // No user applies these, so they are not exported.
            if !self.selects(&job.id) || before_deploy::is_job(&job.id) || is_guest_job(&job.id) {
                continue;
            }
            let path = request::path_below(routes::JOBS, &job.id)?;
            let status: JobStatus = request::send(client, Method::GET, &path, None).await?;
            definitions.push(short_form::job(
                &status.definition,
                is_unreserved("job_role"),
            ));
        }
        Ok(definitions)
    }

    /// Adds the selected definitions at and below a group. The group's own definition lists no members, so that
    /// applying it deletes no app that is newer or hidden from the caller.
    fn add_group(
        &self,
        group: Group,
        may_omit_role: bool,
        definitions: &mut Vec<Value>,
    ) -> anyhow::Result<()> {
        let may_omit_role = may_omit_role && !group.enforce_role;
        let has_settings = group.enforce_role || !group.dependencies.is_empty();
        // Groups belong to no application.
        if self.selects(&group.id) && has_settings && self.selects_application(None) {
            definitions.push(json!({"id": group.id, "dependencies": group.dependencies, "enforceRole": group.enforce_role}));
        }
        let is_selected = |app: &Value| {
            self.selects(id(app)) && self.selects_application(app["application"].as_str())
        };
        for app in group.apps.into_iter().filter(is_selected) {
            definitions.push(short_form::app(app, may_omit_role)?);
        }
        for subgroup in group.groups {
            self.add_group(subgroup, may_omit_role, definitions)?;
        }
        Ok(())
    }
}

fn id(definition: &Value) -> &str {
    definition["id"].as_str().unwrap_or_default()
}

/// The ids of apps and groups are paths. Those of jobs have dots in place of slashes.
fn is_selected_by(id: &str, selector: &str) -> bool {
    if id.starts_with('/') {
        return is_within(id, selector);
    }
    is_within(&id.replace('.', "/"), &selector.replace('.', "/"))
}
