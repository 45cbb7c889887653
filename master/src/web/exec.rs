//! The web page that runs one command inside a task, through `/regency/exec` with the visitor's rights.

use std::time::Duration;

use axum::Form;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{Method, Response, StatusCode};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::TryStreamExt as _;
use maud::{Markup, html};
use regency_api::exec::{ExecExit, ExecRequest, Session};
use regency_api::{routes, short_id};
use regency_wire::recordio::Decoder;
use serde::Deserialize;
use serde_json::{Value, json};

use super::fragments::clipped;
use super::handlers::READ_ONLY;
use super::page::{Page, percent_encoded};
use super::page_context::PageContext;
use super::tasks::TaskRow;
use super::visitor::{self, ApiFailure, Visitor};
use super::{WebState, layout};

pub(super) const ROUTE: &str = "/ui/actions/exec/{framework}/{task}";
const LABEL: &str = "Run a command";
/// Less than the minute after which proxies commonly give up (nginx: `proxy_read_timeout`).
const TIME_MAX: Duration = Duration::from_secs(30);
const OUTPUT_BYTES_MAX: usize = 256 << 10;
const RECORD_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Deserialize)]
pub(super) struct CommandForm {
    #[serde(default)]
    command: String,
}

/// The link to the page; nothing on read-only pages.
pub(super) fn button(look: &PageContext, framework: &str, task: &str) -> Markup {
    let path = format!(
        "/ui/actions/exec/{}/{}",
        percent_encoded(framework),
        percent_encoded(task)
    );
    html! { @if look.actions { a.button href=(path) { (LABEL) "…" } } }
}

/// Shows the form and, for a POST, the result of its command.
pub(super) async fn respond(
    State(pages): State<WebState>,
    visitor: Visitor,
    Path((framework, task)): Path<(String, String)>,
    method: Method,
    Form(form): Form<CommandForm>,
) -> Response<Body> {
    let look = PageContext::now(&pages.cx, &visitor).await;
    if !look.actions {
        return layout::error(&look, StatusCode::FORBIDDEN, READ_ONLY);
    }
    if TaskRow::find(look.state(), &framework, &task).is_none() {
        return layout::error(&look, StatusCode::NOT_FOUND, layout::UNKNOWN);
    }
    // A link must neither run a command nor suggest one.
    let command = (method == Method::POST).then_some(form.command);
    let (mut output, mut result) = (Vec::new(), None);
    if let Some(command) = &command {
        let session = Session {
            framework: framework.clone(),
            task: task.clone(),
            id: format!("{:032x}", rand::random::<u128>()),
        };
        let ended = tokio::time::timeout(
            TIME_MAX,
            run(&pages, &visitor, session, command, &mut output),
        )
        .await;
        result =
            Some(ended.unwrap_or_else(|_| Ok(format!("Killed after {} s.", TIME_MAX.as_secs()))));
    }
    let name = short_id::task(&task);
    let main = html! {
        h1 { (LABEL) " in " (clipped(&name)) }
        form.card method="post" {
            p { label { "Command for sh, with the task's user and environment" input.wide name="command" value=[command] required autofocus autocomplete="off"; } }
            p.buttons { button { "Run" } a.button href=(Page::Task { framework, task }.path()) { "Back" } }
            p.dim { "It has no input, and " (TIME_MAX.as_secs()) " s. For a terminal, use " code { "regency exec" } "." }
        }
        @match &result {
            Some(Ok(end)) => p.note { (end) },
            Some(Err(failure)) => p.note.bad { (failure.why) },
            None => {},
        }
        @if !output.is_empty() { div.card { pre { "\n" (String::from_utf8_lossy(&output)) } } }
    };
    let code = result
        .and_then(Result::err)
        .map_or(StatusCode::OK, |it| it.code);
    layout::static_page(&look, code, LABEL, &main)
}

/// Collects stdout and stderr, and returns how the command ended. Dropping the stream kills it.
async fn run(
    pages: &WebState,
    visitor: &Visitor,
    session: Session,
    command: &str,
    output: &mut Vec<u8>,
) -> Result<String, ApiFailure> {
    let post =
        |route: &str, body| visitor.call(&pages.operator, (Method::POST, route.to_owned(), body));
    let command = vec![
        "sh".to_owned(),
        "-c".to_owned(),
        format!("exec </dev/null 2>&1; {command}"),
    ];
    let request = ExecRequest {
        session,
        command,
        window: None,
        term: None,
    };
    let mut stream = post(routes::EXEC, json!(request))
        .await?
        .into_body()
        .into_data_stream();
    let mut decoder = Decoder::new(RECORD_BYTES_MAX);
    while let Some(bytes) = stream.try_next().await.map_err(broken_session)? {
        decoder.feed(&bytes);
        while let Some(record) = decoder.next_record().map_err(broken_session)? {
            let record: Value = serde_json::from_slice(&record).map_err(broken_session)?;
            let data = record["data"]["data"].as_str().unwrap_or_default();
            output.extend(BASE64_STANDARD.decode(data).map_err(broken_session)?);
        }
        if output.len() > OUTPUT_BYTES_MAX {
            output.truncate(OUTPUT_BYTES_MAX);
            return Ok(format!(
                "Killed after {} KiB of output.",
                OUTPUT_BYTES_MAX >> 10
            ));
        }
    }
    let exit: ExecExit =
        visitor::json(post(routes::EXEC_WAIT, json!(request.session)).await?).await?;
    let status = exit
        .status
        .ok_or_else(|| broken_session("no exit status"))?;
    Ok(format!("Exit status {status}."))
}

fn broken_session(why: impl std::fmt::Display) -> ApiFailure {
    ApiFailure::new(
        StatusCode::BAD_GATEWAY,
        format!("The session broke off: {why}"),
    )
}
