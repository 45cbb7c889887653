//! The faults in force, and the *phases* into which their beginnings and ends divide a run.
//!
//! Overlapping faults are nested: the one that began last ends first.

use serde::{Deserialize, Serialize};

use crate::majority::{Impairment, Liveness};
use crate::scenario::Nemesis;

/// The time from the beginning or end of a fault until the next one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultPhase {
    /// Its start, in microseconds.
    pub at_us: u64,
    /// Index in the schedule of the fault that began or ended.
    pub step: usize,
    /// The kind of that fault.
    pub nemesis: Nemesis,
    /// The change, as text.
    pub description: String,
    /// All faults in force, in the order in which they began.
    pub in_force: Vec<Nemesis>,
    /// Since when writes must succeed; absent if they need not. Each new fault gives the cluster its time again.
    pub promised_since_us: Option<u64>,
}

#[derive(Debug)]
struct ActiveFault {
    step: usize,
    nemesis: Nemesis,
    /// Absent while the fault is being prepared.
    impairments: Option<Vec<Impairment>>,
}

/// The faults in force. The *current* one is the innermost.
#[derive(Debug, Default)]
pub(crate) struct FaultStack {
    faults: Vec<ActiveFault>,
    promised_since_us: Option<u64>,
}

impl FaultStack {
    /// Makes a fault the current one. It has no consequences until [`Self::begin`].
    pub(crate) fn push(&mut self, step: usize, nemesis: Nemesis) {
        self.faults.push(ActiveFault {
            step,
            nemesis,
            impairments: None,
        });
    }

    /// Sets the consequences of the current fault.
    pub(crate) fn begin(
        &mut self,
        at_us: u64,
        voters: &[u64],
        description: &str,
        impairments: Vec<Impairment>,
    ) -> Option<FaultPhase> {
        let fault = self.faults.last_mut()?;
        fault.impairments = Some(impairments);
        let step = fault.step;
        let nemesis = fault.nemesis;
        self.promised_since_us = None;
        let change = format!("begins: {description}");
        Some(self.start_phase(at_us, voters, step, nemesis, &change))
    }

    /// Ends the current fault. No phase starts if it never began.
    pub(crate) fn pop(&mut self, at_us: u64, voters: &[u64]) -> Option<FaultPhase> {
        let fault = self.faults.pop().filter(|it| it.impairments.is_some())?;
        Some(self.start_phase(at_us, voters, fault.step, fault.nemesis, "ends"))
    }

    fn start_phase(
        &mut self,
        at_us: u64,
        voters: &[u64],
        step: usize,
        nemesis: Nemesis,
        change: &str,
    ) -> FaultPhase {
        let impairments: Vec<Impairment> = impairments(&self.faults).collect();
        let liveness = Liveness::under(voters, &impairments);
        let since_us = self.promised_since_us.unwrap_or(at_us);
        self.promised_since_us = liveness.promises_writes().then_some(since_us);
        let mut description = format!("{} {change}", nemesis.name());
        if !impairments.is_empty() {
            description = format!("{description}; {liveness}");
        }
        FaultPhase {
            at_us,
            step,
            nemesis,
            description,
            in_force: self.faults.iter().map(|fault| fault.nemesis).collect(),
            promised_since_us: self.promised_since_us,
        }
    }

    /// Notes the start of a master. While name servers are silent it cannot find the others.
    pub(crate) fn note_start(&mut self, master: u64) {
        let faults = self.faults.iter_mut();
        for impairments in faults.filter_map(|fault| fault.impairments.as_mut()) {
            if impairments.contains(&Impairment::SilentNameServers) {
                impairments.push(Impairment::Unsound(master));
            }
        }
    }

    /// Whether a master is the victim of another fault than the current one.
    pub(crate) fn has_other_fault(&self, master: u64) -> bool {
        let others = &self.faults[..self.faults.len().saturating_sub(1)];
        impairments(others).any(|impairment| impairment.master() == Some(master))
    }

    /// Whether the current fault overlaps another one.
    pub(crate) fn is_overlapping(&self) -> bool {
        self.faults.len() > 1
    }

    /// Index of the current fault in the schedule.
    pub(crate) fn current_step(&self) -> Option<usize> {
        self.faults.last().map(|fault| fault.step)
    }

    /// [`FaultPhase::promised_since_us`] of the present phase.
    pub(crate) fn promised_since_us(&self) -> Option<u64> {
        self.promised_since_us
    }
}

fn impairments(faults: &[ActiveFault]) -> impl Iterator<Item = Impairment> {
    let lists = faults.iter().filter_map(|fault| fault.impairments.as_ref());
    lists.flatten().copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::majority::Impairment::{Absent, SilentNameServers};

    const VOTERS: [u64; 3] = [1, 2, 3];

    fn begin(stack: &mut FaultStack, at_us: u64, impairment: Impairment) -> Option<u64> {
        stack.push(0, Nemesis::AnyKill);
        let phase = stack.begin(at_us, &VOTERS, "", vec![impairment]);
        phase.expect("a phase").promised_since_us
    }

    fn end(stack: &mut FaultStack, at_us: u64) -> Option<u64> {
        let phase = stack.pop(at_us, &VOTERS);
        phase.expect("a phase").promised_since_us
    }

    #[test]
    fn time_counts_from_each_fault_and_from_the_return_of_a_majority() {
        let stack = &mut FaultStack::default();
        assert_eq!(begin(stack, 10, Absent(1)), Some(10));
        assert_eq!(begin(stack, 20, Absent(2)), None);
        assert!(stack.has_other_fault(1) && !stack.has_other_fault(2));
        assert_eq!(end(stack, 30), Some(30));
        assert_eq!(end(stack, 40), Some(30), "an end gives no more time");
        stack.push(1, Nemesis::LeaderKill);
        assert_eq!(stack.pop(50, &VOTERS), None, "it found no leader");
        assert_eq!(stack.promised_since_us(), Some(30));
        assert_eq!(begin(stack, 60, Absent(1)), Some(60));
    }

    #[test]
    fn a_master_that_starts_without_name_servers_is_unsound_until_they_return() {
        let stack = &mut FaultStack::default();
        begin(stack, 10, SilentNameServers);
        assert_eq!(begin(stack, 20, Absent(1)), Some(20));
        stack.note_start(1);
        end(stack, 30);
        assert_eq!(begin(stack, 40, Absent(2)), None);
        end(stack, 50);
        end(stack, 60);
        assert_eq!(begin(stack, 70, Absent(2)), Some(70));
    }
}
