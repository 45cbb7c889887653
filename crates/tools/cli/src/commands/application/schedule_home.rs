//! The choice of the one cluster that keeps the schedules of a job with `clusters`.
//!
//! Such a job's runs may go to any cluster that it lists, so a schedule in each would start every due time twice.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::Application;
use crate::commands::ClusterFlags;
use crate::commands::job::{self, JobRequest, one_or_many};
use crate::commands::service::deploy::print_warning;

/// The first of a job's `clusters` that it is applied to, or else the first of all that it is applied to. `None` for a
/// job without schedules or `clusters`.
fn schedule_home<'a>(job: &Map<String, Value>, applied_to: &'a [String]) -> Option<&'a String> {
    let is_set = |it: &&Value| !it.is_null() && !one_or_many(it).is_empty();
    job.get("schedules").filter(is_set)?;
    let listed = one_or_many(job.get("run")?.get("clusters").filter(is_set)?);
    let mut candidates = listed
        .iter()
        .filter_map(|name| applied_to.iter().find(|it| name == *it));
    candidates.next().or(applied_to.first())
}

impl Application {
    /// What `cluster`, one of those in `masters`, gets: a job whose home is another comes without its schedules. A copy
    /// that has schedules already keeps them, with a warning.
    pub(super) async fn for_cluster(
        &self,
        cluster: &str,
        masters: &ClusterFlags,
    ) -> anyhow::Result<Self> {
        let mut application = self.clone();
        let jobs = application
            .jobs
            .iter_mut()
            .flat_map(JobRequest::definitions_mut);
        let foreign: Vec<_> = jobs
            .filter_map(|job| Some((schedule_home(job, &masters.cluster_names)?, job)))
            .filter(|(home, _)| *home != cluster)
            .collect();
        if foreign.is_empty() {
            return Ok(application);
        }
        let stored = job::summaries(None, &masters.for_cluster(cluster)).await?;
        let scheduled = stored.iter().filter(|job| !job.schedules.is_empty());
        let scheduled: BTreeSet<&str> = scheduled.map(|job| job.id.as_str()).collect();
        for (home, job) in foreign {
            match job.get("id").and_then(Value::as_str) {
                Some(id) if scheduled.contains(id) => print_warning(&format!(
                    "{id} has schedules here and in its home {home}, so each due time runs twice; run 'regency job remove {id}', and apply again"
                ))?,
                _ => drop(job.remove("schedules")),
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
    fn the_home_is_the_first_listed_cluster_that_gets_the_job() {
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
            let found = schedule_home(job.as_object().unwrap(), &applied_to);
            assert_eq!(found.map(String::as_str), home, "{job}");
        }
    }
}
