//! The removal of the jobs that have left an application.

use anyhow::Context as _;
use regency_api::jobs::JobSummary;

use super::api::JobClient;
use crate::commands::ClusterFlags;

/// The ids of the jobs, by what has become of them.
#[derive(Debug, Default)]
pub(crate) struct PrunedJobs {
    pub(crate) removed: Vec<String>,
    /// Those with unfinished runs, and those that they depend on. Their schedules are paused.
    pub(crate) busy: Vec<String>,
}

/// Removes each job after those that depend on it. No run is stopped.
pub(crate) async fn prune(
    mut remaining: Vec<JobSummary>,
    application: &str,
    masters: &ClusterFlags,
) -> anyhow::Result<PrunedJobs> {
    let api = JobClient::connect(masters).await?;
    let mut removed = Vec::new();
    let mut busy: Vec<JobSummary> = Vec::new();
    let is_dependency = |job: &JobSummary, others: &[JobSummary]| {
        others
            .iter()
            .any(|other| other.dependencies.contains(&job.id))
    };
    while let Some(position) = remaining
        .iter()
        .position(|job| !is_dependency(job, &remaining))
    {
        let job = remaining.remove(position);
        let failure = || format!("cannot prune the job {}", job.id);
        if !is_dependency(&job, &busy)
            && api
                .prune(&job.id, application)
                .await
                .with_context(failure)?
        {
            removed.push(job.id);
            continue;
        }
        // Otherwise a renamed job would be due under both names.
        if !job.schedules.is_empty() {
            api.switch_schedules(&job.id, "pause")
                .await
                .with_context(failure)?;
        }
        busy.push(job);
    }
    Ok(PrunedJobs {
        removed,
        busy: busy.into_iter().map(|job| job.id).collect(),
    })
}
