//! The list of a cluster's current problems, for `regency status`, the overview page and the metrics.
//!
//! | file | job |
//! |---|---|
//! | `masters`, `agents`, `workloads`, `jobs`, `pools`, `restore`, `recovered_frameworks`, `scaling`, `stores`, `backups`, `clusters` | pure: from observations to problems |
//! | `flags`, `peers` | pure: flags that differ between masters, and `--peers` that belong to other clusters |
//! | `topology` | pure: links between masters, their distances and zones |
//! | `process_report` | reports the observations of this process to the other masters |
//! | `forwarding` | probes the leader at a follower whose forwarded requests get no answer |
//! | `replication` | reads the problems of Raft replication at the leader |
//! | `observe` | collects the observations at the leader |
//!
//! A problem's *kind* is the name of its runbook, such as `agent-unreachable`. Its *subject* is what it is about, such
//! as the agent's host name.

mod agents;
mod backups;
mod clusters;
mod flags;
mod forwarding;
mod jobs;
mod masters;
mod observe;
mod peers;
mod pools;
mod process_report;
mod recovered_frameworks;
mod replication;
mod restore;
mod scaling;
mod stores;
#[cfg(test)]
mod tests;
mod topology;
mod workloads;

use std::collections::BTreeMap;
use std::time::Duration;

use regency_api::pools::Pool;
use regency_api::problems::{Problem, ProblemArea, Severity};
use regency_api::scaling::GroupList;
use regency_leader_core::refused_agents::RefusedAgent;
use regency_services::autoscaler::ScalingHold;
use regency_services::{Catalog, PathId, Rights};
use regency_state::State;
use regency_stats::ClusterStats;
use regency_types::{AgentId, ClusterTime};

use self::jobs::JobObservations;
use self::masters::MasterObservations;
pub(crate) use self::observe::{current, unabridged};
pub(crate) use self::process_report::report_process;
pub(crate) use self::replication::{replication_problems, topology, zone};
use crate::leader::{NOTICE_KINDS, Notices};

/// Maximum number of problems listed of one kind; the others are only counted.
const SUBJECTS_MAX: usize = 20;

/// The kinds of problem with critical severity, whose alerts page an operator.
const CRITICAL_RUNBOOKS: [&str; 6] = [
    "write-outage",
    "no-leader",
    "states-differ",
    "no-failure-tolerated",
    "many-agents-unreachable",
    "certificate-expired",
];

/// A problem with the severity of its kind.
fn problem(
    area: ProblemArea,
    runbook: &str,
    subject: impl ToString,
    message: impl ToString,
) -> Problem {
    Problem {
        severity: if CRITICAL_RUNBOOKS.contains(&runbook) {
            Severity::Critical
        } else {
            Severity::Warning
        },
        area,
        runbook: runbook.to_owned(),
        subject: subject.to_string(),
        message: message.to_string(),
    }
}

/// The inputs of the list.
struct Observations<'a> {
    state: &'a State,
    stats: &'a ClusterStats,
    now: ClusterTime,
    masters: MasterObservations,
    refused_agents: Vec<RefusedAgent>,
    agent_notices: BTreeMap<AgentId, Notices>,
    /// The time for which each of these agents has confirmed no command.
    stalled_outboxes: BTreeMap<AgentId, Duration>,
    /// Attached agents, as a share of those that the leader's limit of open files allows.
    agent_open_files_used_ratio: f64,
    catalog: &'a Catalog,
    apps_skipped_after_engine_failure: Vec<String>,
    jobs: JobObservations,
    /// The problems of stable ports.
    port_problems: Vec<Problem>,
    silent_peers: Vec<clusters::SilentPeer>,
    stores: Vec<stores::StoreObservation>,
    /// The decoding error of each unreadable document, by key.
    unreadable_documents: BTreeMap<String, String>,
    backup_age_max: Duration,
    pools: Vec<Pool>,
    scaling_holds: Vec<(PathId, ScalingHold)>,
    groups: &'a GroupList,
    /// The fullest buffer of a framework's stream, as a share of its limit.
    stream_buffer_used_ratio: f64,
    /// The reader's rights, which determine the visible apps.
    rights: &'a dyn Rights,
    /// Whether the reader may see all frameworks and roles.
    sees_frameworks: bool,
}

/// All problems, the most severe first.
fn all(observations: &Observations<'_>) -> Vec<Problem> {
    let mut problems = masters::problems(&observations.masters, observations.state);
    problems.extend(agents::problems(observations));
    problems.extend(workloads::service_problems(observations));
    problems.extend(jobs::problems(&observations.jobs));
    problems.extend_from_slice(&observations.port_problems);
    problems.extend(pools::problems(&observations.pools, observations.state));
    problems.extend(backups::problems(
        observations.state,
        observations.backup_age_max,
    ));
    problems.extend(clusters::problems(&observations.silent_peers));
    problems.extend(stores::problems(observations));
    problems.extend(restore::problems(observations.state));
    problems.extend(scaling::problems(observations));
    problems.extend(workloads::framework_problems(observations));
    problems.extend(recovered_frameworks::problems(observations));
    problems
        .sort_by(|a, b| (a.severity, a.area, &a.runbook).cmp(&(b.severity, b.area, &b.runbook)));
    problems
}

/// Keeps the first `SUBJECTS_MAX` problems of each kind in a sorted list, and replaces the rest by one that counts them.
fn limit_subjects(problems: &[Problem]) -> Vec<Problem> {
    let kinds = problems.chunk_by(|a, b| (a.area, &a.runbook) == (b.area, &b.runbook));
    let mut limited = Vec::new();
    for same_kind in kinds {
        let (listed, others) = same_kind.split_at(same_kind.len().min(SUBJECTS_MAX));
        limited.extend_from_slice(listed);
        if let Some(first) = others.first() {
            limited.push(Problem {
                subject: "others".to_owned(),
                message: format!("and {} more of this kind", others.len()),
                ..first.clone()
            });
        }
    }
    limited
}

/// Formats a duration in its two largest units.
fn short_duration(time: Duration) -> String {
    let text = humantime::format_duration(Duration::from_secs(time.as_secs())).to_string();
    text.split(' ').take(2).collect::<Vec<_>>().join(" ")
}
