//! A job: its versions, the record of its schedules and totals, and the index of its runs.
//!
//! Each write of job documents raises one *write counter*. The *sequence* number of a version or run is the value of
//! that counter at its creation. The removal of a job is stored as a version too, so the runs with lower sequence
//! numbers are those of the removed job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, OrdSet};
use regency_types::{ClusterTime, WallTime};
use regency_wire::abilities;
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::RunAs;
use regency_workload::constraint::{Constraint, ConstraintError};
use regency_workload::fit::{AcceptedRoles, Requirements, TaskDemand};
use serde::{Deserialize, Serialize};

use crate::run::{Outcome, RunEnd};
use crate::spec::JobSpec;
use crate::{JobId, RunId, task_info};

/// One version of a job.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Definition {
    /// The job as it was requested.
    pub job: JobSpec,
    /// The digest of the request that wrote it.
    pub(crate) request: Option<String>,
    /// Its upstreams with their stable ports.
    #[serde(default, skip_serializing_if = "BoundUpstreams::is_empty")]
    pub upstreams: BoundUpstreams,
    /// For a job with the field `clusters`, the name that this cluster had when the version was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) home: Option<String>,
    /// The principal that wrote it.
    #[serde(skip)]
    pub author: Option<String>,
    /// The value of the write counter at which it was stored.
    #[serde(skip)]
    pub(crate) version: u64,
    /// Its compiled constraints. This field and the next two are caches.
    #[serde(skip)]
    pub(crate) compiled: OnceLock<Result<Vec<Constraint>, ConstraintError>>,
    #[serde(skip)]
    pub(crate) abilities: OnceLock<BTreeSet<abilities::Ability>>,
    /// A digest of the parts of the job that decide whether a peer cluster can take its runs.
    #[serde(skip)]
    pub(crate) peer_class: OnceLock<u64>,
}

/// A version never changes, so its job and number identify it.
impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        (&self.job.id, self.version) == (&other.job.id, other.version)
    }
}

impl Definition {
    /// The properties of the job that the ACLs check.
    #[must_use]
    pub fn run_as(&self) -> RunAs {
        self.job.run.run_as()
    }

    /// What an agent must be able to do for its tasks.
    pub(crate) fn needed_abilities(&self) -> &BTreeSet<abilities::Ability> {
        self.abilities
            .get_or_init(|| abilities::needed_by_task(&task_info::sample(&self.job)))
    }

    /// The requirements of its tasks in one of its roles. `region` is that of the masters.
    pub(crate) fn requirements<'a>(
        &'a self,
        role: &'a str,
        default_roles: AcceptedRoles,
        region: Option<&'a str>,
    ) -> Result<Requirements<'a>, ConstraintError> {
        let run = &self.job.run;
        let compile = || {
            run.placement
                .rules()
                .iter()
                .map(|it| Constraint::new(it))
                .collect()
        };
        let demand = TaskDemand {
            role,
            amounts: [run.cpus, run.mem, run.disk, run.gpus.into()],
            accepted_roles: &[],
            default_roles,
            constraints: self
                .compiled
                .get_or_init(compile)
                .as_ref()
                .map_err(Clone::clone)?,
            abilities: self.needed_abilities().clone(),
            stable_ports: self.upstreams.values().map(|it| it.port).collect(),
            count: run.n_indexes() as usize,
        };
        let hosts_of_placed_tasks = std::iter::empty();
        Ok(Requirements::new(demand, hosts_of_placed_tasks, region))
    }
}

/// The content of the document of one version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum JobVersion {
    Defined(Arc<Definition>),
    /// The marker of a removed job. All older versions and runs are stopped and removed.
    Removed {
        at: ClusterTime,
        request: Option<String>,
    },
    /// A document that the catalog could not decode. It gives no definition to launch from, but unlike a removal it
    /// does not mark older versions and runs as removed.
    #[serde(skip)]
    Unreadable,
}

impl JobVersion {
    pub(crate) fn definition(&self) -> Option<&Arc<Definition>> {
        match self {
            Self::Defined(definition) => Some(definition),
            Self::Removed { .. } | Self::Unreadable => None,
        }
    }
}

/// The part of a job's history that outlives its runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobRecord {
    /// The key is the id of the schedule, which has the same syntax and type as that of a job.
    pub(crate) schedules: BTreeMap<JobId, ScheduleRecord>,
    /// The time since which its schedules start nothing. It outlasts changes of the definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) paused: Option<WallTime>,
    /// The totals of the runs that are no longer kept.
    #[serde(rename = "pruned")]
    pub(crate) pruned_totals: Totals,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ScheduleRecord {
    /// All due times up to this one are handled. A request that creates, changes or resumes the
    /// schedule while the masters' clocks disagree leaves `None`, until they agree again.
    #[serde(rename = "handled")]
    pub(crate) handled_until: Option<WallTime>,
    /// The [`Catalog::restore_epoch`](crate::Catalog::restore_epoch) in which `handled_until` was set.
    pub(crate) epoch: u64,
    pub(crate) missed: u64,
    pub(crate) last_missed: Option<MissedTime>,
}

/// A due time that started no run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MissedTime {
    pub(crate) due: WallTime,
    pub(crate) noticed: WallTime,
    pub(crate) cause: MissCause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MissCause {
    Deadline,
    Superseded,
    Overlap,
    StoreFull,
    Restore,
}

impl MissCause {
    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::Deadline => {
                "no leader with an agreed clock was available within startingDeadlineSeconds"
            }
            Self::Superseded => "a later due time had passed too, and missedPolicy is LATEST",
            Self::Overlap => "an earlier run had not ended, and concurrencyPolicy is FORBID",
            Self::StoreFull => {
                "the job store was full, or unfinished runs of this job took too much of it"
            }
            Self::Restore => "it was before the restore of the cluster, and may have run",
        }
    }
}

/// The ends of a job's runs, counted as Metronome does. Skipped runs do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    pub(crate) last_success: Option<WallTime>,
    pub(crate) last_failure: Option<WallTime>,
}

impl Totals {
    pub(crate) fn add(&mut self, end: &RunEnd) {
        let (count, last) = match end.outcome {
            Outcome::Succeeded => (&mut self.succeeded, &mut self.last_success),
            Outcome::Skipped => return,
            _ => (&mut self.failed, &mut self.last_failure),
        };
        *count += 1;
        *last = (*last).max(Some(end.wall));
    }
}

/// The runs of one job, each with the write counter at its creation, and so in that order.
pub(crate) type RunIndex = OrdSet<(u64, RunId)>;

/// All that is stored of one job id.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Job {
    pub(crate) versions: OrdMap<u64, JobVersion>,
    pub(crate) record: JobRecord,
    pub(crate) unfinished: RunIndex,
    pub(crate) finished: RunIndex,
    /// The number of unfinished runs of each version.
    pub(crate) versions_in_use: OrdMap<u64, usize>,
}

impl Job {
    /// Its newest definition, unless the job was removed or its newest version is unreadable.
    pub(crate) fn definition(&self) -> Option<&Arc<Definition>> {
        self.versions.get_max()?.1.definition()
    }

    /// The sequence number of the job's last removal, or 0 if it was never removed.
    pub(crate) fn last_removal_sequence(&self) -> u64 {
        let mut newest_first = self.versions.iter().rev();
        newest_first
            .find(|(_, it)| matches!(it, JobVersion::Removed { .. }))
            .map_or(0, |(version, _)| *version)
    }

    /// The runs of an index that were created since the last removal.
    pub(crate) fn since_last_removal<'a>(
        &self,
        index: &'a RunIndex,
    ) -> impl DoubleEndedIterator<Item = &'a (u64, RunId)> + use<'a> {
        index.range((self.last_removal_sequence(), RunId::default())..)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.versions.is_empty()
            && self.unfinished.is_empty()
            && self.finished.is_empty()
            && self.record == JobRecord::default()
    }
}
