//! The master's metrics: the catalogue of all Prometheus metrics, and those that are not in a module below.
//!
//! | module | metrics |
//! |---|---|
//! | `cluster` | agents, tasks, offers and roles, from the replicated state |
//! | `leadership` | the leader and its last change |
//! | `services`, `problems`, `web` | apps, the list of problems, web pages |
//! | `jobs`, `pools`, `scaling` | jobs, pools, autoscaled apps and agent groups |
//! | [`workloads`] | each app and job, at `/metrics/workloads` |
//! | `clusters` | peer clusters |
//! | `backups`, `credentials`, `writes` | backups, secrets and tokens, requests that write |
//! | [`mesos`] | the counters of Mesos' `/metrics/snapshot` |
//!
//! An entry of the catalogue has a name, a type, a scope, and labels with their values. The type `FromZero` is a gauge
//! that starts at 0. The scope `Process` means that each master has its own value.

pub(crate) mod backups;
pub(crate) mod cluster;
pub(crate) mod clusters;
pub(crate) mod credentials;
pub(crate) mod jobs;
pub(crate) mod leadership;
pub mod mesos;
pub(crate) mod pools;
pub(crate) mod problems;
pub(crate) mod scaling;
pub(crate) mod services;
pub(crate) mod web;
pub mod workloads;
pub(crate) mod writes;

use regency_telemetry::catalogue::{self, Metric};

/// Label: the API that was called; `http` is everything without calls of its own, such as `/state`.
pub(crate) const API: &str = "api";
/// Label: a call of an API, by its Mesos name in lower case.
pub(crate) const CALL: &str = "call";
/// Label: the HTTP status.
pub(crate) const CODE: &str = "code";
/// Label: the type of an event, by its Mesos name in lower case.
pub(crate) const EVENT: &str = "event";
/// Label: why something happened, such as the closing of a stream.
pub(crate) const REASON: &str = "reason";
/// Label: how a request or an attempt ended.
pub(crate) const RESULT: &str = "result";
/// Label: a part of an allocation.
pub(crate) const STAGE: &str = "stage";

regency_telemetry::catalogue! {
    /// The metrics of this crate.
    pub const METRICS;

    /// Scheduler calls answered, by call and HTTP status.
    SCHEDULER_CALLS = "regency_master_scheduler_calls_total", Counter, Process, [CALL], [CODE];
    /// Time from a request to the beginning of its answer, by API and call; where an API has no calls, by route.
    API_SECONDS = "regency_master_api_seconds", Histogram, Process,
        [API => ["scheduler", "operator", "http"]], [CALL];
    /// Time to render the metrics of this master.
    SCRAPE_SECONDS = "regency_master_scrape_seconds", Histogram, Process;
    /// Events sent to frameworks, by type.
    EVENTS_SENT = "regency_master_events_sent_total", Counter, Process, [EVENT => [
        "subscribed", "heartbeat", "offers", "rescind", "inverse_offers", "rescind_inverse_offer", "update",
        "update_operation_status", "failure", "error", "other",
    ]];
    /// Framework streams open at this master.
    STREAMS_OPEN = "regency_master_framework_streams", FromZero, Process;
    /// Framework streams closed because the framework did not read them.
    STREAMS_TOO_SLOW = "regency_master_framework_streams_too_slow_total", Counter, Process;
    /// Size of the events that the slowest framework has not read.
    STREAM_BYTES_MAX = "regency_master_framework_stream_bytes_max", Gauge, Process;
    /// Size of unread events at which the stream of a framework is closed.
    STREAM_LIMIT_BYTES = "regency_master_framework_stream_limit_bytes", Gauge, Process;
    /// Agents attached to this master.
    AGENTS_ATTACHED = "regency_master_agents_attached", FromZero, Process;
    /// Agents removed from the registry: gone or unreachable for too long, or too many.
    AGENTS_FORGOTTEN = "regency_master_agents_forgotten_total", Counter, Process;
    // An agent is `attached` if it agrees with the replicated state, `resynced` if the leader requests its full state,
    // and `adopted` if it comes from a former cluster.
    /// Attachments of agents, by result: `attached` without a difference, `resynced`, or `adopted` with the agent's
    /// state; `deferred` if an overloaded leader told the agent to come back.
    ATTACHMENTS = "regency_master_agent_attachments_total", Counter, Process,
        [RESULT => ["attached", "resynced", "adopted", "refused", "deferred"]];
    /// Agents that watch this follower to learn of a new leader.
    AGENT_WATCHES = "regency_master_agent_leader_watches", FromZero, Process;
    /// 1 while this leader does not keep up with its agents or its commits; `/regency/status` says with what.
    OVERLOADED = "regency_master_overloaded", FromZero, Process;
    /// Agents that wait to attach because of `--max-attaching-agents`.
    ATTACHMENTS_WAITING = "regency_master_agent_attachments_waiting", FromZero, Process;
    /// Agents whose reports wait because of `--max-reporting-agents`.
    REPORTS_WAITING = "regency_master_agent_reports_waiting", FromZero, Process;
    /// Time in which this leader could not have heard its agents, and which does not count as their silence.
    NOT_LISTENING_MS = "regency_master_not_listening_milliseconds_total", Counter, Process;
    /// Offers that were left for a later round because the leader was overloaded.
    OFFERS_WITHHELD = "regency_master_offers_withheld_total", Counter, Process;
    /// ACCEPT calls that waited, for at most 2 s, because the leader was overloaded.
    ACCEPTS_DELAYED = "regency_master_accepts_delayed_total", Counter, Process;
    /// Status updates whose data was dropped: larger than `--max-proposal-bytes` allows.
    UPDATES_CUT = "regency_master_updates_cut_total", Counter, Process;
    /// Agents whose tasks differed from the replicated state although both were up to date.
    DIGEST_MISMATCHES = "regency_master_agent_digest_mismatches_total", Counter, Process;
    /// Offers made.
    OFFERS_ISSUED = "regency_master_offers_issued_total", Counter, Process;
    /// Planned offers that were not made because they were outdated or above a quota limit.
    OFFERS_SKIPPED = "regency_master_offers_skipped_total", Counter, Process;
    /// Duration of an allocation without its commit.
    ALLOCATION_SECONDS = "regency_master_allocation_duration_seconds", Histogram, Process;
    /// Declines that this leader remembers to ask those frameworks last.
    DECLINES_REMEMBERED = "regency_master_declines_remembered", FromZero, Process;
    /// Time of each part of an allocation: the wait for its begin, reading the state, planning offers, and committing
    /// them.
    ALLOCATION_STAGE_SECONDS = "regency_master_allocation_stage_seconds", Histogram, Process,
        [STAGE => ["wait", "view", "plan", "commit"]];
    /// Terms this master led.
    TERMS_LED = "regency_master_terms_led_total", Counter, Process;
    /// Effect batches dropped because of overflow; each caused a full resync.
    EFFECTS_LAGGED = "regency_master_effect_batches_dropped_total", Counter, Process;
    /// Event streams of operators open at this master.
    OPERATOR_STREAMS = "regency_master_operator_streams", FromZero, Process;
    /// Events sent to operators who watch, each counted once, by type.
    OPERATOR_EVENTS = "regency_master_operator_events_total", Counter, Process, [EVENT => [
        "task_added", "task_updated", "agent_added", "agent_removed", "framework_added", "framework_updated",
        "framework_removed",
    ]];
    /// Events kept for operators whose stream broke.
    OPERATOR_EVENTS_KEPT = "regency_master_operator_events_kept", FromZero, Process;
    /// Size of the events kept for operators.
    OPERATOR_EVENTS_KEPT_BYTES = "regency_master_operator_events_kept_bytes", FromZero, Process;
    /// Event streams of operators closed by this master.
    OPERATOR_STREAMS_CLOSED = "regency_master_operator_streams_closed_total", Counter, Process,
        [REASON => ["too_slow", "too_many", "gap", "no_leader"]];
    /// HTTP requests forwarded to the leader, by result: `unknown` if the answer was lost; `repeated` counts each
    /// time that one was taken from a replaced leader to its successor.
    FORWARDED = "regency_master_http_requests_forwarded_total", Counter, Process,
        [RESULT => ["answered", "unreachable", "unknown", "repeated"]];
    /// Requests that waited for a new leader, by result: `over_limit` if `--term-watches-max` was reached.
    TERM_WATCHES = "regency_master_term_watches_total", Counter, Process,
        [RESULT => ["newer_term", "unchanged", "over_limit"]];
    /// Requests for files of agents through this master, by HTTP status.
    AGENT_FILES = "regency_master_agent_file_requests_total", Counter, Process, [CODE];
    /// Connections of HTTP clients closed by this master after a timeout.
    HTTP_CLOSED = "regency_master_http_connections_closed_total", Counter, Process,
        [REASON => ["no_request", "idle", "unread"]];
    /// Messages of frameworks on the native driver (libmesos), which is not supported, by whether the driver was sent an
    /// error.
    NATIVE_DRIVERS = "regency_master_native_driver_messages_total", Counter, Process,
        [RESULT => ["sent", "failed", "other_address", "too_many"]];
}

/// All metrics of a master, from every part of it.
pub const CATALOGUE: &[&[Metric]] = &[
    METRICS,
    cluster::METRICS,
    services::METRICS,
    jobs::METRICS,
    pools::METRICS,
    scaling::METRICS,
    credentials::METRICS,
    backups::METRICS,
    writes::METRICS,
    clusters::METRICS,
    problems::METRICS,
    web::METRICS,
    leadership::METRICS,
    regency_telemetry::build_info::METRICS,
    regency_telemetry::process::METRICS,
    regency_raft_store::metrics::METRICS,
    regency_raft_store::metrics::LOG_METRICS,
    regency_auth::metrics::METRICS,
    regency_tls::metrics::METRICS,
    regency_http::metrics::METRICS,
    regency_rpc::metrics::METRICS,
    regency_zookeeper::metrics::METRICS,
];

/// Registers all metrics with the recorder, and starts the counters at zero.
pub(crate) fn register_all() {
    CATALOGUE.iter().copied().for_each(catalogue::register);
}
