//! The overview page: current problems, apps and jobs, then the cluster's resources and the tasks of other frameworks.

use std::collections::BTreeMap;

use maud::{Markup, html};
use regency_api::problems::{Problem, ProblemArea, Severity};
use regency_state::State;
use regency_state::model::AgentPhase;
use regency_types::TaskState;
use regency_workload::framework;

use super::fragments::{count_text, has_failed, state_class, time_element};
use super::page::Page;
use super::page_context::PageContext;
use super::services::{self, AppRow};
use super::tasks::{TaskRow, newest_tasks_table};
use super::{agents, failovers, jobs};

/// Number of problems that are listed directly; further ones are collapsed.
const UNFOLDED_PROBLEMS_MAX: usize = 8;

/// Task states with their labels, in the order of Mesos' web UI.
const TASK_STATES: [(TaskState, &str); 9] = [
    (TaskState::Staging, "staging"),
    (TaskState::Starting, "starting"),
    (TaskState::Running, "running"),
    (TaskState::Unreachable, "unreachable"),
    (TaskState::Killing, "killing"),
    (TaskState::Finished, "finished"),
    (TaskState::Killed, "killed"),
    (TaskState::Failed, "failed"),
    (TaskState::Lost, "lost"),
];

pub(super) fn page(context: &PageContext) -> Markup {
    let state = context.state();
    let apps: Vec<_> = AppRow::all(context).collect();
    let jobs = jobs::visible_jobs(context);
    // The problems were fetched from the leader beforehand, and rendered by `problem_list`.
    let problems_html = &context.leader_query_html;
    html! {
        h1 { "Overview" }
        div aria-live="polite" {
            @if let Some(reason) = &context.status_line.outage {
                p.note.bad { a href=(Page::Masters.path()) { "Nothing can be written: " (reason) } }
            }
            @if let Some(problems) = problems_html { div #problems { (problems) } }
        }
        div.cards {
            section.card #service-counts {
                h2 { "Services" }
                (state_counts(&Page::Services, apps.iter().map(|app| app.status.name())))
            }
            section.card #job-counts {
                h2 { "Jobs" span.dim { "by latest run" } }
                (state_counts(&Page::Jobs, jobs.iter().map(jobs::latest_state)))
            }
            section.card { h2 { "Agents" } (agent_counts(context)) }
            section.card { h2 { "Leader" } (leader_card(context)) }
        }
        (services::summary_table(apps, &Page::Services.path()))
        (jobs::summary_table(jobs))
        h2 { "Cluster" }
        (agents::combined_resource_cards(state.agents().filter(|agent| agent.is_registered())))
        div.cards {
            section.card { h2 { "Tasks" } (task_counts(state)) }
            section.card { h2 { "Frameworks" } (framework_counts(context)) }
        }
        (external_tasks(state))
    }
}

/// The number of apps or jobs in each state, with links into their `list`.
fn state_counts(list: &Page, states: impl Iterator<Item = &'static str>) -> Markup {
    let mut counts = BTreeMap::<&str, usize>::new();
    for state in states {
        *counts.entry(state).or_default() += 1;
    }
    if counts.is_empty() {
        return html! { p.dim { "None. " code { "regency apply FILE" } " adds one." } };
    }
    html! {
        ul.counts {
            @for (state, n) in counts { (count_link(state, n, &list.search_url(state), state_class(state) == "bad")) }
        }
    }
}

fn task_counts(state: &State) -> Markup {
    let mut counts = [0; TASK_STATES.len()];
    for row in TaskRow::all(state) {
        if let Some(index) = TASK_STATES
            .iter()
            .position(|(state, _)| *state == row.task.state)
        {
            counts[index] += 1;
        }
    }
    html! {
        ul.counts {
            @for ((state, label), n) in TASK_STATES.into_iter().zip(counts) {
                @let is_bad = has_failed(state) || state == TaskState::Unreachable;
                (count_link(label, n, &Page::Tasks.search_url(state.name()), is_bad))
            }
        }
    }
}

/// The newest tasks that belong to no app or job.
fn external_tasks(state: &State) -> Markup {
    let mut failed_tasks = Vec::new();
    let mut active_tasks = Vec::new();
    let mut unreachable_tasks = Vec::new();
    let mut completed_tasks = Vec::new();
    for row in
        TaskRow::all(state).filter(|row| !framework::is_builtin_id(row.framework.id.as_str()))
    {
        match row.task.state {
            TaskState::Unreachable => unreachable_tasks.push(row),
            state if has_failed(state) => failed_tasks.push(row),
            _ if row.task.is_terminal() => completed_tasks.push(row),
            _ => active_tasks.push(row),
        }
    }
    let tables = html! {
        // In their own table, because finished tasks would push them off the page.
        (newest_tasks_table("failed tasks", failed_tasks, &Page::Tasks.search_url("failed")))
        (newest_tasks_table("active tasks", active_tasks, &Page::Tasks.path()))
        (newest_tasks_table("unreachable tasks", unreachable_tasks, &Page::Tasks.search_url(TaskState::Unreachable.name())))
        (newest_tasks_table("completed tasks", completed_tasks, &format!("{}?sort=-Stopped", Page::Tasks.path())))
    };
    html! { @if !tables.0.is_empty() { (tables) p.dim { "These tables leave out the tasks of services and jobs." } } }
}

fn count_link(name: &str, n: usize, link: &str, is_bad: bool) -> Markup {
    html! { li { a href=(link) { strong.dim[n == 0].bad[is_bad && n > 0] { (n) } " " (name) } } }
}

fn leader_card(context: &PageContext) -> Markup {
    if let Some(leader) = context.status_line.out_of_touch_leader {
        return html! {
            p.headline { "master " (leader) }
            p.bad { "It does not reach this master, whose pages are out of date." }
        };
    }
    let Some(leader) = &context.status_line.leader else {
        return html! {
            p.headline.bad { "None" }
            p { "Tasks keep running. Nothing is offered or launched until a majority of the masters elects a leader." }
        };
    };
    // Just after an election, the newest term and leader change in the state may still be those of the previous leader.
    // They are displayed only if they belong to the current one.
    let term = context
        .state()
        .term()
        .filter(|term| term.master.node == leader.node);
    let change = context.state().leader_changes().next_back();
    let change = change.filter(|change| term.is_some_and(|term| term.term == change.term));
    html! {
        p.headline { "master " (leader.node) }
        p.dim {
            (leader.hostname)
            @if let Some(term) = term { ", elected " (time_element(term.wall)) }
            @if let Some(health) = &context.health { "; " (count_text(health.tolerates, "master")) " may fail" }
        }
        @if let Some(change) = change { (failovers::summary(change)) }
    }
}

/// The page that shows the subject of a problem.
fn subject_page(problem: &Problem) -> Page {
    let subject = &problem.subject;
    // Each kind of problem has its own runbook, so the runbook's name identifies the kind.
    match (problem.area, problem.runbook.as_str()) {
        (_, "peer-cluster-unreachable") => Page::Clusters,
        (_, "volume-lost") => Page::Volumes,
        (_, "machine-orphans" | "machine-program-fails" | "machines-missing")
        | (ProblemArea::Agents, "scaling-at-maximum") => Page::AgentGroups,
        (ProblemArea::Masters, _) => Page::Masters,
        (ProblemArea::Agents, _) => Page::Agents,
        (ProblemArea::Services, _) if subject.starts_with('/') => Page::Service(subject.clone()),
        (ProblemArea::Services, _) => Page::Services,
        (ProblemArea::Jobs, "job-store-fills-up" | "history-pruned") => Page::Jobs,
        // "others" is the subject of "and N more of this kind", and the id of a job has no slash.
        (ProblemArea::Jobs, _) if subject == "others" || subject.contains('/') => Page::Jobs,
        (ProblemArea::Jobs, _) => Page::Job(subject.clone()),
        (ProblemArea::Pools, _) => Page::Pools,
        (ProblemArea::Frameworks, _) => Page::Frameworks,
        (ProblemArea::Other, _) => Page::Overview,
    }
}

/// The problems that the leader lists, each with a link to its subject.
pub(super) fn problem_list(problems: &[Problem]) -> Markup {
    if problems.is_empty() {
        return html! { p.good { "The leader reports no problems." } };
    }
    let note = |problem: &Problem| {
        let is_critical = problem.severity == Severity::Critical;
        html! {
            p.note.bad[is_critical].warn[!is_critical] {
                a href=(subject_page(problem).path()) { (problem.message) } " (runbook " (super::runbooks::link(&problem.runbook)) ")"
            }
        }
    };
    let (first, more) = problems.split_at(problems.len().min(UNFOLDED_PROBLEMS_MAX));
    html! {
        @for problem in first { (note(problem)) }
        @if !more.is_empty() {
            details { summary { (more.len()) " more" } @for problem in more { (note(problem)) } }
        }
    }
}

fn agent_counts(context: &PageContext) -> Markup {
    let view = context.view();
    let state = context.state();
    let n_active = state.agents().filter(|agent| view.is_active(agent)).count();
    let n_unreachable = state
        .agents()
        .filter(|agent| matches!(agent.phase, AgentPhase::Unreachable { .. }))
        .count();
    let n_inactive = state.agents().count() - n_active - n_unreachable;
    let counts = [
        ("active", n_active, Page::Agents.path()),
        (
            "inactive",
            n_inactive,
            format!("{}?sort=-State", Page::Agents.path()),
        ),
        (
            "unreachable",
            n_unreachable,
            Page::Agents.search_url("unreachable"),
        ),
    ];
    html! {
        ul.counts {
            @for (label, n, link) in counts {
                @let is_bad = label == "unreachable";
                (count_link(label, n, &link, is_bad))
            }
        }
    }
}

fn framework_counts(context: &PageContext) -> Markup {
    let view = context.view();
    let state = context.state();
    let n_connected = state
        .frameworks()
        .filter(|framework| view.is_connected(framework))
        .count();
    let counts = [
        ("active", n_connected),
        ("disconnected", state.frameworks().count() - n_connected),
        ("completed", state.completed_frameworks().count()),
    ];
    let is_bad = false;
    html! { ul.counts { @for (label, n) in counts { (count_link(label, n, &Page::Frameworks.search_url(label), is_bad)) } } }
}
