//! Logging of failed attempts to attach while the agent searches for the leader, and the diagnosis of their causes,
//! such as a wrong port.
//!
//! A failure is logged as a warning, with its reason, if no other master accepted the agent in the same round; the same
//! reason is repeated once a minute. A master that is a follower is normal, unless there is no leader for long.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use axum::http::StatusCode;
use tonic::{Code, Response, Status};

/// Interval between warnings with the same reason.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// Upper bound of a normal election.
const ELECTION_MAX: Duration = Duration::from_secs(10);

/// The hint for a wrong port.
const AGENT_PORT: &str = "agents attach at 5061, or what --agent-port of the masters says";

/// The reason that a master did not accept the agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AttachFailure {
    pub(super) reason: String,
    /// Whether the master answered that it is not the leader.
    pub(super) is_follower: bool,
}

/// The failures since the agent was last attached.
#[derive(Debug)]
pub(super) struct LeaderSearch {
    since: Instant,
    /// The failures of this round, with the masters' addresses.
    failures: Vec<(String, AttachFailure)>,
    /// The last time that each failure was logged as a warning.
    last_warnings: BTreeMap<(String, AttachFailure), Instant>,
}

impl LeaderSearch {
    pub(super) fn begin(now: Instant) -> Self {
        Self {
            since: now,
            failures: Vec::new(),
            last_warnings: BTreeMap::new(),
        }
    }

    /// Begins the next search. Recent warnings stay suppressed.
    pub(super) fn restart(self, now: Instant) -> Self {
        Self {
            since: now,
            failures: Vec::new(),
            last_warnings: self.last_warnings,
        }
    }

    pub(super) fn record_failure(&mut self, address: &str, failure: AttachFailure) {
        self.failures.push((address.to_owned(), failure));
    }

    pub(super) fn log_attached(&mut self, address: &str) {
        tracing::info!(master = address, "attached");
        for (master, failure) in std::mem::take(&mut self.failures) {
            if !failure.is_follower {
                tracing::info!(
                    master,
                    why = failure.reason,
                    "another master did not answer"
                );
            }
        }
    }

    /// Logs the failures that are due for a warning.
    pub(super) fn log_failures(&mut self, now: Instant) {
        let elapsed = now.duration_since(self.since);
        for (master, failure) in self.take_due_warnings(now) {
            let reason = failure.reason;
            let elapsed = format!("{elapsed:.1?}");
            tracing::warn!(
                master,
                why = reason,
                searched = elapsed,
                "cannot attach to master"
            );
        }
    }

    /// Takes the failures of this round, and returns those that are due for a warning.
    fn take_due_warnings(&mut self, now: Instant) -> Vec<(String, AttachFailure)> {
        let is_recent = |at: &Instant| now.duration_since(*at) < REPEAT_INTERVAL;
        self.last_warnings.retain(|_, at| is_recent(at));
        let is_election_overdue = now.duration_since(self.since) >= ELECTION_MAX;
        let mut failures = std::mem::take(&mut self.failures);
        failures.retain(|key| {
            let (_, failure) = key;
            let is_abnormal = is_election_overdue || !failure.is_follower;
            let must_warn = is_abnormal && !self.last_warnings.contains_key(key);
            if must_warn {
                self.last_warnings.insert(key.clone(), now);
            }
            must_warn
        });
        failures
    }
}

/// Checks that a response comes from a gRPC service.
///
/// # Errors
/// If it does not; the message names the likely misconfiguration.
pub(super) fn check_grpc<T>(response: &Response<T>) -> anyhow::Result<()> {
    let content_type = response
        .metadata()
        .get("content-type")
        .map(|content_type| content_type.as_bytes());
    if content_type.is_some_and(|content_type| content_type.starts_with(b"application/grpc")) {
        return Ok(());
    }
    let status = response
        .extensions()
        .get::<StatusCode>()
        .copied()
        .unwrap_or_default();
    Err(match status {
        StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED => anyhow!(
            "HTTP {status}: this is the HTTP port, or a proxy that does not forward gRPC; {AGENT_PORT}"
        ),
        _ if status.is_server_error() => {
            anyhow!(
                "HTTP {status}: a proxy at this address reaches no master; check the masters behind it"
            )
        }
        _ => anyhow!("HTTP {status} instead of gRPC; check the proxy or server at this address"),
    })
}

/// Describes why a call failed.
pub(super) fn describe_error(status: &Status) -> String {
    if status.code() == Code::Unimplemented {
        return format!(
            "this is the port between masters, or a proxy without a route to them; {AGENT_PORT}"
        );
    }
    let mut text = status.message().to_owned();
    let mut cause = status.source();
    while let Some(error) = cause {
        let message = error.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(reason: &str, is_follower: bool) -> AttachFailure {
        let reason = reason.to_owned();
        AttachFailure {
            reason,
            is_follower,
        }
    }

    /// The masters that there are warnings of, after a round that ends so many seconds after the begin.
    fn round(
        search: &mut LeaderSearch,
        secs: u64,
        failures: &[(&str, AttachFailure)],
    ) -> Vec<String> {
        for (master, failure) in failures {
            search.record_failure(master, failure.clone());
        }
        let warnings = search.take_due_warnings(search.since + Duration::from_secs(secs));
        warnings.into_iter().map(|(master, _)| master).collect()
    }

    #[test]
    fn the_error_page_of_a_proxy_is_no_wrong_port() {
        for (code, blames_port) in [
            (404, true),
            (403, false),
            (429, false),
            (502, false),
            (503, false),
            (504, false),
        ] {
            let mut response = Response::new(());
            response
                .extensions_mut()
                .insert(StatusCode::from_u16(code).expect("a status"));
            let reason = check_grpc(&response).expect_err("no gRPC").to_string();
            assert!(reason.contains(&code.to_string()), "{reason}");
            assert_eq!(reason.contains("port"), blames_port, "{reason}");
        }
    }

    #[test]
    fn a_reason_is_a_warning_once_a_minute_and_an_election_is_none() {
        let mut search = LeaderSearch::begin(Instant::now());
        let dead = ("dead", failure("connection refused", false));
        let follower = ("follower", failure("it does not lead", true));
        let both = [dead, follower];
        let none: [&str; 0] = [];
        assert_eq!(round(&mut search, 1, &both), ["dead"]);
        assert_eq!(round(&mut search, 2, &both), none);
        let other = [("dead", failure("no answer", false))];
        assert_eq!(round(&mut search, 3, &other), ["dead"]);
        assert_eq!(round(&mut search, 10, &both), ["follower"]);
        assert_eq!(round(&mut search, 62, &both), ["dead"]);
    }
}
