//! Download of a snapshot from one master over HTTP.

use std::time::Duration;

use anyhow::{Context, bail};
use http_body_util::BodyExt as _;
use regency_http::Http;
use regency_http::client::read_whole;
use regency_operator::Denied;

/// Timeout for a master to start its response: it writes the snapshot first, for up to a minute.
const HEAD_TIMEOUT: Duration = Duration::from_secs(70);
/// Timeout for each chunk of the response body.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of words shown of an error response.
const REASON_WORDS_MAX: usize = 200;

/// The master did not begin a response.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoResponse(String);

/// A failure on this machine, which another master would not change.
#[derive(Debug, thiserror::Error)]
#[error("cannot store the snapshot")]
pub(super) struct WriteError(#[source] std::io::Error);

/// Downloads a snapshot from `master` to `file`.
pub(super) async fn fetch(
    http: &Http,
    master: &str,
    consistent: bool,
    file: &mut impl std::io::Write,
) -> anyhow::Result<()> {
    let path = regency_api::snapshot::path(consistent);
    let response = http.get_for_stream(master, &path, HEAD_TIMEOUT).await;
    let response = response.map_err(|error| NoResponse(error.to_string()))?;
    if !response.status().is_success() {
        let answer = tokio::time::timeout(CHUNK_TIMEOUT, read_whole(master, response));
        let answer = answer.await.context("transfer stalled")??;
        Denied::check(master, answer.denial())?;
        let text = answer.text();
        let words: Vec<&str> = text.split_whitespace().take(REASON_WORDS_MAX).collect();
        bail!("{}: {}", answer.status, words.join(" "));
    }
    let mut body = response.into_body();
    while let Some(frame) = tokio::time::timeout(CHUNK_TIMEOUT, body.frame())
        .await
        .context("transfer stalled")?
    {
        if let Ok(data) = frame?.into_data() {
            file.write_all(&data).map_err(WriteError)?;
        }
    }
    Ok(())
}
