//! The sentence and the operator's advice for each stage of a task, from its launch to its end.

use regency_state::model::{Agent, AgentPhase, Task};
use regency_types::{ClusterTime, TaskState};
use regency_wire::v1::TaskInfo;

use super::ExplainInput;
use super::formatting::{count_text, escape_control, short_duration};
use crate::query::task::{last_agent_status, task_info_without_secrets};

/// The description of the stage that a task is in.
pub(super) struct StageText {
    /// The name of the stage, for programs.
    pub(super) stage: &'static str,
    /// The rest of a sentence that begins with the task's name.
    pub(super) text: String,
    pub(super) advice: String,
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

/// `message` is that of the task's newest status, and `age` the time since it entered its state.
pub(super) fn describe_stage(
    input: &ExplainInput,
    task: &Task,
    message: Option<&str>,
    age: &str,
) -> StageText {
    if task.is_terminal() {
        ended_stage(input, task, message, age)
    } else if let Some(agent) = input.state.agent(&task.agent) {
        live_stage(input, task, agent, age)
    } else {
        // Not expected: tasks are removed together with their agent.
        StageText::new(
            "unreachable",
            "has lost its agent".to_owned(),
            String::new(),
        )
    }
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
        None => output_advice(task),
    };
    StageText::new("ended", text, advice)
}

fn live_stage(input: &ExplainInput, task: &Task, agent: &Agent, age: &str) -> StageText {
    let name = input.agent_label(&agent.id);
    if let AgentPhase::Unreachable { since, .. } = agent.phase {
        return unreachable_stage(input, agent, since);
    }
    if !input.local.attached_agents.contains(&agent.id) {
        let state = state_in_words(task.state);
        let silence = input.silence(&agent.id).unwrap_or_default();
        let text = format!("was {state} when {name} was last heard, {silence} ago");
        let advice = format!(
            "Look at that agent and its machine. It is marked unreachable when it has been silent for {}, and its \
             tasks with it.",
            short_duration(input.agent_timeout)
        );
        return StageText::new("agent_silent", text, advice);
    }
    if let Some(stage) = killing_stage(task, agent, &name) {
        return stage;
    }
    match task.state {
        TaskState::Staging => staging_stage(input, task, agent, &name),
        TaskState::Starting => starting_stage(task, &name, age),
        _ => running_stage(task, &name, age),
    }
}

fn staging_stage(input: &ExplainInput, task: &Task, agent: &Agent, agent_label: &str) -> StageText {
    let is_launch_confirmed = agent.confirmed_seq >= task.launch_seq;
    let activity = if is_launch_confirmed {
        preparation_text(&task_info_without_secrets(task))
    } else {
        "has not confirmed the order yet".to_owned()
    };
    let launch_age = input.cluster_time_since(task.launched);
    StageText::new(
        "staging",
        format!("was launched {launch_age} ago; {agent_label} {activity}"),
        log_advice(),
    )
}

fn starting_stage(task: &Task, agent_label: &str, age: &str) -> StageText {
    let info = task_info_without_secrets(task);
    // An agent pulls the image after it has reported TASK_STARTING.
    let image = image(&info);
    let image =
        image.map(|image| format!(", which gets the image '{}' first", escape_control(image)));
    StageText::new(
        "starting",
        format!(
            "has been starting on {agent_label} for {age}{}",
            image.unwrap_or_default()
        ),
        output_advice(task),
    )
}

fn running_stage(task: &Task, agent_label: &str, age: &str) -> StageText {
    let state = state_in_words(task.state);
    let text = format!("has been {state} on {agent_label} for {age}");
    match last_agent_status(task).and_then(|status| status.healthy) {
        Some(false) => StageText::new(
            "running",
            format!("{text}, and its health check fails"),
            output_advice(task),
        ),
        _ => StageText::new("running", text, String::new()),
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

fn output_advice(task: &Task) -> String {
    format!("Its output may say more: 'regency logs {}'.", task.key.task)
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
