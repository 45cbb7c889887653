//! Queries of web pages to the leader, rendered as HTML: explanations of offers and tasks, the launch queue of a
//! service, and the lists of problems, agent groups and clusters. The measured usage of an agent or task is
//! fetched in the same way, although it comes from the agent.

use std::ops::RangeInclusive;
use std::time::Duration;

use axum::http::StatusCode;
use maud::{Markup, html};
use regency_api::explain::{ExplainQuery, Explanation};
use regency_api::problems::ProblemReport;
use regency_api::routes;
use regency_types::{FrameworkId, TaskKey, TaskState};
use serde_json::Value;

use super::fragments::{clip_text, definition_list, json_items};
use super::page::Page;
use super::page_context::PageContext;
use super::services::AppRow;
use super::tasks::TaskRow;
use super::visitor::{ApiFailure, Visitor};
use super::{WebState, agent_groups, autoscale, clusters, overview};
use crate::query::url::percent_encoded;

/// The rest of the page does not wait longer for a leader that is frozen.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// A request for a part of a page that is not in the replicated state.
pub(super) enum LeaderQuery {
    /// The query of `/regency/explain`.
    Explain(ExplainQuery),
    /// The id of an app in `/v2/queue`.
    Queue(String),
    /// An app's entry in `/v2/queue`, and its `/regency/autoscale`.
    Autoscale {
        app: String,
        bounds: RangeInclusive<u32>,
    },
    /// `/regency/agent-groups`.
    AgentGroups,
    /// `/regency/problems`.
    Problems,
    /// `/regency/clusters`.
    Clusters,
    /// `/regency/usage` of an agent, or of one task on it. Any master answers that.
    Usage(String, Option<TaskKey>),
}

impl LeaderQuery {
    /// Whether the page is sent without the result, which then comes with the first live update.
    pub(super) const fn is_slow(&self) -> bool {
        matches!(self, Self::Usage(..))
    }
}

/// The query of a page; `None` if nothing on it needs an explanation.
pub(super) fn query_for_page(context: &PageContext, page: &Page) -> Option<LeaderQuery> {
    match page {
        Page::Framework(id) => {
            // Only a framework that has not ended can be explained.
            context.state().framework(&FrameworkId::new(id).ok()?)?;
            Some(LeaderQuery::Explain(ExplainQuery::Framework(id.clone())))
        }
        Page::Task { framework, task } => query_for_task(context, framework, task),
        Page::Agent(id) => context
            .state()
            .agent(&id.parse().ok()?)
            .filter(|agent| agent.is_registered())
            .map(|_| LeaderQuery::Usage(id.clone(), None)),
        Page::Clusters => Some(LeaderQuery::Clusters),
        Page::Overview => {
            let has_leader = context.status_line.leader.is_some()
                || context.status_line.out_of_touch_leader.is_some();
            has_leader.then_some(LeaderQuery::Problems)
        }
        Page::AgentGroups => Some(LeaderQuery::AgentGroups),
        Page::Service(id) => {
            let app = AppRow::find(context, id)?;
            match &app.definition.app.autoscale {
                Some(policy) => Some(LeaderQuery::Autoscale {
                    app: id.clone(),
                    bounds: policy.min..=policy.max,
                }),
                None => app
                    .may_have_queued_instances()
                    .then(|| LeaderQuery::Queue(id.clone())),
            }
        }
        _ => None,
    }
}

fn query_for_task(context: &PageContext, framework: &str, task: &str) -> Option<LeaderQuery> {
    let record = TaskRow::find(context.state(), framework, task)?.task;
    if record.is_terminal() {
        return None;
    }
    let needs_explanation = record.state != TaskState::Running || record.kill.is_some();
    if needs_explanation {
        return Some(LeaderQuery::Explain(ExplainQuery::Task {
            id: task.to_owned(),
            framework: Some(framework.to_owned()),
        }));
    }
    Some(LeaderQuery::Usage(
        record.agent.to_string(),
        Some(record.key.clone()),
    ))
}

/// The leader's response, or the reason why there is none. `None` if the visitor is not authorized.
pub(super) async fn render_result(
    web_state: &WebState,
    visitor: &Visitor,
    query: &LeaderQuery,
) -> Option<Markup> {
    let message =
        match tokio::time::timeout(LEADER_TIMEOUT, fetch_and_render(web_state, visitor, query))
            .await
        {
            Ok(Ok(response)) => return Some(response),
            Ok(Err(failure)) if failure.code == StatusCode::FORBIDDEN => return None,
            Ok(Err(failure)) => failure.message,
            Err(_elapsed) if matches!(query, LeaderQuery::Usage(..)) => {
                "The agent does not report what is in use.".to_owned()
            }
            Err(_elapsed) => {
                "Only the leader knows what waits or is wrong, and it does not answer.".to_owned()
            }
        };
    Some(match query {
        LeaderQuery::Clusters => clusters::cards_without_leader(&web_state.cx.clusters, message),
        _ => html! { p.note.warn { (message) } },
    })
}

async fn fetch_and_render(
    web_state: &WebState,
    visitor: &Visitor,
    query: &LeaderQuery,
) -> Result<Markup, ApiFailure> {
    let api = &web_state.operator_api;
    Ok(match query {
        LeaderQuery::Explain(query) => {
            let target = query.path(percent_encoded);
            explanation_notes(visitor.get(api, &target).await?)
        }
        LeaderQuery::Usage(agent, task) => {
            let target = format!("{}?agent={}", routes::USAGE, percent_encoded(agent));
            let usage = visitor.get(api, &target).await?;
            super::bars::measured_usage(&usage, task.as_ref())
        }
        LeaderQuery::Clusters => clusters::cards(&visitor.get(api, routes::CLUSTERS).await?),
        LeaderQuery::Problems => {
            let response: ProblemReport = visitor.get(api, routes::PROBLEMS).await?;
            overview::problem_list(&response.problems)
        }
        LeaderQuery::AgentGroups => {
            agent_groups::report(&visitor.get(api, routes::AGENT_GROUPS).await?)
        }
        LeaderQuery::Queue(app) => launch_queue(web_state, visitor, app).await?,
        LeaderQuery::Autoscale { app, bounds } => {
            let target = format!("{}/{}", routes::AUTOSCALE, percent_encoded(app));
            let status = visitor.get(api, &target).await?;
            let queue = launch_queue(web_state, visitor, app).await?;
            html! { (queue) (autoscale::section(&status, bounds)) }
        }
    })
}

fn explanation_notes(explanation: Explanation) -> Markup {
    let Explanation {
        summary, details, ..
    } = explanation;
    html! {
        @for sentence in summary.lines() { p.note { (clip_text(sentence)) } }
        @if !details.is_empty() {
            details {
                summary { "What the allocator sees" }
                (definition_list(details.iter().map(|detail| (detail.name.as_str(), html! { (detail.text) })).collect()))
            }
        }
    }
}

/// The number of instances that wait for their launch, with the reason.
async fn launch_queue(
    web_state: &WebState,
    visitor: &Visitor,
    app: &str,
) -> Result<Markup, ApiFailure> {
    let target = format!("/v2/queue?id={}", percent_encoded(app));
    let response: Value = visitor.get(&web_state.operator_api, &target).await?;
    Ok(html! {
        @for item in json_items(&response["queue"]).iter().filter(|item| item["app"]["id"] == app) {
            @let reason = item["processedOffersSummary"]["reason"].as_str().unwrap_or_default();
            p.note.warn { (item["count"]) " more to launch: " (clip_text(reason)) }
        }
    })
}
