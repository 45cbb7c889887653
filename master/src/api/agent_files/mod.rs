//! Proxy for the files of agents: `/regency/agents/AGENT_ID/files/{browse,read,download}`, for clients that reach the
//! masters but not every agent.
//!
//! Requests go only to a registered agent, at its registered address, and only to its `/files/…` routes. Redirects are
//! not followed.

mod search;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, Bytes};
use axum::extract::{FromRequestParts as _, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse as _;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use regency_auth::Caller;
use regency_types::AgentId;
use tokio::sync::OwnedSemaphorePermit;

use super::responses::text;
use super::workload::RequestContext;
use crate::access::sandbox::{self, PathAccess};
use crate::context::MasterContext;
use crate::metrics;

/// Time limit for the start of an agent's response, and for pauses within it.
const AGENT_TIMEOUT: Duration = Duration::from_secs(15);

/// The files of one agent, for one caller.
#[derive(Clone, Copy)]
struct AgentFileClient<'a> {
    cx: &'a MasterContext,
    caller: &'a Caller,
    agent_id: &'a str,
    address: &'a str,
}

fn refuse(code: StatusCode, message: String) -> Box<Response<Body>> {
    Box::new(text(code, message))
}

pub(super) async fn proxy(mut request: RequestContext, route: &str) -> Response<Body> {
    let agent_id = request.path_value("agent_id").to_owned();
    agent_file(&request.cx, &agent_id, route, &mut request.head).await
}

/// Returns an agent's response at `/files/<route>` to the query and headers in `head`, or the reason why the request is
/// not sent.
pub(crate) async fn agent_file(
    cx: &MasterContext,
    agent_id: &str,
    route: &str,
    head: &mut Parts,
) -> Response<Body> {
    let response = request_from_agent(cx, agent_id, route, head).await;
    let response = response.unwrap_or_else(|refusal| *refusal);
    let code = response.status().as_str().to_owned();
    ::metrics::counter!(metrics::AGENT_FILES, metrics::CODE => code).increment(1);
    response
}

/// Checks that the caller may read each `path` in the query, and forwards the request. The error is the response that
/// refuses it.
async fn request_from_agent(
    cx: &MasterContext,
    agent_id: &str,
    route: &str,
    head: &mut Parts,
) -> Result<Response<Body>, Box<Response<Body>>> {
    let applied = cx.consensus.state().get();
    let agent = AgentId::new(agent_id).ok();
    let agent = agent.and_then(|id| applied.state.agent(&id).cloned());
    let Some(agent) = agent else {
        let message = format!("no agent '{agent_id}' is registered");
        return Err(refuse(StatusCode::NOT_FOUND, message));
    };
    let caller = Caller::from_request_parts(head, &())
        .await
        .map_err(|error| error.into_response())?;
    let Query(parameters) = Query::<Vec<(String, String)>>::try_from_uri(&head.uri)
        .map_err(|error| error.into_response())?;
    let client = AgentFileClient {
        cx,
        caller: &caller,
        agent_id,
        address: &agent.spec.address,
    };
    let paths: BTreeSet<_> = parameters
        .iter()
        .filter(|(name, _)| name == "path")
        .map(|(_, path)| path)
        .collect();
    for path in &paths {
        if route == "browse" && search::is_sandbox_search(path) {
            // `/frameworks/F/executors/E` yields a list of sandboxes, which is filtered by the caller's rights.
            return client.search_sandboxes(path).await;
        }
        let access = sandbox::authorize(&caller, &applied.state, &agent.id, path)
            .map_err(|denied| denied.into_response())?;
        authorize_unknown_owners(client, access, paths.len()).await?;
    }
    let query = head.uri.query().unwrap_or_default();
    let path = format!("/files/{route}?{query}");
    forward(client, &path, head).await
}

/// If the masters do not know who owns a sandbox, gets its owners from the agent, and authorizes the caller for them.
async fn authorize_unknown_owners(
    client: AgentFileClient<'_>,
    access: PathAccess<'_>,
    n_paths: usize,
) -> Result<(), Box<Response<Body>>> {
    let PathAccess::UnknownUsers {
        framework,
        executor,
    } = access
    else {
        return Ok(());
    };
    // With several paths the owners are left unknown, so that one request costs the agent at most one search. The
    // caller then needs the right to read the sandboxes of every user.
    let users = match n_paths {
        1 => client.sandbox_owners(framework, executor).await?,
        _ => BTreeSet::new(),
    };
    sandbox::authorize_users(client.caller, &users).map_err(|denied| denied.into_response())?;
    Ok(())
}

/// Sends an authorized request to the agent, within the limits of this master.
async fn forward(
    client: AgentFileClient<'_>,
    path: &str,
    head: &mut Parts,
) -> Result<Response<Body>, Box<Response<Body>>> {
    let AgentFileClient {
        cx,
        caller,
        agent_id,
        address,
    } = client;
    let limits = &cx.agent_files;
    let Ok(permit) = Arc::clone(&limits.requests).try_acquire_owned() else {
        let message = "as many requests for files of agents as --agent-file-requests-max allows are in \
                   progress; try again later, or ask the agent itself";
        return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, message.to_owned()));
    };
    head.headers = headers_for_agent(&head.headers);
    caller.set_forwarded_principal(&mut head.headers);
    let http = cx.http.for_agents();
    let answer = http.forward(address, path, head, Bytes::new(), AGENT_TIMEOUT);
    let answer = answer.await.map_err(|error| {
        let message = format!("agent {agent_id} does not answer: {error}");
        refuse(StatusCode::BAD_GATEWAY, message)
    })?;
    check_agent_status(answer.status(), agent_id, address)?;
    let bytes_max = limits.answer_bytes_max;
    let length = hyper::body::Body::size_hint(answer.body()).lower();
    if length > bytes_max as u64 {
        let message = format!(
            "the answer has {length} bytes, more than --agent-file-bytes-max ({bytes_max}); ask for parts of it \
             with a Range header, or the agent itself at {address}{path}"
        );
        return Err(refuse(StatusCode::PAYLOAD_TOO_LARGE, message));
    }
    let (mut head, body) = answer.into_parts();
    head.headers = safe_headers(&head.headers);
    let body = stream_with_permit(Limited::new(body, bytes_max), permit);
    Ok(Response::from_parts(head, body))
}

/// The client's headers without those that are meant for this master.
fn headers_for_agent(client_headers: &HeaderMap) -> HeaderMap {
    let forwarded_names = [header::RANGE, header::ACCEPT_ENCODING];
    let headers = forwarded_names.into_iter().filter_map(|name| {
        let value = client_headers.get(&name)?.clone();
        Some((name, value))
    });
    headers.collect()
}

/// Streams an agent's response. The permit is released when the client has read all of it, or disconnects.
fn stream_with_permit(body: Limited<Incoming>, permit: OwnedSemaphorePermit) -> Body {
    let chunks = futures::stream::try_unfold((body, permit), |(mut body, permit)| async move {
        let Some(frame) = tokio::time::timeout(AGENT_TIMEOUT, body.frame()).await? else {
            return Ok::<_, BoxError>(None);
        };
        let data = frame?.into_data().unwrap_or_default();
        Ok(Some((data, (body, permit))))
    });
    Body::from_stream(chunks)
}

/// Turns an agent's redirect or demand for authentication into a 502.
fn check_agent_status(
    status: StatusCode,
    agent_id: &str,
    address: &str,
) -> Result<(), Box<Response<Body>>> {
    if status.is_redirection() {
        let message =
            format!("agent {agent_id} at {address} answers with a redirect, which is not followed");
        return Err(refuse(StatusCode::BAD_GATEWAY, message));
    }
    if status == StatusCode::UNAUTHORIZED {
        let message = format!(
            "agent {agent_id} requires authentication. Masters pass on a principal over TLS only, and never a secret: \
             authenticate here and set up --tls, or ask the agent at {address}"
        );
        return Err(refuse(StatusCode::BAD_GATEWAY, message));
    }
    Ok(())
}

/// The headers of an agent's response, restricted so that its content cannot run in this master's origin.
fn safe_headers(agent_headers: &HeaderMap) -> HeaderMap {
    let allowed_names = [
        header::ACCEPT_RANGES,
        header::CONTENT_DISPOSITION,
        header::CONTENT_ENCODING,
        header::CONTENT_LENGTH,
        header::CONTENT_RANGE,
        header::CONTENT_TYPE,
    ];
    let allowed_headers = agent_headers
        .iter()
        .filter(|(name, _)| allowed_names.contains(name));
    let mut headers: HeaderMap = allowed_headers
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox"),
    );
    headers
}
