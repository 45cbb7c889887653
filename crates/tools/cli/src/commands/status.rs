//! The `regency status` command: a one-screen summary of the cluster's health and problems.

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::Duration;

use futures::future::join_all;
use regency_api::members::{Health, Member};
use regency_api::problems::{Problem, ProblemArea, ProblemReport};
use regency_api::status::{Status, Timing};
use regency_operator::{MembersError, OperatorClient, Parsed, master_status};
use regency_runtime::{Clock as _, SystemClock};
use serde_json::Value;

use super::QueryFlags;
use super::clusters::with_cluster_flag;
use super::execute::{block_on, block_on_status, print};
use super::leader_changes;
use super::security;
use super::table::{table, unwrapped_table};

/// Timeout of the search for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const NOT_COMMITTED: &str = "NOT COMMITTED: nothing can be changed or launched";

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    common: QueryFlags,

    /// List the recent leader changes instead, each with its reason and the duration of each failover stage.
    #[arg(long)]
    leader_changes: bool,
}

/// Prints the status. Exits with 0 if the masters are healthy, and with 1 if they are not or there is no leader.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    if flags.leader_changes {
        return block_on(async { leader_changes::list(&flags.common).await });
    }
    block_on_status(show(flags.common))
}

async fn show(common: QueryFlags) -> anyhow::Result<ExitCode> {
    let operator = common.masters.client()?.with_leader_timeout(LEADER_TIMEOUT);
    let Parsed {
        body: mut health,
        mut json,
    } = match operator.health().await {
        Ok(health) => health,
        Err(failure) => return print_leaderless(&common, &operator, failure).await,
    };
    let members = &health.membership.members;
    let (security, problems) =
        tokio::join!(security::collect(&operator, members), operator.problems());
    let (problems, problems_json) = match problems {
        Ok(problems) => (problems.body, problems.json),
        Err(failure) => {
            health.notes.push(format!(
                "problems of agents and services are not known: {failure}"
            ));
            (ProblemReport::default(), Value::Null)
        }
    };
    if common.json {
        json["security"] = serde_json::to_value(security)?;
        json["cluster_problems"] = problems_json["problems"].clone();
        json["services"] = problems_json["services"].clone();
        print(json)?;
    } else {
        let security = security::rows(&security, SystemClock::default().wall().0);
        print(text(&health, security, &problems))?;
    }
    Ok(if health.healthy {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The status of each member, requested concurrently.
async fn fetch_statuses(operator: &OperatorClient, members: &[Member]) -> Vec<Option<Status>> {
    join_all(
        members
            .iter()
            .map(|it| master_status(operator.http(), &it.http, STATUS_TIMEOUT)),
    )
    .await
}

/// Prints the status of a cluster that has no leader.
async fn print_leaderless(
    common: &QueryFlags,
    operator: &OperatorClient,
    failure: MembersError,
) -> anyhow::Result<ExitCode> {
    // A peer is another cluster, reached through the masters of this one. Its masters cannot be asked one by one.
    if operator.is_for_peer() {
        return Err(failure.into());
    }
    let Ok(members) = operator.members().await else {
        return Err(failure.into());
    };
    if !matches!(failure, MembersError::NoLeader { .. }) {
        return Err(failure.into());
    }
    if common.json {
        print(&members.json)?;
        return Ok(ExitCode::FAILURE);
    }
    let mut voters = members.body.members;
    voters.retain(|member| member.voter);
    let statuses = fetch_statuses(operator, &voters).await;
    print(leaderless_text(&voters, &statuses))?;
    Ok(ExitCode::FAILURE)
}

fn leaderless_text(voters: &[Member], statuses: &[Option<Status>]) -> String {
    let with_status = || voters.iter().zip(statuses);
    let silent = with_status().filter(|(_, status)| status.is_none());
    let silent =
        silent.map(|(voter, _)| format!("master {} at {} does not answer", voter.id, voter.http));
    let slow =
        with_status().filter_map(|(voter, status)| slowness(voter.id, &status.as_ref()?.timing));
    let quorum = voters.len() / 2 + 1;
    let masters = match voters.len() {
        0 => "no cluster yet; it forms when all masters of --peers run with --bootstrap".to_owned(),
        n => format!(
            "{} of {n} voters answer; {quorum} are needed",
            statuses.iter().flatten().count()
        ),
    };
    let mut rows = vec![
        ["writes".to_owned(), NOT_COMMITTED.to_owned()],
        ["leader".to_owned(), "none".to_owned()],
        ["masters".to_owned(), masters],
    ];
    rows.extend(silent.chain(slow).map(|text| ["problem".to_owned(), text]));
    table(["cluster", "NOT HEALTHY"], rows)
}

/// The slowness, if any, that may keep a responding master from winning an election.
fn slowness(id: u64, timing: &Timing) -> Option<String> {
    let cause = match timing.votes_stretched_by.as_deref()? {
        "slow_disk" => "its log is synced slowly; check its disk",
        "late_wake_ups" => "it runs late; check its processors",
        _ => return None,
    };
    Some(format!("master {id} is slow: {cause}"))
}

fn text(health: &Health, security: Vec<[String; 2]>, report: &ProblemReport) -> String {
    let writes = if health.writable {
        "committed"
    } else {
        NOT_COMMITTED
    };
    let mut rows = vec![
        ["writes".to_owned(), writes.to_owned()],
        ["leader".to_owned(), describe_leader(health)],
        ["masters".to_owned(), describe_masters(health)],
    ];
    rows.extend(count_rows(health));
    if !report.services.is_empty() {
        let counts: Vec<_> = report
            .services
            .iter()
            .map(|(status, n)| format!("{n} {status}"))
            .collect();
        rows.push(["services".to_owned(), counts.join(", ")]);
    }
    let has_security_rows = !security.is_empty();
    rows.extend(security);
    let problems = problem_texts(health, report, has_security_rows);
    let has_no_problems = problems.is_empty() && report.problems.is_empty();
    let state = match (health.healthy, has_no_problems) {
        (true, true) => "healthy",
        (true, false) => "masters are healthy, but there are problems",
        (false, _) => "NOT HEALTHY",
    };
    rows.extend(
        problems
            .into_iter()
            .map(|text| ["problem".to_owned(), with_cluster_flag(text)]),
    );
    rows.extend(
        health
            .notes
            .iter()
            .map(|text| ["note".to_owned(), with_cluster_flag(text)]),
    );
    // In a pipe each problem stays on one line, for grep.
    if std::io::stdout().is_terminal() {
        table(["cluster", state], rows)
    } else {
        unwrapped_table(["cluster", state], rows)
    }
}

/// The rows of agents, frameworks and tasks.
fn count_rows(health: &Health) -> Vec<[String; 2]> {
    let counts = &health.counts;
    let attached = counts.agents_attached;
    let away = counts.agents_registered.saturating_sub(attached);
    let mut agents = count_pair(attached, "attached", away, "away");
    if counts.agents_unreachable > 0 {
        agents += &format!(", {} unreachable", counts.agents_unreachable);
    }

    let connected = counts.frameworks_connected;
    let disconnected = counts.frameworks.saturating_sub(connected);
    let frameworks = count_pair(connected, "connected", disconnected, "disconnected");

    let unreachable = counts.tasks_unreachable;
    let reachable = counts.tasks_active.saturating_sub(unreachable);
    let tasks = count_pair(reachable, "active", unreachable, "unreachable");
    vec![
        ["agents".to_owned(), agents],
        ["frameworks".to_owned(), frameworks],
        ["tasks".to_owned(), tasks],
    ]
}

/// The problems of the masters' `health` and of the cluster's `report`, without those that another row has.
fn problem_texts(health: &Health, report: &ProblemReport, has_security_rows: bool) -> Vec<String> {
    let mut texts = Vec::new();
    for text in &health.problems {
        let is_in_report = report.problems.iter().any(|it| it.message == *text);
        if !is_in_report {
            texts.push(text.clone());
        }
    }
    for problem in &report.problems {
        let has_own_row = has_security_rows && is_among_security_rows(problem);
        if !has_own_row {
            texts.push(format!("{} [runbook {}]", problem.message, problem.runbook));
        }
    }
    texts
}

/// Whether the problem is of a kind that the rows of [`security`] report already, with its masters grouped.
fn is_among_security_rows(problem: &Problem) -> bool {
    let kinds = [
        "certificate-",
        "file-invalid",
        "insecure-listener",
        "acls-differ",
    ];
    problem.area == ProblemArea::Masters && kinds.iter().any(|it| problem.runbook.starts_with(it))
}

fn describe_leader(health: &Health) -> String {
    let leader = health
        .membership
        .members
        .iter()
        .find(|member| member.leader);
    let Some(leader) = leader else {
        return "none".to_owned();
    };
    let since = health.counts.serving_ms.map(|ms| {
        let time = humantime::format_duration(Duration::from_secs(ms / 1000));
        format!(", for {time}")
    });
    format!(
        "master {} at {}{}{}",
        leader.id,
        leader.http,
        since.unwrap_or_default(),
        leader_changes::takeover_suffix(&health.history, health.membership.term)
    )
}

fn describe_masters(health: &Health) -> String {
    let alive = health.voters_alive;
    let voters = health.voters;
    let may_fail = match health.failure_tolerance {
        0 => "NONE may fail".to_owned(),
        n => format!("{n} may fail"),
    };
    format!("{alive} of {voters} voters alive; {may_fail}")
}

/// Two labelled counts; the second is omitted if it is 0.
fn count_pair(good: u64, good_word: &str, bad: u64, bad_word: &str) -> String {
    match bad {
        0 => format!("{good} {good_word}"),
        bad => format!("{good} {good_word}, {bad} {bad_word}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_slow_disk_is_named_and_a_past_election_is_not() {
        let of = |cause: &str| {
            slowness(
                2,
                &Timing {
                    votes_stretched_by: Some(cause.to_owned()),
                    ..Timing::default()
                },
            )
        };
        assert!(of("slow_disk").is_some_and(|text| text.contains("master 2 is slow")));
        assert_eq!(of("election"), None);
        assert_eq!(slowness(2, &Timing::default()), None);
    }

    #[test]
    fn an_unhealthy_cluster_is_printed_with_its_problems() {
        let member = |id: u64| {
            json!({"id": id, "raft": "r", "http": format!("m{id}:5050"), "agent": "a", "voter": true,
                "leader": id == 2, "alive": id != 3, "lag_entries": 0, "last_contact_ms": 1})
        };
        let answer = json!({"healthy": false, "problems": ["node 3 does not answer; restart it"],
            "voters": 3, "voters_alive": 2, "failure_tolerance": 0, "failure_tolerance_at_best": 1,
            "writable": true, "voters_writing": 2, "feature_level": 25, "serving_ms": 61_500, "agents_attached": 4, "agents_registered": 5,
            "frameworks_connected": 1, "frameworks": 1, "tasks_active": 7, "tasks_unreachable": 2,
            "node_id": 2, "leader": 2, "joint": false, "members": [member(1), member(2), member(3)]});
        let health = serde_json::from_value(answer).expect("a health");
        let text = text(&health, Vec::new(), &ProblemReport::default());
        for part in [
            "NOT HEALTHY",
            "master 2 at m2:5050, for 1m 1s",
            "2 of 3 voters alive; NONE may fail",
            "4 attached, 1 away",
            "1 connected",
            "5 active, 2 unreachable",
            "node 3 does not answer; restart it",
        ] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
    }
}
