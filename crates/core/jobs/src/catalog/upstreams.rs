//! The upstreams of jobs: the ports of apps that their tasks connect to.

use prost::Message as _;
use regency_wire::upstreams::{self, BoundUpstream, BoundUpstreams};
use regency_wire::v1::TaskInfo;
use regency_workload::Rights;

use super::Catalog;
use crate::JobId;
use crate::job::JobVersion;

impl Catalog {
    /// The upstreams of the newest version of a job.
    #[must_use]
    pub fn upstreams_of(&self, job: &str) -> Option<&BoundUpstreams> {
        Some(&self.definition(&JobId::new(job).ok()?)?.upstreams)
    }

    /// The upstreams of the newest version of each job that the reader may see.
    pub fn upstreams<'a>(
        &'a self,
        rights: &'a dyn Rights,
    ) -> impl Iterator<Item = (&'a JobId, &'a BoundUpstreams)> {
        let definitions = self.jobs.values().filter_map(|job| job.definition());
        definitions
            .filter(|it| !it.upstreams.is_empty() && rights.may_view(Some(&it.run_as())))
            .map(|it| (&it.job.id, &it.upstreams))
    }

    /// The upstreams of all stored versions of jobs. A task whose run or version is not stored
    /// counts too, with the upstreams in its own `TaskInfo`.
    pub fn upstreams_in_use(&self) -> impl Iterator<Item = BoundUpstream> {
        let versions = self.jobs.values().flat_map(|job| job.versions.values());
        let version_upstreams = versions
            .filter_map(JobVersion::definition)
            .flat_map(|it| it.upstreams.values().cloned());
        let without_version = self.tasks.iter().filter(|(key, _)| {
            self.runs
                .get(*key)
                .and_then(|run| self.definition_of(run))
                .is_none()
        });
        // The engine has encoded these tasks itself, so errors of decoding are not expected.
        let task_upstreams = without_version
            .flat_map(|(_, tasks)| tasks.values())
            .filter_map(|task| {
                upstreams::from_task(&TaskInfo::decode(task.info.to_bytes()).ok()?).ok()
            })
            .flat_map(BoundUpstreams::into_values);
        version_upstreams.chain(task_upstreams)
    }
}
