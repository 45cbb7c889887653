//! The stream of lines from one master.
//!
//! Each line is JSON: the complete list of endpoints, a change of it, or a heartbeat.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use hyper::body::Incoming;
use regency_api::endpoints::HEARTBEAT_INTERVAL;
use regency_api::routes::ENDPOINTS;
use regency_http::client::read_whole;
use regency_http::{Denial, Http, RequestError};
use tokio::time::timeout;

use crate::table::{UpdateError, UpdateParser};

/// The longest wait for data from a master: two and a half heartbeat intervals.
const SILENCE_MAX: Duration = Duration::from_millis(HEARTBEAT_INTERVAL.as_millis() as u64 * 5 / 2);
/// The pause after a master has refused the request. A refusal lasts until an operator acts, and each may be a line in
/// the master's audit log.
const REFUSAL_DELAY: Duration = Duration::from_secs(5);

/// The reason why a master is not followed.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamError {
    #[error("{0:#}")]
    Credentials(anyhow::Error),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{0}; check --tls-ca, the certificate or credentials, and the ACL view_endpoints")]
    Denied(Denial),
    #[error("it has no {ENDPOINTS} (404); check that --masters has the HTTP ports of masters")]
    Unsupported,
    #[error("it has no leader, is overloaded, or waits for its agents after a restore (503)")]
    Unavailable,
    #[error("status {0}")]
    Status(StatusCode),
    #[error("no heartbeat for {SILENCE_MAX:?}")]
    Silent,
    #[error("it ended the stream")]
    Ended,
    #[error("connection lost: {0}")]
    Lost(#[from] hyper::Error),
    #[error("its list is larger than --list-bytes-max {0}")]
    TooLarge(usize),
    #[error("it belongs to another cluster, and the addresses of this machine cannot be read: {0}")]
    Interfaces(nix::Error),
    #[error(transparent)]
    Update(#[from] UpdateError),
}

impl StreamError {
    /// The delay before the same master is tried again.
    pub(super) fn retry_delay(&self) -> Duration {
        match self {
            Self::Credentials(_) | Self::Denied(_) | Self::Unsupported | Self::Status(_) => {
                REFUSAL_DELAY
            }
            _ => Duration::ZERO,
        }
    }

    /// The label in the metric of failures.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Request(_) | Self::Unavailable | Self::Status(_) => "unavailable",
            Self::Credentials(_) | Self::Denied(_) => "denied",
            Self::Unsupported => "unsupported",
            Self::Silent => "silent",
            Self::Ended | Self::Lost(_) => "ended",
            Self::TooLarge(_) => "too_large",
            Self::Update(UpdateError::Older(_)) => "older",
            Self::Update(UpdateError::OtherCluster(_)) | Self::Interfaces(_) => "other_cluster",
            Self::Update(_) => "invalid",
        }
    }
}

pub(super) struct LineStream {
    body: Incoming,
    /// The bytes that were received, but not yet passed to a parser.
    unread: Bytes,
}

impl LineStream {
    pub(super) async fn open(http: &Http, master: &str) -> Result<Self, StreamError> {
        let path = format!("{ENDPOINTS}?follow=true");
        let response = http.get_for_stream(master, &path, SILENCE_MAX).await?;
        match response.status() {
            StatusCode::OK => Ok(Self {
                body: response.into_body(),
                unread: Bytes::new(),
            }),
            StatusCode::NOT_FOUND => Err(StreamError::Unsupported),
            StatusCode::SERVICE_UNAVAILABLE => Err(StreamError::Unavailable),
            status => {
                let answer = timeout(SILENCE_MAX, read_whole(master, response)).await;
                let answer = answer.map_err(|_| StreamError::Status(status))??;
                let denial = answer
                    .denial()
                    .filter(|denial| *denial != Denial::RateLimited);
                Err(denial.map_or(StreamError::Status(status), StreamError::Denied))
            }
        }
    }

    /// Passes the next line to a parser, and returns its length. It may take any time, as long as its bytes keep coming.
    pub(super) async fn read_line(
        &mut self,
        parser: &mut UpdateParser<'_>,
        bytes_max: usize,
    ) -> Result<usize, StreamError> {
        let mut n_bytes = 0;
        loop {
            let newline = self.unread.iter().position(|byte| *byte == b'\n');
            let end = newline.map_or(self.unread.len(), |position| position + 1);
            n_bytes += end;
            if n_bytes > bytes_max {
                return Err(StreamError::TooLarge(bytes_max));
            }
            parser.push(&self.unread.split_to(end))?;
            if newline.is_some() {
                return Ok(n_bytes);
            }
            let frame = timeout(SILENCE_MAX, self.body.frame())
                .await
                .map_err(|_| StreamError::Silent)?;
            self.unread = frame
                .ok_or(StreamError::Ended)??
                .into_data()
                .unwrap_or_default();
        }
    }
}
