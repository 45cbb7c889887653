//! The stored records of federation, by which a job of one cluster runs in another.
//!
//! A *placement* hands a run from its *home* cluster to a *peer*, where it is a *guest*. The home
//! stores a [`Route`] in the run and an [`Outbox`] for each peer. The peer stores an [`Inbox`].

use std::collections::{BTreeMap, BTreeSet};

use regency_types::{ClusterTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::run::Run;
use crate::spec::is_default;
use crate::{Definition, RunKey};

/// The most running attempts that a placement lists.
pub(super) const ATTEMPTS_MAX: usize = 10;
/// Upper bounds of the JSON of a [`Route`], of each of its refusals and attempts.
const ROUTE_BYTES: usize = 1_800;
const REFUSAL_BYTES: usize = 64;
const ATTEMPT_BYTES: usize = 200;

/// The scope in which placement numbers are unique. A restore of either cluster changes its epoch,
/// and so begins a new scope.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ClusterPair {
    pub(crate) home: String,
    pub(crate) home_epoch: u64,
    pub(crate) peer_epoch: u64,
}

/// The identity of one placement.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct PlacementId {
    pub(crate) pair: ClusterPair,
    pub(crate) number: u64,
}

/// The federation state of a run whose job names a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Route {
    /// Whether the job's `clusters` include the home, and those listed before the home have had their turn.
    pub(crate) may_start_at_home: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) placement: Option<Placement>,
    /// The time at which each peer last refused it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) refusals: BTreeMap<String, ClusterTime>,
    /// The reason of the latest of those refusals.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) last_refusal: Option<String>,
}

/// The peer that has a run, and its last report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Placement {
    pub(crate) cluster: String,
    pub(crate) id: PlacementId,
    pub(crate) since: ClusterTime,
    /// The revision of the last report. Like `guest`, it is `None` before the first report.
    pub(crate) revision: Option<u64>,
    pub(crate) guest: Option<GuestId>,
    /// Whether the peer has lost the run, or has reported what cannot be true.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_lost: bool,
    /// The reason why the run waits, if an operator of the peer has to act before it can continue.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) obstacle: Option<String>,
    /// The reason why the run waits, if the peer only lacks room for it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) shortage: Option<String>,
    /// The number of attempts that run in the peer. The home's own record of the run counts their tasks as pending.
    pub(crate) n_running: u32,
    /// The first `ATTEMPTS_MAX` of them.
    pub(crate) running: Vec<GuestAttempt>,
}

/// The names of a run in its peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GuestId {
    pub(crate) key: RunKey,
    pub(crate) framework: String,
}

/// An attempt that runs in a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GuestAttempt {
    /// Which of the run's tasks it is.
    pub(crate) index: u32,
    /// Its number among the launches of the run.
    pub(crate) launch: u64,
    /// Its number among the attempts of this task, from 1.
    pub(crate) attempt: u32,
    pub(crate) agent: Option<String>,
    pub(crate) started: Option<WallTime>,
}

/// What a home keeps of one peer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outbox {
    /// The scope of placement numbers, as of the peer's last response.
    pub(crate) pair: ClusterPair,
    /// The number of the latest placement in this peer.
    #[serde(rename = "issued")]
    pub(crate) last_issued_number: u64,
    /// The error of the requests to the peer, once they have failed for some time.
    #[serde(rename = "silence")]
    pub(crate) request_error: Option<String>,
    /// The reasons why runs that still wait at home do not fit into the peer. The key is the *class* of a run: a digest
    /// that is equal for runs with equal requirements.
    pub(crate) obstacles: BTreeMap<u64, String>,
    /// The classes in `obstacles` that the peer refuses even if it has room.
    #[serde(default)]
    pub(crate) refused: BTreeSet<u64>,
    /// The last change of `request_error`, `obstacles` or `refused`. It limits the rate of their writes,
    /// since their texts may differ in each response.
    #[serde(rename = "reasons_at")]
    pub(crate) reasons_changed_at: ClusterTime,
}

/// What a peer keeps of one `ClusterPair`. It stores a list of inboxes for each home, the newest last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inbox {
    pub(crate) pair: ClusterPair,
    /// A placement number up to this one is refused unless it is in `open`, so that a late or repeated request cannot
    /// start a run again.
    #[serde(rename = "highest")]
    pub(crate) highest_seen_number: u64,
    /// The numbers that were accepted, and whose end the home has not committed.
    pub(crate) open: BTreeSet<u64>,
}

impl Route {
    /// `None` unless the job names a peer.
    pub(crate) fn for_job(definition: &Definition) -> Option<Self> {
        let clusters = &definition.job.run.clusters;
        let names_peer = clusters.iter().any(|name| !definition.is_home(name));
        names_peer.then(|| Self {
            may_start_at_home: definition.is_home(&clusters[0]),
            ..Self::default()
        })
    }

    /// The reason that `peer` gave for refusing the run. Only one reason is stored, so this is `None` if another peer
    /// has refused the run later or at the same time.
    pub(super) fn refusal_reason(&self, peer: &str) -> Option<&str> {
        let refused_at = self.refusals.get(peer)?;
        let mut others = self
            .refusals
            .iter()
            .filter(|(name, _)| name.as_str() != peer);
        if others.any(|(_, time)| time >= refused_at) {
            return None;
        }
        self.last_refusal.as_deref()
    }

    /// The most bytes that a route may add to the stored JSON of a run.
    pub(crate) fn bytes_max(definition: &Definition) -> usize {
        let spec = &definition.job.run;
        ROUTE_BYTES
            + spec.clusters.len() * REFUSAL_BYTES
            + ATTEMPTS_MAX.min(spec.slots() as usize) * ATTEMPT_BYTES
    }
}

impl Definition {
    pub(crate) fn is_home(&self, cluster: &str) -> bool {
        self.home.as_deref() == Some(cluster)
    }
}

impl Run {
    pub(crate) fn peer_placement(&self) -> Option<&Placement> {
        self.peer_route.as_ref()?.placement.as_ref()
    }

    /// Whether it has attempts here, or may have some in a peer.
    pub(crate) fn may_have_tasks(&self) -> bool {
        !self.active.is_empty() || self.peer_placement().is_some()
    }

    /// Whether it launches nothing here, because a peer has it or comes first.
    pub(crate) fn is_left_to_peers(&self) -> bool {
        let Some(peer_route) = &self.peer_route else {
            return false;
        };
        let peer_comes_first = !peer_route.may_start_at_home && self.started.is_none();
        peer_route.placement.is_some() || peer_comes_first
    }

    /// Makes `principal` the submitter of a run that may start again in a peer, so that the peer
    /// checks the rights of that principal and not those of the first submitter.
    pub(crate) fn resubmit_to_peers_as(&mut self, principal: Option<&str>) {
        if self.peer_route.is_some() && self.peer_placement().is_none() && self.started.is_none() {
            // The store keeps `reserved_bytes` for this run, which must cover the new name too.
            self.reserved_bytes += principal.map_or(0, str::len);
            self.submitter = principal.map(str::to_owned);
        }
    }

    /// Drops the history of attempts when the run changes clusters: the ids of their tasks are those of one cluster.
    pub(crate) fn forget_attempts(&mut self) {
        self.recent_attempts.clear();
        self.first_failure = None;
    }
}
