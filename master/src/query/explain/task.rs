//! Explanations of tasks: the stage that a task is in, from the replicated state and the leader's contact with its
//! agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::explain::{Explanation, TaskExplanation};
use regency_api::names;
use regency_state::model::{Agent, AgentPhase, Framework, MasterStatus, StatusReason, Task};
use regency_types::{ClusterTime, FrameworkId, TaskState, WallTime};
use regency_wire::v1::TaskInfo;

use super::ExplainInput;
use super::formatting::{count_text, escape_control, short_duration};
use super::lookup::{self, NotFound};
use crate::query::task::{last_agent_status, task_info_without_secrets};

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

/// The description of the stage that a task is in.
struct StageText {
    /// The name of the stage, for programs.
    stage: &'static str,
    /// The rest of a sentence that begins with the task's name.
    text: String,
    advice: String,
}

impl StageText {
    fn new(stage: &'static str, text: String, advice: String) -> Self {
        Self {
            stage,
            text,
            advice,
        }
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
    let agent = input.state.agent(&task.agent);
    let StageText {
        stage,
        text,
        advice,
    } = if task.is_terminal() {
        ended_stage(input, task, message.as_deref(), &age)
    } else if let Some(agent) = agent {
        live_stage(input, task, agent, &age)
    } else {
        // Not expected: tasks are removed together with their agent.
        StageText::new(
            "unreachable",
            "has lost its agent".to_owned(),
            String::new(),
        )
    };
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

fn ended_stage(input: &ExplainInput, task: &Task, message: Option<&str>, age: &str) -> StageText {
    let outcome = match task.state {
        TaskState::Finished => "finished",
        TaskState::Failed => "failed",
        TaskState::Killed => "was killed",
        TaskState::Error => "was refused as invalid",
        TaskState::Dropped => "was not started by its agent",
        TaskState::Lost => "was lost",
        TaskState::Gone => "is gone with its agent",
        TaskState::GoneByOperator => "is gone with its agent, which an operator marked gone",
        TaskState::Starting
        | TaskState::Running
        | TaskState::Staging
        | TaskState::Killing
        | TaskState::Unreachable
        | TaskState::Unknown => "ended",
    };
    let mut text = format!("{outcome} {age} ago on {}", input.agent_label(&task.agent));
    // Further lines hold statistics, which the response has in `message`.
    let message = message.and_then(|message| message.lines().next());
    if let Some(message) = message.filter(|message| !message.is_empty()) {
        text.push_str(&format!(
            ": {}",
            escape_control(message).trim_end_matches('.')
        ));
    }
    let framework = input.framework_label(&task.key.framework);
    let advice = match &task.unacked {
        Some(_) => format!(
            "Framework {framework} has not acknowledged its last updates: until then the id cannot be used again, and \
             its agent does not count as drained."
        ),
        None if task.state == TaskState::Finished => String::new(),
        None => format!("Its output may say more: 'regency logs {}'.", task.key.task),
    };
    StageText::new("ended", text, advice)
}

fn live_stage(input: &ExplainInput, task: &Task, agent: &Agent, age: &str) -> StageText {
    let name = input.agent_label(&agent.id);
    if let AgentPhase::Unreachable { since, .. } = agent.phase {
        return unreachable_stage(input, agent, since);
    }
    let state = state_in_words(task.state);
    if !input.local.attached_agents.contains(&agent.id) {
        let silence = input.silence(&agent.id).unwrap_or_default();
        let text = format!("was {state} when {name} was last heard, {silence} ago");
        let advice = format!(
            "Look at that agent and its machine. It is marked unreachable when it has been silent for {}, and its \
             tasks with it.",
            short_duration(input.agent_timeout)
        );
        return StageText::new("agent_silent", text, advice);
    }
    let output_advice = || format!("Its output may say more: 'regency logs {}'.", task.key.task);

    if let Some(stage) = killing_stage(task, agent, &name) {
        return stage;
    }
    match task.state {
        TaskState::Staging => {
            let is_launch_confirmed = agent.confirmed_seq >= task.launch_seq;
            let activity = if is_launch_confirmed {
                preparation_text(&task_info_without_secrets(task))
            } else {
                "has not confirmed the order yet".to_owned()
            };
            let launch_age = input.cluster_time_since(task.launched);
            StageText::new(
                "staging",
                format!("was launched {launch_age} ago; {name} {activity}"),
                log_advice(),
            )
        }
        TaskState::Starting => {
            let info = task_info_without_secrets(task);
            // An agent pulls the image after it has reported TASK_STARTING.
            let image = image(&info);
            let image = image
                .map(|image| format!(", which gets the image '{}' first", escape_control(image)));
            StageText::new(
                "starting",
                format!(
                    "has been starting on {name} for {age}{}",
                    image.unwrap_or_default()
                ),
                output_advice(),
            )
        }
        _ => {
            let text = format!("has been {state} on {name} for {age}");
            match last_agent_status(task).and_then(|status| status.healthy) {
                Some(false) => StageText::new(
                    "running",
                    format!("{text}, and its health check fails"),
                    output_advice(),
                ),
                _ => StageText::new("running", text, String::new()),
            }
        }
    }
}

/// The stage of a task that is to be killed; `None` for any other. `name` is the label of its agent.
fn killing_stage(task: &Task, agent: &Agent, name: &str) -> Option<StageText> {
    // An app with a shutdown delay first withdraws an instance from its endpoints, and signals it later.
    if task.signal_at().is_some() {
        let text = "is withdrawn, and gets its signal after its app's shutdownDelaySeconds";
        let advice = format!("To signal it now, run 'regency kill {}'.", task.key.task);
        return Some(StageText::new("killing", text.to_owned(), advice));
    }
    let kill = task.kill.as_ref()?;
    // The commands for an agent are numbered, and it confirms them in order.
    let is_kill_confirmed = agent.confirmed_seq >= kill.command_seq;
    let text = if is_kill_confirmed {
        format!("is being killed by {name}")
    } else {
        format!("is to be killed; {name} has not confirmed the order yet")
    };
    Some(StageText::new("killing", text, log_advice()))
}

fn log_advice() -> String {
    "If that lasts, look at the log of the agent.".to_owned()
}

fn unreachable_stage(input: &ExplainInput, agent: &Agent, since: ClusterTime) -> StageText {
    let gone_at = since + input.unreachable_max;
    let text = format!(
        "may still run: {} has been unreachable for {}",
        input.agent_label(&agent.id),
        input.cluster_time_since(since)
    );
    let advice = format!(
        "Start the agent again with the same --work-dir, and the task gets its state back; in {} it is given up. If \
         the machine never returns: 'regency agents gone {}'.",
        short_duration(gone_at.since(input.cycle.now).to_std()),
        agent.id
    );
    StageText::new("unreachable", text, advice)
}

/// The steps that an agent must take to start a task, as far as the masters know.
fn preparation_text(info: &TaskInfo) -> String {
    let command = info.command.as_ref();
    let n_files = command.map_or(0, |command| command.uris.len());
    let mut steps = Vec::new();
    if n_files > 0 {
        steps.push(format!("fetches {}", count_text(n_files, "file")));
    }
    if let Some(image) = image(info) {
        steps.push(format!("gets the image '{}'", escape_control(image)));
    }
    if steps.is_empty() {
        "starts it".to_owned()
    } else {
        format!("{} and starts it", steps.join(", "))
    }
}

/// The image of a task's container.
fn image(info: &TaskInfo) -> Option<&str> {
    let container = info.container.as_ref()?;
    if let Some(docker) = &container.docker {
        return Some(docker.image.as_str());
    }
    let mesos_image = container.mesos.as_ref()?.image.as_ref()?;
    Some(mesos_image.docker.as_ref()?.name.as_str())
}

fn state_in_words(state: TaskState) -> String {
    let name = state.name().trim_start_matches("TASK_");
    name.to_lowercase().replace('_', " ")
}
