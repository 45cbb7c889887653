//! Endpoints for this master's files: `/files/browse`, `/files/read`, `/files/download`, `/files/debug`, LIST_FILES and
//! READ_FILE. The only file is the log, if `--external-log-file` names it.

use axum::Router;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Response};
use axum::routing::any;
use regency_auth::Action;
use regency_wire::legacy::decode_whole_characters;
use regency_wire::v1::master::call::{ListFiles, ReadFile};
use regency_wire::v1::master::{Response as Answer, response};
use regency_wire::{ContentType, encode};
use serde::Serialize;

pub use crate::files::attached::AttachedFiles;
use crate::files::attached::FileError;

use super::OperatorContext;
use super::authorized::Operator;
use super::error::OperatorError;
use super::jsonp::JsonpCallback;
use super::parameters::{Parameters, parse_query};
use super::reply::ok_with_body;

/// Bytes of a download that are read at a time.
const CHUNK_BYTES: usize = 64 * 1024;

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    let browse = |cx: Operator<C>, parts: Parts| async move { browse(&cx, &parts).await };
    let read = |cx: Operator<C>, parts: Parts| async move { read(&cx, &parts).await };
    let download = |cx: Operator<C>, parts: Parts| async move { download(&cx, &parts).await };
    let debug = |cx: Operator<C>, parts: Parts| async move { debug(&cx, &parts) };
    ["", ".json"].iter().fold(router, |router, suffix| {
        router
            .route(&format!("/files/browse{suffix}"), any(browse))
            .route(&format!("/files/read{suffix}"), any(read))
            .route(&format!("/files/debug{suffix}"), any(debug))
            .route(&format!("/files/download{suffix}"), any(download))
    })
}

impl From<FileError> for OperatorError {
    fn from(error: FileError) -> Self {
        match error {
            FileError::NotFound => Self::NoSuchFile,
            FileError::NotAFile(_) => Self::Malformed(error.to_string()),
            FileError::Failed { .. } => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "cannot serve file"
                );
                Self::Failed("the file cannot be read")
            }
        }
    }
}

/// Authorizes access to the log files, and runs `work` on a blocking thread.
async fn with_files_blocking<C: OperatorContext, T: Send + 'static>(
    cx: &Operator<C>,
    work: impl FnOnce(&AttachedFiles) -> Result<T, FileError> + Send + 'static,
) -> Result<T, OperatorError> {
    cx.caller.authorize(Action::AccessMesosLogs, None)?;
    let files = cx.files();
    match regency_runtime::spawn_blocking(move || work(&files)).await {
        Ok(result) => Ok(result?),
        Err(error) => {
            tracing::error!(%error, "cannot read file");
            Err(OperatorError::Failed("the file cannot be read"))
        }
    }
}

fn required_path(parameters: &Parameters) -> Result<String, OperatorError> {
    match parameters.get("path") {
        Some(path) if !path.is_empty() => Ok(path.clone()),
        _ => Err(OperatorError::Malformed(
            "Expecting 'path=value' in query.".to_owned(),
        )),
    }
}

async fn browse<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(parts)?;
    let callback = JsonpCallback::from_parameters(&parameters)?;
    let path = required_path(&parameters)?;
    with_files_blocking(cx, move |files| files.check_exists(&path)).await?;
    // The listing of a file is empty, as in Mesos.
    let no_entries: [(); 0] = [];
    Ok(callback.respond_with(&no_entries))
}

/// The body of `/files/read`: a chunk of a file as text.
#[derive(Serialize)]
struct ReadResponse {
    offset: u64,
    data: String,
}

async fn read<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(parts)?;
    let callback = JsonpCallback::from_parameters(&parameters)?;
    let path = required_path(&parameters)?;
    let offset = optional_byte_count(&parameters, "offset")?;
    let length = optional_byte_count(&parameters, "length")?;
    // Without an offset, or with a length of 0, only the size is returned, in the field `offset`.
    let chunk = match (offset, length) {
        (None, _) | (_, Some(0)) => {
            let size = with_files_blocking(cx, move |files| files.size(&path)).await?;
            ReadResponse {
                offset: size,
                data: String::new(),
            }
        }
        (Some(offset), length) => {
            let read =
                with_files_blocking(cx, move |files| files.read(&path, offset, length)).await?;
            ReadResponse {
                offset,
                data: decode_whole_characters(&read.data),
            }
        }
    };
    Ok(callback.respond_with(&chunk))
}

/// A byte count from the query; `None` if it is absent or -1, which Mesos' web UI sends.
fn optional_byte_count(parameters: &Parameters, name: &str) -> Result<Option<u64>, OperatorError> {
    match parameters.get(name).map(String::as_str) {
        None | Some("-1") => Ok(None),
        Some(text) => text.parse().map(Some).map_err(|_| {
            OperatorError::Malformed(format!("'{name}' is a number of bytes or -1, not '{text}'"))
        }),
    }
}

async fn download<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
) -> Result<Response<Body>, OperatorError> {
    let path = required_path(&parse_query(parts)?)?;
    let open_file = with_files_blocking(cx, move |files| files.open(&path)).await?;
    let file = tokio::fs::File::from_std(open_file.file);
    // Limited to the current size, because a log keeps growing.
    let file = tokio::io::AsyncReadExt::take(file, open_file.size);
    let chunks = futures::stream::try_unfold(file, |mut file| async move {
        let mut chunk = vec![0; CHUNK_BYTES];
        let n = tokio::io::AsyncReadExt::read(&mut file, &mut chunk).await?;
        chunk.truncate(n);
        Ok::<_, std::io::Error>((n > 0).then_some((chunk, file)))
    });
    let mut response = Response::new(Body::from_stream(chunks));
    let headers = response.headers_mut();
    let binary = HeaderValue::from_static("application/octet-stream");
    headers.insert(CONTENT_TYPE, binary);
    headers.insert(CONTENT_LENGTH, HeaderValue::from(open_file.size));
    let attachment = format!("attachment; filename={}", open_file.name);
    if let Ok(attachment) = HeaderValue::from_str(&attachment) {
        headers.insert(CONTENT_DISPOSITION, attachment);
    }
    Ok(response)
}

fn debug<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
) -> Result<Response<Body>, OperatorError> {
    cx.caller
        .authorize(Action::GetEndpoints, Some("/files/debug"))?;
    let callback = JsonpCallback::from_parameters(&parse_query(parts)?)?;
    Ok(callback.respond_with(&cx.files().paths()))
}

/// Carries out LIST_FILES.
pub(super) async fn list<C: OperatorContext>(
    cx: &Operator<C>,
    call: Option<ListFiles>,
    accepted: ContentType,
) -> Result<Response<Body>, OperatorError> {
    let path = call.map(|call| call.path).unwrap_or_default();
    with_files_blocking(cx, move |files| files.check_exists(&path)).await?;
    let answer = Answer {
        r#type: Some(response::Type::ListFiles as i32),
        list_files: Some(response::ListFiles::default()),
        ..Answer::default()
    };
    Ok(ok_with_body(
        accepted.media_type(),
        encode(accepted, &answer),
    ))
}

/// Carries out READ_FILE.
pub(super) async fn read_file<C: OperatorContext>(
    cx: &Operator<C>,
    call: Option<ReadFile>,
    accepted: ContentType,
) -> Result<Response<Body>, OperatorError> {
    let call = call.unwrap_or_default();
    let read = with_files_blocking(cx, move |files| {
        files.read(&call.path, call.offset, call.length)
    });
    let read = read.await?;
    let answer = Answer {
        r#type: Some(response::Type::ReadFile as i32),
        read_file: Some(response::ReadFile {
            size: read.size,
            data: read.data.into(),
        }),
        ..Answer::default()
    };
    Ok(ok_with_body(
        accepted.media_type(),
        encode(accepted, &answer),
    ))
}
