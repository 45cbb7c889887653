//! The request of a run's home cluster to a peer, and the response. Either may be lost, late or
//! repeated.
//!
//! Clusters of different releases exchange them, so they must stay compatible. A request with an
//! unknown field is refused.
//!
//! The *home* cluster, where a run was submitted, can hand it to a *peer* cluster that has room. Each such handover is a
//! numbered *placement*, and at the peer the run is a *guest*.

use std::collections::BTreeMap;

use regency_types::WallTime;
use regency_workload::template::Labels;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::record::{ClusterPair, GuestAttempt, GuestId};
use crate::run::{EndedAttempt, IndexSet, Outcome, Stderr};

/// Most probes of one request, and most runs that they find room for.
pub(super) const PROBES_MAX: usize = 64;
pub(super) const PROBED_RUNS_MAX: usize = 256;
/// The size beyond which a message gets no further definition or report.
pub(super) const BYTES_MAX: usize = 256 * 1024;

/// All that a home wants of one peer.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerRequest {
    /// The name of the cluster that it is meant for.
    pub(super) peer: String,
    /// The home's name and both clusters' epochs, as the home knows them. A restore changes an
    /// epoch.
    pub(super) pair: ClusterPair,
    /// The highest placement number issued. A number up to it without an order has ended at home.
    #[serde(rename = "issued")]
    pub(super) last_issued_number: u64,
    /// All open placements, by number.
    pub(super) orders: BTreeMap<u64, PlacementOrder>,
    pub(super) probes: Vec<Probe>,
    /// The jobs that the orders and probes are about. Their field `template` is an index into this list.
    pub(super) templates: Vec<JobTemplate>,
}

/// What the home wants done with one placed run.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PlacementOrder {
    pub(super) action: OrderAction,
    /// The revision of the last report that the home has committed.
    pub(super) revision: Option<u64>,
    /// Whether the run must start no further attempt. A home of 0.5.0 omits it until its first response,
    /// which changes nothing.
    #[serde(rename = "held", default, skip_serializing_if = "Option::is_none")]
    pub(super) is_held: Option<bool>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OrderAction {
    Start(StartOrder),
    Report,
    /// Give the run back, unless an attempt has started.
    Recall,
    Stop,
}

/// What distinguishes a run from the others of its template.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StartOrder {
    pub(super) template: usize,
    pub(super) priority: u8,
    pub(super) env: Labels,
    pub(super) indexes: IndexSet,
    /// Whether runs at home depend on it, so that its outputs are needed.
    pub(super) has_children: bool,
}

/// A job without its schedules and dependencies, with the principals that it has at home.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct JobTemplate {
    pub(super) job: Value,
    pub(super) author: Option<String>,
    pub(super) submitter: Option<String>,
}

/// The question of how many runs of a template would start now.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Probe {
    pub(super) template: usize,
    pub(super) count: usize,
}

/// The response of a peer. All in it is committed there.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PeerResponse {
    /// The peer's epoch, which a restore changes. If the request names another, its orders were
    /// ignored.
    pub(super) epoch: u64,
    /// The highest number that it has seen of this home.
    #[serde(rename = "highest")]
    pub(super) highest_seen_number: u64,
    /// The reports that the home does not have yet, by placement number.
    pub(super) reports: BTreeMap<u64, PlacementReport>,
    /// One for each probe.
    #[serde(rename = "room")]
    pub(super) probe_answers: Vec<ProbeAnswer>,
    /// Always true. Only a home of 0.5.0 reads it, and sends no hold without it.
    #[serde(default)]
    pub(super) takes_holds: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PlacementReport {
    /// No attempt has started, and none will, for this reason.
    Refused(String),
    /// The peer accepted the run, but no longer has a record of it.
    Lost,
    Progress(GuestProgress),
}

/// The state of a guest, which its home copies into its own record of the run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct GuestProgress {
    /// A digest of this report. The home returns it in its next order, so that an unchanged report is not sent again.
    pub(super) revision: u64,
    pub(super) guest: GuestId,
    /// A reason for waiting that needs an operator of the peer.
    pub(super) obstacle: Option<String>,
    /// The reason why it has no room there.
    pub(super) shortage: Option<String>,
    pub(super) started: Option<WallTime>,
    pub(super) launches: u64,
    /// The indexes that wait or are running.
    pub(super) unfinished: IndexSet,
    pub(super) failed: IndexSet,
    pub(super) n_running: u32,
    /// The first few of the `n_running` attempts.
    pub(super) running: Vec<GuestAttempt>,
    pub(super) first_failure: Option<EndedAttempt>,
    #[serde(rename = "recent")]
    pub(super) recent_attempts: Vec<EndedAttempt>,
    /// The outputs of the indexes that have succeeded so far.
    pub(super) outputs: Labels,
    pub(super) end: Option<GuestEnd>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct GuestEnd {
    pub(super) outcome: Outcome,
    pub(super) wall: WallTime,
    pub(super) stop_reason: Option<String>,
    pub(super) stderr: Option<Stderr>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct ProbeAnswer {
    /// How many of the probe's runs would start now.
    pub(super) count: usize,
    /// Whether the obstacle is something other than lack of room, and so needs an operator.
    #[serde(default)]
    pub(super) is_refusal: bool,
    /// Set if the other runs of the probe do not fit.
    pub(super) obstacle: Option<String>,
}

pub(super) fn json_bytes(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).expect("messages are JSON").len()
}
