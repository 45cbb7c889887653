//! The wait for the cluster's recovery after the last fault of a run.

use std::sync::Arc;
use std::time::Duration;

use regency_api::status::Status;
use regency_client::Http;
use tokio::time::{Instant, sleep};

use super::RunPlan;
use crate::driver::{Driver, Kind, ProcessState};
use crate::progress::ProgressDisplay;
use crate::recorder::Recorder;
use crate::report::BUCKET_MS;
use crate::status::{leader, poll_masters};
use crate::workload::Clients;

/// An update that is younger than this may be on its way.
const UPDATE_TRANSIT_SECONDS: f64 = 5.0;
const UPDATE_AGE_METRIC: &str = "regency_cluster_update_age_max_seconds ";
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until the cluster has recovered, at most as long as the scenario allows.
pub(super) async fn wait_for_recovery<D: Driver>(
    plan: &RunPlan,
    driver: &mut D,
    record: &Arc<Recorder>,
    clients: &Clients,
    progress: &mut ProgressDisplay,
) -> anyhow::Result<()> {
    let since_us = record.now_us();
    let deadline = Instant::now() + plan.scenario.heal_within;
    let http = record.http();
    clients.wind_down_tasks();
    loop {
        let problems = unrecovered_parts(plan, driver, record, clients, &http, since_us).await?;
        let after_ms = (record.now_us() - since_us) / 1000;
        if problems.is_empty() {
            progress.print_line(&format!("recovered after {after_ms} ms"));
            record.history().healed_after_ms = Some(after_ms);
            return Ok(());
        }
        if Instant::now() >= deadline {
            progress.print_line(&format!("not recovered: {}", problems.join("; ")));
            record.history().unrecovered_parts = problems;
            return Ok(());
        }
        sleep(Duration::from_millis(BUCKET_MS)).await;
    }
}

/// Returns the parts of the cluster that have not recovered yet.
async fn unrecovered_parts<D: Driver>(
    plan: &RunPlan,
    driver: &mut D,
    record: &Arc<Recorder>,
    clients: &Clients,
    http: &Http,
    since_us: u64,
) -> anyhow::Result<Vec<String>> {
    let mut problems = Vec::new();
    let members = driver.members();
    for endpoint in &members {
        if driver.observe(endpoint.member).await? != ProcessState::Runs {
            problems.push(format!("{} is down", endpoint.member));
        }
    }
    let n_agents = members
        .iter()
        .filter(|endpoint| endpoint.member.kind == Kind::Agent)
        .count() as u64;
    let statuses = poll_masters(http, record.addresses()).await;
    if statuses.len() < record.masters().len() {
        problems.push("a master does not respond".to_owned());
    }
    match leader(&statuses) {
        None => problems.push("no leader".to_owned()),
        Some(leader) => {
            problems.extend(problems_under_leader(leader, &statuses, n_agents));
            // The schedule of jobs goes on, so a slow machine may never have a moment without an update.
            let waited = Duration::from_micros(record.now_us() - since_us);
            let may_judge_by_age = waited >= plan.scenario.heal_within / 2;
            let n = leader.counts.updates_unacknowledged;
            if n > 0 && !(may_judge_by_age && are_updates_in_transit(record, http, leader).await) {
                problems.push(format!("{n} unacknowledged updates"));
            }
        }
    }
    if clients.framework_ended() {
        problems.push("the framework stopped".to_owned());
    }
    if clients.is_deploying() {
        problems.push("a deployment has not finished".to_owned());
    }
    if clients.has_unstarted_job_tasks() {
        problems.push("a run of a job has not started".to_owned());
    }
    let unfinished = clients.unfinished_tasks.borrow().clone();
    if !unfinished.is_empty() {
        problems.push(format!("no terminal update for {}", unfinished.join(", ")));
    }
    if !record.has_written_since(since_us) {
        problems.push("no write succeeded".to_owned());
    }
    Ok(problems)
}

/// Whether the leader shows that no update has waited for long.
async fn are_updates_in_transit(record: &Recorder, http: &Http, leader: &Status) -> bool {
    let Some(master) = record.masters().remove(&leader.node_id) else {
        return false;
    };
    let answer = http.get(&master.http, "/metrics", METRICS_TIMEOUT).await;
    answer.is_ok_and(|answer| has_only_young_updates(&answer.text()))
}

fn has_only_young_updates(metrics: &str) -> bool {
    let mut lines = metrics.lines();
    let age = lines.find_map(|line| line.strip_prefix(UPDATE_AGE_METRIC)?.parse::<f64>().ok());
    age.is_some_and(|seconds| seconds < UPDATE_TRANSIT_SECONDS)
}

/// Describes the agents and masters that have not caught up with the leader.
fn problems_under_leader(leader: &Status, statuses: &[Status], n_agents: u64) -> Vec<String> {
    let mut problems = Vec::new();
    if leader.counts.agents_attached < n_agents {
        problems.push(format!(
            "{} of {n_agents} agents connected",
            leader.counts.agents_attached
        ));
    }
    for status in statuses {
        let followed = status.leader.as_ref().map(|followed| followed.id);
        if status.term != leader.term || followed != Some(leader.node_id) {
            problems.push(format!("master {} follows another leader", status.node_id));
        }
        if let Some(why) = &status.halted {
            problems.push(format!("master {} halted: {why}", status.node_id));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_of_great_or_unknown_age_is_not_in_transit() {
        for (age, expected) in [("0.25", true), ("31", false), ("", false)] {
            let metrics = format!("# TYPE {UPDATE_AGE_METRIC}gauge\n{UPDATE_AGE_METRIC}{age}\n");
            assert_eq!(has_only_young_updates(&metrics), expected, "{age}");
        }
    }
}
