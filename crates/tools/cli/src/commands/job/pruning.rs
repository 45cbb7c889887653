//! The removal of the jobs that have left an application.

use anyhow::Context as _;
use regency_api::jobs::JobSummary;

use super::api::JobClient;
use crate::commands::ClusterFlags;

/// The ids of the jobs, by what has become of them.
#[derive(Debug, Default)]
pub(crate) struct PrunedJobs {
    pub(crate) removed: Vec<String>,
    /// Those that wait for unfinished runs, and have lost only their schedules.
    pub(crate) busy: Vec<String>,
}

/// Removes each job after those that depend on it. No run is stopped. `condition` is the query of each request.
pub(crate) async fn prune(
    mut remaining: Vec<JobSummary>,
    application: &str,
    condition: &str,
    masters: &ClusterFlags,
) -> anyhow::Result<PrunedJobs> {
    let api = JobClient::connect(masters).await?;
    let mut pruned = PrunedJobs::default();
    let is_dependency = |job: &JobSummary, others: &[JobSummary]| {
        others
            .iter()
            .any(|other| other.dependencies.contains(&job.id))
    };
    while let Some(position) = remaining
        .iter()
        .position(|job| !is_dependency(job, &remaining))
    {
        let id = remaining.remove(position).id;
        let result = api.prune(&id, application, condition).await;
        match result
            .with_context(|| format!("cannot prune the job {id}"))?
            .remaining
        {
            0 => pruned.removed.push(id),
            _ => pruned.busy.push(id),
        }
    }
    Ok(pruned)
}
