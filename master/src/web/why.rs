//! Why a framework gets no offers, or a task does not start: what `/regency/explain` says. Only the leader knows.

use std::time::Duration;

use axum::http::StatusCode;
use maud::{Markup, html};
use regency_state::State;
use regency_types::{FrameworkId, TaskState};
use serde::Deserialize;

use super::Pages;
use super::page::{Page, encoded};
use super::parts::facts;
use super::tasks::TaskRow;
use super::visitor::Visitor;

/// The rest of the page does not wait longer for a leader that is frozen.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Deserialize)]
struct Explanation {
    summary: String,
    details: Vec<Detail>,
}

#[derive(Debug, Deserialize)]
struct Detail {
    name: String,
    text: String,
}

/// What the leader is asked for a page, as a query; `None` when nothing on it waits.
pub(super) fn question(state: &State, page: &Page) -> Option<String> {
    match page {
        Page::Framework(id) => {
            state.framework(&FrameworkId::new(id).ok()?)?;
            Some(format!("framework={}", encoded(id)))
        }
        Page::Task { framework, task } => {
            let found = TaskRow::find(state, framework, task)?.task;
            let waits =
                !found.is_terminal() && (found.state != TaskState::Running || found.kill.is_some());
            waits.then(|| format!("framework={}&task={}", encoded(framework), encoded(task)))
        }
        _ => None,
    }
}

/// The leader's answer, or why there is none. Nothing for those who may not ask.
pub(super) async fn ask(pages: &Pages, visitor: &Visitor, question: &str) -> Option<Markup> {
    let target = format!("/regency/explain?{question}");
    let asked = visitor.get::<Explanation>(&pages.operator, &target);
    Some(match tokio::time::timeout(LEADER_TIMEOUT, asked).await {
        Ok(Ok(Explanation { summary, details })) => html! {
            @for sentence in summary.lines() { p.note { (sentence) } }
            @if !details.is_empty() {
                details {
                    summary { "What the allocator sees" }
                    (facts(details.iter().map(|one| (one.name.as_str(), html! { (one.text) })).collect()))
                }
            }
        },
        Ok(Err(failure)) if failure.code == StatusCode::FORBIDDEN => return None,
        Ok(Err(failure)) => html! { p.note.warn { (failure.why) } },
        Err(_elapsed) => html! { p.note.warn { "Only the leader knows, and it does not answer." } },
    })
}
