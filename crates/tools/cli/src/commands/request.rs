//! One JSON request to the masters, for commands that only print its response.

use anyhow::{Context as _, ensure};
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_operator::OperatorClient;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::QueryFlags;
use super::definitions::readable_error;
use super::execute::print;

/// The path of one thing below a route.
pub(super) fn below(route: &str, name: &str) -> anyhow::Result<String> {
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
    let answer = client.request(&method, path, body.as_ref()).await;
    let answer = answer.map_err(|failure| readable_error(failure, &body.unwrap_or_default()))?;
    T::deserialize(answer).with_context(|| format!("unexpected response to {path}"))
}

/// Sends a request, and prints its response.
pub(super) async fn show<T: Serialize + DeserializeOwned>(
    common: &QueryFlags,
    method: Method,
    path: &str,
    body: Option<Value>,
    text: impl FnOnce(&T) -> String,
) -> anyhow::Result<()> {
    let answer = send(
        &common.masters.client()?.with_all_members().await?,
        method,
        path,
        body,
    )
    .await?;
    print(if common.json {
        serde_json::to_string(&answer)?
    } else {
        text(&answer)
    })
}
