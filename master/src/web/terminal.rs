//! The web page with a shell inside a task: a session of `/regency/exec` with the visitor's rights.
//!
//! Its script sends keys to `/regency/exec/input`, and reads frames of the [`TerminalScreen`] as lines of JSON.

use std::convert::Infallible;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, BodyDataStream};
use axum::extract::{Path, State};
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::StreamExt as _;
use futures::stream::{self, Fuse};
use maud::{Markup, html};
use regency_api::exec::{ExecRequest, Session, WindowSize};
use regency_api::{routes, short_id};
use regency_wire::recordio::Decoder;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::assets::TERMINAL;
use super::fragments::heading;
use super::handlers::READ_ONLY_MESSAGE;
use super::page::Page;
use super::page_context::PageContext;
use super::tasks::TaskRow;
use super::terminal_screen::TerminalScreen;
use super::visitor::{ApiRequest, Visitor};
use super::{WebState, layout};
use crate::flags::UiMode;
use crate::query::url::percent_encoded;

pub(super) const ROUTE: &str = "/ui/actions/exec/{framework}/{task}";
/// Starts bash, without a history file or `.bashrc`, if the task has it; otherwise sh.
const SHELL: [&str; 3] = [
    "sh",
    "-c",
    "command -v bash >/dev/null && HISTFILE= LANG=${LANG:-C.UTF-8} exec bash --norc; exec sh",
];
const ROWS: u16 = 30;
const COLUMNS_MAX: u16 = 240;
const RECORD_BYTES_MAX: usize = 4 << 20;
/// Output that arrives within this time is sent as one frame, up to `FRAME_BYTES_MAX`.
const FRAME_INTERVAL: Duration = Duration::from_millis(20);
const FRAME_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Deserialize)]
pub(super) struct ShellRequest {
    /// The id of the new session.
    id: String,
    columns: u16,
}

/// The link to the page; nothing on read-only pages.
pub(super) fn button(context: &PageContext, framework: &str, task: &str) -> Markup {
    let path = format!(
        "/ui/actions/exec/{}/{}",
        percent_encoded(framework),
        percent_encoded(task)
    );
    html! { @if context.allows_actions { a.button href=(path) { "Terminal…" } } }
}

pub(super) async fn page(
    State(web_state): State<WebState>,
    visitor: Visitor,
    Path((framework, task)): Path<(String, String)>,
) -> Response<Body> {
    let context = PageContext::for_visitor(&web_state.cx, &visitor).await;
    if !context.allows_actions {
        return layout::error(&context, StatusCode::FORBIDDEN, READ_ONLY_MESSAGE);
    }
    if TaskRow::find(context.state(), &framework, &task).is_none() {
        return layout::error(&context, StatusCode::NOT_FOUND, layout::NOT_FOUND_MESSAGE);
    }
    let task_page = Page::Task {
        framework: framework.clone(),
        task: task.clone(),
    }
    .path();
    // A link from another site must not start a shell, so that takes a click.
    let buttons =
        html! { button #shell hidden { "Start a shell" } a.button href=(task_page) { "Back" } };
    let main = html! {
        (heading("Terminal", &short_id::task(&task), &html! {}, &buttons))
        noscript { p.note { "This page needs JavaScript. Without it, use " code { "regency exec" } "." } }
        p #outcome .note hidden role="status" {}
        pre #screen .card tabindex="0" data-framework=(framework) data-task=(task) {}
        textarea #keys aria-label="Input of the terminal" autocapitalize="off" spellcheck="false" {}
        p.dim { "The shell has the task's user and environment, and ends when you leave this page. Shift+Tab moves the focus out." }
        script type="module" src=(TERMINAL.path()) {}
    };
    layout::static_page(&context, StatusCode::OK, "Terminal", &main)
}

/// Starts the shell. Closing the response kills it.
pub(super) async fn start(
    State(web_state): State<WebState>,
    visitor: Visitor,
    Path((framework, task)): Path<(String, String)>,
    Json(ShellRequest { id, columns }): Json<ShellRequest>,
) -> Result<Response<Body>, (StatusCode, String)> {
    if web_state.cx.ui.ui != UiMode::Full {
        return Err((StatusCode::FORBIDDEN, READ_ONLY_MESSAGE.to_owned()));
    }
    let size = WindowSize {
        rows: ROWS,
        columns: columns.min(COLUMNS_MAX),
    };
    let screen =
        TerminalScreen::new(size).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    let request = ExecRequest {
        session: Session {
            framework,
            task,
            id,
            member: None,
        },
        command: SHELL.map(str::to_owned).into(),
        window: Some(size),
        term: Some("xterm".to_owned()),
    };
    let response = visitor
        .call(
            &web_state.operator_api,
            ApiRequest::post(routes::EXEC, json!(request)),
        )
        .await;
    let body = response
        .map_err(|failure| (failure.code, failure.message))?
        .into_body();
    let output = ShellOutput {
        chunks: body.into_data_stream().fuse(),
        decoder: Decoder::new(RECORD_BYTES_MAX),
        screen,
    };
    let lines = stream::try_unfold(output, ShellOutput::next_frame).map(|frame| {
        let frame = frame.unwrap_or_else(|error| json!({"error": error.to_string()}));
        Ok::<_, Infallible>(format!("{frame}\n"))
    });
    Ok((
        [("content-type", "application/x-ndjson")],
        Body::from_stream(lines),
    )
        .into_response())
}

struct ShellOutput {
    chunks: Fuse<BodyDataStream>,
    decoder: Decoder,
    screen: TerminalScreen,
}

impl ShellOutput {
    /// Collects the shell's output for one frame interval, and returns the screen after it; `None` at the end of the
    /// output.
    async fn next_frame(mut self) -> anyhow::Result<Option<(Value, Self)>> {
        let Some(first) = self.chunks.next().await else {
            return Ok(None);
        };
        let mut records = first?.to_vec();
        let deadline = Instant::now() + FRAME_INTERVAL;
        while records.len() < FRAME_BYTES_MAX
            && let Ok(Some(chunk)) = timeout_at(deadline, self.chunks.next()).await
        {
            records.extend_from_slice(&chunk?);
        }
        tokio::time::sleep_until(deadline).await;
        regency_runtime::spawn_blocking(move || {
            self.write_to_screen(&records)?;
            Ok(Some((self.screen.frame(), self)))
        })
        .await?
    }

    /// Decodes RecordIO records, each a `ProcessIO` message in JSON with its data in base64, and displays the data.
    fn write_to_screen(&mut self, records: &[u8]) -> anyhow::Result<()> {
        self.decoder.feed(records);
        let mut output = Vec::new();
        while let Some(record) = self.decoder.next_record()? {
            if let Some(data) = serde_json::from_slice::<Value>(&record)?["data"]["data"].as_str() {
                BASE64_STANDARD.decode_vec(data, &mut output)?;
            }
        }
        self.screen.write(&output);
        Ok(())
    }
}
