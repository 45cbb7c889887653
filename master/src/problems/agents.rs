//! Problems of agents for the problem list: unreachable, disconnected or refused agents, faults, outboxes, open files.
//!
//! An agent's *outbox* holds the commands that it has not confirmed yet. Each problem names its runbook, such as
//! `agent-unreachable`.

use std::collections::BTreeMap;

use regency_api::problems::{Problem, ProblemArea};
use regency_state::model::{Agent, AgentPhase, AgentSpec};
use regency_stats::AgentState;

use super::{Observations, problem, short_duration};

const OPEN_FILES_USED_RATIO_MAX: f64 = 0.8;

pub(super) fn problems(observations: &Observations<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    let n_unreachable = observations.stats.agents(AgentState::Unreachable)
        - observations.stats.agents_unreachable_out_of_use();
    let counted_states = AgentState::ALL
        .into_iter()
        .filter(|it| *it != AgentState::Gone);
    let n_known: u64 = counted_states.map(|it| observations.stats.agents(it)).sum();
    let is_tenth_or_more = n_unreachable * 10 >= n_known;
    if n_unreachable > 1 && is_tenth_or_more {
        let message = format!("{n_unreachable} of {n_known} agents are unreachable");
        problems.push(problem(
            ProblemArea::Agents,
            "many-agents-unreachable",
            "cluster",
            message,
        ));
    }
    if observations.agent_open_files_used_ratio > OPEN_FILES_USED_RATIO_MAX {
        let percent = observations.agent_open_files_used_ratio * 100.0;
        let message =
            format!("agents use {percent:.0} % of the open files that the leader has for them");
        problems.push(problem(
            ProblemArea::Agents,
            "open-files-low",
            "cluster",
            message,
        ));
    }
    for agent in &observations.refused_agents {
        let message = format!("agent {} is refused: {}", agent.name, agent.reason);
        problems.push(problem(
            ProblemArea::Agents,
            "agent-refused",
            &agent.name,
            message,
        ));
    }
    problems.extend(lack_of_fit_agents(observations));
    for agent in observations.state.agents() {
        add_agent_problems(observations, agent, &mut problems);
    }
    problems
}

/// The problem of a cluster of several agents in which each that is in use has a fault.
fn lack_of_fit_agents(observations: &Observations<'_>) -> Option<Problem> {
    let mut n_agents = 0;
    let mut counts = BTreeMap::<&str, usize>::new();
    for agent in observations.state.agents().filter(|it| it.is_active()) {
        agent.spec.faults().next()?;
        n_agents += 1;
        for fault in agent.spec.faults() {
            *counts.entry(fault).or_default() += 1;
        }
    }
    let causes: Vec<_> = counts
        .iter()
        .map(|(fault, n)| format!("{n} with {fault}"))
        .collect();
    let message = format!(
        "all {n_agents} agents are unfit, so no task starts: {}",
        causes.join(", ")
    );
    (n_agents > 1).then(|| problem(ProblemArea::Agents, "agent-unfit", "cluster", message))
}

fn add_agent_problems(observations: &Observations<'_>, agent: &Agent, problems: &mut Vec<Problem>) {
    let host = &agent.spec.hostname;
    let mut add = |runbook: &str, text: String| {
        problems.push(problem(ProblemArea::Agents, runbook, host, text))
    };
    let time_since = |time| short_duration(observations.now.since(time).to_std());
    if let AgentPhase::Unreachable { since, .. } = &agent.phase {
        add(
            "agent-unreachable",
            format!(
                "agent {host} has been unreachable for {}",
                time_since(*since)
            ),
        );
        return;
    }
    if !agent.is_registered() {
        return;
    }
    if let Some(since) = agent.suspect_since {
        add(
            "agent-unreachable",
            format!(
                "agent {host} has been disconnected for {}",
                time_since(since)
            ),
        );
        return;
    }
    for fault in agent
        .spec
        .faults()
        .filter(|it| *it != AgentSpec::OUTBOX_STALLED)
    {
        let runbook = if fault.starts_with("docker") {
            "docker-unreachable"
        } else if fault.starts_with("disk") {
            "agent-disk-fault"
        } else {
            "agent-unfit"
        };
        add(
            runbook,
            format!("agent {host} takes no new tasks because of {fault}"),
        );
    }
    // An agent with a disk fault confirms nothing, and is listed above.
    let stall_age = observations.stalled_outboxes.get(&agent.id);
    if (stall_age.is_some() || agent.spec.is_outbox_stalled())
        && !agent.spec.faults().any(|it| it.starts_with("disk"))
    {
        let age = stall_age.map_or("a while".to_owned(), |it| short_duration(*it));
        let n_pending = agent.outbox.len();
        add(
            "agent-outbox-stalled",
            format!(
                "agent {host} has confirmed no command for {age} ({n_pending} pending); check its link and its disk"
            ),
        );
    }
    let notices = observations.agent_notices.get(&agent.id);
    // The agent reports these problems itself.
    for (runbook, text) in notices.into_iter().flatten() {
        // The text of this one names a task, which may be another team's.
        let is_hidden = runbook == "agent-step-overdue" && !observations.sees_frameworks;
        let text = if is_hidden { "a step is overdue" } else { text };
        add(runbook, format!("agent {host}: {text}"));
    }
}
