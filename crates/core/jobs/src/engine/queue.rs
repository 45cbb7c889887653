//! The queue of runs that wait only for resources. It is derived from the runs, and not replicated.
//!
//! Runs with the same priority, submitter and *shape* (what their tasks need) wait in one *lane*,
//! in the order of submission. Runs that were preempted may not preempt others, so they have lanes of
//! their own. If the first run of a lane fits nowhere, the planner need not try the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use regency_wire::abilities;
use serde_json::json;
use xxhash_rust::xxh3::xxh3_128;

use crate::run::Run;
use crate::{Definition, RunKey};

/// A digest of all that decides whether a task may run and where it fits.
pub(crate) type Shape = u128;

/// The properties that all runs of a lane share.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LaneKey {
    pub(crate) priority: u8,
    pub(crate) submitter: Option<String>,
    pub(crate) is_preempted: bool,
    pub(crate) shape: Shape,
}

#[derive(Debug, Clone)]
pub(crate) struct Lane {
    /// The definition of any of its runs.
    pub(crate) definition: Arc<Definition>,
    /// Its runs with their sequence numbers, in the order of submission.
    pub(crate) runs: OrdSet<(u64, RunKey)>,
}

/// The runs that waited only for resources in the engine's last round. `clone` costs O(1).
#[derive(Debug, Clone, Default)]
pub struct WaitingRuns {
    pub(crate) lanes: OrdMap<LaneKey, Lane>,
    /// False if that round stopped before it had looked at all changed runs, so that `lanes` may lack some.
    pub(crate) is_complete: bool,
}

impl WaitingRuns {
    /// Whether this is an unchanged clone of `other`, in O(1). Lanes are compared by pointer, so equal
    /// ones that were built separately count as different, unless there are none.
    #[must_use]
    pub fn is_copy_of(&self, other: &Self) -> bool {
        let are_both_empty = self.lanes.is_empty() && other.lanes.is_empty();
        let has_same_lanes = are_both_empty || self.lanes.ptr_eq(&other.lanes);
        has_same_lanes && self.is_complete == other.is_complete
    }
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    pub(crate) waiting: WaitingRuns,
    /// The number of lanes that may run in each role.
    pub(crate) roles: BTreeMap<String, usize>,
    members: BTreeMap<RunKey, QueuedRun>,
}

/// The position of a run in the queue, and the version of its job when it was queued.
#[derive(Debug)]
struct QueuedRun {
    lane: LaneKey,
    sequence: u64,
    version: u64,
}

impl Queue {
    /// Adds a run to its lane, or moves it there if its `version` or `is_preempted` has changed.
    pub(crate) fn insert(&mut self, run: &Run, definition: &Arc<Definition>) {
        let is_up_to_date = self.members.get(&run.key).is_some_and(|queued| {
            queued.version == run.version && queued.lane.is_preempted == run.is_preempted
        });
        if is_up_to_date {
            return;
        }
        self.remove(&run.key);
        let key = LaneKey {
            priority: run.priority,
            submitter: run.submitter.clone(),
            is_preempted: run.is_preempted,
            shape: shape(definition),
        };
        let lane = self.waiting.lanes.entry(key.clone()).or_insert_with(|| {
            for role in definition.job.run.roles() {
                *self.roles.entry(role.clone()).or_default() += 1;
            }
            Lane {
                definition: Arc::clone(definition),
                runs: OrdSet::new(),
            }
        });
        lane.runs.insert((run.sequence, run.key.clone()));
        self.members.insert(
            run.key.clone(),
            QueuedRun {
                lane: key,
                sequence: run.sequence,
                version: run.version,
            },
        );
    }

    /// Removes a run, and its lane if that becomes empty.
    pub(crate) fn remove(&mut self, run: &RunKey) {
        if let Some(queued) = self.members.remove(run)
            && let Some(lane) = self.waiting.lanes.get_mut(&queued.lane)
        {
            lane.runs.remove(&(queued.sequence, run.clone()));
            if lane.runs.is_empty() {
                for role in lane.definition.job.run.roles() {
                    self.roles.entry(role.clone()).and_modify(|n| *n -= 1);
                }
                self.roles.retain(|_, n| *n > 0);
                self.waiting.lanes.remove(&queued.lane);
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }
}

/// Hashes the fields of a job that decide whether its tasks may run and where they fit.
pub(crate) fn shape(definition: &Definition) -> Shape {
    let spec = &definition.job.run;
    // What an agent must provide: features (abilities), and a port for each app that the job calls (upstream).
    let mut needs_from_agent = abilities::to_names(definition.needed_abilities());
    needs_from_agent.extend(definition.upstreams.values().map(|it| it.port.to_string()));
    let fields = json!([
        definition.author,
        spec.user,
        spec.run_as().secrets,
        spec.roles(),
        spec.preemptible,
        spec.gang,
        // A job with a bid, a price per hour, must be able to pay for its whole timeout. Without a bid, the timeout has
        // no effect on whether it may run.
        spec.bid.zip(spec.timeout_seconds),
        spec.cpus,
        spec.mem,
        spec.disk,
        spec.gpus,
        spec.placement,
        needs_from_agent
    ]);
    xxh3_128(fields.to_string().as_bytes())
}
