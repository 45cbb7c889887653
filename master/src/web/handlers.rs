//! HTTP handlers of the web UI's pages and actions.

use axum::body::Body;
use axum::extract::State;
use axum::http::{Response, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect};
use maud::{Markup, html};

use super::action::PageAction;
use super::listing::TableQuery;
use super::page::Page;
use super::page_context::PageContext;
use super::visitor::{self, ApiFailure, Visitor};
use super::workload_action::{ActionForm, DeploymentPreview, WorkloadAction};
use super::{WebState, layout, leader_query, sandbox};
use crate::api::respond_on_read_pool;

pub(super) const READ_ONLY: &str =
    "The pages of this master are read-only. Start it with --ui=full to allow actions.";

/// Serves a page, or the confirmation of an action.
pub(super) async fn show(
    State(pages): State<WebState>,
    visitor: Visitor,
    uri: Uri,
) -> Response<Body> {
    let cx = &pages.cx;
    let mut look = PageContext::now(cx, &visitor).await;
    let Some(page) = Page::from_path(uri.path()) else {
        return respond_on_read_pool(move || confirm(&look, &uri)).await;
    };
    if let Some(question) = leader_query::query_for_page(&look, &page).filter(|it| !it.is_slow()) {
        look.why = leader_query::render_result(&pages, &visitor, &question).await;
    }
    let output = sandbox::output(cx, &visitor, look.state(), &page).await;
    let listing = TableQuery {
        timeout: Some(cx.ui.ui_search_timeout),
        ..TableQuery::parse(uri.query())
    };
    respond(look, page, listing, output).await
}

async fn respond(
    look: PageContext,
    page: Page,
    listing: TableQuery,
    fixed: Markup,
) -> Response<Body> {
    respond_on_read_pool(move || match page.render(&look, &listing) {
        Some(main) => layout::full_page(&look, &page, listing.is_default(), &main, &fixed),
        None => layout::error(&look, StatusCode::NOT_FOUND, layout::UNKNOWN),
    })
    .await
}

fn confirm(look: &PageContext, uri: &Uri) -> Response<Body> {
    let path = uri.path();
    let (label, main) = match (
        WorkloadAction::from_path(path).filter(|_| look.actions),
        action(look, path),
    ) {
        (Some(it), _) => (
            it.label(),
            it.confirmation(look, &ActionForm::from_link(uri), &html! {}),
        ),
        (None, Ok(it)) => (it.label(), it.confirmation(look)),
        (None, Err((code, why))) => return layout::error(look, code, why),
    };
    match main {
        Some(main) => layout::static_page(look, StatusCode::OK, label, &main),
        None => layout::error(look, StatusCode::NOT_FOUND, layout::UNKNOWN),
    }
}

/// Makes the operator call of an action, then sends the browser to the page of what it changed.
pub(super) async fn act(
    State(pages): State<WebState>,
    visitor: Visitor,
    uri: Uri,
    form: Result<axum::Form<ActionForm>, axum::extract::rejection::FormRejection>,
) -> Response<Body> {
    let look = PageContext::now(&pages.cx, &visitor).await;
    let (label, page, request) = match (
        WorkloadAction::from_path(uri.path()).filter(|_| look.actions),
        action(&look, uri.path()),
    ) {
        (Some(it), _) if it.has_editor() && form.is_ok() => {
            let form = form.map(|it| it.0).unwrap_or_default();
            return submit_definition(&pages, &visitor, &look, &it, &form).await;
        }
        (Some(it), _) => (
            it.label(),
            it.page().path(),
            form.map_err(|it| it.body_text())
                .and_then(|form| it.request(form.0)),
        ),
        (None, Ok(it)) => (
            it.label(),
            it.page().path(),
            Ok((axum::http::Method::POST, "/api/v1".to_owned(), it.call())),
        ),
        (None, Err((code, why))) => return layout::error(&look, code, why),
    };
    let request = match request {
        Ok(request) => request,
        Err(why) => return layout::error(&look, StatusCode::BAD_REQUEST, &why),
    };
    if let Err(failure) = visitor.call(&pages.operator, request).await {
        // After a failure of the leader the call may have been committed.
        let outcome = if failure.code.is_client_error() {
            "refused"
        } else {
            "not confirmed"
        };
        let main = html! {
            h1 { (label) ": " (outcome) }
            p.note.bad { (failure.why) }
            p { a.button href=(page) { "Back" } }
        };
        return layout::static_page(&look, failure.code, label, &main);
    }
    show_changed(&pages, &page).await
}

/// After a preview or an error, the editor is shown again with its text.
async fn submit_definition(
    pages: &WebState,
    visitor: &Visitor,
    look: &PageContext,
    action: &WorkloadAction,
    form: &ActionForm,
) -> Response<Body> {
    let response = match action
        .check_edit(look, form)
        .and_then(|()| action.request(form.clone()))
    {
        Ok(request) => visitor.call(&pages.operator, request).await,
        Err(why) => Err(ApiFailure::new(StatusCode::BAD_REQUEST, why)),
    };
    let preview = match response {
        Ok(response) if action.is_preview(form) => {
            visitor::json::<DeploymentPreview>(response).await
        }
        Ok(_) => return show_changed(pages, &action.page().path()).await,
        Err(failure) => Err(failure),
    };
    let (code, result) = match preview {
        Ok(preview) => (StatusCode::OK, preview.render()),
        Err(failure) => (failure.code, html! { p.note.bad { (failure.why) } }),
    };
    let main = action.confirmation(look, form, &result).unwrap_or(result);
    layout::static_page(look, code, action.label(), &main)
}

async fn show_changed(pages: &WebState, page: &str) -> Response<Body> {
    // A follower may not have applied the change yet, and without script the next page would stay without it.
    if let Err(error) = pages.cx.consensus.read_barrier().await {
        tracing::debug!(%error, "the page after an action may not show it yet");
    }
    Redirect::to(page).into_response()
}

fn action(look: &PageContext, path: &str) -> Result<PageAction, (StatusCode, &'static str)> {
    match PageAction::from_path(path) {
        None => Err((StatusCode::NOT_FOUND, "There is no such page.")),
        Some(action) if look.actions => Ok(action),
        Some(_) => Err((StatusCode::FORBIDDEN, READ_ONLY)),
    }
}
