//! Responses: the bodies of `/regency/jobs`, `/regency/pools` and Metronome's `/v1/jobs`, and the problems and counts of jobs.

pub mod bodies;
mod counts;
mod failures;
mod health;
mod job;
pub mod metronome;
mod outcomes;
mod pending;
mod plan;
mod pool_backlog;
mod pool_waiting;
mod pools;
mod price_waiting;
mod run;
mod waiting;

use std::cell::RefCell;
use std::collections::BTreeMap;

use regency_planner::{Cluster, LeaderKnowledge};
use regency_types::{ClusterTime, WallTime};
use regency_workload::fit::AcceptedRoles;
use regency_workload::{Denial, Rights};

pub use self::counts::JobCounts;
pub use self::health::JobProblem;
pub use self::outcomes::{LastSuccess, RUN_OUTCOMES, RunEvent, RunEventKind};
use crate::{Catalog, Definition, JobId};

/// The reader of a response, and the facts beside the catalog that it depends on.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    /// The reader's permissions.
    pub rights: &'a dyn Rights,
    /// Whether the reader may read the sandboxes of a user.
    pub may_read_sandbox: &'a dyn Fn(&str) -> bool,
    /// Whether the author of a definition may still run it, or why not.
    pub authorize: &'a dyn Fn(&Definition) -> Result<(), Denial>,
    /// The current conditions that only the leader knows: which agents are attached, and which pools are idle and so
    /// may lend their resources.
    pub conditions: LeaderKnowledge<'a>,
    /// The region of the masters.
    pub region: Option<&'a str>,
    /// Whether jobs take reserved or unreserved resources.
    pub default_roles: AcceptedRoles,
    /// Cluster time.
    pub now: ClusterTime,
    /// The wall clock.
    pub wall: WallTime,
}

/// Runs that agree in these fields wait for the same reason, so a [`View`] caches its explanations under this key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WaitingKind {
    job: JobId,
    version: u64,
    /// The priority with which they may preempt, if they may.
    priority: Option<u8>,
    /// Whether resources are already kept for them in a claim.
    has_claim: bool,
}

/// A catalog as one reader sees it.
pub struct View<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) reader: Reader<'a>,
    /// The explanation of what each kind of waiting run is short of. It is cached, because finding it tries all agents.
    shortages: RefCell<BTreeMap<WaitingKind, String>>,
    /// The planner's model of the cluster, which is built when the first explanation needs it.
    cluster: RefCell<Option<Cluster<'a>>>,
}

impl<'a> View<'a> {
    /// A view for one response.
    #[must_use]
    pub fn new(catalog: &'a Catalog, reader: Reader<'a>) -> Self {
        Self {
            catalog,
            reader,
            shortages: RefCell::default(),
            cluster: RefCell::default(),
        }
    }
}
