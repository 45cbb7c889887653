//! Explanations of tasks: the stage that a task is in, from the replicated state and the leader's contact with its
//! agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::explain::{Explanation, TaskExplanation};
use regency_api::names;
use regency_state::model::{Framework, MasterStatus, StatusReason, Task};
use regency_types::{FrameworkId, WallTime};

use super::ExplainInput;
use super::formatting::escape_control;
use super::lookup::{self, NotFound};
use super::task_stage::{StageText, describe_stage};
use crate::query::task::last_agent_status;

/// Maximum number of tasks in one explanation.
const ENTRIES_MAX: usize = 20;

/// A task in the state, or the retained status of one that is not.
enum TaskEntry<'s> {
    Task(&'s Arc<Task>),
    /// Its launch was refused.
    Refused(&'s MasterStatus),
}

/// Explains the task that `id` names in full or by a prefix. Several frameworks may each have a task with that id.
pub(super) fn explain(
    input: &ExplainInput,
    id: &str,
    framework: Option<&str>,
) -> Result<Explanation, NotFound> {
    let index = index_tasks(input, framework)?;
    let mut matches = names::resolve(&index, |((_framework_id, task_id), _entry)| {
        names::match_task_or_prefix(id, task_id)
    });
    let ids: BTreeSet<&str> = matches.iter().map(|((_, task_id), _)| *task_id).collect();
    if ids.len() > 1 {
        return Err(ambiguous_id(id, &ids));
    }
    if matches.is_empty() {
        let message = format!(
            "no task '{}' is known: no framework has launched it, or it ended and is not kept any more",
            escape_control(id)
        );
        return Err(NotFound::new(
            message,
            id,
            index.keys().map(|(_, task)| *task),
        ));
    }
    matches.truncate(ENTRIES_MAX);
    let answers = matches
        .into_iter()
        .map(|((_, id), (framework, entry))| match entry {
            TaskEntry::Task(task) => explain_task(input, framework, task),
            TaskEntry::Refused(status) => explain_refused(input, framework, id, status),
        });
    Ok(Explanation::new(Vec::new(), answers.collect(), Vec::new()))
}

/// The error for an `id` that matches each of `ids`.
fn ambiguous_id(id: &str, ids: &BTreeSet<&str>) -> NotFound {
    let names = ids
        .iter()
        .take(5)
        .map(|task| format!("'{}'", escape_control(&regency_api::short_id::task(task))));
    let names = names.collect::<Vec<_>>().join(", ");
    let message = format!(
        "'{}' may be any of {} tasks: {names}",
        escape_control(id),
        ids.len()
    );
    NotFound(message)
}

type FrameworkAndTaskId<'s> = (&'s FrameworkId, &'s str);
/// Tasks with their frameworks, by key.
type TaskIndex<'s> = BTreeMap<FrameworkAndTaskId<'s>, (&'s Framework, TaskEntry<'s>)>;

/// All known tasks of the named framework, or of all frameworks; the newest of each id.
fn index_tasks<'s>(input: &'s ExplainInput, name: Option<&str>) -> Result<TaskIndex<'s>, NotFound> {
    let state = &input.state;
    let completed_frameworks = state.completed_frameworks().map(|it| &it.framework);
    let active_frameworks = state.frameworks().map(AsRef::as_ref);
    let frameworks = completed_frameworks.chain(active_frameworks);
    let selected_frameworks: Vec<&Framework> = match name {
        Some(name) => names::resolve(frameworks, |it| {
            names::match_framework(name, it.id.as_str(), &it.spec.name)
        }),
        None => frameworks.collect(),
    };
    if let Some(name) = name
        && selected_frameworks.is_empty()
    {
        // This lookup fails too, with an error that suggests similar names.
        lookup::find_frameworks(state, name)?;
    }
    let mut index = BTreeMap::new();
    for framework in selected_frameworks {
        // A refused launch leaves no task, only a status that is kept for its framework. Statuses are inserted first,
        // so that a task with the same id replaces them.
        let may_view_statuses = input
            .frameworks_with_visible_statuses
            .as_ref()
            .is_none_or(|visible| visible.contains(&framework.id));
        if may_view_statuses {
            for (_, status) in framework.statuses_to_resend.iter() {
                let key = (&framework.id, status.task_id.as_str());
                index.insert(key, (framework, TaskEntry::Refused(status)));
            }
        }
        let tasks = framework.completed_tasks.iter();
        for task in tasks.chain(state.tasks_of(framework)) {
            let key = (&framework.id, task.key.task.as_str());
            index.insert(key, (framework, TaskEntry::Task(task)));
        }
    }
    Ok(index)
}

fn explain_refused(
    input: &ExplainInput,
    framework: &Framework,
    id: &str,
    status: &MasterStatus,
) -> TaskExplanation {
    let message = escape_control(&status.message);
    let outcome = match status.reason {
        StatusReason::InvalidOffers
        | StatusReason::TaskInvalid
        | StatusReason::TaskUnauthorized
        | StatusReason::TaskGroupUnauthorized
        | StatusReason::TaskGroupInvalid => "was not launched",
        _ => "is not running",
    };
    TaskExplanation {
        task_id: id.to_owned(),
        framework_id: framework.id.to_string(),
        framework: framework.spec.name.clone(),
        state: status.state.name().to_owned(),
        stage: "refused".to_owned(),
        summary: format!(
            "Task '{}' {outcome}: {}.",
            escape_control(id),
            message.trim_end_matches('.')
        ),
        advice: format!(
            "Framework {} has been told so, and may launch it again.",
            input.framework_label(&framework.id)
        ),
        agent: status.agent.as_ref().map(|id| input.agent_name(id)),
        since: None,
        reason: None,
        message: Some(status.message.clone()),
        unacknowledged: false,
    }
}

fn explain_task(input: &ExplainInput, framework: &Framework, task: &Task) -> TaskExplanation {
    // The agent's status is outdated if the masters have changed the state since, as when the task was lost.
    let agent_status = last_agent_status(task).filter(|status| status.state == task.state.number());
    let since = task.statuses.last().map(|record| record.wall);
    let age = since
        .map(|since| input.wall_time_since(since))
        .unwrap_or_default();
    let message = match &agent_status {
        Some(status) => status.message.clone(),
        None => last_master_message(framework, task),
    };
    let StageText {
        stage,
        text,
        advice,
    } = describe_stage(input, task, message.as_deref(), &age);
    TaskExplanation {
        task_id: task.key.task.to_string(),
        framework_id: framework.id.to_string(),
        framework: framework.spec.name.clone(),
        state: task.state.name().to_owned(),
        stage: stage.to_owned(),
        summary: format!("Task '{}' {text}.", escape_control(task.key.task.as_str())),
        advice,
        agent: Some(input.agent_name(&task.agent)),
        since: since.map(WallTime::as_secs_f64),
        reason: agent_status
            .filter(|status| status.reason.is_some())
            .map(|status| status.reason().as_str_name().to_owned()),
        message,
        unacknowledged: task.unacked.is_some(),
    }
}

/// The message of the newest status that the masters, and not the agent, made for a task.
fn last_master_message(framework: &Framework, task: &Task) -> Option<String> {
    let mut newest_first = framework.statuses_to_resend.iter().rev();
    let (_, status) = newest_first.find(|(_, status)| status.task_id == task.key.task.as_str())?;
    Some(status.message.clone())
}
