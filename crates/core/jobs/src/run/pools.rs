//! The records that a run keeps about its scheduling in *pools*, the top-level roles among which the cluster is shared.
//!
//! A *run* executes a job once for each index of its array. An *attempt* is one task for one index. Pools bring four
//! features, and each adds fields to the stored run:
//!
//! * A *preemption* kills attempts to make room for other work.
//! * A *gang* is a run whose tasks, its *members*, start together and are all killed if one fails.
//! * A *claim* keeps room on agents for a run or app that waits.
//! * In a pool that has a price, each attempt pays a *deposit* when it is launched.
//!
//! This file has the types and updates for preemptions and gangs, and determines who pays. It also computes how large
//! the fields of all four features can become. An unfinished run reserves that space in the document store in advance,
//! since a full store could otherwise refuse to record its progress.

use regency_types::WallTime;
use serde::{Deserialize, Serialize};

use super::reservation::ENDED_BYTES;
use super::{EndedAttempt, IndexSet, MESSAGE_BYTES_MAX, Run, short_message};
use crate::market::ANONYMOUS;
use crate::spec::RunSpec;

/// The number of most recent preemptions that a run keeps.
const PREEMPTIONS_MAX: usize = 5;

/// An upper bound on the JSON of one [`Preemption`], which has two texts.
const PREEMPTION_BYTES: usize = 120 + 2 * MESSAGE_BYTES_MAX;
/// An upper bound on the JSON of the deposit of one active attempt.
const DEPOSIT_BYTES: usize = 110;
/// An upper bound on the JSON that records the run's last claim, apart from the name of its pool.
const CLAIM_BYTES: usize = 110;
/// An upper bound on the JSON of `Run::paid`, the cost of the attempts that have ended.
const PAYMENT_BYTES: usize = 30;
/// A [`GangAbort`] holds one ended attempt. The rest is an allowance for its other field and the field names.
const GANG_ABORT_BYTES: usize = ENDED_BYTES + 110;

/// One decision to kill attempts of a run for other work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Preemption {
    /// Its number among those of the run, from 1.
    pub(crate) number: u32,
    pub(crate) wall: WallTime,
    pub(crate) tasks: u32,
    #[serde(flatten)]
    pub(crate) cause: PreemptionCause,
}

/// For whom attempts are preempted, and by which rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct PreemptionCause {
    /// The run or app, as the owner of its claim. It is shown only to readers who may see it.
    pub(crate) claimant: Option<String>,
    /// The rule as text, which is printed after the claimant if there is one.
    pub(crate) rule: String,
}

/// The record that all members of a gang are being killed because of one of them. It exists until the last member has
/// ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GangAbort {
    /// The member that caused it.
    pub(crate) cause: EndedAttempt,
    /// Whether the gang starts again without counting against the job's limit of retries.
    #[serde(rename = "is_free")]
    pub(crate) uses_no_retry: bool,
}

impl Run {
    /// The principal whose budget pays for it.
    pub(crate) fn payer(&self) -> &str {
        self.submitter.as_deref().unwrap_or(ANONYMOUS)
    }

    /// The bytes to reserve in the store for the run's claim, preemptions, gang abort and payments. A claim is always
    /// included, since any run may be launched from one.
    pub(super) fn reserved_for_pools(&self, spec: &RunSpec) -> usize {
        // A claim records the name of its pool, which escaping in JSON may double.
        let role_bytes = spec.roles().iter().map(|role| 2 * role.len());
        let mut bytes = CLAIM_BYTES + role_bytes.max().unwrap_or(0);
        if spec.preemptible || !self.preemptions.is_empty() {
            bytes += PREEMPTIONS_MAX * PREEMPTION_BYTES;
        }
        if spec.gang.is_some() {
            bytes += GANG_ABORT_BYTES;
        }
        if spec.bid.is_some() || self.paid.0 > 0 {
            bytes += PAYMENT_BYTES + spec.slots() as usize * DEPOSIT_BYTES;
        }
        bytes
    }

    /// Marks the attempts with these launch numbers as preempted.
    pub(crate) fn record_preemption(
        &mut self,
        launches: &[u64],
        cause: &PreemptionCause,
        wall: WallTime,
    ) {
        let cause = PreemptionCause {
            claimant: cause.claimant.as_deref().map(short_message),
            rule: short_message(&cause.rule),
        };
        match self.preemptions.last_mut() {
            // Kills with the same time and cause count as one preemption.
            Some(last) if last.wall == wall && last.cause == cause => {
                last.tasks += launches.len() as u32
            }
            last => {
                let number = last.map_or(1, |it| it.number + 1);
                let tasks = launches.len() as u32;
                self.preemptions.push(Preemption {
                    number,
                    wall,
                    tasks,
                    cause,
                });
            }
        }
        self.preemptions
            .drain(..self.preemptions.len().saturating_sub(PREEMPTIONS_MAX));
        self.is_preempted = true;
        let killed = self
            .active
            .iter_mut()
            .filter(|attempt| launches.contains(&attempt.launch));
        killed.for_each(|attempt| attempt.preempted = true);
    }

    /// Makes all members of a gang wait to be launched again, including those that have succeeded.
    pub(crate) fn requeue_gang(&mut self) {
        self.retrying.clear();
        self.outputs.clear();
        self.failed = IndexSet::default();
        self.pending = IndexSet::below(self.count);
    }
}
