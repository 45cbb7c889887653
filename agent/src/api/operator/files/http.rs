//! Handlers of `/files/browse`, `/files/read` and `/files/debug`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::Response;
use regency_auth::Caller;
use regency_wire::legacy::decode_whole_characters;
use regency_wire::v1;
use serde_json::{Value as Json, json};

use super::{FileBrowser, virtual_path};
use crate::api::error::HttpError;
use crate::api::operator::context::OperatorContext;
use crate::api::operator::reply::{Parameters, json_response};
use crate::api::operator::visibility;
use crate::state::model;

pub(super) fn path_parameter(parameters: &Parameters) -> Result<&String, HttpError> {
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
    fn modes_are_written_as_ls_writes_them() {
        assert_eq!(format_mode(0o100_644), "-rw-r--r--");
        assert_eq!(format_mode(0o040_755), "drwxr-xr-x");
        assert_eq!(format_mode(0o120_777), "lrwxrwxrwx");
    }
}
