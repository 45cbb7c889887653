//! Sandbox files in the web UI. This master fetches them from the agents, which a browser cannot always reach.
//!
//! A page shows one *excerpt* of a file. At the end of the file, the page's script polls for further output.

use std::time::Duration;

use axum::http::StatusCode;
use maud::{Markup, html};
use regency_api::routes;
use regency_state::model::Task;
use serde::Deserialize;

use super::visitor::{ApiFailure, Visitor};
use crate::context::MasterContext;
use crate::query::task::task_info_without_secrets;
use crate::query::url::percent_encoded;

/// Maximum size of the part of a file that is shown at a time.
const EXCERPT_BYTES: u64 = 50 * 1024;
/// Maximum time that the rest of the page waits for an agent. The script keeps retrying.
const AGENT_TIMEOUT: Duration = Duration::from_secs(3);

/// A path on an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SandboxPath {
    pub(super) agent: String,
    pub(super) path: String,
}

/// The part of a file that one page shows.
#[derive(Debug, Default)]
struct Excerpt {
    text: String,
    /// End offset of the preceding excerpt, if that is still available.
    earlier_end: Option<u64>,
    end: u64,
}

/// An agent's response to `/files/read`, from which an excerpt is cut.
#[derive(Debug, Deserialize)]
struct FileChunk {
    offset: u64,
    data: String,
}

impl SandboxPath {
    /// The sandbox directory of a task.
    pub(super) fn for_task(task: &Task) -> Self {
        let framework = &task.key.framework;
        let id = &task.key.task;
        let executors = format!("/frameworks/{framework}/executors");
        Self {
            agent: task.agent.to_string(),
            path: match &task.executor {
                None => format!("{executors}/{id}/runs/latest"),
                // Only a member of a group has both an executor and a command.
                Some(executor_ref) if task_info_without_secrets(task).command.is_some() => {
                    format!(
                        "{executors}/{}/runs/latest/tasks/{id}",
                        executor_ref.executor
                    )
                }
                Some(executor_ref) => format!("{executors}/{}/runs/latest", executor_ref.executor),
            },
        }
    }

    /// Another path on the same agent.
    pub(super) fn with_path(&self, path: String) -> Self {
        Self {
            agent: self.agent.clone(),
            path,
        }
    }

    /// A path below this directory.
    pub(super) fn join(&self, relative_path: &str) -> Self {
        self.with_path(format!("{}/{relative_path}", self.path))
    }

    pub(super) fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    pub(super) fn path_parameter(&self) -> String {
        format!("path={}", percent_encoded(&self.path))
    }

    /// The address of the page that lists this directory.
    pub(super) fn listing_url(&self) -> String {
        format!(
            "/ui/agents/{}/files?{}",
            percent_encoded(&self.agent),
            self.path_parameter()
        )
    }

    /// The address of the page that shows this file.
    pub(super) fn viewer_url(&self) -> String {
        self.listing_url() + "&view=1"
    }

    /// The address of this file at one of the file routes of this master.
    pub(super) fn api_url(&self, route: &str) -> String {
        format!(
            "{}/{route}?{}",
            routes::agent_files(&percent_encoded(&self.agent)),
            self.path_parameter()
        )
    }

    /// Reads up to `EXCERPT_BYTES` before the offset `end`, or before the end of the file.
    async fn excerpt(
        &self,
        cx: &MasterContext,
        visitor: &Visitor,
        end: Option<u64>,
    ) -> Result<Excerpt, ApiFailure> {
        // A read without a range returns the size of the file as its offset.
        let size_response: FileChunk = visitor
            .get_from_agent_files(cx, &self.agent, "read", &self.path_parameter())
            .await?;
        let file_size = size_response.offset;
        let end = end.unwrap_or(u64::MAX).min(file_size);
        let begin = end.saturating_sub(EXCERPT_BYTES);
        let mut chunk = self.read(cx, visitor, begin, end).await?;
        let has_earlier_excerpt = begin > 0 && chunk.offset == begin;
        let was_beginning_rotated_away = chunk.offset > begin;
        if was_beginning_rotated_away {
            // The agent has sent the full length from a later offset, which may reach beyond `end`.
            chunk = self.read(cx, visitor, chunk.offset, end).await?;
        }
        let partial_line = if has_earlier_excerpt {
            leading_partial_line(&chunk.data).unwrap_or_default()
        } else {
            LineLength::default()
        };
        Ok(Excerpt {
            text: chunk.data[partial_line.text_bytes..].to_owned(),
            earlier_end: has_earlier_excerpt.then_some(begin + partial_line.file_bytes),
            end,
        })
    }

    /// Reads no further than `end`, where the next excerpt or the script continues, even if the file has grown since.
    async fn read(
        &self,
        cx: &MasterContext,
        visitor: &Visitor,
        begin: u64,
        end: u64,
    ) -> Result<FileChunk, ApiFailure> {
        let length = end.saturating_sub(begin);
        let query = format!("{}&offset={begin}&length={length}", self.path_parameter());
        visitor
            .get_from_agent_files(cx, &self.agent, "read", &query)
            .await
    }

    /// Renders the excerpt before the offset `end`. Without `end`, renders the file's tail, which the page's script follows.
    pub(super) async fn render(
        &self,
        cx: &MasterContext,
        visitor: &Visitor,
        end: Option<u64>,
    ) -> Markup {
        let result = match tokio::time::timeout(AGENT_TIMEOUT, self.excerpt(cx, visitor, end)).await
        {
            Ok(result) => result,
            Err(_elapsed) => Err(ApiFailure::new(
                StatusCode::GATEWAY_TIMEOUT,
                "The agent does not answer.",
            )),
        };
        let (excerpt, failure) = match result {
            Ok(excerpt) => (excerpt, None),
            Err(failure) => (Excerpt::default(), Some(failure)),
        };
        let is_forbidden = failure
            .as_ref()
            .is_some_and(|failure| failure.code == StatusCode::FORBIDDEN);
        let follow_route = (end.is_none() && !is_forbidden).then(|| self.api_url("read"));
        html! {
            section.file {
                div.buttons {
                    h2 { (self.name()) }
                    @if let Some(earlier_end) = excerpt.earlier_end { a href={ (self.viewer_url()) "&end=" (earlier_end) } { "Earlier" } }
                    @if end.is_some() { a href=(self.viewer_url()) { "End of file" } }
                    @if !is_forbidden { a href=(self.api_url("download")) download { "Download" } }
                }
                p.note hidden[failure.is_none()] { @if let Some(failure) = &failure { (failure.message) } }
                div.scroll tabindex="0" role="region" aria-label=(self.name()) hidden[failure.is_some()] {
                    // HTML drops a line break right after the tag.
                    pre data-read=[follow_route] data-offset=(excerpt.end) { "\n" (excerpt.text) }
                }
            }
        }
    }
}

/// The length of a line, which differs between the decoded text and the file if characters were replaced.
#[derive(Debug, Default)]
struct LineLength {
    text_bytes: usize,
    file_bytes: u64,
}

/// Measures the partial line at the beginning of an excerpt; that line is shown with the preceding excerpt instead.
/// `None` if that would leave little of this excerpt, or if the line is not UTF-8, so that its length is not known.
fn leading_partial_line(text: &str) -> Option<LineLength> {
    let line = &text[..=text.find('\n')?];
    // Each byte of a character that began in the earlier excerpt has become one replacement character.
    let rest = line.trim_start_matches(char::REPLACEMENT_CHARACTER);
    let n_replaced_bytes = line.chars().count() - rest.chars().count();
    let bytes = (n_replaced_bytes + rest.len()) as u64;
    let is_text = !rest.contains(char::REPLACEMENT_CHARACTER);
    if !is_text || bytes >= EXCERPT_BYTES / 2 {
        return None;
    }
    Some(LineLength {
        text_bytes: line.len(),
        file_bytes: bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_line_is_measured_in_bytes_of_the_file() {
        let measure = |bytes: &[u8]| {
            leading_partial_line(&String::from_utf8_lossy(bytes))
                .map(|line| (line.text_bytes, line.file_bytes))
        };
        assert_eq!(measure(b"ab\ncd\n"), Some((3, 3)));
        assert_eq!(measure(b"\x82\xac\xe2\x82\xac\ncd"), Some((10, 6)));
        assert_eq!(measure(b"a\xffb\ncd"), None);
        assert_eq!(measure(b"ab"), None);
    }
}
