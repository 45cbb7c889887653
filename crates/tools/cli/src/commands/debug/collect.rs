//! Collection of the files of a support bundle from masters and agents over HTTP.

use std::io::Write;
use std::time::Duration;

use futures::future::join_all;
use regency_api::routes;
use regency_api::targets::Target;
use regency_client::{Answer, Http, RequestError};
use regency_operator::{CallError, OperatorClient, retry_rate_limited};
use serde::Deserialize;

use super::bundle::BundleEntry;
use super::redact;

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Limit for the tail of each log, in bytes.
const LOG_BYTES_MAX: u64 = 1024 * 1024;
/// The query of [`routes::TARGETS`] that lists the agents.
const AGENTS_QUERY: &str = "?kind=agent";

/// The format of a collected file, which determines how it is fetched and redacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileFormat {
    Json,
    Text,
    /// The tail of the log with this virtual path, if the process logs to a file.
    Log,
}

/// Files collected from each master: name in the bundle, source path, format.
const MASTER_FILES: [(&str, &str, FileFormat); 8] = [
    ("status.json", routes::STATUS, FileFormat::Json),
    ("members.json", routes::MEMBERS, FileFormat::Json),
    ("health.json", routes::MEMBERS_HEALTH, FileFormat::Json),
    ("version.json", "/version", FileFormat::Json),
    ("flags.json", "/flags", FileFormat::Json),
    ("machine.json", "/system/stats.json", FileFormat::Json),
    ("metrics.txt", "/metrics", FileFormat::Text),
    ("log.txt", "/master/log", FileFormat::Log),
];
/// Files collected from each agent.
const AGENT_FILES: [(&str, &str, FileFormat); 5] = [
    ("version.json", "/version", FileFormat::Json),
    ("flags.json", "/flags", FileFormat::Json),
    ("machine.json", "/system/stats.json", FileFormat::Json),
    ("metrics.txt", "/metrics", FileFormat::Text),
    ("log.txt", "/slave/log", FileFormat::Log),
];

/// A response of `/files/read`.
#[derive(Debug, Deserialize)]
struct FileChunk {
    offset: u64,
    data: String,
}

/// Collects the files of all masters, and of up to `agents_max` agents.
///
/// # Errors
/// When no master answers.
pub(super) async fn collect_all(
    operator: OperatorClient,
    agents_max: usize,
) -> anyhow::Result<Vec<BundleEntry>> {
    // A bundle that contains only refusals is useless.
    if let Err(CallError::Denied(denied)) = operator.status().await {
        return Err(denied.into());
    }
    let operator = operator.with_all_members().await?;
    let masters = operator.masters();
    let http = operator.http();
    let requests = masters
        .iter()
        .map(|address| collect_process(http, "master", address, &MASTER_FILES));
    let mut entries: Vec<BundleEntry> = join_all(requests).await.into_iter().flatten().collect();
    if let Some(entry) = entries.first()
        && entries.iter().all(|entry| entry.text.is_empty())
    {
        let reason = entry.note.clone().unwrap_or_default();
        anyhow::bail!("no master answers ({reason}); check --masters");
    }
    let (list_entry, addresses) = list_agents(http, masters, agents_max).await;
    entries.push(list_entry);
    // Agents get only the client certificate: a compromised agent could replay a token or secret at the masters.
    let http = Http::new(http.tls()).for_agents();
    let requests = addresses
        .iter()
        .map(|address| collect_process(&http, "agent", address, &AGENT_FILES));
    entries.extend(join_all(requests).await.into_iter().flatten());
    Ok(entries)
}

/// The entry that lists all agents, and the addresses of those to collect from.
async fn list_agents(
    http: &Http,
    masters: &[String],
    agents_max: usize,
) -> (BundleEntry, Vec<String>) {
    let mut failures = Vec::new();
    for master in masters {
        let response = match get(http, master, &format!("{}{AGENTS_QUERY}", routes::TARGETS)).await
        {
            Ok(response) => response,
            Err(reason) => {
                failures.push(format!("{master}: {reason}"));
                continue;
            }
        };
        let mut all: Vec<Target> = serde_json::from_slice(&response.body).unwrap_or_default();
        // Agents that are not active come first, since `false` sorts before `true`.
        all.sort_by_key(|agent| agent.labels.agent_state.as_deref() == Some("active"));
        let n_all = all.len();
        let addresses = all.into_iter().flat_map(|agent| agent.targets);
        let addresses: Vec<String> = addresses.take(agents_max).collect();
        let note = (addresses.len() < n_all)
            .then(|| format!("{} of {n_all} agents were asked: --agents", addresses.len()));
        let text = redact::json(&response.body);
        return (agent_list(master, text, note), addresses);
    }
    let note = Some(failures.join("; "));
    (agent_list("", String::new(), note), Vec::new())
}

fn agent_list(master: &str, text: String, note: Option<String>) -> BundleEntry {
    BundleEntry {
        path: "agents.json".to_owned(),
        source: format!("{master}{}{AGENTS_QUERY}", routes::TARGETS),
        text,
        note,
        is_log: false,
    }
}

/// Collects the files of one process. After a request without a response, the remaining ones are skipped.
async fn collect_process(
    http: &Http,
    kind: &str,
    address: &str,
    parts: &[(&str, &str, FileFormat)],
) -> Vec<BundleEntry> {
    let mut connection_error: Option<String> = None;
    let mut entries = Vec::new();
    for (file, route, format) in parts {
        let result = match &connection_error {
            Some(reason) => Err(FetchError::NoResponse(reason.clone())),
            None => fetch_file(http, address, route, *format).await,
        };
        if let Err(FetchError::NoResponse(reason)) = &result {
            connection_error = Some(reason.clone());
        }
        let (text, note) = match result {
            Ok(text) => (text, None),
            Err(error) => (String::new(), Some(error.to_string())),
        };
        entries.push(BundleEntry {
            path: format!("{kind}-{}/{file}", file_name(address)),
            source: format!("{address}{route}"),
            text,
            note,
            is_log: *format == FileFormat::Log,
        });
    }
    // Progress only; a closed standard error is no failure.
    let _ = match connection_error {
        None => writeln!(std::io::stderr(), "{kind} {address}: done"),
        Some(reason) => writeln!(
            std::io::stderr(),
            "{kind} {address}: {}",
            regency_telemetry::printable(&reason)
        ),
    };
    entries
}

/// The reason why a file could not be collected.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    /// The process does not respond; further requests are pointless.
    #[error("{0}")]
    NoResponse(String),
    /// The process responds, but not with this file.
    #[error("{0}")]
    Refused(String),
}

async fn fetch_file(
    http: &Http,
    address: &str,
    route: &str,
    format: FileFormat,
) -> Result<String, FetchError> {
    Ok(match format {
        FileFormat::Log => redact::log(&fetch_log_tail(http, address, route).await?),
        FileFormat::Json => redact::json(&get(http, address, route).await?.body),
        FileFormat::Text => {
            let response = get(http, address, route).await?;
            redact::text(&String::from_utf8_lossy(&response.body))
        }
    })
}

async fn fetch_log_tail(http: &Http, address: &str, name: &str) -> Result<String, FetchError> {
    let read = async |offset: Option<u64>| {
        let offset = offset.map_or("-1".to_owned(), |offset| offset.to_string());
        let path = format!("/files/read?path={name}&offset={offset}");
        let response = get(http, address, &path).await?;
        serde_json::from_slice::<FileChunk>(&response.body)
            .map_err(|error| FetchError::Refused(format!("unexpected response: {error}")))
    };
    // A read at offset -1 returns the size of the file.
    let size = read(None).await?.offset;
    let mut log = String::new();
    let mut offset = size.saturating_sub(LOG_BYTES_MAX);
    while offset < size {
        let chunk = read(Some(offset)).await?;
        if chunk.data.is_empty() {
            break;
        }
        offset += chunk.data.len() as u64;
        log.push_str(&chunk.data);
    }
    // A partial first line may lack the keyword that marks its secret.
    if size > LOG_BYTES_MAX {
        let line = log.find('\n').map_or(log.len(), |end| end + 1);
        log.drain(..line);
    }
    Ok(log)
}

async fn get(http: &Http, address: &str, path: &str) -> Result<Answer, FetchError> {
    let response = retry_rate_limited(|| http.get(address, path, TIMEOUT)).await;
    let response = response.map_err(|error| match error {
        RequestError::BadUrl { .. } => FetchError::Refused(error.to_string()),
        _ => FetchError::NoResponse(error.to_string()),
    })?;
    match response.status.as_u16() {
        200 => Ok(response),
        status => Err(FetchError::Refused(format!(
            "status {status}: {}",
            redact::text(&truncated(&response.text()))
        ))),
    }
}

/// The beginning of an error response.
fn truncated(text: &str) -> String {
    const CHARACTERS_MAX: usize = 200;
    text.chars().take(CHARACTERS_MAX).collect()
}

/// An address as part of a path.
fn file_name(address: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    address
        .chars()
        .map(|c| if plain(c) { c } else { '_' })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_cannot_leave_its_folder() {
        assert_eq!(file_name("m1.example:5050"), "m1.example_5050");
        assert_eq!(file_name("[::1]:5050"), "___1__5050");
        assert_eq!(file_name("../../x"), ".._.._x");
    }
}
