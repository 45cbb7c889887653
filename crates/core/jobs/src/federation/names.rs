//! The check of the field `clusters` against the clusters that the masters know.

use regency_api::clusters::unknown_name_message;
use regency_workload::Error;

use crate::spec::JobSpec;

/// The clusters that a job may name.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClusterNames<'a> {
    /// The name of this one.
    pub home: Option<&'a str>,
    /// The names of this cluster and of its peers.
    pub known: &'a [String],
}

impl ClusterNames<'_> {
    pub(crate) fn check(self, job: &JobSpec) -> Result<(), Error> {
        let clusters = &job.run.clusters;
        for (position, name) in clusters.iter().enumerate() {
            let path = format!("/run/clusters({position})");
            if !self.known.contains(name) {
                return Err(Error::invalid(path, unknown_name_message(name, self.known)));
            }
            if clusters[..position].contains(name) {
                return Err(Error::invalid(path, format!("'{name}' is listed twice")));
            }
        }
        Ok(())
    }

    /// Whether a job may run here.
    pub(crate) fn includes_home(self, job: &JobSpec) -> bool {
        job.run.clusters.is_empty() || job.run.clusters.iter().any(|name| self.home == Some(name))
    }
}
