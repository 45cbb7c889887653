//! The request that creates or replaces the jobs of files.

use std::io::Write as _;

use regency_api::jobs::Applied;
use regency_api::plan::ChangePlan;
use regency_telemetry::printable;
use serde_json::Value;

use super::api::JobClient;
use super::schedules;
use crate::commands::ClusterFlags;
use crate::commands::definitions::RequestSource;

#[derive(Debug)]
pub(crate) struct JobRequest {
    /// A job, or a list of them.
    pub(super) body: Value,
    pub(super) source: RequestSource,
}

impl JobRequest {
    pub(crate) async fn send(
        &self,
        masters: &ClusterFlags,
        dry_run: bool,
    ) -> anyhow::Result<Applied> {
        let response = JobClient::connect(masters)
            .await?
            .apply(&self.body, dry_run)
            .await;
        response.map_err(|error| self.source.add_file_and_line(error))
    }

    /// Returns what the request would change, and prints its schedules and warnings.
    pub(crate) async fn plan(&self, masters: &ClusterFlags) -> anyhow::Result<Vec<ChangePlan>> {
        let response = JobClient::connect(masters).await?.plan(&self.body).await;
        let applied = response.map_err(|error| self.source.add_file_and_line(error))?;
        self.print_schedules_and_warnings(&applied)?;
        anyhow::ensure!(
            !applied.plan.is_empty() || applied.jobs.iter().all(|it| it.change == "unchanged"),
            "the leader makes no plans; upgrade the masters"
        );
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
