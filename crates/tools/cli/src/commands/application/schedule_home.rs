//! The choice of the one cluster that keeps the schedules of a job with `clusters`.
//!
//! Such a job's runs may go to any cluster that it lists, so a schedule in each would start every due time twice. Its
//! *home* is the cluster that has its schedules already, or else the first of its `clusters` that it is applied to.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::Application;
use crate::commands::execute::print_to_stderr;
use crate::commands::job::{self, JobRequest, one_or_many};
use crate::commands::service::deploy::print_warning;
use crate::commands::{ClusterFlags, clusters};

/// The `clusters` of a job with schedules; empty for any other.
fn listed_clusters(job: &Map<String, Value>) -> Vec<String> {
    let is_set = |it: &&Value| !it.is_null() && !one_or_many(it).is_empty();
    let run = job.get("schedules").filter(is_set).and(job.get("run"));
    let names = one_or_many(&run.unwrap_or_default()["clusters"]).iter();
    names
        .filter_map(|it| Some(it.as_str()?.to_owned()))
        .collect()
}

/// The home of a job that has schedules nowhere yet.
fn first_home<'a>(listed: &'a [String], applied_to: &'a [String]) -> Option<&'a String> {
    listed
        .iter()
        .find(|it| applied_to.contains(it))
        .or(applied_to.first())
}

/// The ids of the jobs with schedules in each cluster that was asked.
struct ScheduledJobs<'a> {
    masters: &'a ClusterFlags,
    by_cluster: BTreeMap<String, BTreeSet<String>>,
}

impl ScheduledJobs<'_> {
    /// A cluster that the command does not change may be down for good, and then must not keep a schedule from moving.
    async fn contains(
        &mut self,
        cluster: &str,
        id: &str,
        is_changed: bool,
    ) -> anyhow::Result<bool> {
        if !self.by_cluster.contains_key(cluster) {
            let jobs = match job::summaries(None, &self.masters.for_cluster(cluster)).await {
                Err(error) if !is_changed => {
                    print_warning(&format!(
                        "cannot tell whether {cluster} has the schedules of {id} or other jobs, so that they would be due twice: {error:#}"
                    ))?;
                    Vec::new()
                }
                result => result?,
            };
            let scheduled = jobs.into_iter().filter(|job| !job.schedules.is_empty());
            self.by_cluster
                .insert(cluster.to_owned(), scheduled.map(|job| job.id).collect());
        }
        Ok(self.by_cluster[cluster].contains(id))
    }
}

impl Application {
    /// What one of the clusters in `masters` gets: a job whose home is another comes without its schedules. A copy that
    /// has schedules already keeps them, with a warning. `cluster` is `None` if there is only one.
    pub(super) async fn for_cluster(
        &self,
        cluster: Option<&str>,
        masters: &ClusterFlags,
    ) -> anyhow::Result<Self> {
        let mut application = self.clone();
        let jobs = application
            .jobs
            .iter_mut()
            .flat_map(JobRequest::definitions_mut);
        let jobs = Vec::from_iter(jobs.filter(|job| !listed_clusters(job).is_empty()));
        if jobs.is_empty() {
            return Ok(application);
        }
        let mut applied_to = masters.cluster_names.clone();
        if applied_to.is_empty() {
            match clusters::home_name(masters).await {
                Ok(name) => applied_to.push(name),
                Err(error) => {
                    print_warning(&format!(
                        "cannot tell whether other clusters have the schedules of these jobs: {error:#}"
                    ))?;
                    return Ok(application);
                }
            }
        }
        let here = cluster.unwrap_or(&applied_to[0]);
        let mut scheduled = ScheduledJobs {
            masters,
            by_cluster: BTreeMap::new(),
        };
        for job in jobs {
            let id = job
                .get("id")
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned();
            let listed = listed_clusters(job);
            let is_scheduled_here = scheduled.contains(here, &id, true).await?;
            let mut other_home = None;
            // An apply that adds no schedule waits for no cluster that it does not name.
            let further = listed.iter().filter(|_| !is_scheduled_here);
            for other in applied_to.iter().chain(further).filter(|it| *it != here) {
                if other_home.is_none()
                    && scheduled
                        .contains(other, &id, applied_to.contains(other))
                        .await?
                {
                    other_home = Some(other);
                }
            }
            match other_home {
                Some(other) if is_scheduled_here => print_warning(&format!(
                    "{id} has schedules in {here} and in {other}, so each due time runs twice; remove it in one, and apply again"
                ))?,
                Some(other) if !applied_to.contains(other) => print_to_stderr(format!(
                    "{id} keeps its schedules in {other}, unchanged, and gets none in {here}"
                ))?,
                _ => {}
            }
            let home = other_home.or(first_home(&listed, &applied_to));
            if !is_scheduled_here && home.is_some_and(|it| it != here) {
                job.remove("schedules");
            }
        }
        Ok(application)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_home_is_the_first_listed_cluster_that_gets_the_job() {
        let applied_to = ["east", "west"].map(str::to_owned);
        let schedule = json!({"id": "nightly"});
        for (schedules, clusters, home) in [
            (
                json!([schedule]),
                json!(["north", "west", "east"]),
                Some("west"),
            ),
            (schedule.clone(), json!("west"), Some("west")),
            (json!([schedule]), json!(["north"]), Some("east")),
            (json!([schedule]), json!([]), None),
            (json!([schedule]), Value::Null, None),
            (json!([]), json!(["west"]), None),
        ] {
            let job = json!({"schedules": schedules, "run": {"clusters": clusters}});
            let listed = listed_clusters(job.as_object().unwrap());
            let found = first_home(&listed, &applied_to).filter(|_| !listed.is_empty());
            assert_eq!(found.map(String::as_str), home, "{job}");
        }
    }
}
