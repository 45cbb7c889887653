//! Actions of the web UI with `--ui=full`: kill, teardown, drain and reactivate. Each is one operator call, after a
//! confirmation page.

use std::collections::BTreeSet;

use maud::{Markup, html};
use regency_state::State;
use regency_types::{AgentId, FrameworkId};
use serde_json::{Value, json};

use super::fragments::{clip_name, count_text};
use super::page::Page;
use super::page_context::PageContext;
use super::tasks::{TaskRow, newest_tasks_table};

/// An action, with the ids of its object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OperatorAction {
    Kill { framework: String, task: String },
    Teardown(String),
    Drain(String),
    Reactivate(String),
}

/// The consequences of an action, for its confirmation page.
struct ActionEffect<'a> {
    target_name: &'a str,
    description: String,
    killed_tasks: Vec<TaskRow<'a>>,
}

impl OperatorAction {
    /// The action of a path, which is that of a page followed by a verb.
    pub(super) fn from_path(path: &str) -> Option<Self> {
        let (page, verb) = path.rsplit_once('/')?;
        Some(match (Page::from_path(page)?, verb) {
            (Page::Task { framework, task }, "kill") => Self::Kill { framework, task },
            (Page::Framework(id), "teardown") => Self::Teardown(id),
            (Page::Agent(id), "drain") => Self::Drain(id),
            (Page::Agent(id), "reactivate") => Self::Reactivate(id),
            _ => return None,
        })
    }

    pub(super) fn path(&self) -> String {
        let verb = match self {
            Self::Kill { .. } => "kill",
            Self::Teardown(_) => "teardown",
            Self::Drain(_) => "drain",
            Self::Reactivate(_) => "reactivate",
        };
        format!("{}/{verb}", self.page().path())
    }

    /// The page of the task, framework or agent that the action changes.
    pub(super) fn page(&self) -> Page {
        match self.clone() {
            Self::Kill { framework, task } => Page::Task { framework, task },
            Self::Teardown(id) => Page::Framework(id),
            Self::Drain(id) | Self::Reactivate(id) => Page::Agent(id),
        }
    }

    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Kill { .. } => "Kill task",
            Self::Teardown(_) => "Tear down framework",
            Self::Drain(_) => "Drain agent",
            Self::Reactivate(_) => "Reactivate agent",
        }
    }

    pub(super) fn operator_call(&self) -> Value {
        let (name, arguments) = match self {
            Self::Kill { framework, task } => (
                "kill_task",
                json!({"framework_id": {"value": framework}, "task_id": {"value": task}}),
            ),
            Self::Teardown(id) => ("teardown", json!({"framework_id": {"value": id}})),
            Self::Drain(id) => ("drain_agent", json!({"agent_id": {"value": id}})),
            Self::Reactivate(id) => ("reactivate_agent", json!({"agent_id": {"value": id}})),
        };
        json!({"type": name.to_uppercase(), name: arguments})
    }

    /// The link to its confirmation; nothing on read-only pages.
    pub(super) fn button(&self, context: &PageContext) -> Markup {
        html! { @if context.allows_actions { a.button href=(self.path()) { (self.label()) "…" } } }
    }

    /// Renders the action's effect and the button that confirms it; `None` if its target is unknown.
    pub(super) fn confirmation(&self, context: &PageContext) -> Option<Markup> {
        let ActionEffect {
            target_name,
            description,
            killed_tasks,
        } = self.effect(context)?;
        Some(html! {
            h1 { (self.label()) " " (clip_name(target_name)) "?" }
            form.card method="post" action=(self.path()) {
                p { (description) }
                @if context.is_filtered && matches!(self, Self::Teardown(_) | Self::Drain(_)) {
                    p.warn { "Tasks that you are not allowed to see are not counted, but are killed as well." }
                }
                p.buttons {
                    button.danger[!matches!(self, Self::Reactivate(_))] { (self.label()) }
                    a.button href=(self.page().path()) { "Cancel" }
                }
                details {
                    summary { "The same as an operator call" }
                    p { code { "POST /api/v1 " (self.operator_call()) } }
                }
            }
            @if !killed_tasks.is_empty() { (newest_tasks_table("tasks that will be killed", killed_tasks, &self.page().path())) }
        })
    }

    fn effect<'a>(&self, context: &'a PageContext) -> Option<ActionEffect<'a>> {
        let state = context.state();
        match self {
            Self::Kill { framework, task } => ActionEffect::for_kill(state, framework, task),
            Self::Teardown(id) => ActionEffect::for_teardown(state, id),
            Self::Drain(id) => ActionEffect::for_drain(state, id),
            Self::Reactivate(id) => ActionEffect::for_reactivation(state, id),
        }
    }
}

impl<'a> ActionEffect<'a> {
    fn for_kill(state: &'a State, framework: &str, task: &str) -> Option<Self> {
        let row = TaskRow::find(state, framework, task)?;
        let description = if is_active(&row) {
            "This kills the task, after its grace period if it does not stop. Its framework is sent \
             TASK_KILLED and may launch a replacement."
        } else {
            "The task has ended already."
        };
        Some(Self {
            target_name: row.task.key.task.as_str(),
            description: description.to_owned(),
            killed_tasks: if is_active(&row) {
                vec![row]
            } else {
                Vec::new()
            },
        })
    }

    fn for_teardown(state: &'a State, id: &str) -> Option<Self> {
        let framework = state.framework(&FrameworkId::new(id).ok()?)?;
        let killed_tasks: Vec<_> = TaskRow::for_framework(state, framework)
            .filter(is_active)
            .collect();
        let agents: BTreeSet<_> = killed_tasks.iter().map(|row| &row.task.agent).collect();
        let description = format!(
            "This kills {} on {} and removes the framework. It cannot be undone: the framework can never \
             subscribe with this ID again.",
            count_text(killed_tasks.len(), "task"),
            count_text(agents.len(), "agent"),
        );
        Some(Self {
            target_name: &framework.spec.name,
            description,
            killed_tasks,
        })
    }

    fn for_drain(state: &'a State, id: &str) -> Option<Self> {
        let agent = state.agent(&AgentId::new(id).ok()?)?;
        let killed_tasks: Vec<_> = TaskRow::for_agent(state, agent).filter(is_active).collect();
        let frameworks: BTreeSet<_> = killed_tasks.iter().map(|row| &row.framework.id).collect();
        let description = format!(
            "This kills {} of {}, each with its own grace period. Nothing is offered on the agent until it is \
             reactivated. Its reservations and volumes stay.",
            count_text(killed_tasks.len(), "task"),
            count_text(frameworks.len(), "framework"),
        );
        Some(Self {
            target_name: &agent.spec.hostname,
            description,
            killed_tasks,
        })
    }

    fn for_reactivation(state: &'a State, id: &str) -> Option<Self> {
        let agent = state.agent(&AgentId::new(id).ok()?)?;
        let description = "The resources of the agent are offered to frameworks again.";
        Some(Self {
            target_name: &agent.spec.hostname,
            description: description.to_owned(),
            killed_tasks: Vec::new(),
        })
    }
}

fn is_active(row: &TaskRow<'_>) -> bool {
    !row.task.is_terminal()
}
