//! Handlers of `/files/browse`, `/files/read`, `/files/download` and `/files/debug`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::header::{
    ACCEPT_RANGES, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE,
};
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode};
use axum::response::IntoResponse;
use regency_auth::Caller;
use regency_wire::legacy::decode_whole_characters;
use regency_wire::v1;
use serde_json::{Value as Json, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::open_file::OpenFile;
use super::{FileBrowser, virtual_path};
use crate::api::error::HttpError;
use crate::api::operator::context::OperatorContext;
use crate::api::operator::reply::{Parameters, json_response};
use crate::api::operator::visibility;
use crate::metrics;
use crate::state::model;

/// Bytes per read of a download.
const CHUNK_BYTES: usize = 64 * 1024;
/// Chunks read ahead of what the client takes.
const CHUNKS_AHEAD: usize = 4;

fn path_parameter(parameters: &Parameters) -> Result<&String, HttpError> {
    let path = parameters.get("path").filter(|path| !path.is_empty());
    path.ok_or_else(|| HttpError::bad_request("Expecting 'path=value' in query."))
}

pub(crate) async fn browse(
    State(operator): State<Arc<OperatorContext>>,
    caller: Caller,
    Query(parameters): Query<Parameters>,
) -> Result<Response<Body>, HttpError> {
    let path = path_parameter(&parameters)?.clone();
    let files = FileBrowser::for_caller(&operator, &caller).await?;
    let infos = operator.run_blocking(move || files.list(&path)).await??;
    let entries: Vec<Json> = infos.iter().map(file_info_json).collect();
    json_response(&parameters, &json!(entries))
}

fn file_info_json(info: &v1::FileInfo) -> Json {
    let seconds = info.mtime.as_ref().map_or(0, |time| time.nanoseconds) / 1_000_000_000;
    json!({
        "path": info.path,
        "nlink": info.nlink,
        "size": info.size,
        "mtime": seconds as f64,
        "mode": format_mode(info.mode.unwrap_or(0)),
        "uid": info.uid,
        "gid": info.gid,
    })
}

/// Formats a file's type and permissions like `ls -l`: `0o040_755` is `drwxr-xr-x`.
fn format_mode(mode: u32) -> String {
    let kind = match mode & 0o170_000 {
        0o040_000 => 'd',
        0o120_000 => 'l',
        0o010_000 => 'p',
        0o140_000 => 's',
        0o020_000 => 'c',
        0o060_000 => 'b',
        _ => '-',
    };
    let bits = (0..9).map(|bit| match mode & (0o400 >> bit) {
        0 => '-',
        _ => ['r', 'w', 'x'][bit % 3],
    });
    std::iter::once(kind).chain(bits).collect()
}

pub(crate) async fn read(
    State(operator): State<Arc<OperatorContext>>,
    caller: Caller,
    Query(parameters): Query<Parameters>,
) -> Result<Response<Body>, HttpError> {
    let path = path_parameter(&parameters)?.clone();
    let offset = byte_count_parameter(&parameters, "offset")?;
    let length = byte_count_parameter(&parameters, "length")?;
    let files = FileBrowser::for_caller(&operator, &caller).await?;
    // Without an offset, or with a length of 0, only the file's size is reported, as `offset`.
    let read_offset = offset.filter(|_| length != Some(0));
    let part = operator.run_blocking(move || files.read(&path, read_offset, length));
    let part = part.await??;
    let reported_offset = match read_offset {
        None => part.size,
        Some(_) => part.offset,
    };
    // JSON cannot hold invalid UTF-8; READ_FILE returns all bytes.
    let data = decode_whole_characters(&part.data);
    json_response(
        &parameters,
        &json!({"offset": reported_offset, "data": data}),
    )
}

/// `None` if the parameter is missing or -1.
fn byte_count_parameter(parameters: &Parameters, name: &str) -> Result<Option<u64>, HttpError> {
    match parameters.get(name).map(String::as_str) {
        None | Some("-1") => Ok(None),
        Some(text) => text.parse().map(Some).map_err(|_| {
            HttpError::bad_request(format!("'{name}' is a number of bytes or -1, not '{text}'"))
        }),
    }
}

pub(crate) async fn download(
    State(operator): State<Arc<OperatorContext>>,
    caller: Caller,
    Query(parameters): Query<Parameters>,
    headers: HeaderMap,
) -> Result<Response<Body>, HttpError> {
    let path = path_parameter(&parameters)?.clone();
    let permit = Arc::clone(&operator.downloads).try_acquire_owned();
    let permit = permit.map_err(|_| {
        HttpError::unavailable(
            "as many downloads as --files-downloads-max allows are under way; try later",
        )
    })?;
    let files = FileBrowser::for_caller(&operator, &caller).await?;
    let file_path = path.clone();
    let file = operator
        .run_blocking(move || files.open(&file_path))
        .await??;
    // The start of a task's output is gone once rotation has removed its oldest file.
    let first = file.first_kept_offset();
    let size = file.size();
    let range = headers.get(RANGE).and_then(|range| range.to_str().ok());
    let (status, start, end) = match range.and_then(|range| parse_range(range, size)) {
        // No range, or a malformed one, which is ignored (RFC 9110).
        None => (StatusCode::OK, first, size),
        Some(Ok((start, end))) if start >= first => (StatusCode::PARTIAL_CONTENT, start, end),
        // The range does not exist or is no longer kept; /files/read reports where the remaining data begins.
        Some(_) => {
            let mut response = StatusCode::RANGE_NOT_SATISFIABLE.into_response();
            set_header(&mut response, CONTENT_RANGE, &format!("bytes */{size}"));
            return Ok(response);
        }
    };
    let (chunks, body) = mpsc::channel::<std::io::Result<Bytes>>(CHUNKS_AHEAD);
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        send_chunks(&file, start, end, &chunks);
    });
    let mut response = Response::new(Body::from_stream(ReceiverStream::new(body)));
    *response.status_mut() = status;
    let name = path.rsplit('/').next().unwrap_or_default();
    let name = quotable_file_name(name);
    set_header(&mut response, CONTENT_TYPE, "application/octet-stream");
    set_header(&mut response, ACCEPT_RANGES, "bytes");
    set_header(&mut response, CONTENT_LENGTH, &(end - start).to_string());
    set_header(
        &mut response,
        CONTENT_DISPOSITION,
        &format!("attachment; filename=\"{name}\""),
    );
    if status == StatusCode::PARTIAL_CONTENT {
        let range = format!("bytes {start}-{}/{size}", end - 1);
        set_header(&mut response, CONTENT_RANGE, &range);
    }
    Ok(response)
}

/// Sends the bytes `start..end` of `file`, until a read fails or the client disconnects. Blocks.
fn send_chunks(
    file: &OpenFile,
    start: u64,
    end: u64,
    chunks: &mpsc::Sender<std::io::Result<Bytes>>,
) {
    let mut position = start;
    while position < end {
        // If the file has shrunk, the announced length cannot be sent.
        let chunk = match file.read_at(position, (end - position).min(CHUNK_BYTES as u64)) {
            Ok(chunk) if chunk.is_empty() => Err(std::io::ErrorKind::UnexpectedEof.into()),
            Ok(chunk) => Ok(Bytes::from(chunk)),
            Err(error) => Err(error),
        };
        let n_sent = chunk.as_ref().map_or(0, Bytes::len) as u64;
        ::metrics::counter!(metrics::FILE_BYTES_TOTAL).increment(n_sent);
        let has_failed = chunk.is_err();
        if chunks.blocking_send(chunk).is_err() || has_failed {
            return;
        }
        position += n_sent;
    }
}

/// Replaces the characters that cannot stand in a quoted string of a header by `_`.
fn quotable_file_name(name: &str) -> String {
    let safe = |c: char| match c {
        '"' | '\\' => '_',
        ' '..='~' => c,
        _ => '_',
    };
    name.chars().map(safe).collect()
}

fn set_header(response: &mut Response<Body>, name: axum::http::HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

/// No byte of the range is in the file.
#[derive(Debug, PartialEq, Eq)]
struct Unsatisfiable;

/// Parses a single range, with an exclusive end. `None` when `text` is not a range, or is more than one.
fn parse_range(text: &str, size: u64) -> Option<Result<(u64, u64), Unsatisfiable>> {
    let (first, last) = text.strip_prefix("bytes=")?.trim().split_once('-')?;
    let (start, end) = match (first.trim(), last.trim()) {
        ("", suffix) => {
            let suffix: u64 = suffix.parse().ok()?;
            (size.saturating_sub(suffix), size)
        }
        (first, "") => (first.parse().ok()?, size),
        (first, last) => {
            let first: u64 = first.parse().ok()?;
            let last: u64 = last.parse().ok()?;
            if last < first {
                return None;
            }
            (first, last.saturating_add(1).min(size))
        }
    };
    Some(if start < end {
        Ok((start, end))
    } else {
        Err(Unsatisfiable)
    })
}

/// Maps each path that the other handlers accept to its path on the host. A sandbox is accepted under two: a virtual
/// path, and its own.
pub(crate) async fn debug(
    State(operator): State<Arc<OperatorContext>>,
    caller: Caller,
    Query(parameters): Query<Parameters>,
) -> Result<Response<Body>, HttpError> {
    let view = operator.view().await?;
    let mut entries: BTreeMap<String, String> = BTreeMap::new();
    if let Some(log) = &operator.operator_flags.external_log_file {
        entries.insert(virtual_path::LOG.to_owned(), log.display().to_string());
    }
    for (framework, workloads) in
        visibility::frameworks(model::frameworks(&view, &operator.paths), &caller)
    {
        for executor in workloads.completed.iter().chain(&workloads.executors) {
            let host_path = executor.directory.display().to_string();
            let id = &executor.info.executor_id.value;
            let name = format!("/frameworks/{framework}/executors/{id}/runs/latest");
            entries.insert(name, host_path.clone());
            entries.insert(host_path.clone(), host_path);
        }
    }
    json_response(&parameters, &json!(entries))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read_as_http_has_them() {
        for (text, expect) in [
            ("bytes=0-3", Some(Ok((0, 4)))),
            ("bytes=2-", Some(Ok((2, 10)))),
            ("bytes=-3", Some(Ok((7, 10)))),
            ("bytes=-30", Some(Ok((0, 10)))),
            ("bytes=5-500", Some(Ok((5, 10)))),
            ("bytes=10-", Some(Err(Unsatisfiable))),
            ("bytes=-0", Some(Err(Unsatisfiable))),
            ("bytes=3-1", None),
            ("bytes=0-1,4-5", None),
            ("lines=0-1", None),
            ("bytes=a-b", None),
        ] {
            assert_eq!(parse_range(text, 10), expect, "{text}");
        }
        assert_eq!(parse_range("bytes=0-", 0), Some(Err(Unsatisfiable)));
    }

    #[test]
    fn modes_are_written_as_ls_writes_them() {
        assert_eq!(format_mode(0o100_644), "-rw-r--r--");
        assert_eq!(format_mode(0o040_755), "drwxr-xr-x");
        assert_eq!(format_mode(0o120_777), "lrwxrwxrwx");
    }
}
