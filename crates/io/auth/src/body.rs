//! Reading of HTTP request bodies within size limits and the memory budget of the process.
//!
//! The *footprint* of a request is the estimated memory of its body and of the message that is decoded from it. A
//! request reserves memory in two steps: for its bytes before they are read, and for its footprint before they are
//! decoded.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt as _;
use regency_acl::Action;
use regency_footprint::Layout;
use regency_http::server::PeerAddr;
use regency_runtime::memory::{MemoryError, Reservation};
use regency_runtime::text;

use crate::metrics::count_refusal;
use crate::{Access, AccessDenied, Caller};

/// Largest body that is read from an unauthorized caller, so that it gets the refusal that Mesos has for its call.
const UNAUTHORIZED_BODY_BYTES_MAX: usize = 64 << 10;
/// Maximum time that a request waits for memory: before its body is read, and before the body is decoded.
const MEMORY_WAIT: Duration = Duration::from_millis(250);

/// The limits on the request body of one route.
#[derive(Debug, Clone, Copy)]
pub struct BodyRule<'a> {
    /// The longest body.
    pub bytes_max: usize,
    /// The flag or other source of `bytes_max`, for the error message.
    pub limited_by: &'static str,
    /// The fields of the Mesos message in the body; `None` for other bodies.
    pub layout: Option<&'static Layout>,
    /// The name that the memory is charged to; the caller's address if absent.
    pub sender: Option<&'a str>,
    /// A large body is read only if the ACLs allow this caller one of these actions.
    pub rights: Option<(&'a Caller, &'static [Action])>,
}

/// The reason for refusing a request body.
#[derive(Debug, thiserror::Error)]
enum BodyRefusal {
    #[error("the request body is larger than {0} bytes ({1})")]
    TooLong(usize, &'static str),
    #[error(transparent)]
    Memory(#[from] MemoryError),
    #[error(transparent)]
    Denied(#[from] AccessDenied),
    #[error("Failed to read the request body: {0}")]
    Unreadable(#[from] axum::Error),
    #[error("Failed to read the request body: {0}")]
    NoText(std::io::Error),
}

impl IntoResponse for BodyRefusal {
    fn into_response(self) -> Response {
        let text = self.to_string();
        match self {
            Self::TooLong(..) | Self::Memory(MemoryError::TooLarge(_)) => {
                count_refusal("too_large");
                (StatusCode::PAYLOAD_TOO_LARGE, text).into_response()
            }
            Self::Memory(MemoryError::Exhausted) => {
                count_refusal("memory");
                (StatusCode::SERVICE_UNAVAILABLE, [(RETRY_AFTER, 1)], text).into_response()
            }
            Self::Denied(denied) => denied.into_response(),
            Self::Unreadable(_) | Self::NoText(_) => {
                (StatusCode::BAD_REQUEST, text).into_response()
            }
        }
    }
}

impl Access {
    /// Reads the body, reserves the memory that decoding it takes, and passes the request on.
    ///
    /// A handler whose work outlives the request keeps its memory reserved through the extension `Weak<Reservation>`.
    pub async fn run_with_body<F: Future<Output = Response>>(
        &self,
        rule: BodyRule<'_>,
        mut head: Parts,
        body: Body,
        next: impl FnOnce(Request) -> F,
    ) -> Response {
        if body.is_end_stream() {
            return next(Request::from_parts(head, body)).await;
        }
        let address = || {
            head.extensions
                .get()
                .map(|PeerAddr(peer)| peer.ip().to_string())
        };
        let sender = rule
            .sender
            .map_or_else(|| address().unwrap_or_default().into(), Arc::from);
        let mut reservation = self.0.memory.reservation(sender);
        let body = match read_within_budget(&rule, &head, body, &mut reservation).await {
            Ok(body) => Body::from(body),
            Err(refusal) => return refusal.into_response(),
        };
        let reservation = Arc::new(reservation);
        head.extensions.insert(Arc::downgrade(&reservation));
        let response = next(Request::from_parts(head, body)).await;
        if reservation.is_large() {
            response.map(|body| keep_reserved_until_first_frame(body, reservation))
        } else {
            response
        }
    }
}

/// Reads the whole body, and grows `reservation` to its footprint.
async fn read_within_budget(
    rule: &BodyRule<'_>,
    head: &Parts,
    mut body: Body,
    reservation: &mut Reservation,
) -> Result<Vec<u8>, BodyRefusal> {
    let announced_bytes = body.size_hint().upper().unwrap_or(0);
    let announced_bytes = usize::try_from(announced_bytes).unwrap_or(usize::MAX);
    let mut bytes = Vec::new();
    reserve_capacity(rule, &mut bytes, announced_bytes, reservation).await?;
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        let length = bytes.len() + data.len();
        reserve_capacity(rule, &mut bytes, length, reservation).await?;
        bytes.extend_from_slice(&data);
    }
    // `curl -d @FILE` sends a file as it was saved. Neither JSON nor protobuf can begin with a mark.
    if text::has_byte_order_mark(&bytes) {
        bytes = text::decode_text(&bytes)
            .map_err(BodyRefusal::NoText)?
            .into_bytes();
    }
    let limit = reservation.bytes_max();
    let media = head.headers.get(CONTENT_TYPE).map(|it| it.as_bytes());
    let footprint = match (rule.layout, media) {
        (Some(layout), Some(b"application/x-protobuf")) => {
            regency_footprint::protobuf(layout, &bytes, limit)
        }
        (Some(layout), _) => regency_footprint::json(layout, &bytes, limit),
        (None, _) => regency_footprint::text(&bytes, limit),
    };
    reservation.grow_to(footprint, MEMORY_WAIT).await?;
    Ok(bytes)
}

/// Lets `bytes` hold a body of `length`, if the rule allows one.
async fn reserve_capacity(
    rule: &BodyRule<'_>,
    bytes: &mut Vec<u8>,
    length: usize,
    reservation: &mut Reservation,
) -> Result<(), BodyRefusal> {
    if length <= bytes.capacity() {
        return Ok(());
    }
    if length > rule.bytes_max {
        return Err(BodyRefusal::TooLong(rule.bytes_max, rule.limited_by));
    }
    if let Some((caller, actions)) = rule.rights
        && length > UNAUTHORIZED_BODY_BYTES_MAX
    {
        caller.authorize_any(actions)?;
    }
    // The buffer grows by doubling, as a `Vec` does, up to the longest body that the route allows.
    let capacity = length.max(2 * bytes.capacity()).min(rule.bytes_max);
    // Every footprint is at least twice the body, so that much is reserved now. Otherwise requests that each hold half
    // of the memory they need would wait for each other.
    let expected_footprint = 2 * capacity;
    let memory_per_request_max = reservation.bytes_max();
    // The estimate alone must not fail the request, so it is capped. If the body itself exceeds the cap, `grow_to` fails.
    let reserved_bytes = expected_footprint.min(memory_per_request_max).max(length);
    reservation.grow_to(reserved_bytes, MEMORY_WAIT).await?;
    bytes.reserve_exact(capacity - bytes.len());
    Ok(())
}

/// A piece of a response, and the memory of its request.
struct ReservedBody {
    data: Bytes,
    _reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Keeps the memory until the first piece of the response is sent: an error may quote all of the request.
fn keep_reserved_until_first_frame(body: Body, reservation: Arc<Reservation>) -> Body {
    let mut reservation = Some(reservation);
    Body::new(body.map_frame(move |frame| {
        frame.map_data(|data| match reservation.take() {
            Some(_reservation) => Bytes::from_owner(ReservedBody { data, _reservation }),
            None => data,
        })
    }))
}
