//! The counters of the DNS server.

use std::io;

use hickory_proto::op::{Header, ResponseCode};
use metrics::{Counter, counter};

use crate::metrics::{DNS_IO_FAILURES, DNS_OVER_LIMIT, DNS_QUERIES};

/// The counters of queries by result, looked up once instead of for each query.
pub(super) struct QueryCounters {
    answered: Counter,
    truncated: Counter,
    no_data: Counter,
    no_name: Counter,
    refused: Counter,
    pub(super) failed: Counter,
    pub(super) malformed: Counter,
    pub(super) forwarded: Counter,
}

impl QueryCounters {
    pub(super) fn new() -> Self {
        let counter = |result: &'static str| counter!(DNS_QUERIES, "result" => result);
        Self {
            answered: counter("answered"),
            truncated: counter("truncated"),
            no_data: counter("no_data"),
            no_name: counter("no_name"),
            refused: counter("refused"),
            failed: counter("failed"),
            malformed: counter("malformed"),
            forwarded: counter("forwarded"),
        }
    }

    pub(super) fn count(&self, response: &Header) {
        let counter = match response.response_code {
            ResponseCode::NoError if response.truncation => &self.truncated,
            ResponseCode::NoError if response.counts.answers == 0 => &self.no_data,
            ResponseCode::NoError => &self.answered,
            ResponseCode::NXDomain => &self.no_name,
            ResponseCode::ServFail => &self.failed,
            ResponseCode::FormErr => &self.malformed,
            _ => &self.refused,
        };
        counter.increment(1);
    }
}

/// The counter of the queries or connections that exceeded the named limit.
pub(super) fn over_limit_counter(limit: &'static str) -> Counter {
    counter!(DNS_OVER_LIMIT, "limit" => limit)
}

/// Counts a failure, and logs it at the debug level. With a warning, any client could flood the log.
pub(super) fn count_io_failure(peer: &'static str, error: &io::Error) {
    counter!(DNS_IO_FAILURES, "peer" => peer).increment(1);
    tracing::debug!(peer, %error, "DNS exchange failed");
}
