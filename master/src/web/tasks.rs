//! The web page of all tasks, and the task tables of other pages.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Markup, html};
use regency_jobs::RunKey;
use regency_state::State;
use regency_state::model::{Agent, Framework, Task};
use regency_types::{FrameworkId, TaskId, TaskKey, TaskState, WallTime};
use regency_workload::framework::{JOBS, SERVICES};

use super::column::Column;
use super::fragments::{
    agent_link, badge, clip_name, framework_link, has_failed, page_link, searchable_task_ids,
    task_link, task_state_badge,
};
use super::page::Page;
use super::page_context::PageContext;
use super::sandbox::SandboxPath;
use super::table::{paginated_table, preview_table};
use super::table_query::TableQuery;
use crate::query::task::{last_agent_status, launch_time};

/// A task with its framework and the state, as a table row.
#[derive(Debug, Clone, Copy)]
pub(super) struct TaskRow<'a> {
    pub(super) task: &'a Task,
    pub(super) framework: &'a Framework,
    state: &'a State,
}

/// The app or job that a task belongs to.
struct Workload {
    id: String,
    /// The page of the app, or of the job's run.
    page: Page,
}

/// Returns the registered frameworks and the retained completed ones.
fn frameworks(state: &State) -> impl Iterator<Item = &Framework> {
    let completed = state
        .completed_frameworks()
        .map(|completed| &completed.framework);
    state.frameworks().map(Arc::as_ref).chain(completed)
}

impl<'a> TaskRow<'a> {
    /// Returns all known tasks: the active tasks of frameworks, and the retained completed ones.
    pub(super) fn all(state: &'a State) -> impl Iterator<Item = Self> {
        let active = state.tasks().filter_map(|task| Self::active(state, task));
        active.chain(Self::completed(state))
    }

    pub(super) fn for_framework(
        state: &'a State,
        framework: &'a Framework,
    ) -> impl Iterator<Item = Self> {
        let tasks = state.tasks_of(framework).chain(&framework.completed_tasks);
        tasks.map(move |task| Self {
            task,
            framework,
            state,
        })
    }

    pub(super) fn for_agent(state: &'a State, agent: &'a Agent) -> impl Iterator<Item = Self> {
        let active = agent
            .tasks
            .iter()
            .filter_map(|key| Self::active(state, state.task(key)?));
        active.chain(Self::completed(state).filter(|row| row.task.agent == agent.id))
    }

    /// The newest launch of an id that is known.
    pub(super) fn find(state: &'a State, framework: &str, task: &str) -> Option<Self> {
        let key = TaskKey {
            framework: FrameworkId::new(framework).ok()?,
            task: TaskId::new(task).ok()?,
        };
        let framework = frameworks(state).find(|framework| framework.id == key.framework)?;
        let completed = || {
            framework
                .completed_tasks
                .iter()
                .rfind(|task| task.key == key)
        };
        let task = state.task(&key).or_else(completed)?;
        Some(Self {
            task,
            framework,
            state,
        })
    }

    fn active(state: &'a State, task: &'a Task) -> Option<Self> {
        let framework = state.framework(&task.key.framework)?;
        Some(Self {
            task,
            framework,
            state,
        })
    }

    fn completed(state: &'a State) -> impl Iterator<Item = Self> {
        frameworks(state).flat_map(move |framework| {
            framework.completed_tasks.iter().map(move |task| Self {
                task,
                framework,
                state,
            })
        })
    }

    /// `None` for a task of an external framework.
    fn workload(&self) -> Option<Workload> {
        let TaskKey { framework, task } = &self.task.key;
        if SERVICES.has_id(framework.as_str()) {
            // The instances of `/shop/web` have ids such as `shop_web.instance-UUID`.
            let (prefix, _) = task.as_str().rsplit_once(".instance-")?;
            let id = format!("/{}", prefix.replace('_', "/"));
            Some(Workload {
                page: Page::Service(id.clone()),
                id,
            })
        } else if JOBS.has_id(framework.as_str()) {
            let (run, ..) = RunKey::from_task_id(task.as_str())?;
            Some(Workload {
                id: run.job.to_string(),
                page: Page::JobRun {
                    job: run.job.to_string(),
                    run: run.id.to_string(),
                },
            })
        } else {
            None
        }
    }

    /// A link to its app or run or, for an external framework, the name of the task.
    pub(super) fn name(&self) -> Markup {
        match self.workload() {
            Some(workload) => page_link(&workload.page, &workload.id),
            None => html! { (clip_name(&self.task.name)) },
        }
    }

    /// Empty when the agent was removed.
    pub(super) fn host(&self) -> &'a str {
        self.state
            .agent(&self.task.agent)
            .map_or("", |agent| &agent.spec.hostname)
    }

    /// The result of the task's last health check, `healthy` or `unhealthy`. The text is empty if there is no result,
    /// or if a task that was healthy is not running.
    pub(super) fn health(&self) -> &'static str {
        match last_agent_status(self.task).and_then(|status| status.healthy) {
            Some(true) if self.task.state == TaskState::Running => "healthy",
            Some(false) => "unhealthy",
            _ => "",
        }
    }

    fn stop_time(&self) -> Option<WallTime> {
        if !self.task.is_terminal() {
            return None;
        }
        self.task.statuses.last().map(|record| record.wall)
    }
}

/// Returns the search terms of a task state. `failed` matches every state that the overview lists as failed, including
/// lost tasks, for example.
fn state_words(state: TaskState) -> String {
    let failed = if has_failed(state) { " failed" } else { "" };
    format!("{}{failed}", state.name())
}

fn columns<'a>() -> [Column<TaskRow<'a>>; 10] {
    [
        Column::text("Framework", |row: &TaskRow<'_>| {
            row.framework.spec.name.clone()
        })
        .rendered_by(|row| framework_link(&row.framework.id, &row.framework.spec.name)),
        Column::text("ID", |row: &TaskRow<'_>| searchable_task_ids(&row.task.key))
            .rendered_by(|row| task_link(&row.task.key)),
        Column::text("Name", |row: &TaskRow<'_>| match row.workload() {
            Some(workload) => format!("{} {}", workload.id, row.task.name),
            None => row.task.name.clone(),
        })
        .rendered_by(TaskRow::name),
        Column::text("Role", |row| row.task.role.clone()),
        Column::text("State", |row: &TaskRow<'_>| state_words(row.task.state))
            .rendered_by(|row| task_state_badge(row.task.state)),
        Column::text("Health", |row: &TaskRow<'_>| row.health().to_owned())
            .rendered_by(|row| badge(row.health()))
            .hidden_if_empty(),
        Column::time("Started", |row| Some(launch_time(row.task))),
        Column::time("Stopped", TaskRow::stop_time),
        Column::text("Host", |row: &TaskRow<'_>| row.host().to_owned())
            .rendered_by(|row| agent_link(row.task.agent.as_str(), row.host())),
        Column::markup(
            "Files",
            |row| html! { a href=(SandboxPath::for_task(row.task).listing_url()) { "Sandbox" } },
        ),
    ]
}

pub(super) fn list_page(context: &PageContext, table_query: &TableQuery) -> Markup {
    html! {
        h1 { "Tasks" }
        (table(TaskRow::all(context.state()).collect(), table_query))
    }
}

/// Renders a task table. The default order is non-terminal tasks first, then newest first.
pub(super) fn table(mut rows: Vec<TaskRow<'_>>, table_query: &TableQuery) -> Markup {
    sort_newest_first(&mut rows);
    rows.sort_by_key(|row| row.task.is_terminal());
    paginated_table("tasks", &columns(), rows, table_query)
}

/// The newest of these tasks, and a link to where all of them are.
pub(super) fn newest_tasks_table(
    caption: &str,
    mut rows: Vec<TaskRow<'_>>,
    full_list_url: &str,
) -> Markup {
    sort_newest_first(&mut rows);
    let rows = with_repeated_failures_last(rows);
    preview_table(caption, &columns(), &rows, full_list_url)
}

/// Failures of the tasks `a, a, b` become `a, b, a`, so that one crash loop does not hide all other failures.
fn with_repeated_failures_last(rows: Vec<TaskRow<'_>>) -> Vec<TaskRow<'_>> {
    let mut failed_names = BTreeSet::new();
    let mut ordered = Vec::new();
    let mut repeated = Vec::new();
    for row in rows {
        let name = (&row.framework.id, &row.task.name);
        if has_failed(row.task.state) && !failed_names.insert(name) {
            repeated.push(row);
        } else {
            ordered.push(row);
        }
    }
    ordered.extend(repeated);
    ordered
}

fn sort_newest_first(rows: &mut [TaskRow<'_>]) {
    rows.sort_by_cached_key(|row| {
        Reverse(row.stop_time().unwrap_or_else(|| launch_time(row.task)))
    });
}
