//! Handler of `/files/download`, which streams a file or one byte range of it.

use std::ops::Range;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::header::{
    ACCEPT_RANGES, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE,
};
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode};
use axum::response::IntoResponse;
use regency_auth::Caller;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::FileBrowser;
use super::http::path_parameter;
use super::open_file::OpenFile;
use crate::api::error::HttpError;
use crate::api::operator::context::OperatorContext;
use crate::api::operator::reply::Parameters;
use crate::metrics;

/// Bytes per read of a download.
const CHUNK_BYTES: usize = 64 * 1024;
/// Chunks read ahead of what the client takes.
const CHUNKS_AHEAD: usize = 4;

pub(crate) async fn serve(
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
    let header = headers.get(RANGE).and_then(|range| range.to_str().ok());
    let (status, range) = match RequestedRange::parse(header.unwrap_or_default(), size) {
        RequestedRange::Whole => (StatusCode::OK, first..size),
        RequestedRange::Part(range) if range.start >= first => (StatusCode::PARTIAL_CONTENT, range),
        // The range does not exist or is no longer kept; /files/read reports where the remaining data begins.
        RequestedRange::Part(_) | RequestedRange::Unsatisfiable => {
            let mut response = StatusCode::RANGE_NOT_SATISFIABLE.into_response();
            set_header(&mut response, CONTENT_RANGE, &format!("bytes */{size}"));
            return Ok(response);
        }
    };
    let mut response = Response::new(stream_body(file, range.clone(), permit));
    *response.status_mut() = status;
    set_attachment_headers(&mut response, &path, range.end - range.start);
    if status == StatusCode::PARTIAL_CONTENT {
        let content_range = format!("bytes {}-{}/{size}", range.start, range.end - 1);
        set_header(&mut response, CONTENT_RANGE, &content_range);
    }
    Ok(response)
}

/// Reads `range` on a blocking thread, which holds `permit` until it ends.
fn stream_body(file: OpenFile, range: Range<u64>, permit: OwnedSemaphorePermit) -> Body {
    let (chunks, body) = mpsc::channel::<std::io::Result<Bytes>>(CHUNKS_AHEAD);
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        send_chunks(&file, range.start, range.end, &chunks);
    });
    Body::from_stream(ReceiverStream::new(body))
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

fn set_attachment_headers(response: &mut Response<Body>, path: &str, length: u64) {
    let name = quotable_file_name(path.rsplit('/').next().unwrap_or_default());
    let disposition = format!("attachment; filename=\"{name}\"");
    set_header(response, CONTENT_TYPE, "application/octet-stream");
    set_header(response, ACCEPT_RANGES, "bytes");
    set_header(response, CONTENT_LENGTH, &length.to_string());
    set_header(response, CONTENT_DISPOSITION, &disposition);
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

/// The meaning of a `Range` header for one file.
#[derive(Debug, PartialEq, Eq)]
enum RequestedRange {
    /// The header is ignored, as RFC 9110 allows: it is missing, malformed, or has several ranges.
    Whole,
    Part(Range<u64>),
    /// No byte of the range is in the file.
    Unsatisfiable,
}

impl RequestedRange {
    fn parse(header: &str, size: u64) -> Self {
        match parse_single_range(header, size) {
            None => Self::Whole,
            Some(range) if range.is_empty() => Self::Unsatisfiable,
            Some(range) => Self::Part(range),
        }
    }
}

/// In a file of 10 bytes, `bytes=0-3` is `0..4`, `bytes=2-` is `2..10`, and `bytes=-3` is `7..10`.
fn parse_single_range(text: &str, size: u64) -> Option<Range<u64>> {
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
    Some(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read_as_http_has_them() {
        for (text, expect) in [
            ("bytes=0-3", RequestedRange::Part(0..4)),
            ("bytes=2-", RequestedRange::Part(2..10)),
            ("bytes=-3", RequestedRange::Part(7..10)),
            ("bytes=-30", RequestedRange::Part(0..10)),
            ("bytes=5-500", RequestedRange::Part(5..10)),
            ("bytes=10-", RequestedRange::Unsatisfiable),
            ("bytes=-0", RequestedRange::Unsatisfiable),
            ("bytes=3-1", RequestedRange::Whole),
            ("bytes=0-1,4-5", RequestedRange::Whole),
            ("lines=0-1", RequestedRange::Whole),
            ("bytes=a-b", RequestedRange::Whole),
        ] {
            assert_eq!(RequestedRange::parse(text, 10), expect, "{text}");
        }
        assert_eq!(
            RequestedRange::parse("bytes=0-", 0),
            RequestedRange::Unsatisfiable
        );
    }
}
