//! The web UI's file browser for agents: `/ui/agents/ID/files?path=…`. `&view=1` displays the end of a file, `&end=N`
//! an earlier part.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{Response, StatusCode, Uri};
use maud::{Markup, html};
use regency_types::{AgentId, WallTime};
use serde::Deserialize;

use super::column::Column;
use super::fragments::{agent_link, bytes_text};
use super::page::Page;
use super::page_context::PageContext;
use super::sandbox::SandboxPath;
use super::table::paginated_table;
use super::table_query::TableQuery;
use super::tasks::TaskRow;
use super::visitor::Visitor;
use super::{WebState, layout};
use crate::api::respond_on_read_pool;

/// The number of segments in `/frameworks/F/executors/E/runs/R`. Agents list no directory above a sandbox.
const SANDBOX_DEPTH: usize = 6;
/// The position of the executor id `E` among those segments.
const EXECUTOR_SEGMENT: usize = 3;
/// Maximum number of parent directories that are shown as links.
const BREADCRUMB_LINKS_MAX: usize = 16;

/// A file as an agent lists it.
#[derive(Debug, Deserialize)]
struct FileEntry {
    path: String,
    size: u64,
    mtime: f64,
    mode: String,
    uid: String,
    gid: String,
}

struct FileRow {
    location: SandboxPath,
    is_directory: bool,
    file: FileEntry,
}

pub(super) async fn files(
    State(web_state): State<WebState>,
    Path(agent): Path<String>,
    Query(parameters): Query<BTreeMap<String, String>>,
    visitor: Visitor,
    uri: Uri,
) -> Response<Body> {
    let cx = &web_state.cx;
    let context = PageContext::for_visitor(cx, &visitor).await;
    let location = SandboxPath {
        agent,
        path: parameters.get("path").cloned().unwrap_or_default(),
    };
    let title = heading_with_breadcrumbs(&context, &location);
    let page = move |main: Markup| {
        layout::static_page(&context, StatusCode::OK, "Files", &html! { (title) (main) })
    };
    if parameters.contains_key("view") {
        let end = parameters.get("end").and_then(|end| end.parse().ok());
        return page(location.render(cx, &visitor, end).await);
    }
    let table_query = TableQuery {
        path: location.path.clone(),
        timeout: Some(cx.ui.ui_search_timeout),
        ..TableQuery::parse(uri.query())
    };
    match visitor
        .get_from_agent_files(cx, &location.agent, "browse", &location.path_parameter())
        .await
    {
        Ok(files) => {
            respond_on_read_pool(move || page(directory_table(&location, files, &table_query)))
                .await
        }
        Err(failure) => page(html! { p.note { (failure.message) } }),
    }
}

/// The heading, and the way back to the task and to each directory above.
fn heading_with_breadcrumbs(context: &PageContext, location: &SandboxPath) -> Markup {
    let agent = AgentId::new(&location.agent)
        .ok()
        .and_then(|id| context.state().agent(&id));
    let parts: Vec<&str> = location
        .path
        .split('/')
        .filter(|part| !part.is_empty())
        .collect();
    let owner = sandbox_owner(&parts);
    html! {
        h1 { span.dim { "Files on " } (agent_link(&location.agent, agent.map_or("", |agent| &agent.spec.hostname))) }
        nav.path aria-label="Path" {
            @if let Some((framework, task)) = owner {
                @if TaskRow::find(context.state(), framework, task).is_some() {
                    @let page = Page::Task { framework: framework.to_owned(), task: task.to_owned() };
                    a href=(page.path()) { "Task " (task) }
                } @else {
                    "Executor " (parts[EXECUTOR_SEGMENT])
                }
                @for depth in SANDBOX_DEPTH..=parts.len() {
                    @let name = if depth == SANDBOX_DEPTH { "Sandbox" } else { parts[depth - 1] };
                    " / "
                    @if depth < parts.len().min(SANDBOX_DEPTH + BREADCRUMB_LINKS_MAX) {
                        a href=(location.with_path(format!("/{}", parts[..depth].join("/"))).listing_url()) { (name) }
                    } @else {
                        (name)
                    }
                }
            } @else {
                (location.path)
            }
        }
    }
}

/// The framework and task of the sandbox. A task of a group has a directory below that of its executor. Otherwise
/// the executor's id is tried as the task's, since they are the same for a command task.
fn sandbox_owner<'a>(parts: &[&'a str]) -> Option<(&'a str, &'a str)> {
    match parts[..] {
        [
            "frameworks",
            framework,
            "executors",
            _,
            "runs",
            _,
            "tasks",
            task,
            ..,
        ]
        | ["frameworks", framework, "executors", task, "runs", _, ..] => Some((framework, task)),
        _ => None,
    }
}

fn directory_table(
    location: &SandboxPath,
    files: Vec<FileEntry>,
    table_query: &TableQuery,
) -> Markup {
    let rows = files.into_iter().map(|file| FileRow {
        location: location.with_path(file.path.clone()),
        is_directory: file.mode.starts_with('d'),
        file,
    });
    let columns = [
        Column::text("Mode", |row: &FileRow| row.file.mode.clone())
            .rendered_by(|row| html! { code { (row.file.mode) } }),
        Column::text("User", |row: &FileRow| row.file.uid.clone()),
        Column::text("Group", |row: &FileRow| row.file.gid.clone()),
        Column::number("Size", |row: &FileRow| row.file.size as f64)
            .rendered_by(|row| html! { (bytes_text(row.file.size as f64)) }),
        Column::time("Modified", |row: &FileRow| {
            Some(WallTime((row.file.mtime * 1000.0) as u64))
        }),
        Column::text("Name", |row: &FileRow| row.location.name().to_owned()).rendered_by(|row| {
            if row.is_directory {
                html! { a href=(row.location.listing_url()) { (row.location.name()) "/" } }
            } else {
                html! { a href=(row.location.viewer_url()) { (row.location.name()) } }
            }
        }),
        Column::markup("Download", |row: &FileRow| {
            html! { @if !row.is_directory { a href=(row.location.api_url("download")) download { "Download" } } }
        }),
    ];
    paginated_table("files", &columns, rows.collect(), table_query)
}
