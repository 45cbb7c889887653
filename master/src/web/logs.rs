//! The stderr and stdout of a task, below the pages of tasks and apps.

use maud::{Markup, html};
use regency_services::{Instance, Status};
use regency_state::model::Task;
use regency_types::TaskState;

use super::fragments::task_link;
use super::page::Page;
use super::page_context::PageContext;
use super::sandbox::SandboxPath;
use super::services::AppRow;
use super::tasks::TaskRow;
use super::visitor::Visitor;
use crate::context::MasterContext;

pub(super) fn links(task: &Task) -> Markup {
    let sandbox = SandboxPath::for_task(task);
    html! { div.buttons { @for name in ["stdout", "stderr"] { a href=(sandbox.join(name).viewer_url()) { (name) } } } }
}

/// The logs that belong to a page, if any. Live updates leave this section alone; the page's script appends new output.
pub(super) async fn section(
    cx: &MasterContext,
    visitor: &Visitor,
    context: &PageContext,
    page: &Page,
) -> Option<Markup> {
    match page {
        Page::Task { framework, task } => {
            let row = TaskRow::find(context.state(), framework, task)?;
            Some(tails(cx, visitor, row.task).await)
        }
        Page::Service(id) => Some(match logged_instance(AppRow::find(context, id)?) {
            Some(instance) => {
                let output = tails(cx, visitor, &instance.task).await;
                html! { section #logs { h2 { "Logs of " (task_link(&instance.task.key)) } (output) } }
            }
            None => html! {
                section #logs { h2 { "Logs" } p.card.dim { "No instance was running when this page was loaded." } }
            },
        }),
        _ => None,
    }
}

/// The last failure of a failing app, otherwise its newest running instance.
fn logged_instance(app: AppRow<'_>) -> Option<&Instance> {
    let last_failure = app.service.last_failure.as_deref();
    let newest = app
        .service
        .instances()
        .filter(|instance| instance.state() == TaskState::Running)
        .max_by_key(|instance| instance.time_of_state(TaskState::Running))
        .map(AsRef::as_ref);
    match app.status {
        Status::Failing => last_failure.or(newest),
        _ => newest.or(last_failure),
    }
}

async fn tails(cx: &MasterContext, visitor: &Visitor, task: &Task) -> Markup {
    let sandbox = SandboxPath::for_task(task);
    let stderr = sandbox.join("stderr");
    let stdout = sandbox.join("stdout");
    let (stderr, stdout) = tokio::join!(
        stderr.render(cx, visitor, None),
        stdout.render(cx, visitor, None)
    );
    html! { div.output { (stderr) (stdout) } }
}
