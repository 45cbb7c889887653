//! HTTP handlers of the web UI's pages and actions.

use axum::body::Body;
use axum::extract::rejection::FormRejection;
use axum::extract::{Form, State};
use axum::http::{Response, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect};
use maud::{Markup, html};

use super::action::OperatorAction;
use super::editor::DeploymentPreview;
use super::page::Page;
use super::page_context::PageContext;
use super::table_query::TableQuery;
use super::visitor::{self, ApiFailure, ApiRequest, Visitor};
use super::workload_action::{ActionForm, WorkloadAction};
use super::{WebState, layout, leader_query, logs};
use crate::api::respond_on_read_pool;

pub(super) const READ_ONLY_MESSAGE: &str =
    "The pages of this master are read-only. Start it with --ui=full to allow actions.";

/// Serves a page, or the confirmation of an action.
pub(super) async fn show(
    State(web_state): State<WebState>,
    visitor: Visitor,
    uri: Uri,
) -> Response<Body> {
    let cx = &web_state.cx;
    let mut context = PageContext::for_visitor(cx, &visitor).await;
    let Some(page) = Page::from_path(uri.path()) else {
        return respond_on_read_pool(move || confirmation_page(&context, &uri)).await;
    };
    // Some pages show data that only the leader has. If that is slow to get, the page is sent without it, and
    // the browser receives it with the first live update.
    if let Some(query) = leader_query::query_for_page(&context, &page)
        && !query.is_slow()
    {
        context.leader_query_html = leader_query::render_result(&web_state, &visitor, &query).await;
    }
    let log_section = logs::section(cx, &visitor, &context, &page)
        .await
        .unwrap_or_default();
    let table_query = TableQuery {
        timeout: Some(cx.ui.ui_search_timeout),
        ..TableQuery::parse(uri.query())
    };
    respond(context, page, table_query, log_section).await
}

async fn respond(
    context: PageContext,
    page: Page,
    table_query: TableQuery,
    log_section: Markup,
) -> Response<Body> {
    // Only a page with the default view of its table gets live updates.
    respond_on_read_pool(move || match page.render(&context, &table_query) {
        Some(main) => layout::full_page(
            &context,
            &page,
            table_query.is_default(),
            &main,
            &log_section,
        ),
        None => layout::error(&context, StatusCode::NOT_FOUND, layout::NOT_FOUND_MESSAGE),
    })
    .await
}

/// An action that this master allows.
enum AllowedAction {
    Operator(OperatorAction),
    Workload(WorkloadAction),
}

impl AllowedAction {
    fn from_path(context: &PageContext, path: &str) -> Result<Self, ApiFailure> {
        let action = WorkloadAction::from_path(path)
            .map(Self::Workload)
            .or_else(|| OperatorAction::from_path(path).map(Self::Operator));
        match action {
            Some(action) if context.allows_actions => Ok(action),
            Some(Self::Operator(_)) => {
                Err(ApiFailure::new(StatusCode::FORBIDDEN, READ_ONLY_MESSAGE))
            }
            // In a read-only UI, the forms of apps and jobs do not exist at all.
            Some(Self::Workload(_)) | None => Err(ApiFailure::new(
                StatusCode::NOT_FOUND,
                "There is no such page.",
            )),
        }
    }

    fn label(&self) -> &'static str {
        match self {
            Self::Operator(action) => action.label(),
            Self::Workload(action) => action.label(),
        }
    }

    fn page(&self) -> Page {
        match self {
            Self::Operator(action) => action.page(),
            Self::Workload(action) => action.page(),
        }
    }
}

fn confirmation_page(context: &PageContext, uri: &Uri) -> Response<Body> {
    let action = match AllowedAction::from_path(context, uri.path()) {
        Ok(action) => action,
        Err(failure) => return layout::error(context, failure.code, &failure.message),
    };
    let main = match &action {
        AllowedAction::Operator(action) => action.confirmation(context),
        AllowedAction::Workload(action) => {
            action.confirmation(context, &ActionForm::from_link(uri), &html! {})
        }
    };
    match main {
        Some(main) => layout::static_page(context, StatusCode::OK, action.label(), &main),
        None => layout::error(context, StatusCode::NOT_FOUND, layout::NOT_FOUND_MESSAGE),
    }
}

/// Makes the API request of an action, then sends the browser to the page of what it changed.
pub(super) async fn perform_action(
    State(web_state): State<WebState>,
    visitor: Visitor,
    uri: Uri,
    form: Result<Form<ActionForm>, FormRejection>,
) -> Response<Body> {
    let context = PageContext::for_visitor(&web_state.cx, &visitor).await;
    let action = match AllowedAction::from_path(&context, uri.path()) {
        Ok(action) => action,
        Err(failure) => return layout::error(&context, failure.code, &failure.message),
    };
    let bad_request = |message: String| layout::error(&context, StatusCode::BAD_REQUEST, &message);
    let request = match (&action, form) {
        (AllowedAction::Operator(action), _) => ApiRequest::post("/api/v1", action.operator_call()),
        (AllowedAction::Workload(_), Err(rejection)) => return bad_request(rejection.body_text()),
        (AllowedAction::Workload(action), Ok(form)) if action.has_editor() => {
            return submit_definition(&web_state, &visitor, &context, action, &form).await;
        }
        (AllowedAction::Workload(action), Ok(form)) => match action.request(&context, &form) {
            Ok(request) => request,
            Err(error) => return bad_request(error.to_string()),
        },
    };
    let label = action.label();
    let page = action.page().path();
    if let Err(failure) = visitor.call(&web_state.operator_api, request).await {
        // After a failure of the leader the call may have been committed.
        let outcome = if failure.code.is_client_error() {
            "refused"
        } else {
            "not confirmed"
        };
        let main = html! {
            h1 { (label) ": " (outcome) }
            p.note.bad { (failure.message) }
            p { a.button href=(page) { "Back" } }
        };
        return layout::static_page(&context, failure.code, label, &main);
    }
    redirect_once_applied(&web_state, &page).await
}

/// Submits the definition from the editor. After a preview or an error, the editor is shown again with its text.
async fn submit_definition(
    web_state: &WebState,
    visitor: &Visitor,
    context: &PageContext,
    action: &WorkloadAction,
    form: &ActionForm,
) -> Response<Body> {
    let response = match action.request(context, form) {
        Ok(request) => visitor.call(&web_state.operator_api, request).await,
        Err(error) => Err(ApiFailure::new(StatusCode::BAD_REQUEST, error)),
    };
    let preview = match response {
        Ok(response) if form.preview => visitor::read_json::<DeploymentPreview>(response).await,
        Ok(_) => return redirect_once_applied(web_state, &action.page().path()).await,
        Err(failure) => Err(failure),
    };
    let (code, result) = match preview {
        Ok(preview) => (StatusCode::OK, preview.render()),
        Err(failure) => (failure.code, html! { p.note.bad { (failure.message) } }),
    };
    let main = action
        .confirmation(context, form, &result)
        .unwrap_or(result);
    layout::static_page(context, code, action.label(), &main)
}

async fn redirect_once_applied(web_state: &WebState, page: &str) -> Response<Body> {
    // Wait until this master has applied the change. A browser without JavaScript gets no updates, and would keep
    // showing the old state.
    if let Err(error) = web_state.cx.consensus.read_barrier().await {
        tracing::debug!(%error, "the page after an action may not show it yet");
    }
    Redirect::to(page).into_response()
}
