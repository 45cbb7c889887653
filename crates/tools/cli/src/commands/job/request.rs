//! The request that creates or replaces the jobs of files.

use std::io::Write as _;
use std::rc::Rc;

use regency_api::jobs::Applied;
use regency_api::plan::ChangePlan;
use regency_telemetry::printable;
use serde_json::{Map, Value};

use super::api::JobClient;
use super::schedules;
use crate::commands::ClusterFlags;
use crate::commands::definitions::RequestSource;

#[derive(Debug, Clone)]
pub(crate) struct JobRequest {
    /// A job, or a list of them.
    pub(super) body: Value,
    pub(super) source: Rc<RequestSource>,
    /// Whether it replaces the jobs of another application.
    pub(crate) takes_over: bool,
}

impl JobRequest {
    pub(crate) fn definitions(&self) -> &[Value] {
        schedules::one_or_many(&self.body)
    }

    pub(crate) fn definitions_mut(&mut self) -> impl Iterator<Item = &mut Map<String, Value>> {
        let jobs = match &mut self.body {
            Value::Array(jobs) => &mut jobs[..],
            job => std::slice::from_mut(job),
        };
        jobs.iter_mut().filter_map(Value::as_object_mut)
    }

    pub(crate) async fn send(
        &self,
        masters: &ClusterFlags,
        dry_run: bool,
    ) -> anyhow::Result<Applied> {
        self.send_with(masters, format!("dryRun={dry_run}")).await
    }

    pub(crate) async fn send_with(
        &self,
        masters: &ClusterFlags,
        mut query: String,
    ) -> anyhow::Result<Applied> {
        if self.takes_over {
            query += "&force=true";
        }
        let api = JobClient::connect(masters).await?;
        let response = api.apply(&self.body, &query).await;
        response.map_err(|error| self.source.add_file_and_line(error))
    }

    /// Returns what the request would change, and prints its schedules and warnings.
    pub(crate) async fn plan(&self, masters: &ClusterFlags) -> anyhow::Result<Vec<ChangePlan>> {
        let applied = self
            .send_with(masters, "dryRun=true&plan=true".to_owned())
            .await?;
        self.print_schedules_and_warnings(&applied)?;
        Ok(applied.plan)
    }

    /// Prints its schedules in words and the masters' warnings, to standard error.
    pub(crate) fn print_schedules_and_warnings(&self, applied: &Applied) -> anyhow::Result<()> {
        schedules::print_in_words(&self.body, applied)?;
        for job in &applied.jobs {
            for warning in &job.warnings {
                writeln!(
                    std::io::stderr(),
                    "warning: {}: {}",
                    job.id,
                    printable(warning)
                )?;
            }
        }
        Ok(())
    }
}
