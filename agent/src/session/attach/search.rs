//! Logging of failed attempts to attach, while the agent searches for the leader.
//!
//! A failure is logged as a warning, with its reason, if no other master accepted the agent in the same round; the same
//! reason is repeated once a minute. A master that is a follower is normal, unless there is no leader for long.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, Instant};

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
pub(super) struct Failure {
    pub(super) why: String,
    /// It does not lead.
    pub(super) follows: bool,
}

/// The failures since the agent was last attached.
#[derive(Debug)]
pub(super) struct LeaderSearch {
    since: Instant,
    /// The failures of this round, with the masters' addresses.
    failures: Vec<(String, Failure)>,
    /// The last time that each failure was logged as a warning.
    warned: BTreeMap<(String, Failure), Instant>,
}

impl LeaderSearch {
    pub(super) fn begin(now: Instant) -> Self {
        Self {
            since: now,
            failures: Vec::new(),
            warned: BTreeMap::new(),
        }
    }

    /// The next one. What was a warning a moment ago is none again.
    pub(super) fn again(self, now: Instant) -> Self {
        Self {
            since: now,
            failures: Vec::new(),
            warned: self.warned,
        }
    }

    pub(super) fn failed(&mut self, address: &str, failure: Failure) {
        self.failures.push((address.to_owned(), failure));
    }

    pub(super) fn attached(&mut self, address: &str) {
        tracing::info!(master = address, "attached");
        for (master, failure) in std::mem::take(&mut self.failures) {
            if !failure.follows {
                tracing::info!(master, why = failure.why, "another master did not answer");
            }
        }
    }

    /// All masters were tried.
    pub(super) fn end_round(&mut self, now: Instant) {
        let searched = now.duration_since(self.since);
        for (master, failure) in self.warnings(now) {
            let why = failure.why;
            let searched = format!("{searched:.1?}");
            tracing::warn!(master, why, searched, "cannot attach to master");
        }
    }

    fn warnings(&mut self, now: Instant) -> Vec<(String, Failure)> {
        let is_recent = |at: &Instant| now.duration_since(*at) < REPEAT_INTERVAL;
        self.warned.retain(|_, at| is_recent(at));
        let is_long = now.duration_since(self.since) >= ELECTION_MAX;
        let mut failures = std::mem::take(&mut self.failures);
        failures.retain(|one| {
            let is_news = (is_long || !one.1.follows) && !self.warned.contains_key(one);
            if is_news {
                self.warned.insert(one.clone(), now);
            }
            is_news
        });
        failures
    }
}

/// Whether an answer comes from a gRPC service.
///
/// # Errors
/// That it does not, for people.
pub(super) fn check_grpc<T>(answer: &Response<T>) -> Result<(), String> {
    let kind = answer
        .metadata()
        .get("content-type")
        .map(|kind| kind.as_bytes());
    if kind.is_some_and(|kind| kind.starts_with(b"application/grpc")) {
        return Ok(());
    }
    let status = answer
        .extensions()
        .get::<StatusCode>()
        .copied()
        .unwrap_or_default();
    Err(match status {
        StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED => format!(
            "HTTP {status}: this is the HTTP port, or a proxy that does not forward gRPC; {AGENT_PORT}"
        ),
        _ if status.is_server_error() => {
            format!(
                "HTTP {status}: a proxy at this address reaches no master; check the masters behind it"
            )
        }
        _ => format!("HTTP {status} instead of gRPC; check the proxy or server at this address"),
    })
}

/// Describes why a call failed.
pub(super) fn explain(status: &Status) -> String {
    if status.code() == Code::Unimplemented {
        return format!(
            "this is the port between masters, or a proxy without a route to them; {AGENT_PORT}"
        );
    }
    let mut text = status.message().to_owned();
    let mut cause = status.source();
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(why: &str, follows: bool) -> Failure {
        let why = why.to_owned();
        Failure { why, follows }
    }

    /// The masters that there are warnings of, after a round that ends so many seconds after the begin.
    fn round(search: &mut LeaderSearch, secs: u64, failures: &[(&str, Failure)]) -> Vec<String> {
        for (master, failure) in failures {
            search.failed(master, failure.clone());
        }
        let warnings = search.warnings(search.since + Duration::from_secs(secs));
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
            let mut answer = Response::new(());
            answer
                .extensions_mut()
                .insert(StatusCode::from_u16(code).expect("a status"));
            let why = check_grpc(&answer).expect_err("no gRPC");
            assert!(why.contains(&code.to_string()), "{why}");
            assert_eq!(why.contains("port"), blames_port, "{why}");
        }
    }

    #[test]
    fn a_reason_is_a_warning_once_a_minute_and_an_election_is_none() {
        let mut search = LeaderSearch::begin(Instant::now());
        let dead = ("dead", failure("connection refused", false));
        let follower = ("follower", failure("it does not lead", true));
        let both = [dead, follower];
        let nobody: [&str; 0] = [];
        assert_eq!(round(&mut search, 1, &both), ["dead"]);
        assert_eq!(round(&mut search, 2, &both), nobody);
        let other = [("dead", failure("no answer", false))];
        assert_eq!(round(&mut search, 3, &other), ["dead"]);
        assert_eq!(round(&mut search, 10, &both), ["follower"]);
        assert_eq!(round(&mut search, 62, &both), ["dead"]);
    }
}
