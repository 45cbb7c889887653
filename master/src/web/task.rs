//! The web page of one task: its description and status history. [`super::logs`] adds its output.

use maud::{Markup, html};
use regency_api::short_id;
use regency_state::model::Task;
use regency_types::TaskState;
use regency_wire::members::{MEMBERS_MAX, output_directory};
use regency_wire::v1::TaskInfo;

use super::action::OperatorAction;
use super::fragments::{
    agent_link, badge, clip_name, clip_text, command_block, definition_list, framework_link,
    has_failed, heading, quantities, quantities_text, task_state_badge, time_element,
};
use super::page_context::PageContext;
use super::sandbox::SandboxPath;
use super::tasks::TaskRow;
use super::{service, terminal};
use crate::query::task::{last_agent_status, task_info_without_secrets};

pub(super) fn page(context: &PageContext, framework: &str, id: &str) -> Option<Markup> {
    let row = TaskRow::find(context.state(), framework, id)?;
    let task = row.task;
    let kill = OperatorAction::Kill {
        framework: framework.to_owned(),
        task: id.to_owned(),
    };
    let buttons = html! {
        a.button href=(SandboxPath::for_task(task).listing_url()) { "Sandbox" }
        @if !task.is_terminal() { (terminal::button(context, framework, id)) (kill.button(context)) }
    };
    Some(html! {
        (heading("Task", &short_id::task(id), &task_state_badge(task.state), &buttons))
        (status_note(task))
        @if let Some(explanation_or_usage) = &context.leader_query_html { div #why { (explanation_or_usage) } }
        (summary_card(context, row, id))
    })
}

fn status_note(task: &Task) -> Markup {
    // The agent's last status does not explain a state that the masters set later, such as unreachable.
    let status = last_agent_status(task)
        .filter(|status| status.state == task.state.number())
        .unwrap_or_default();
    // The reason of a running task only names the check that caused the update.
    let has_reason = status.reason.is_some() && task.state != TaskState::Running;
    html! {
        @if !status.message().is_empty() || has_reason {
            p.note.bad[has_failed(task.state)] {
                (clip_text(status.message()))
                @if has_reason { " " code { (status.reason().as_str_name()) } }
            }
        }
    }
}

fn summary_card(context: &PageContext, row: TaskRow<'_>, id: &str) -> Markup {
    let task = row.task;
    let info = task_info_without_secrets(task);
    let docker = info
        .container
        .as_ref()
        .and_then(|container| container.docker.as_ref());
    // The catalog of apps is keyed by task id alone, which a task of another framework may share.
    let instance = context
        .catalog
        .instance(&task.key.task)
        .filter(|it| it.task.key == task.key);
    let short_id = short_id::task(id);
    html! {
        div.card {
            (definition_list(vec![
                ("Name", row.name()),
                ("Framework", framework_link(&task.key.framework, &row.framework.spec.name)),
                ("Role", html! { (task.role) }),
                ("Health", badge(row.health())),
                ("Host", agent_link(task.agent.as_str(), row.host())),
                ("Ports", html! { @if let Some(instance) = &instance { (service::ports_text(instance)) } }),
                ("Resources", html! { span title=(clip_text(&task.resources.to_string())) { (quantities_text(&quantities(&task.resources))) } }),
                ("Executor", html! { @if let Some(executor_ref) = &task.executor { (executor_ref.executor) } }),
                ("Image", html! { @if let Some(docker) = docker { (clip_name(&docker.image)) } }),
                ("Full id", html! { @if short_id != id { code { (clip_name(id)) } } }),
                ("Labels", html! { (clip_text(&labels(&info))) }),
                ("Command", command_block(command_line(&info).as_deref(), &[])),
                ("Members", member_logs(&info, &SandboxPath::for_task(task))),
            ]))
            ol.history aria-label="States" {
                @for record in &task.statuses { li { (task_state_badge(record.state)) " " span.dim { (time_element(record.wall)) } } }
            }
        }
    }
}

/// Links to the output of the task's members: its init steps and sidecars.
fn member_logs(info: &TaskInfo, sandbox: &SandboxPath) -> Markup {
    let viewer_url = |member: &str, file: &str| {
        sandbox
            .join(&output_directory(member))
            .join(file)
            .viewer_url()
    };
    html! {
        @for member in info.members().iter().take(MEMBERS_MAX) {
            div {
                (clip_name(&member.name)) " "
                span.dim { @if member.sidecar() { "sidecar" } @else { "init step" } }
                @for file in ["stdout", "stderr"] { " " a href=(viewer_url(&member.name, file)) { (file) } }
            }
        }
    }
}

fn command_line(info: &TaskInfo) -> Option<String> {
    let command = info.command.as_ref()?;
    let mut line = command.value.clone()?;
    // A shell ignores the arguments. Without a shell, the first argument repeats the program's name.
    if !command.shell() {
        for argument in command.arguments.iter().skip(1) {
            line.push(' ');
            line.push_str(argument);
        }
    }
    Some(line)
}

fn labels(info: &TaskInfo) -> String {
    let labels = info.labels.iter().flat_map(|labels| &labels.labels);
    let labels: Vec<_> = labels
        .map(|label| format!("{}={}", label.key, label.value()))
        .collect();
    labels.join(", ")
}
