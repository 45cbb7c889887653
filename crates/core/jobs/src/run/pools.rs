//! The parts of a run's record that concern preemption, gangs, claims and payments.
//!
//! A *preemption* kills attempts to make room for other work. A *gang* is a run whose tasks, its
//! *members*, start together and are all ended if one fails. A *claim* keeps room on agents for a
//! run or app that waits. In a pool that has a price, each attempt pays a deposit.

use regency_types::WallTime;
use serde::{Deserialize, Serialize};

use super::reservation::ENDED_BYTES;
use super::{EndedAttempt, IndexSet, MESSAGE_BYTES_MAX, Run, short_message};
use crate::market::ANONYMOUS;
use crate::spec::RunSpec;

/// The preemptions that a run keeps.
const PREEMPTIONS_MAX: usize = 5;

/// Upper bounds of the JSON of these parts.
const PREEMPTION_BYTES: usize = 120 + 2 * MESSAGE_BYTES_MAX;
const DEPOSIT_BYTES: usize = 110;
const CLAIM_BYTES: usize = 110;
const PAYMENT_BYTES: usize = 30;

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

/// The end of a gang's attempt, from its cause until the last member has ended.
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

    /// The store space to reserve for the fields of this module. A claim is always included, since
    /// any run may be launched from one.
    pub(super) fn reserved_for_pools(&self, spec: &RunSpec) -> usize {
        // A claim records the name of its pool, which escaping in JSON may double.
        let role_bytes = spec.roles().iter().map(|role| 2 * role.len());
        let mut bytes = CLAIM_BYTES + role_bytes.max().unwrap_or(0);
        if spec.preemptible || !self.preemptions.is_empty() {
            bytes += PREEMPTIONS_MAX * PREEMPTION_BYTES;
        }
        if spec.gang.is_some() {
            let gang_abort_bytes = ENDED_BYTES + CLAIM_BYTES;
            bytes += gang_abort_bytes;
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

    /// Makes all members of a gang wait, also those that succeeded in an earlier attempt.
    pub(crate) fn requeue_gang(&mut self) {
        self.retrying.clear();
        self.outputs.clear();
        self.failed = IndexSet::default();
        self.pending = IndexSet::below(self.count);
    }
}
