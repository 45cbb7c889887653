//! Handlers of the streaming v1 calls: container sessions, and attaching to a container's input and output.
//!
//! Output goes out as RecordIO records of `ProcessIO`, in a response of the type
//! `application/recordio` for clients that accept that, with the records' own type in
//! `Message-Content-Type`. Input comes in as RecordIO records of calls: the first names the
//! container, those after it carry bytes or control.
//!
//! An *attachment* is one of a limited number of slots for such connections, held while its stream lasts.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{
    HeaderMap, HeaderValue, Response, StatusCode, header::ACCEPT, header::CONTENT_TYPE,
};
use axum::response::IntoResponse;
use regency_http::server::InputStream;
use regency_wire::content::APPLICATION_RECORDIO;
use regency_wire::recordio::{self, Decoder};
use regency_wire::v1::agent::call::{AttachContainerInput, Type, attach_container_input};
use regency_wire::v1::agent::{Call, ProcessIo, process_io};
use regency_wire::{ContentType, decode, encode, footprint, v1, validate};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use super::context::OperatorContext;
use super::launch::{LaunchCall, launch, parse_window_size};
use super::lookup;
use super::permission::{self, Operation};
use crate::api::admission::guard::Client;
use crate::api::error::HttpError;
use crate::containerizer::operator_containers::name::ContainerName;
use crate::containerizer::operator_containers::switchboard::{Input, Output};
use crate::containerizer::operator_containers::{Attachment, ContainerError};

/// Header with the type of a request's records.
pub(super) const MESSAGE_CONTENT_TYPE: &str = "message-content-type";
/// Header with the type of records that a client accepts.
const MESSAGE_ACCEPT: &str = "message-accept";
/// Interval of heartbeats on an output stream (Mesos).
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
/// Records that are encoded ahead of what the client reads.
const RECORDS_AHEAD: usize = 4;
/// Longest record of input.
const RECORD_BYTES_MAX: usize = 1024 * 1024;
/// Longest first record, which is read before its sender is authorized.
const FIRST_RECORD_BYTES_MAX: usize = 16 * 1024;
/// Limit of a decoded record's memory. Valid input records have no repeated fields.
const RECORD_FOOTPRINT_MAX: usize = 4 * RECORD_BYTES_MAX;

/// The content types of a RecordIO response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StreamFormat {
    /// The content type of the records.
    content: ContentType,
    /// Whether the response declares itself as RecordIO.
    recordio: bool,
}

impl StreamFormat {
    /// Returns the format that the client accepts. A client that asks for plain JSON or protobuf gets records of that
    /// type, as with SUBSCRIBE.
    pub(super) fn accepted(headers: &HeaderMap) -> Result<Self, HttpError> {
        let texts = |name: &'static str| {
            let values = headers.get_all(name).iter();
            values.filter_map(|value| value.to_str().ok())
        };
        let ranges = texts(ACCEPT.as_str()).flat_map(|text| text.split(','));
        let mut media = ranges.map(|range| range.split(';').next().unwrap_or_default().trim());
        if media.any(|media| media.eq_ignore_ascii_case(APPLICATION_RECORDIO)) {
            let content = ContentType::acceptable(texts(MESSAGE_ACCEPT)).map_err(|_| {
                let message = "Expecting 'Message-Accept' to allow 'application/json' or \
                             'application/x-protobuf'";
                HttpError::new(StatusCode::NOT_ACCEPTABLE, message)
            })?;
            return Ok(Self {
                content,
                recordio: true,
            });
        }
        let content = ContentType::acceptable(texts(ACCEPT.as_str())).map_err(|_| {
            let message = "Expecting 'Accept' to allow 'application/recordio', 'application/json' or \
                         'application/x-protobuf'";
            HttpError::new(StatusCode::NOT_ACCEPTABLE, message)
        })?;
        Ok(Self {
            content,
            recordio: false,
        })
    }
}

/// Launches a session: a container that ends with its command, or when the client disconnects.
pub(super) async fn launch_session(
    operator: &Arc<OperatorContext>,
    client: &Client,
    call: Call,
    format: StreamFormat,
) -> Result<Response<Body>, HttpError> {
    let attachment = operator.containers.reserve_attachment()?;
    let (sender, output) = mpsc::channel(operator.containers.output_messages_max());
    let session = call
        .launch_nested_container_session
        .clone()
        .unwrap_or_default();
    // The container ends when `output` is dropped, wherever that happens.
    launch(operator, client, LaunchCall::session(call, sender)).await?;
    let name = ContainerName::from_wire(
        "launch_nested_container_session.container_id",
        &session.container_id,
    )?;
    let revocation =
        permission::wait_until_revoked(operator, client, Operation::LaunchSession, name);
    Ok(output_response(output, format, attachment, revocation))
}

/// Streams a container's output from now on.
pub(super) async fn attach_output(
    operator: &Arc<OperatorContext>,
    client: &Client,
    call: Call,
    format: StreamFormat,
) -> Result<Response<Body>, HttpError> {
    let id = call
        .attach_container_output
        .unwrap_or_default()
        .container_id;
    let name = authorize_attach(
        operator,
        client,
        Operation::AttachOutput,
        "attach_container_output",
        &id,
    )
    .await?;
    let attachment = operator.containers.reserve_attachment()?;
    let output = operator.containers.attach_output(&name)?;
    let revocation =
        permission::wait_until_revoked(operator, client, Operation::AttachOutput, name);
    Ok(output_response(output, format, attachment, revocation))
}

/// Authorizes attaching to a container. Tasks and executors are refused, since their output goes to files.
async fn authorize_attach(
    operator: &Arc<OperatorContext>,
    client: &Client,
    operation: Operation,
    field: &str,
    id: &v1::ContainerId,
) -> Result<ContainerName, HttpError> {
    let name = ContainerName::from_wire(&format!("{field}.container_id"), id)?;
    let view = operator.view().await?;
    let request = permission::AuthorizationRequest {
        operator,
        view: &view,
        client,
        operation,
        name: &name,
    };
    request.authorize()?;
    match lookup::find_task_or_executor(&view, &name) {
        Some(_) => Err(ContainerError::NoStreams.into()),
        None => Ok(name),
    }
}

/// Streams the output as records, until either side ends or `revocation` completes.
fn output_response(
    mut output: Output,
    format: StreamFormat,
    attachment: Attachment,
    revocation: impl Future<Output = ()> + Send + 'static,
) -> Response<Body> {
    let (records, body) = mpsc::channel::<Result<Bytes, std::convert::Infallible>>(RECORDS_AHEAD);
    let copy = async move {
        let _attachment = attachment;
        let begin = tokio::time::Instant::now() + HEARTBEAT_INTERVAL;
        let mut heartbeats = tokio::time::interval_at(begin, HEARTBEAT_INTERVAL);
        loop {
            let message = tokio::select! {
                message = output.recv() => match message {
                    Some(message) => message,
                    None => return,
                },
                _ = heartbeats.tick() => heartbeat(),
                () = records.closed() => return,
            };
            let record = recordio::frame(&encode(format.content, &message));
            if records.send(Ok(record)).await.is_err() {
                return;
            }
        }
    };
    regency_runtime::spawn(async move {
        tokio::select! {
            () = copy => {}
            () = revocation => {}
        }
    });
    let mut response = Response::new(Body::from_stream(ReceiverStream::new(body)));
    let record_type = format.content.media_type();
    let media = if format.recordio {
        APPLICATION_RECORDIO
    } else {
        record_type
    };
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media));
    headers.insert(MESSAGE_CONTENT_TYPE, HeaderValue::from_static(record_type));
    response
}

fn heartbeat() -> ProcessIo {
    let nanoseconds = i64::try_from(HEARTBEAT_INTERVAL.as_nanos()).unwrap_or(i64::MAX);
    ProcessIo {
        r#type: Some(process_io::Type::Control as i32),
        data: None,
        control: Some(process_io::Control {
            r#type: Some(process_io::control::Type::Heartbeat as i32),
            tty_info: None,
            heartbeat: Some(process_io::control::Heartbeat {
                interval: Some(v1::DurationInfo { nanoseconds }),
            }),
        }),
    }
}

/// Forwards the request body to a container's input. Responds when the body ends.
pub(super) async fn attach_input(
    operator: &Arc<OperatorContext>,
    client: &Client,
    content: ContentType,
    body: Body,
    stream: &InputStream,
) -> Result<Response<Body>, HttpError> {
    let mut records = InputRecords {
        body: body.into_data_stream(),
        decoder: Decoder::new(FIRST_RECORD_BYTES_MAX),
        content,
    };
    let Some(first) = records.next().await? else {
        return Err(HttpError::bad_request(
            "the request has no record that names a container",
        ));
    };
    let id = match (first.r#type(), first.container_id) {
        (attach_container_input::Type::ContainerId, Some(id)) => id,
        _ => {
            let message = "Expecting 'attach_container_input.type' of the first record to be \
                         CONTAINER_ID, with 'attach_container_input.container_id'";
            return Err(HttpError::bad_request(message));
        }
    };
    let name = authorize_attach(
        operator,
        client,
        Operation::AttachInput,
        "attach_container_input",
        &id,
    )
    .await?;
    let _attachment = operator.containers.reserve_attachment()?;
    let input = operator.containers.attach_input(&name)?;
    // The caller is authorized, so its body may now stream indefinitely, and have larger records.
    stream.allow_endless_streaming();
    records.decoder.set_record_bytes_max(RECORD_BYTES_MAX);
    tokio::select! {
        result = copy_input(&mut records, &input) => result,
        () = permission::wait_until_revoked(operator, client, Operation::AttachInput, name) => {
            Err(HttpError::new(StatusCode::FORBIDDEN, "Not authorized: the credential or right was withdrawn"))
        }
    }
}

async fn copy_input(
    records: &mut InputRecords,
    input: &Input,
) -> Result<Response<Body>, HttpError> {
    while let Some(record) = records.next().await? {
        let io = match (record.r#type(), record.process_io) {
            (attach_container_input::Type::ProcessIo, Some(io)) => io,
            _ => {
                let message = "Expecting 'attach_container_input.type' to be PROCESS_IO, with \
                             'attach_container_input.process_io'";
                return Err(HttpError::bad_request(message));
            }
        };
        let is_container_running = forward_input(input, io).await?;
        if !is_container_running {
            break;
        }
    }
    Ok(StatusCode::OK.into_response())
}

/// Passes one record to the container. Returns whether the container still runs.
async fn forward_input(input: &Input, io: ProcessIo) -> Result<bool, HttpError> {
    let result = match (io.r#type(), io.data, io.control) {
        (process_io::Type::Data, Some(data), _) => {
            if data.r#type() != process_io::data::Type::Stdin {
                let message = "Expecting 'process_io.data.type' to be STDIN";
                return Err(HttpError::bad_request(message));
            }
            input.write(&data.data.unwrap_or_default()).await
        }
        (process_io::Type::Control, _, Some(control)) => match control.r#type() {
            process_io::control::Type::Heartbeat => Ok(()),
            process_io::control::Type::TtyInfo => {
                let size = control.tty_info.and_then(|info| info.window_size);
                let size = size.ok_or_else(|| {
                    HttpError::bad_request("'process_io.control.tty_info.window_size' is missing")
                })?;
                let (rows, columns) = parse_window_size("process_io.control.tty_info", &size)?;
                input.resize(rows, columns).await
            }
            process_io::control::Type::Unknown => {
                return Err(HttpError::bad_request(
                    "'process_io.control.type' is not known",
                ));
            }
        },
        _ => {
            let message = "Expecting 'process_io.type' to be DATA or CONTROL, with that part";
            return Err(HttpError::bad_request(message));
        }
    };
    Ok(result.is_ok())
}

/// Decodes a record, which must be an `ATTACH_CONTAINER_INPUT` call.
fn decode_input_record(
    content: ContentType,
    record: &[u8],
) -> Result<Option<AttachContainerInput>, HttpError> {
    if !footprint::fits::<Call>(content, record, RECORD_FOOTPRINT_MAX) {
        return Err(HttpError::bad_request(
            "a record is malformed, or no ATTACH_CONTAINER_INPUT call",
        ));
    }
    let call: Call = decode(content, record).map_err(HttpError::bad_request)?;
    let call_type = validate::agent::check(&call).map_err(HttpError::bad_request)?;
    if call_type != Type::AttachContainerInput {
        let message = format!(
            "Streaming 'Content-Type' {APPLICATION_RECORDIO} is not supported for {} call",
            call_type.as_str_name()
        );
        return Err(HttpError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
    }
    Ok(call.attach_container_input)
}

/// The records of a request.
struct InputRecords {
    body: axum::body::BodyDataStream,
    decoder: Decoder,
    content: ContentType,
}

impl InputRecords {
    async fn next(&mut self) -> Result<Option<AttachContainerInput>, HttpError> {
        loop {
            if let Some(record) = self.decoder.next_record().map_err(HttpError::bad_request)? {
                return decode_input_record(self.content, &record);
            }
            match self.body.next().await {
                Some(Ok(chunk)) => self.decoder.feed(&chunk),
                Some(Err(error)) => {
                    return Err(HttpError::bad_request(format!(
                        "the request broke off: {error}"
                    )));
                }
                None => {
                    self.decoder.finish().map_err(HttpError::bad_request)?;
                    return Ok(None);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(headers: &[(&'static str, &'static str)]) -> Result<StreamFormat, u16> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_static(value));
        }
        StreamFormat::accepted(&map).map_err(|refused| refused.code.as_u16())
    }

    #[test]
    fn records_come_in_the_accepted_format() {
        let of = |content, recordio| Ok(StreamFormat { content, recordio });
        let json = ContentType::Json;
        let protobuf = ContentType::Protobuf;
        assert_eq!(form(&[]), of(json, false));
        assert_eq!(
            form(&[("accept", "application/x-protobuf")]),
            of(protobuf, false)
        );
        let records = ("accept", "application/recordio");
        assert_eq!(form(&[records]), of(json, true));
        let binary = ("message-accept", "application/x-protobuf");
        assert_eq!(form(&[records, binary]), of(protobuf, true));
        assert_eq!(form(&[records, ("message-accept", "text/plain")]), Err(406));
        assert_eq!(form(&[("accept", "text/plain")]), Err(406));
    }
}
