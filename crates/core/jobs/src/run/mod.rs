//! The stored record of a run.
//!
//! A *run* executes a job once for each *index* of its array. An *attempt* is one task for one
//! index. Each index is in exactly one of `pending`, `retrying`, `active` and `failed`, or has
//! succeeded, or was not selected.
//!
//! A *workflow* is the runs of dependent jobs that were started together. A *due time* is a time at which a schedule
//! starts a workflow, and a *backfill* is a user's request to run past due times.

mod attempts;
mod failed_launches;
mod indexes;
mod pools;
mod reservation;

use regency_api::jobs::TIMED_OUT_STATUS;
use regency_types::{ClusterTime, DurationMs, WallTime};
use regency_workload::RunAs;
use regency_workload::template::Labels;
use serde::{Deserialize, Serialize};

pub(crate) use self::attempts::{ActiveAttempt, AttemptStart, EndedAttempt, PendingRetry};
pub(crate) use self::indexes::{IndexSet, InvalidRange};
pub(crate) use self::pools::{GangAbort, Preemption, PreemptionCause};
pub(crate) use self::reservation::RunLimits;
use crate::federation::record::{PlacementId, Route};
use crate::market::{Award, Credits};
use crate::spec::{Dependency, is_default};
use crate::{JobId, RunId, RunKey};

/// The reason of a stop by the policy REPLACE.
pub(crate) const REPLACED_REASON: &str = "replaced by a later run";
/// The message of an attempt that a drain has ended.
pub(crate) const DRAINED_MESSAGE: &str = "its agent was drained";
/// For how long a failure in a backfill is kept, and is reported as a problem.
const BACKFILL_FAILURE_RETENTION: DurationMs = DurationMs::from_secs(7 * 24 * 3600);
/// Most bytes of a message, as JSON.
const MESSAGE_BYTES_MAX: usize = 300;

/// One run of a job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Run {
    #[serde(skip)]
    pub(crate) key: RunKey,
    /// The principal that submitted it.
    #[serde(skip)]
    pub(crate) submitter: Option<String>,
    /// Its place in the order of creation: the value of a counter that each write of job documents raises.
    pub(crate) sequence: u64,
    /// The version of the job that it runs.
    pub(crate) version: u64,
    /// The [`Catalog::restore_epoch`](crate::Catalog::restore_epoch) in which it may launch tasks.
    pub(crate) epoch: u64,
    pub(crate) user: String,
    pub(crate) priority: u8,
    /// The number of indexes of its array.
    pub(crate) count: u32,
    /// The indexes that its submission has named.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) selection: Option<IndexSet>,
    /// Whether the tasks of all indexes start together or not at all.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_gang: bool,
    /// The bytes that it takes of the store until its end, so that a full store refuses no later write of it.
    #[serde(rename = "reserved")]
    pub(crate) reserved_bytes: usize,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) limits: RunLimits,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) origin: Origin,
    /// The digest of the last request that retried it; empty if that had none.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) retry_request: Option<String>,
    /// The dependencies that have a run in the same workflow.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) parents: Vec<Dependency>,
    /// The other dependencies, which its submission has left out. A retry tells them from new ones. `None` if an earlier
    /// release wrote the run.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) left_out: Option<Vec<JobId>>,
    /// Whether it is a parent of another run. Only then it keeps its outputs.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) has_children: bool,
    /// Whether a task has written outputs that were not kept, because it had no children.
    #[serde(rename = "lost_outputs", skip_serializing_if = "is_default")]
    pub(crate) has_lost_outputs: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) outputs: Labels,
    pub(crate) created: WallTime,
    /// The time of its creation, its last retry or its turn in a backfill, from which its deadlines count.
    pub(crate) submitted: ClusterTime,
    /// The time since which no other run has kept it waiting. Recorded only if its job limits the time for restarts,
    /// which counts from then.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) startable_since: Option<ClusterTime>,
    /// Whether the run is in or behind a backfill, and still waits for earlier runs to end.
    #[serde(rename = "awaits_turn", skip_serializing_if = "is_default")]
    pub(crate) is_queued_for_backfill: bool,
    /// It is given up if it has launched nothing after this time.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) starting_deadline_seconds: Option<u32>,
    /// The time of its first launch since `submitted`.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) started: Option<WallTime>,
    /// The highest launch number so far. Each task gets the next one.
    pub(crate) launches: u64,
    /// The indexes that wait for an attempt, without a delay.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) pending: IndexSet,
    /// The indexes whose next attempt has a start time.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) retrying: Vec<PendingRetry>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) active: Vec<ActiveAttempt>,
    /// The indexes that did not succeed, and get no further attempt.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) failed: IndexSet,
    /// The first attempt whose failure was not retried.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) first_failure: Option<EndedAttempt>,
    /// The other attempts that ended last.
    #[serde(rename = "recent", skip_serializing_if = "is_default")]
    pub(crate) recent_attempts: Vec<EndedAttempt>,
    /// By agent, the latest last.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) failed_launches: Vec<failed_launches::FailedLaunches>,
    /// The end that it will have when its tasks are killed.
    #[serde(rename = "stop", skip_serializing_if = "is_default")]
    pub(crate) stop_request: Option<StopRequest>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) end: Option<RunEnd>,
    /// The last times that attempts of it were preempted.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) preemptions: Vec<Preemption>,
    /// Whether it was preempted since its submission or last retry. Such a run may not preempt
    /// others, which prevents endless chains of preemptions.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_preempted: bool,
    /// Set while the members of its gang are being ended.
    #[serde(rename = "abort", skip_serializing_if = "is_default")]
    pub(crate) gang_abort: Option<GangAbort>,
    /// The pool and time of its last launch out of a claim, which is room that the planner kept for it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) last_claim: Option<(String, ClusterTime)>,
    /// The price of its last claim, if that was in a pool with prices.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) award: Option<Award>,
    /// The cost of its attempts that have ended.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) paid: Credits,
    /// Set if it may run in a peer cluster.
    #[serde(rename = "route", skip_serializing_if = "is_default")]
    pub(crate) peer_route: Option<Box<Route>>,
    /// Set if a peer cluster has placed it here.
    #[serde(rename = "guest_of", skip_serializing_if = "is_default")]
    pub(crate) guest_placement: Option<PlacementId>,
    /// Whether that cluster lets it start no further attempt.
    #[serde(rename = "held", skip_serializing_if = "is_default")]
    pub(crate) is_held_by_home: bool,
}

/// The submission or due time that created the runs of a workflow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Origin {
    /// The digest of the request, by which a repetition is recognized.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) request: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) priority: Option<u8>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) env: Labels,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) due: Option<ScheduledTime>,
    /// Whether its runs wait for the end of all earlier runs of their workflow.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_exclusive: bool,
    /// Whether a user has requested the runs for a past due time of a schedule.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_backfill: bool,
}

/// The due time of a schedule for which a run was created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ScheduledTime {
    pub(crate) job: JobId,
    /// The id of one of the job's schedules. Schedules use the same type of id as jobs.
    pub(crate) schedule: JobId,
    pub(crate) time: WallTime,
}

/// The kind of end of a run or an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    Succeeded,
    Failed,
    TimedOut,
    Stopped,
    /// Only of runs.
    Skipped,
    /// Only of attempts.
    Lost,
    /// Only of attempts.
    Preempted,
}

impl Outcome {
    /// Whether the outcome counts as a failure, for example for a job that depends on this one with the condition
    /// `failed`.
    pub(crate) const fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut)
    }
}

/// A request to end a run early.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StopRequest {
    pub(crate) outcome: Outcome,
    pub(crate) reason: String,
    /// Whether it is for a deadline that the run may have met, by ends that its agents have yet to report.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_provisional: bool,
    /// The leader's clock at that deadline. Cluster time does not show for how long tasks ran without a leader.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) deadline_wall: Option<WallTime>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunEnd {
    pub(crate) outcome: Outcome,
    pub(crate) at: ClusterTime,
    pub(crate) wall: WallTime,
}

/// The end of stderr of a failed attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stderr {
    pub(crate) launch: u64,
    pub(crate) text: String,
}

impl Run {
    /// Its place among the runs of its job. The runs of one backfill have the same `sequence`, and are ordered by their
    /// ids, which begin with the due time.
    pub(crate) fn creation_order(&self) -> (u64, &RunId) {
        (self.sequence, &self.key.id)
    }

    /// The properties that decide who may see it.
    pub(crate) fn run_as(&self) -> RunAs {
        RunAs {
            user: self.user.clone(),
            roles: Vec::new(),
            has_volumes: false,
            secrets: Vec::new(),
        }
    }

    pub(crate) fn task_id(&self, attempt: &ActiveAttempt) -> String {
        self.key.task_id(attempt.index, attempt.launch)
    }

    pub(crate) fn has_parent(&self, job: &JobId) -> bool {
        self.parents.iter().any(|parent| parent.id == *job)
    }

    pub(crate) fn n_waiting(&self) -> u32 {
        self.pending.len() + self.retrying.len() as u32
    }

    pub(crate) fn n_selected(&self) -> u32 {
        self.selection.as_ref().map_or(self.count, IndexSet::len)
    }

    pub(crate) fn n_succeeded(&self) -> u32 {
        self.n_selected() - self.n_waiting() - self.active.len() as u32 - self.failed.len()
    }

    /// Requests the stop of an unfinished run. The first request decides its outcome.
    pub(crate) fn request_stop(&mut self, outcome: Outcome, reason: &str) {
        if self.end.is_none() {
            self.stop_request.get_or_insert_with(|| StopRequest {
                outcome,
                reason: short_message(reason),
                is_provisional: false,
                deadline_wall: None,
            });
        }
    }

    /// Whether it has failed, timed out or was stopped.
    pub(crate) fn is_unsuccessful(&self) -> bool {
        self.end
            .is_some_and(|end| !matches!(end.outcome, Outcome::Succeeded | Outcome::Skipped))
    }

    /// Whether the peer cluster that had it has stopped it, which nobody here had asked for.
    pub(crate) fn was_stopped_in_peer(&self) -> bool {
        let stop = self.stop_request.as_ref().zip(self.peer_placement());
        stop.is_some_and(|(stop, placement)| {
            stop.outcome == Outcome::Stopped
                && stop
                    .reason
                    .starts_with(&reason_in_peer(&placement.cluster, ""))
        })
    }

    pub(crate) fn was_stopped_here(&self) -> bool {
        self.end.is_some_and(|it| it.outcome == Outcome::Stopped) && !self.was_stopped_in_peer()
    }

    /// Whether it is a recent failure in a backfill, which no success of a later due time makes up for.
    pub(crate) fn is_recent_backfill_failure(&self, now: ClusterTime) -> bool {
        self.origin.is_backfill
            && self.end.is_some_and(|end| {
                end.outcome.is_failure() && now.since(end.at) < BACKFILL_FAILURE_RETENTION
            })
    }

    /// The status that a shell would give for the ended run.
    pub(crate) fn exit_status(&self) -> Option<u8> {
        Some(match self.end?.outcome {
            Outcome::Succeeded => 0,
            Outcome::TimedOut => TIMED_OUT_STATUS,
            _ => {
                let task_status = self.first_failure.as_ref().and_then(|it| it.status);
                task_status.filter(|status| *status != 0).unwrap_or(1)
            }
        })
    }
}

/// The reason of a stop that a peer cluster has reported.
pub(crate) fn reason_in_peer(peer: &str, reason: &str) -> String {
    short_message(&format!("in {peer}: {reason}"))
}

/// The beginning of a text on one line, within [`MESSAGE_BYTES_MAX`].
pub(crate) fn short_message(text: &str) -> String {
    let mut bytes = 0;
    let line = text
        .trim()
        .chars()
        .map(|it| if it.is_control() { ' ' } else { it });
    line.take_while(|character| {
        let is_escaped_in_json = matches!(character, '"' | '\\');
        bytes += character.len_utf8() + usize::from(is_escaped_in_json);
        bytes <= MESSAGE_BYTES_MAX
    })
    .collect()
}
