//! Problems of masters for the problem list: no failure tolerance, frequent failovers, and differing versions, ACLs or
//! clocks.
//!
//! Each master has a *process report* with its time of day and its *notices*, which are texts keyed by their kind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use regency_api::problems::{Problem, ProblemArea};
use regency_raft_store::ProcessReport;
use regency_state::State;
use regency_types::NodeId;

use super::{NOTICE_KINDS, flags, peers, problem, short_duration};

/// The kind of the notice that holds the digest of a master's ACLs.
pub(super) const ACLS_DIGEST_NOTICE: &str = "acls-digest";
/// Maximum offset of a clock from the median of all clocks.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(30);
const LEADER_CHANGES_MAX: usize = 3;
const LEADER_CHANGES_WINDOW_MS: u64 = 15 * 60 * 1000;

/// The leader's observations of all masters.
#[derive(Debug, Default)]
pub(super) struct MasterObservations {
    /// The problems that make the health report unhealthy.
    pub(super) replication_problems: Vec<Problem>,
    pub(super) slow_leader: Option<Problem>,
    pub(super) lacks_of_descriptors: Vec<Problem>,
    /// A master that agents reach, while none reaches the leader.
    pub(super) reachable_master: Option<NodeId>,
    pub(super) voters: usize,
    /// Number of further voters that may fail.
    pub(super) failures_tolerated: usize,
    pub(super) reports: BTreeMap<NodeId, ProcessReport>,
    pub(super) versions: BTreeSet<String>,
}

pub(super) fn master_subject(node: NodeId) -> String {
    format!("master {node}")
}

pub(super) fn problems(masters: &MasterObservations, state: &State) -> Vec<Problem> {
    let mut problems = masters.replication_problems.clone();
    problems.extend(masters.slow_leader.clone());
    problems.extend(masters.lacks_of_descriptors.clone());
    add_cluster_wide_problems(masters, state, &mut problems);
    for (node, report) in &masters.reports {
        problems.extend(peers::problem_from_notice(
            *node,
            report,
            peers::FOREIGN_PEERS_NOTICE,
        ));
        let notices = report
            .notices
            .iter()
            .filter(|(kind, _)| NOTICE_KINDS.contains(&kind.as_str()));
        problems.extend(notices.map(|(kind, text)| {
            problem(
                ProblemArea::Masters,
                kind,
                master_subject(*node),
                format!("master {node}: {text}"),
            )
        }));
    }
    problems.extend(flags::problems(&masters.reports));
    problems.extend(clock_problems(&masters.reports));
    problems
}

fn add_cluster_wide_problems(
    masters: &MasterObservations,
    state: &State,
    problems: &mut Vec<Problem>,
) {
    let mut add = |runbook, message: String| {
        problems.push(problem(ProblemArea::Masters, runbook, "cluster", message))
    };
    if masters.voters > 1 && masters.failures_tolerated == 0 {
        add(
            "no-failure-tolerated",
            "writes stop when one more master fails".to_owned(),
        );
    }
    if let Some(node) = masters.reachable_master {
        add(
            "leader-isolated",
            format!("agents reach master {node}, but none reaches the leader; check the firewall"),
        );
    }
    let n_changes = count_recent_leader_changes(state);
    if n_changes > LEADER_CHANGES_MAX {
        add(
            "leader-changes-often",
            format!("the leader changed {n_changes} times in 15 minutes"),
        );
    }
    if masters.versions.len() > 1 {
        let versions = Vec::from_iter(masters.versions.iter().map(String::as_str));
        add(
            "versions-differ",
            format!("masters run different versions: {}", versions.join(", ")),
        );
    }
    if do_acls_differ(masters) {
        add(
            "acls-differ",
            "masters have different ACLs; give all the same file".to_owned(),
        );
    }
}

fn do_acls_differ(masters: &MasterObservations) -> bool {
    let digests: BTreeSet<_> = masters
        .reports
        .values()
        .map(|it| it.notices.get(ACLS_DIGEST_NOTICE))
        .collect();
    digests.len() > 1
}

fn count_recent_leader_changes(state: &State) -> usize {
    let recent_changes = state
        .leader_changes()
        .filter(|change| state.wall().0.abs_diff(change.wall.0) < LEADER_CHANGES_WINDOW_MS);
    // The first leader of a cluster has no predecessor, and does not count.
    recent_changes
        .filter(|change| change.from.is_some())
        .count()
}

/// One problem for each master whose clock is too far from the median of all clocks.
fn clock_problems(reports: &BTreeMap<NodeId, ProcessReport>) -> impl Iterator<Item = Problem> {
    let mut wall_times_ms: Vec<u64> = reports.values().map(|it| it.wall.0).collect();
    wall_times_ms.sort_unstable();
    let median = wall_times_ms
        .get(wall_times_ms.len() / 2)
        .copied()
        .unwrap_or_default();
    reports.iter().filter_map(move |(node, report)| {
        let offset = Duration::from_millis(report.wall.0.abs_diff(median));
        let direction = if report.wall.0 > median {
            "ahead of"
        } else {
            "behind"
        };
        if offset <= CLOCK_OFFSET_MAX {
            return None;
        }
        let message = format!(
            "the clock of master {node} is {} {direction} the others; synchronize the clocks",
            // Adding half a second rounds to the nearest second.
            short_duration(offset + Duration::from_millis(500))
        );
        Some(problem(
            ProblemArea::Masters,
            "clocks-differ",
            master_subject(*node),
            message,
        ))
    })
}
