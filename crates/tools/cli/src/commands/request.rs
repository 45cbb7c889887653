//! Single JSON requests to the masters, with typed responses.

use anyhow::{Context as _, ensure};
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_operator::{OperatorClient, Parsed};
use regency_wire::v1::master::Response;
use regency_wire::v1::master::response::GetFrameworks;
use regency_wire::v1::master::response::get_agents::Agent;
use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};

use super::QueryFlags;
use super::definitions::readable_error;
use super::execute::print;

/// The path of one thing below a route.
pub(super) fn path_below(route: &str, name: &str) -> anyhow::Result<String> {
    ensure!(!name.is_empty(), "the name is empty");
    Ok(format!(
        "{route}/{}",
        utf8_percent_encode(name, NON_ALPHANUMERIC)
    ))
}

/// Sends a request, and returns its response.
pub(super) async fn send<T: DeserializeOwned>(
    client: &OperatorClient,
    method: Method,
    path: &str,
    body: Option<Value>,
) -> anyhow::Result<T> {
    let response = client.request(&method, path, body.as_ref()).await;
    let response =
        response.map_err(|failure| readable_error(failure, &body.unwrap_or_default()))?;
    T::deserialize(response).with_context(|| format!("unexpected response to {path}"))
}

/// The registered agents, with the whole response to GET_AGENTS.
pub(super) async fn get_agents(client: &OperatorClient) -> anyhow::Result<Parsed<Vec<Agent>>> {
    let json = client.read_call(&json!({"type": "GET_AGENTS"})).await?;
    let response = Response::deserialize(&json).context("unexpected response to GET_AGENTS")?;
    let body = response.get_agents.unwrap_or_default().agents;
    Ok(Parsed { body, json })
}

pub(super) async fn get_frameworks(client: &OperatorClient) -> anyhow::Result<GetFrameworks> {
    let json = client.read_call(&json!({"type": "GET_FRAMEWORKS"})).await?;
    let response = Response::deserialize(json).context("unexpected response to GET_FRAMEWORKS")?;
    Ok(response.get_frameworks.unwrap_or_default())
}

/// Sends a request, and prints its response.
pub(super) async fn send_and_print<T: Serialize + DeserializeOwned>(
    common: &QueryFlags,
    method: Method,
    path: &str,
    body: Option<Value>,
    text: impl FnOnce(&T) -> String,
) -> anyhow::Result<()> {
    let response = send(
        &common.masters.client()?.with_all_members().await?,
        method,
        path,
        body,
    )
    .await?;
    print(if common.json {
        serde_json::to_string(&response)?
    } else {
        text(&response)
    })
}
