//! The upstreams that jobs and their tasks name.

use prost::Message as _;
use regency_wire::upstreams::{self, BoundUpstream, BoundUpstreams};
use regency_wire::v1::TaskInfo;
use regency_workload::Rights;

use super::Catalog;
use crate::JobId;
use crate::job::Revision;

impl Catalog {
    /// Those of the newest version of one job.
    #[must_use]
    pub fn upstreams_of(&self, job: &str) -> Option<&BoundUpstreams> {
        Some(&self.definition(&JobId::new(job).ok()?)?.upstreams)
    }

    /// Those of the newest version of each job that the reader may see.
    pub fn upstreams<'a>(
        &'a self,
        rights: &'a dyn Rights,
    ) -> impl Iterator<Item = (&'a JobId, &'a BoundUpstreams)> {
        let definitions = self.jobs.values().filter_map(|job| job.definition());
        definitions
            .filter(|it| !it.upstreams.is_empty() && rights.may_view(Some(&it.run_as())))
            .map(|it| (&it.job.id, &it.upstreams))
    }

    /// Those of all kept versions, and of the tasks whose version is unknown.
    pub fn upstreams_in_use(&self) -> impl Iterator<Item = BoundUpstream> {
        let versions = self.jobs.values().flat_map(|job| job.versions.values());
        let of_versions = versions
            .filter_map(Revision::definition)
            .flat_map(|it| it.upstreams.values().cloned());
        let without_version = self.tasks.iter().filter(|(key, _)| {
            self.runs
                .get(*key)
                .and_then(|run| self.definition_of(run))
                .is_none()
        });
        // The engine has encoded these tasks itself.
        let of_tasks = without_version
            .flat_map(|(_, tasks)| tasks.values())
            .filter_map(|task| {
                upstreams::from_task(&TaskInfo::decode(task.info.clone()).ok()?).ok()
            })
            .flat_map(BoundUpstreams::into_values);
        of_versions.chain(of_tasks)
    }
}
